"""Creates the topics and queues that a mini.toml names.  One that exists already is left as it is."""

import asyncio
import json
from base64 import b64encode
from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, NamedTuple
from urllib.parse import quote

from lab.processes.child import ChildError
from lab.processes.kv import http

Settings = Mapping[str, Sequence[str]]


class Entry(NamedTuple):
    """One topic or queue."""

    name: str
    keys: Mapping[str, Any]
    where: str  # its place in the file, for an error


async def create_topics(topics: Sequence[Entry], settings: Settings, ports: Mapping[str, int]) -> None:
    """Create topics through the broker with these ports.  Raises ChildError."""
    from minikafka.client import admin  # only now: most labs have no topics to create
    from minikafka.client.cluster import Cluster, parse_bootstrap
    from minikafka.wire.errors import ErrorCode, KafkaError

    async with Cluster(parse_bootstrap(f"127.0.0.1:{ports['port']}"), Random(), client_id="mini-up") as cluster:
        for name, keys, where in topics:
            try:
                await admin.create_topic(
                    cluster,
                    name,
                    partitions=keys.get("partitions", -1),
                    replication_factor=keys.get("replicas", -1),
                    configs={key: ",".join(words) for key, words in keys.get("settings", {}).items()},
                )
            except KafkaError as error:
                if error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
                    raise ChildError(f"{where}: {error}") from None


async def create_queues(queues: Sequence[Entry], settings: Settings, ports: Mapping[str, int]) -> None:
    """Declare queues through the management API, as the default user.  Raises ChildError, OSError."""
    user, password, host = (
        " ".join(settings.get(f"default_{name}", [usual]))
        for name, usual in (("user", "guest"), ("pass", "guest"), ("vhost", "/"))
    )
    login = b64encode(f"{user}:{password}".encode()).decode()
    headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
    for name, keys, where in queues:
        path = f"/api/queues/{quote(host, safe='')}/{quote(name, safe='')}"
        body = json.dumps({"durable": True, **keys}, default=str).encode()
        response = await asyncio.to_thread(http, ("127.0.0.1", ports["management"]), "PUT", path, body, headers)
        if response.status >= 300 and b"inequivalent" not in response.body:
            raise ChildError(f"{where}: {response.body.decode(errors='replace') or response.status}")


CREATE = {"topics": create_topics, "queues": create_queues}
