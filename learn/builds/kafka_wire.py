"""Kafka requests for the checker.  The layouts are those of nano_kafka.py, but this decoder trusts nothing."""

import asyncio
import struct
from collections.abc import Awaitable, Callable
from contextlib import closing
from io import BytesIO
from typing import Any

from chaos.kafka.wire import string
from chaos.redis.wire import Streams
from minikafka.wire.errors import ErrorCode

from ..nano.nano_kafka import APIS, INTEGERS, Message, Schema, encode, parse_schema
from .cluster import Cluster
from .connection import Connection, Reply
from .failure import Failure, Retriable

Response = Reply[Message]
KEYS = {api.handler.title().replace("_", ""): key for key, api in APIS.items()}  # such as "ListOffsets": 2
RETRIABLE = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,  # a broker may not have heard of a new topic yet
    ErrorCode.LEADER_NOT_AVAILABLE,
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.REQUEST_TIMED_OUT,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.NOT_ENOUGH_REPLICAS,
    ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
}
ERROR_NAMES = {int(code): code.name for code in ErrorCode if code}
NOT_SHOWN = {"throttle_ms", "rack", "cluster_id", "controller_id", "is_internal", "aborted", "last_stable_offset"}


def connect(cluster: Cluster, node: int) -> Connection:
    return Connection(cluster, node, show=lambda data: data[:80].hex(" ", -4))


async def ask(cluster: Cluster, node: int, api: str, about: str = "", /, **fields: Any) -> Response:
    """Send one request on a connection of its own.  In a report, `about` follows the name of the request."""
    with closing(connect(cluster, node)) as connection:
        return await ask_on(connection, api, fields, about=about)


async def ask_on(
    connection: Connection, api: str, fields: Message, version: int = -1, split: bool = False, about: str = ""
) -> Response:
    """Send a request, by default in the version that the tasks describe."""

    async def read(streams: Streams) -> Message:
        source = BytesIO(await streams[0].readexactly(int.from_bytes(await streams[0].readexactly(4))))
        if (found := decode("i32", source, "correlation_id")) != correlation_id:
            raise ValueError(f"its correlation_id is {found}, but that of the request was {correlation_id}")
        response: Message = decode(parse_schema(layout.response), source, api)
        if rest := source.read():
            raise ValueError(f"{len(rest)} bytes are left after {show(response)}")
        return response

    layout = APIS[KEYS[api]]
    correlation_id = connection.cluster.random.getrandbits(31)
    version = layout.versions[0] if version < 0 else version
    body = encode(parse_schema(layout.request), fields)
    if layout.request.startswith("transactional_id"):  # that must be null, which `encode` cannot write
        body = string(None) + body.removeprefix(string(""))
    if api == "Metadata" and fields["topics"] is None:
        body = encode("i32", -1) + body.removeprefix(encode("i32", 0))
    if version not in layout.versions:
        body = b"\0\x05mini\x021\0"  # the rest of a newer ApiVersions request: the client's name and version
    frame = encode("bytes", struct.pack(">hhi", KEYS[api], version, correlation_id) + string("mini") + body)
    expected = "a size of 4 bytes, and then that many bytes: the correlation_id and the response"
    reply = await connection.exchange(f"{api} v{version}{about} {show(fields)}", frame, read, expected, split)
    reply.received = show(reply.value)
    return reply


def decode(schema: Schema, source: BytesIO, path: str) -> Any:
    """Decode one value.  Null becomes empty.  Raises ValueError with the `path` of the field at which the bytes end."""

    def take(size: int) -> bytes:
        if len(data := source.read(max(0, size))) < size:
            raise ValueError(f"{path} needs {size} bytes, but only {len(data)} are left")
        return data

    match schema:
        case dict():
            return {name: decode(kind, source, f"{path}.{name}") for name, kind in schema.items()}
        case list():
            if (count := decode("i32", source, path)) > len(source.getvalue()):
                raise ValueError(f"{path} cannot have {count} elements")
            return [decode(schema[0], source, f"{path}[{index}]") for index in range(count)]
        case "str":
            return take(decode("i16", source, path)).decode(errors="replace")
        case "bytes":
            return take(decode("i32", source, path))
        case _:
            return int.from_bytes(take(struct.calcsize(INTEGERS[schema])), signed=True)


def show(value: Any, name: str = "") -> str:
    """Return a decoded message for people."""
    match value:
        case {"id": broker}:
            return str(broker)
        case dict():
            return " ".join(f"{key}={show(each, key)}" for key, each in value.items() if key not in NOT_SHOWN)
        case list():
            return f"[{', '.join(map(show, value))}]"
        case (offset, record):
            return f"{offset}:{record}"
        case None:
            return "null"
        case bytes():
            return f"<{len(value)} bytes>" if name == "records" else f"0x{value.hex()}"
        case int() if name == "error" and value in ERROR_NAMES:
            return f"{value:d} ({ERROR_NAMES[value]})"
        case _:
            return str(value) or '""'


def expect(reply: Response, **fields: Any) -> Response:
    """Expect these fields, and no error unless one is named.  An error that real clients retry raises Retriable."""
    fields = {"error": 0} | fields
    holds = all(reply.value[name] == value for name, value in fields.items())
    reply.expect(holds, show(fields), Retriable if reply.value["error"] in RETRIABLE else Failure)
    return reply


def part(reply: Response, array: str, **identity: object) -> Response:
    """Return the one element of an array that has these fields, as a reply of its own."""
    found = [each for each in reply.value[array] if identity.items() <= each.items()]
    reply.expect(len(found) == 1, f"in {array}, one element with {show(identity)}")
    return Reply(reply.node, reply.sent, show(found[0]), reply.raw, found[0])


async def expect_offered(cluster: Cluster, *apis: str) -> None:
    cluster.rule = f"ApiVersions lists {', '.join(apis)}."
    reply = expect(await ask(cluster, 1, "ApiVersions"))
    for api in apis:
        entry = part(reply, "apis", key=KEYS[api])
        version = APIS[KEYS[api]].versions[0]
        entry.expect(entry.value["min"] <= version <= entry.value["max"], f"a range with version {version}")


async def soon(request: Callable[[], Awaitable[object]]) -> None:
    """Make a request when the one that runs beside it has had the time to arrive."""
    await asyncio.sleep(0.2)
    await request()
