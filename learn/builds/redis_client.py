"""The checker's Redis client, and a model that knows what a right server must reply."""

import math
import re
from collections.abc import Sequence
from functools import partial
from itertools import product
from time import monotonic
from typing import Any, NamedTuple

from chaos.redis import wire

from .cluster import LARGEST_BYTES, Cluster
from .connection import Connection, Reply, as_text, first_difference
from .failure import Failure, Retriable
from .node import HOST

Word = bytes | str | int
OK = b"+OK\r\n"
PONG = b"+PONG\r\n"
NIL = b"$-1\r\n"
ERROR = b"-ERR"
MANY_KEYS = 1100  # so many that a server may compact its log, or send a snapshot in parts
PIPELINE_DEPTH = 20


def bulk(value: Word) -> bytes:
    (data,) = wire.as_bytes([value])
    return b"$%d\r\n%b\r\n" % (len(data), data)


def integer(number: int) -> bytes:
    return b":%d\r\n" % number


class Client(Connection):
    async def call(self, *command: Word, gives: bytes = b"", split: bool = False, write: str = "") -> Reply[Any]:
        """Send a command, and compare the reply with `gives` if that is set.  Of an error, only the first word counts.

        `write` names the earlier request that is lost if the reply is wrong.
        """
        words = wire.as_bytes(command)
        is_error = gives.startswith(b"-")
        sent = " ".join(as_text(word) or '""' for word in words)
        expected = as_text(gives + b" ...\r\n" if is_error else gives)

        async def attempt() -> Reply[Any]:
            reply = await self.exchange(sent, wire.encode(words), read_reply, expected, split)
            reply.expect(not reply.raw.startswith(b"-LOADING"), expected, Retriable)
            return reply

        reply = await self.cluster.eventually(attempt, despite=Retriable)
        reply.notes["differs"] = first_difference(gives, reply.raw)
        reply.expect(reply.raw.startswith(gives) if is_error else gives in (b"", reply.raw), expected, write=write)
        return reply

    async def pipeline(self, sent: str, commands: Sequence[Sequence[Word]], expected: str) -> Reply[list[Any]]:
        """Send commands at once, which `sent` describes, and read all replies."""

        async def read_all(streams: wire.Streams) -> list[Any]:
            return [await read_reply(streams) for _ in commands]

        data = b"".join(wire.encode(wire.as_bytes(command)) for command in commands)
        return await self.exchange(sent, data, read_all, expected)

    async def increment(self, key: str, count: int, expected: str) -> Reply[list[Any]]:
        """Send so many INCRs in one pipeline."""
        return await self.pipeline(f"INCR {key}, {count} times", [("INCR", key)] * count, expected)

    async def eventually(self, *command: Word, gives: bytes) -> None:
        await self.cluster.eventually(partial(self.call, *command, gives=gives))

    async def write(self, *options: Word) -> tuple[str, str]:
        """Set a new key to a new value, and return both."""
        key = self.cluster.draw("key")
        value = self.cluster.draw("value")
        await self.call("SET", key, value, *options, gives=OK)
        return key, value

    async def write_many(self) -> dict[str, str]:
        """Set MANY_KEYS new keys, and return them.  Each is written once, so no later write can hide a lost one."""
        written: dict[str, str] = {}
        while len(written) < MANY_KEYS:
            batch = {self.cluster.draw("k"): self.cluster.draw("value") for _ in range(PIPELINE_DEPTH)}
            commands = [("SET", key, value) for key, value in batch.items()]
            reply = await self.pipeline(f"a SET for each of {' '.join(batch)}", commands, "+OK for each")
            reply.expect(reply.raw == OK * len(batch), "+OK for each")
            written |= batch
        return written

    async def promote(self) -> None:
        await self.call("REPLICAOF", "NO", "ONE", gives=OK)
        self.cluster.note("promoted {}", self.node)

    async def follow(self, master: int) -> None:
        reply = await self.call("REPLICAOF", HOST, self.cluster.peer_port(self.node, master))
        reply.expect(reply.raw.startswith(b"+OK"), as_text(OK))  # Redis adds some words if that is its master already
        self.cluster.note("made {} a replica", self.node)

    async def missing(self, writes: dict[str, str]) -> list[str]:
        """Return the keys that do not have these values."""
        keys = list(writes)
        commands = [("GET", key) for key in keys]
        await self.call("GET", keys[0])  # this waits while a server is loading
        values = []
        for start in range(0, len(keys), 500):
            some = commands[start : start + 500]
            reply = await self.pipeline(f"a GET for each of {len(some)} keys", some, "their values")
            values += reply.value
        return [key for key, value in zip(keys, values, strict=True) if value != writes[key].encode()]

    async def expect_all(self, writes: dict[str, str]) -> None:
        if lost := await self.missing(writes):
            reply = await self.call("GET", lost[0])
            expected = as_text(bulk(writes[lost[0]]))
            count = f"{len(lost)} of {len(writes)} writes"
            raise Failure(self.node, lost[0], lost=count, sent=reply.sent, expected=expected, received=reply.received)


