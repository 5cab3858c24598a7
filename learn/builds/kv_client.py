"""The checker's client for Riak's HTTP API.  Each key is also a model: it knows which values a right store must have."""

import json
from collections.abc import Coroutine, Iterable
from contextlib import closing, suppress
from email.message import Message
from functools import partial
from itertools import product
from time import monotonic
from typing import Any, NamedTuple

from chaos.lb import wire
from chaos.redis.wire import Streams
from tooling.processes.kv import Response

from .cluster import Cluster, together
from .connection import Connection, Reply, as_text, first_difference
from .failure import Failure, Retriable
from .node import HOST

CLOCK = "X-Riak-Vclock"
WRITES = ("replace", "add", "delete", "nothing")  # "add" is a PUT without a clock
SLOW_S = 0.4  # during a slower request, a call between nodes may have timed out; a write may then get two dots


class Result(NamedTuple):
    status: int
    values: set[str]
    clock: str
    body: bytes


Read = Reply[Result]


async def read_response(streams: Streams) -> Result:
    """Read a response.  Siblings may be a JSON list, or multipart/mixed as in Riak.  Raises ValueError."""
    words, fields = await wire.read_head(streams[0])
    if len(words) < 2 or not words[0].startswith("HTTP/1."):
        raise ValueError("it must begin with a status line, such as HTTP/1.1 200 OK")
    status = int(words[1])
    headers = Message()
    body = b"" if status == 204 else await wire.read_body(streams[0], fields)
    headers["Content-Type"] = fields.get("content-type", "")
    values = [value.decode(errors="replace") for value in Response(status, headers, body).values()]
    if status == 300 and not headers.get_boundary():
        with suppress(ValueError):
            values = json.loads(body)
        if not (values and isinstance(values, list) and all(isinstance(value, str) for value in values)):
            raise ValueError("the body of a 300 must be a JSON list of strings")
    return Result(status, set(values), fields.get(CLOCK.lower(), ""), body)


class Key:
    """A new key, and the requests that a client can make for it.  `after` is the read whose clock a write sends."""

    def __init__(self, cluster: Cluster, name: str = "") -> None:
        self.cluster = cluster
        self.path = f"/buckets/{cluster.draw('b')}/keys/{name or cluster.draw('k')}"
        self.values: set[str] = set()  # acknowledged, and not replaced
        self.may_return: set[str] = set()  # of slow or retried writes; a second dot can outlive their replacement
        self.replaced_by: dict[str, str] = {}  # the request that has replaced a value, for the report
        self.last_read: Read | None = None

    async def request(
        self, node: int, method: str, query: str = "", body: str = "", after: Read | None = None, split: bool = False
    ) -> Read:
        """Send one request on a connection of its own, and return whatever response comes."""
        fields = {"Host": HOST, "Connection": "close", "Accept": "multipart/mixed, */*", "Content-Type": "text/plain"}
        sent = f"{method} {self.path}{query} {as_text(body.encode())}".strip()
        if after and after.value.values:
            after.expect(after.value.clock, f"a header {CLOCK}")
            fields[CLOCK] = after.value.clock
            sent += f" with the clock of a read of {listed(after.value.values)}"
        spelling = self.cluster.random.choice([str.lower, str.title])
        fields = {spelling(name): value for name, value in fields.items()}
        data = b"".join(wire.message(f"{method} {self.path}{query} HTTP/1.1", fields, body.encode(), chunked=False))
        data = data.replace(b"content-length", spelling("content-length").encode(), 1)
        with closing(Connection(self.cluster, node)) as connection:
            reply = await connection.exchange(sent, data, read_response, "an HTTP response", split)
        status, values, _, content = reply.value
        reply.received = f"{status} {listed(values) if status == 300 else as_text(content)}"
        return reply

    async def put(
        self, node: int, value: str | None, query: str = "", after: Read | None = None, split: bool = False
    ) -> None:
        """Write a value, or delete with None.  A 503 is retried."""

        async def attempt() -> Read:
            reply = await self.request(node, "PUT" if value else "DELETE", query, value or "", after, split)
            if reply.value.status == 503 or monotonic() - began > SLOW_S:
                self.may_return |= written
            expect_status(reply, 204)
            return reply

        began = monotonic()
        written = {value} if value else set()
        replaced = after.value.values if after else set()
        reply = await self.cluster.eventually(attempt, despite=Retriable)
        self.values = self.values - replaced | written
        self.replaced_by |= dict.fromkeys(replaced, reply.sent.partition(": ")[2])

    async def write(self, node: int, name: str, query: str = "", after: Read | None = None) -> str:
        """Write a new value that begins with `name`, and return it."""
        await self.put(node, value := self.cluster.draw(name), query, after)
        return value

    async def get(self, node: int, query: str = "") -> Read:
        async def attempt() -> Read:
            reply = await self.request(node, "GET", query)
            reply.expect(reply.value.status != 503, "200, 300 or 404", Retriable)
            return reply

        return await self.cluster.eventually(attempt, despite=Retriable)

    async def check(self, node: int, query: str = "") -> Read:
        """Read, and expect exactly the values that the acknowledged writes have left."""
        reply = await self.get(node, query)
        if len(self.values) > 1:
            expected = f"300 {listed(self.values)}"
        else:
            expected = f"200 {shown(min(self.values))}" if self.values else "404"
        lost = self.values - reply.value.values
        extra = reply.value.values - self.values - self.may_return
        if lost:
            difference = first_difference(min(lost).encode(), min(extra, default="").encode())
            reply.notes["differs"] = difference or f"{shown(min(lost))} is missing"
            reply.expect(False, expected, write=shown(min(lost)))
        if extra:
            reply.notes["differs"] = f"{shown(min(extra))} should not be there"
            reply.expect(False, expected, write=self.replaced_by.get(min(extra), ""))
        reply.expect(reply.value.values or reply.value.status == 404, expected)
        return reply

    async def read(self, node: int, query: str = "") -> None:
        """Check the key, and keep the clock for the next `change`."""
        self.last_read = await self.check(node, query)

    async def change(self, kind: str, node: int, query: str = "") -> None:
        """Send one of the WRITES."""
        if kind in ("replace", "add"):
            value = f'{self.cluster.draw(kind)} "é"\n.'
            await self.put(node, value, query, self.last_read if kind == "replace" else None)
        elif kind == "delete" and self.last_read and self.last_read.value.values:
            await self.put(node, None, query, self.last_read)

    async def create(self, node: int, query: str = "") -> None:
        await self.change("add", node, query)
        await self.cluster.eventually(partial(self.read, node))

    async def is_refused(self, node: int, quorum: int) -> None:
        """Expect 503 for a GET, a PUT and a DELETE.  They may still have their effect, so do not check this key again."""
        r, w = ("", "") if quorum == 2 else (f"?r={quorum}", f"?w={quorum}")  # 2 is the default
        requests = self.request(node, "GET", r), self.request(node, "PUT", w, "refused")
        for reply in await together([*requests, self.request(node, "DELETE", w, after=self.last_read)]):
            expect_status(reply, 503)


