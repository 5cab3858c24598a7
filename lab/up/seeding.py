"""Creates the topics, exchanges and queues that a mini.toml names.  One that exists already is left as it is."""

import asyncio
import json
from base64 import b64encode
from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, NamedTuple
from urllib.parse import quote

from lab.processes.child import ChildError
from lab.processes.kv import http
from lab.up.logins import GUEST, RABBIT_LOGIN

Settings = Mapping[str, Sequence[str]]


class Entry(NamedTuple):
    """One topic, exchange or queue."""

    name: str
    keys: Mapping[str, Any]
    where: str  # its place in the file, for an error
    table: str = "queues"  # or "topics", or "exchanges"


async def create_topics(topics: Sequence[Entry], settings: Settings, ports: Mapping[str, int]) -> None:
    """Create topics through the broker with these ports.  Raises ChildError."""
    from minikafka.client import admin  # only now: most labs have no topics to create
    from minikafka.client.cluster import Cluster, parse_bootstrap
    from minikafka.wire.errors import ErrorCode, KafkaError

    async with Cluster(parse_bootstrap(f"127.0.0.1:{ports['port']}"), Random(), client_id="mini-up") as cluster:
        for name, keys, where, _ in topics:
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
    """Declare exchanges, queues and their bindings through the management API.  Raises ChildError, OSError."""
    user, password, vhost = (
        " ".join(settings.get(name, [usual])) for name, usual in zip(RABBIT_LOGIN, GUEST, strict=True)
    )
    secret = b64encode(f"{user}:{password}".encode()).decode()
    headers = {"Authorization": f"Basic {secret}", "Content-Type": "application/json"}

    async def send(where: str, method: str, *path: str, **body: Any) -> None:
        url = "/".join(quote(part, safe="") for part in ("", "api", *path))
        content = json.dumps(body, default=str).encode()
        response = await asyncio.to_thread(http, ("127.0.0.1", ports["management"]), method, url, content, headers)
        if response.status >= 300 and b"inequivalent" not in response.body:
            raise ChildError(f"{where}: {response.body.decode(errors='replace') or response.status}")

    for name, keys, where, table in queues:
        body = {"durable": True, **({"type": "direct"} if table == "exchanges" else {}), **keys}
        bindings = body.pop("bindings", {})
        await send(where, "PUT", table, vhost, name, **body)
        for exchange, routing_keys in bindings.items():
            for key in routing_keys:
                await send(where, "POST", "bindings", vhost, "e", exchange, "q", name, routing_key=key)


CREATE = {"kafka": create_topics, "rabbit": create_queues}