async def read_reply(streams: wire.Streams) -> object:
    return await wire.Client(streams).receive()


# ---- The model

WRITES_WITHOUT_EXPIRY = ("SET text", "SET number", "INCR", "DEL", "nothing")
WRITES = (*WRITES_WITHOUT_EXPIRY, "SET PX")


class Entry(NamedTuple):
    value: bytes
    expires_between: tuple[float, float] | None = None  # the server reads its clock between a request and its reply


class Model:
    """Some keys, and what the acknowledged writes have made of them.  None of them expires during a stage.

    There is a key for each pair of two kinds of write, and it gets those in turn.  So each `change` sends every kind of
    write to every kind of value, along whatever path the stage is checking: the log, the stream or a resync.
    """

    def __init__(self, cluster: Cluster, kinds: Sequence[str] = WRITES, large: bool = True) -> None:
        self.cluster = cluster
        self.random = cluster.random_for("model")
        self.entries: dict[str, Entry] = {}
        self.last_writes: dict[str, str] = {}  # for the report
        self.turns = {cluster.draw("key"): pair for pair in product(kinds, repeat=2)}
        if large:
            self.turns[cluster.draw("key")] = ("SET large", "SET largest")
            self.turns[cluster.draw("key")] = ("SET largest", "SET large")

    def watch(self, key: str) -> str:
        """Add a key that `compare` reads, but that `change` leaves alone.  Return that key."""
        self.turns[key] = ("nothing", "nothing")
        return key

    def copy(self) -> Model:
        twin = Model(self.cluster, (), large=False)
        twin.random, twin.turns, twin.entries = self.random, dict(self.turns), dict(self.entries)
        return twin

    async def change(self, client: Client) -> None:
        """Give each key its next write, in a drawn order."""
        for key in self.random.sample(list(self.turns), len(self.turns)):
            kind, other = self.turns[key]
            self.turns[key] = other, kind
            await self.write(client, kind, key)

    async def write(self, client: Client, kind: str, key: str) -> None:
        """Send one write with drawn arguments, check its reply, and note its effect."""
        random = self.random
        old = self.entries.get(key)
        sent_at = monotonic()
        number = b"%d" % random.randrange(10**6)
        match kind:
            case "SET text" | "SET number":
                text = random.choice([b"", number + b" apples", b'Two "lines"\r\n\xff\0' + number])
                value = text if kind == "SET text" else number
                reply = await client.call("SET", key, value, gives=OK)
                self.entries[key] = Entry(value)
            case "SET large" | "SET largest":
                size = LARGEST_BYTES if kind == "SET largest" else random.randrange(5000, 100_000)
                value = self.cluster.draw_text(size).encode()
                reply = await client.call("SET", key, value, gives=OK)
                self.entries[key] = Entry(value)
            case "SET PX":
                seconds = random.randrange(10_000, 90_000)
                reply = await client.call("SET", key, number, "PX", 1000 * seconds, gives=OK)
                self.entries[key] = Entry(number, (sent_at + seconds, monotonic() + seconds))
            case "INCR" if old and not re.fullmatch(rb"\d+", old.value):
                await client.call("INCR", key, gives=ERROR)
                return
            case "INCR":
                old = old or Entry(b"0")
                reply = await client.call("INCR", key, gives=integer(int(old.value) + 1))
                self.entries[key] = old._replace(value=b"%d" % (int(old.value) + 1))
            case "DEL":
                reply = await client.call("DEL", key, gives=integer(old is not None))
                self.entries.pop(key, None)
            case _:
                return
        self.last_writes[key] = reply.sent.partition(": ")[2]

    async def compare(self, client: Client, with_ttl: bool = True) -> None:
        """Expect a node to have each key's value and expiry time, and no deleted key."""
        for key in self.turns:
            entry = self.entries.get(key)
            write = self.last_writes.get(key, "")
            await client.call("GET", key, gives=bulk(entry.value) if entry else NIL, write=write)
            if not with_ttl:
                continue
            if entry and entry.expires_between:
                (earliest, latest), sent_at = entry.expires_between, monotonic()
                reply = await client.call("TTL", key)
                low = math.floor(earliest - monotonic() - 0.5)
                high = math.ceil(latest - sent_at + 0.5)
                reply.expect(reply.value in range(low, high + 1), f"from :{low} to :{high}", write=write)
            else:
                await client.call("TTL", key, gives=integer(-1 if entry else -2), write=write)

    async def reaches(self, client: Client) -> None:
        await self.cluster.eventually(partial(self.compare, client))