class Keys:
    """A key for each pair of two WRITES.  The first `change` sends the first of each pair, and the next one the second.

    Unless `read` comes between them, the two are concurrent.  So every kind of write meets every other kind.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.turns = {Key(cluster): pair for pair in product(WRITES, repeat=2)}
        self.unwritten = {Key(cluster): pair for pair in [("add", "add"), ("add", "nothing"), ("nothing", "add")]}

    async def create(self, node: int, query: str = "") -> None:
        """Give most keys a value, and read it."""
        await few_at_once(key.create(node, query) for key in self.turns)
        self.turns |= self.unwritten

    async def change(self, node: int, query: str = "") -> None:
        await few_at_once(key.change(kind, node, query) for key, (kind, _) in self.turns.items())
        self.turns = {key: (second, first) for key, (first, second) in self.turns.items()}

    async def read(self, node: int, query: str = "") -> None:
        await few_at_once(key.read(node, query) for key in self.turns)

    async def check(self, node: int, query: str = "") -> None:
        await few_at_once(key.check(node, query) for key in self.turns)


async def few_at_once(work: Iterable[Coroutine[Any, Any, object]]) -> None:
    """Run four coroutines at a time.  With more, the calls between the nodes of a right store time out on a busy machine."""

    async def take_turns() -> None:
        for each in waiting:
            await each

    waiting = iter(work)
    await together(take_turns() for _ in range(4))


def shown(value: str) -> str:
    """Return a value as all reports spell it."""
    return as_text(value.encode())


def listed(values: set[str]) -> str:
    """Return siblings for a report."""
    return f"[{', '.join(map(shown, sorted(values)))}]"


def expect_status(reply: Read, *statuses: int) -> None:
    status = reply.value.status
    reply.expect(status in statuses, " or ".join(map(str, statuses)), Retriable if status == 503 else Failure)


async def expect_all(node: int, items: dict[Key, set[str]], query: str = "") -> str:
    """Expect each item as a word in some value of its key, and return the count for the verdict."""
    reads = {key: await key.get(node, query) for key in items}
    lost = [(key, item) for key in items for item in sorted(items[key] - words_of(reads[key]))]
    count = f"{len(lost)} of {sum(map(len, items.values()))} writes"
    if lost:
        key, item = lost[0]
        raise Failure(node, item, lost=count, sent=reads[key].sent, expected=item, received=reads[key].received)
    return f"{count} lost"


def words_of(read: Read) -> set[str]:
    return set(" ".join(read.value.values).split())
