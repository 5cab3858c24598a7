"""Creates the topics, exchanges and queues that a mini.toml names.  One that exists already is left as it is."""

import asyncio
import json
from base64 import b64encode
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from random import Random
from typing import Any, NamedTuple
from urllib.parse import quote

from lab.processes.child import ChildError
from lab.processes.kv import Response, http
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


async def create_queues(queues: Sequence[Entry], settings: Settings, ports: Mapping[str, int]) -> str | None:
    """Declare exchanges, queues and their bindings through the management API.  Raises ChildError, OSError.

    Return a warning if the broker refuses the login or a permission.  Its users may have changed since its first start,
    and that is no reason to stop the lab.
    """
    user, password, vhost = (
        " ".join(settings.get(name, [usual])) for name, usual in zip(RABBIT_LOGIN, GUEST, strict=True)
    )
    secret = b64encode(f"{user}:{password}".encode()).decode()
    headers = {"Authorization": f"Basic {secret}", "Content-Type": "application/json"}
    who = f"the user '{user}' in the virtual host '{vhost}'"

    async def send(method: str, *path: str, **body: Any) -> Response:
        url = "/".join(quote(part, safe="") for part in ("", "api", *path))
        content = json.dumps(body, default=str).encode()
        return await asyncio.to_thread(http, ("127.0.0.1", ports["management"]), method, url, content, headers)

    # Try the login alone, so that its refusal is not blamed on an entry.
    response = await send("GET", "aliveness-test", vhost)
    if response.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.NOT_FOUND):
        is_missing = response.status == HTTPStatus.NOT_FOUND
        reason = "There is no such virtual host" if is_missing else response.json()["reason"]
        return f"WARNING: no exchange or queue was declared, because {who} is refused: {reason}"

    # Declare the entries.  Exchanges come before the queues that are bound to them.
    refused: dict[tuple[str, str], str] = {}  # the places of the entries that lack a permission, by table and name
    for name, keys, where, table in queues:
        body = {"durable": True, **({"type": "direct"} if table == "exchanges" else {}), **keys}
        bindings = body.pop("bindings", {})
        response = await send("PUT", table, vhost, name, **body)
        if response.status == HTTPStatus.UNAUTHORIZED and not _is_reserved(table, name):
            refused[table, name] = where
            continue
        _check(response, where)

        for exchange, routing_keys in bindings.items():
            for key in routing_keys:
                response = await send("POST", "bindings", vhost, "e", exchange, "q", name, routing_key=key)
                # No permission allows a binding to the default exchange, so that is a wrong entry.
                lacks_permission = response.status == HTTPStatus.UNAUTHORIZED and exchange != "amq.default"
                lacks_exchange = response.status == HTTPStatus.NOT_FOUND and ("exchanges", exchange) in refused
                if lacks_permission or lacks_exchange:
                    refused[table, name] = f"{where}.bindings"
                else:
                    _check(response, where)

    if not refused:
        return None
    return f"WARNING: {who} lacks the permission to declare {'; '.join(refused.values())}"


def _is_reserved(table: str, name: str) -> bool:
    """Return whether nobody may declare this name.  The broker refuses it as it refuses a missing permission."""
    from minirabbit.routing.exchanges import PREDECLARED  # only now: most labs never ask

    is_predeclared = table == "exchanges" and name in PREDECLARED
    return name.startswith("amq.") and not is_predeclared


def _check(response: Response, where: str) -> None:
    """Raise ChildError if the broker has refused an entry, unless that exists already with other properties."""
    if response.status >= 300 and b"inequivalent" not in response.body:
        raise ChildError(f"{where}: {response.body.decode(errors='replace') or response.status}")


CREATE = {"kafka": create_topics, "rabbit": create_queues}
