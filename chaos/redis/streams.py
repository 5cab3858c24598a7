"""Streams, consumer groups and functions under crashes: clients that use them, and the rules that must hold afterwards.

All clients share two streams.  JOBS is never trimmed; the group WORKERS acknowledges its entries, and the group AUDIT
reads them with NOACK.  TICKS is trimmed all the time, and its ids do not come from the clock, so only the saved last id
keeps them apart.

    entries     an acknowledged entry is there with its id, and no entry is there twice
    ids         an id is not given out twice, and a trimmed entry does not come back
    positions   a group's last id does not go back, so `>` delivers no entry twice
    pending     an entry that the group has passed is pending until XACK, and not after it; every delivery is counted
    consumers   a consumer that has asked is there, even if it got nothing; Redis itself does not guarantee this
    functions   a loaded library is there, and the two writes of its function are both there or both missing

A crash may lose the writes within the window of appendfsync.  The function `must_stand` gets the time of a reply, and returns
whether that write must have survived all faults.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from random import Random
from typing import Any, NamedTuple

from chaos.redis.wire import Client, ReplyError, as_bytes
from chaos.violations import Severity, with_story
from tooling.plurals import count_of

JOBS = b"stream:jobs"
TICKS = b"stream:ticks"
MIRROR = b"stream:mirror"
WORKERS = b"workers"
AUDIT = b"audit"
BY_FUNCTION = b"function:"  # the prefix of the values that a function has added to JOBS and to the set MIRROR
LIBRARY = b"""#!lua name=%b
redis.register_function{function_name = '%b', description = '%d', callback = function(keys, args)
    local id = redis.call('XADD', keys[1], '*', 'job', args[1])
    redis.call('SADD', keys[2], args[1])
    return id
end}"""

Id = tuple[int, ...]
MustStand = Callable[[float | None], bool]


class Fact(NamedTuple):
    """What a reply has said about an entry, and when it arrived.  Every value is sent only once."""

    id: Id
    value: bytes
    at: float


def parse_id(text: bytes) -> Id:
    return tuple(map(int, text.split(b"-")))


def _with_ids_as_in_redis(text: str) -> str:
    """Return `text` with each id, such as (17, 0), written as 17-0."""
    return re.sub(r"\((\d+), (\d+)\)", r"\1-\2", text)


def as_dict(flat: Any) -> dict[bytes, Any]:
    """Return a map that RESP2 has sent as a flat list.  The error for a missing key gives an empty one."""
    return {} if isinstance(flat, ReplyError) else dict(zip(flat[::2], flat[1::2], strict=True))


async def transaction(client: Client, *commands: tuple[bytes | str | int, ...]) -> Any:
    """Run commands between MULTI and EXEC, and return their replies.  Raises ReplyError if EXEC is refused."""
    replies = await client.pipeline(map(as_bytes, [("MULTI",), *commands, ("EXEC",)]))
    if isinstance(replies[-1], ReplyError):
        raise replies[-1]
    return replies[-1]


@dataclass
class StreamHistory:
    """What the clients of one run have sent and were told."""

    added: list[Fact] = field(default_factory=list)
    ticks: list[Fact] = field(default_factory=list)
    trimmed: list[Fact] = field(default_factory=list)  # every tick before this id was gone
    delivered: dict[bytes, list[Fact]] = field(default_factory=lambda: {WORKERS: [], AUDIT: []})
    claimed: list[Fact] = field(default_factory=list)  # claimed, or read again by their consumer
    acks_sent: set[bytes] = field(default_factory=set)
    acked: list[Fact] = field(default_factory=list)
    libraries: list[tuple[bytes, int, float]] = field(default_factory=list)  # name, version, time of the reply
    consumers: list[tuple[bytes, float]] = field(default_factory=list)  # name, time of the reply

    @property
    def acknowledged(self) -> int:
        """The number of changes that the server has confirmed."""
        return sum(map(len, [self.added, self.ticks, self.claimed, self.acked, *self.delivered.values()]))

    async def check(self, client: Client, must_stand: MustStand) -> list[str]:
        """Read the streams and the libraries at one moment, and return the rules that are broken."""
        if not self.libraries:  # every client begins by loading one
            return []
        streams = [("XINFO", "STREAM", key, "FULL", "COUNT", 0) for key in (JOBS, TICKS)]
        jobs, ticks, mirror, libraries = await transaction(client, *streams, ("SMEMBERS", MIRROR), ("FUNCTION", "LIST"))
        entries = {parse_id(id_text): fields[1] for id_text, fields in as_dict(jobs).get(b"entries", [])}
        groups = {group[b"name"]: group for group in map(as_dict, as_dict(jobs).get(b"groups", []))}
        violations = [
            *self._check_entries(entries, set(mirror), must_stand),
            *self._check_ticks(as_dict(ticks), must_stand),
            *self._check_position(WORKERS, groups.get(WORKERS, {}), must_stand),
            *self._check_position(AUDIT, groups.get(AUDIT, {}), must_stand),
            *self._check_pending(entries, groups.get(WORKERS, {}), must_stand),
            *self._check_consumers(groups.get(WORKERS, {}), must_stand),
            *self._check_libraries(libraries, must_stand),
        ]
        return [with_story(text, Severity.ERROR, _with_ids_as_in_redis(text)) for text in violations]

    def _check_entries(self, entries: dict[Id, bytes], mirror: set[bytes], must_stand: MustStand) -> Iterator[str]:
        for fact in (*self.added, *self.delivered[WORKERS], *self.delivered[AUDIT]):
            if must_stand(fact.at) and entries.get(fact.id) != fact.value:
                yield f"the entry {fact.value!r} is not at its id {fact.id}"
        if len(set(entries.values())) < len(entries):
            yield "an entry is in the stream twice"
        if torn := mirror ^ {value for value in entries.values() if value.startswith(BY_FUNCTION)}:
            yield f"only half of a function's writes are there: {sorted(torn)}"

    def _check_ticks(self, stream: dict[bytes, Any], must_stand: MustStand) -> Iterator[str]:
        last_id = parse_id(stream.get(b"last-generated-id", b"0-0"))
        for entry_id, times in Counter(fact.id for fact in self.ticks if must_stand(fact.at)).items():
            if times > 1 or entry_id > last_id:
                often = count_of(times, "times")
                yield f"the id {entry_id} is used again: it was given out {often}, and the last id is {last_id}"
        for id_text, _ in stream.get(b"entries", [])[:1]:
            if any(must_stand(fact.at) and parse_id(id_text) < fact.id for fact in self.trimmed):
                yield f"the trimmed entry {id_text!r} has come back"

    def _check_position(self, name: bytes, group: dict[bytes, Any], must_stand: MustStand) -> Iterator[str]:
        last_id = parse_id(group.get(b"last-delivered-id", b"0-0"))
        for entry_id, times in Counter(fact.id for fact in self.delivered[name] if must_stand(fact.at)).items():
            if times > 1 or entry_id > last_id:
                yield f"the group {name!r} has gone back: it is at {last_id}, and got {entry_id} {count_of(times, 'times')}"

    def _check_pending(self, entries: dict[Id, bytes], group: dict[bytes, Any], must_stand: MustStand) -> Iterator[str]:
        last_id = parse_id(group.get(b"last-delivered-id", b"0-0"))
        deliveries = {parse_id(id_text): count for id_text, _, _, count in group.get(b"pending", [])}
        for entry_id, value in entries.items():
            if entry_id <= last_id and entry_id not in deliveries and value not in self.acks_sent:
                yield f"the pending entry {entry_id} is lost: nobody has acknowledged it"
        for fact in self.acked:
            if must_stand(fact.at) and fact.id in deliveries:
                yield f"the entry {fact.id} is pending again after its XACK"
        for entry_id, claims in Counter(fact.id for fact in self.claimed if must_stand(fact.at)).items():
            if entry_id in deliveries and deliveries[entry_id] <= claims:
                delivered = count_of(deliveries[entry_id], "deliveries")
                yield f"a claim of {entry_id} is forgotten: {delivered} after {count_of(claims, 'claims')}"

    def _check_consumers(self, group: dict[bytes, Any], must_stand: MustStand) -> Iterator[str]:
        names = {as_dict(consumer)[b"name"] for consumer in group.get(b"consumers", [])}
        for name, at in self.consumers:
            if must_stand(at) and name not in names:
                yield f"the consumer {name!r} is lost"

    def _check_libraries(self, libraries: list[Any], must_stand: MustStand) -> Iterator[str]:
        functions = [as_dict(as_dict(library)[b"functions"][0]) for library in libraries]
        versions = {function[b"name"]: int(function[b"description"]) for function in functions}
        for name, version, at in self.libraries:
            if must_stand(at) and versions.get(name, 0) < version:
                yield f"version {version} of the library {name!r} is lost"


@dataclass
class StreamWriter:
    """One connection that produces and consumes.  `name` is the name of its consumer, its library and its function."""

    client: Client
    history: StreamHistory
    name: bytes
    random: Random
    now: Callable[[], float]
    version: int = 0  # of its library
    holding: list[Fact] = field(default_factory=list)  # entries that it has got and not acknowledged

    async def act(self, unique: bytes) -> None:
        """Do one thing, and note its reply.  Raises ReplyError if the server refuses."""
        operations = [self._add, self._call, self._tick, self._read, self._read, self._ack, self._claim] * 3
        operations += [self._load, self._read_again, self._join]
        await (self.random.choice(operations) if self.version else self._begin)(unique)

    async def _begin(self, unique: bytes) -> None:
        """Create the groups unless they exist.  Blocks become small, so a restart replays the log with another block size."""
        groups = [("XGROUP", "CREATE", JOBS, name, 0, "MKSTREAM") for name in (WORKERS, AUDIT)]
        await transaction(self.client, *groups, ("CONFIG", "SET", "stream-node-max-entries", 3))
        await self._load(unique)

    async def _load(self, unique: bytes) -> None:
        await self.client.call("FUNCTION", "LOAD", "REPLACE", LIBRARY % (self.name, self.name, self.version + 1))
        self.version += 1
        self.history.libraries.append((self.name, self.version, self.now()))

    async def _add(self, unique: bytes) -> None:
        id_text = await self.client.call("XADD", JOBS, "*", "job", unique)
        self.history.added.append(self._fact(id_text, unique))

    async def _call(self, unique: bytes) -> None:
        id_text = await self.client.call("FCALL", self.name, 2, JOBS, MIRROR, BY_FUNCTION + unique)
        self.history.added.append(self._fact(id_text, BY_FUNCTION + unique))

    async def _tick(self, unique: bytes) -> None:
        trim = self.random.choice([("=", 0), ("~", 1), ("~", 1), ("~", 2)])
        add = ("XADD", TICKS, "MAXLEN", *trim, "1-*", "tick", unique)
        id_text, left = await transaction(self.client, add, ("XRANGE", TICKS, "-", "+"))
        self.history.ticks.append(self._fact(id_text, unique))
        self.history.trimmed.append(self._fact(left[0][0] if left else id_text, unique))

    async def _read(self, unique: bytes) -> None:
        group, *options = self.random.choice([(WORKERS,), (WORKERS,), (AUDIT, b"NOACK")])
        reply: Any = await self.client.call(
            "XREADGROUP", "GROUP", group, self.name, *options, "COUNT", 2, "BLOCK", 50, "STREAMS", JOBS, ">"
        )
        facts = [self._fact(id_text, fields[1]) for id_text, fields in reply[0][1]] if reply else []
        self.history.delivered[group] += facts
        if group == WORKERS:
            self.holding += facts

    async def _claim(self, unique: bytes) -> None:
        reply: Any = await self.client.call("XAUTOCLAIM", JOBS, WORKERS, self.name, 300, "-", "COUNT", 2)
        facts = [self._fact(id_text, fields[1]) for id_text, fields in reply[1]]
        self.history.claimed += facts
        self.holding += facts

    async def _read_again(self, unique: bytes) -> None:
        reply: Any = await self.client.call("XREADGROUP", "GROUP", WORKERS, self.name, "COUNT", 2, "STREAMS", JOBS, 0)
        self.history.claimed += [self._fact(id_text, fields[1]) for id_text, fields in reply[0][1]]

    async def _join(self, unique: bytes) -> None:
        """Let a new consumer ask for its pending entries, of which it has none."""
        await self.client.call("XREADGROUP", "GROUP", WORKERS, unique, "STREAMS", JOBS, 0)
        self.history.consumers.append((unique, self.now()))

    async def _ack(self, unique: bytes) -> None:
        if self.holding:
            fact = self.holding.pop(self.random.randrange(len(self.holding)))
            self.history.acks_sent.add(fact.value)
            await self.client.call("XACK", JOBS, WORKERS, "-".join(map(str, fact.id)))
            self.history.acked.append(fact._replace(at=self.now()))

    def _fact(self, id_text: Any, value: bytes) -> Fact:
        return Fact(parse_id(id_text), value, self.now())
