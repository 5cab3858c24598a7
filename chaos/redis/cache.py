"""The guarantees of Redis about eviction.  A key may vanish at any moment, but a key that exists must not be stale.

    Cell         one key, and all that it has held: written, counted, or seen to be gone
    Cache        all cells of a run, and the rules
    CacheWriter  one connection with keys of its own, so that it can predict every reply

    no return   A key that a client has found evicted does not come back, not even after a restart.
    not stale   A key that exists holds the last acknowledged value, or one that was sent later.
    atomicity   Two keys that are always written together, by a transaction or a script, are equal if both exist.
    isolation   No key is evicted in the middle of the transaction or script that has written it.

A crash may lose the writes within the window of appendfsync.  Then an older value is allowed, as in checker.py.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random
from typing import cast

from chaos.redis.wire import Client, Command, Reply

NUMBERS = 6  # counters and pairs for each connection
ONE = b"return redis.call('SET', KEYS[1], ARGV[1])"
BOTH = b"redis.call('SET', KEYS[1], ARGV[1]) redis.call('SET', KEYS[2], ARGV[1]) return redis.call('GET', KEYS[1])"


@dataclass
class State:
    """A value that a key has held, or None if it was gone.  `known_at` is when a reply said so, or None if none has."""

    value: bytes | None
    known_at: float | None = None


@dataclass
class Cell:
    """One key and its states, in order."""

    key: bytes
    states: list[State] = field(default_factory=lambda: [State(None, 0.0)])

    def allowed(self, must_stand: Callable[[float | None], bool]) -> set[bytes | None]:
        """Return what the key may hold now: nothing, the last state that must survive, or any state after it."""
        floor = max((at for at, state in enumerate(self.states) if must_stand(state.known_at)), default=0)
        return {None, *(state.value for state in self.states[floor:])}


@dataclass
class Cache:
    """The cells of all connections, those that have ended included."""

    counters: list[Cell] = field(default_factory=list)
    pairs: list[tuple[Cell, Cell]] = field(default_factory=list)

    async def check(self, client: Client, must_stand: Callable[[float | None], bool], now: float | None) -> list[str]:
        """Read every key and return what is wrong.  If the time `now` is given, later checks allow no older values."""
        # A writer that was connecting when the check began adds its cells meanwhile.  It writes nothing during the check.
        known_counters = list(self.counters)
        known_pairs = list(self.pairs)

        wrong = []
        counters = await client.pipeline([(b"GET", cell.key) for cell in known_counters])
        pairs = await client.pipeline([(b"MGET", left.key, right.key) for left, right in known_pairs])
        for cell, value in zip(known_counters, cast(list[bytes | None], counters), strict=True):
            wrong += self.judge(cell, value, must_stand, now)
        for pair, values in zip(known_pairs, cast(list[list[bytes | None]], pairs), strict=True):
            if None not in values and values[0] != values[1]:
                wrong.append(f"{pair[0].key!r} is {values[0]!r} and its twin {values[1]!r}: a unit was cut in two")
            for cell, value in zip(pair, values, strict=True):
                wrong += self.judge(cell, value, must_stand, now)
        return wrong

    @staticmethod
    def judge(
        cell: Cell, value: bytes | None, must_stand: Callable[[float | None], bool], now: float | None
    ) -> list[str]:
        """Compare `value`, which was read at `cell.key`, with the allowed values, and return the violations."""
        allowed = cell.allowed(must_stand)
        if now is not None:
            cell.states.append(State(value, now))
        if value in allowed:
            return []
        if allowed == {None}:
            return [f"{cell.key!r} is {value!r}: it was gone and has come back"]
        return [f"{cell.key!r} is {value!r}, and may only be {sorted(filter(None, allowed))} or gone"]


class CacheWriter:
    """One connection.  Its keys begin with `prefix` and belong to nobody else."""

    def __init__(self, client: Client, cache: Cache, prefix: bytes, random: Random, now: Callable[[], float]) -> None:
        self.client = client
        self.random = random
        self.now = now
        self.counters = [Cell(b"%b:count:%d" % (prefix, number)) for number in range(NUMBERS)]
        self.pairs = [
            (Cell(b"%b:left:%d" % (prefix, number)), Cell(b"%b:right:%d" % (prefix, number)))
            for number in range(NUMBERS)
        ]
        cache.counters += self.counters
        cache.pairs += self.pairs

    async def act(self, unique: bytes) -> str | None:
        """Do one thing, and return what is wrong with the reply, if anything.  Raises ReplyError for a refusal."""
        operation = self.random.choice((self._count, self._count, self._count, self._write, self._write, self._get))
        return await operation(unique)

    async def _count(self, unique: bytes) -> str | None:
        """Send INCR.  The reply must be one more than before, or 1 if the key was evicted."""
        cell = self.random.choice(self.counters)
        before = int(cell.states[-1].value or b"0")
        expected = [State(b"%d" % (before + 1)), State(b"1")]
        cell.states += expected  # both are possible until the reply comes
        value = b"%d" % cast(int, await self.client.call("INCR", cell.key))
        del cell.states[-2:]
        cell.states.append(State(value, self.now()))
        if value not in (expected[0].value, expected[1].value):
            return f"INCR {cell.key!r} answered {value!r} after {before}"
        return None

    async def _write(self, unique: bytes) -> str | None:
        """Write the same value to both keys of a pair, by one script or one transaction."""
        pair = self.random.choice(self.pairs)
        value = unique * self.random.choice((1, 1, 300))
        states = [State(value), State(value)]
        for cell, state in zip(pair, states, strict=True):
            cell.states.append(state)
        left = pair[0].key
        right = pair[1].key
        commands: list[Command] = [(b"EVAL", BOTH, b"2", left, right, value)]
        if self.random.random() < 0.5:
            inner = [(b"SET", left, value), (b"EVAL", ONE, b"1", right, value), (b"GET", left)]
            commands = [(b"MULTI",), *inner, (b"EXEC",)]
        reply: Reply = (await self.client.pipeline(commands))[-1]
        if isinstance(reply, list):
            reply = reply[-1]
        if isinstance(reply, Exception):
            raise reply
        for state in states:
            state.known_at = self.now()
        return None if reply == value else f"{left!r} was gone within the unit that wrote it"

    async def _get(self, unique: bytes) -> str | None:
        cell = self.random.choice([*self.counters, *(cell for pair in self.pairs for cell in pair)])
        value = cast(bytes | None, await self.client.call("GET", cell.key))
        expected = cell.states[-1].value
        cell.states.append(State(value, self.now()))
        return None if value in (expected, None) else f"GET {cell.key!r} answered {value!r}, expected {expected!r}"
