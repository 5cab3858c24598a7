"""State in the process: for each limit, a table with the state of each key.

    store = MemoryStore(max_keys=1_000_000)
    store.table(limit).hit("user:7")                         one limit
    store.hit([Ask(minute, "user:7"), Ask(hour, "user:7")])  several: all are checked, then all consumed

A hit reads its key's state, lets the algorithm decide, and writes the new state.  A lock makes these three steps atomic,
because a library may be called from threads.

A dict of a million keys grows by copying itself, which takes tens of milliseconds.  So a table spreads its keys over up
to 64 *shards*.  Each is a small dict with its own lock, and while one shard grows the others answer.

Next: shards.py bounds the memory.  It drops the keys that have expired, and evicts keys from a full table.
"""

from collections.abc import Callable, Collection, Sequence
from itertools import count
from operator import attrgetter

from ..algorithms import algorithm
from ..clock import steady_ms
from ..decision import Ask, Decision
from ..limit import Limit
from .shards import Cleaner, Shard

SHARDS = 64
KEYS_A_SHARD = 1024
"""A small table is not split further than this."""

shard_number = attrgetter("number")


class Table:
    """The states of one limit's keys.  `numbers` gives each shard a number that no other shard of the store has."""

    def __init__(self, limit: Limit, max_keys: int, now_ms: Callable[[], int], numbers: count[int]) -> None:
        self.algorithm = algorithm(limit)
        self.max_keys = max_keys
        self._take = self.algorithm.take
        self._now_ms = now_ms
        shards = 1
        while shards < SHARDS and shards * 2 * KEYS_A_SHARD <= max_keys:
            shards *= 2
        self._shards = [Shard(next(numbers)) for _ in range(shards)]
        self._mask = shards - 1  # for a power of two, `hash & mask` is `hash % shards`
        self._cleaner = Cleaner(self.algorithm, max_keys // shards, has_spare_places=shards > 1)

    def __len__(self) -> int:
        return sum(len(shard.states) for shard in self._shards)

    def hit(self, key: str, cost: int = 1, now_ms: int | None = None) -> Decision:
        """Decide whether a hit may pass, and consume its cost if so.  Raises CostTooHigh."""
        if now_ms is None:
            now_ms = self._now_ms()
        shard = self._shards[hash(key) & self._mask]
        with shard.lock:
            if now_ms >= shard.sweep_at:
                self._cleaner.drop_expired(shard, now_ms)
            before = shard.states.get(key)
            after, decision = self._take(before, now_ms, cost)
            if after is not before:  # a denied hit usually changes nothing
                if before is None and key not in shard.states:
                    self._cleaner.make_room_for(shard, key, after, decision, now_ms)
                shard.states[key] = after
        return decision

    def peek(self, key: str, cost: int = 1, now_ms: int | None = None) -> Decision:
        """Return what `hit` would decide, without changing anything."""
        shard = self.shard_of(key)
        with shard.lock:
            return self.algorithm.peek(shard.states.get(key), self._now_ms() if now_ms is None else now_ms, cost)

    def reset(self, key: str) -> bool:
        """Forget what `key` has spent, and return whether it was known."""
        shard = self.shard_of(key)
        with shard.lock:
            known = shard.states.get(key) is not None
            if known:
                shard.states[key] = None  # the cleaner still lists the key, and will drop it
            return known

    def give_back(self, key: str, cost: int = 1) -> bool:
        """Undo a hit of `cost`, and return whether the key was known."""
        shard = self.shard_of(key)
        with shard.lock:
            state = shard.states.get(key)
            if state is not None:
                shard.states[key] = self.algorithm.give_back(state, cost)
            return state is not None

    def overdraw(self, key: str, cost: int, now_ms: int | None = None) -> None:
        """Count `cost` even if it does not fit."""
        if now_ms is None:
            now_ms = self._now_ms()
        shard = self.shard_of(key)
        with shard.lock:
            if now_ms >= shard.sweep_at:
                self._cleaner.drop_expired(shard, now_ms)
            state = self.algorithm.overdraw(shard.states.get(key), now_ms, cost)
            if state is None:  # a rate of 0 stores nothing
                return
            if key not in shard.states:
                self._cleaner.make_room_for(shard, key, state, self.algorithm.peek(state, now_ms), now_ms)
            shard.states[key] = state

    def shard_of(self, key: str) -> Shard:
        """Return the shard that holds `key`."""
        return self._shards[hash(key) & self._mask]


class MemoryStore:
    """Every limit's keys, in this process.

    now_ms  milliseconds since 1970 that never go back (`clock.steady_ms`)
    """

    answers_at_once = True

    def __init__(self, max_keys: int = 1_000_000, now_ms: Callable[[], int] = steady_ms) -> None:
        if max_keys < 1:
            raise ValueError(f"max_keys {max_keys}: expected 1 or more")
        self.max_keys = max_keys
        self.now_ms = now_ms
        self._tables: dict[Limit, Table] = {}
        self._numbers = count()

    def table(self, limit: Limit) -> Table:
        """Return the table of `limit`, and create it at first use.  Each table holds up to `max_keys` keys."""
        table = self._tables.get(limit)
        if table is None:
            made = Table(limit, self.max_keys, self.now_ms, self._numbers)
            table = self._tables.setdefault(limit, made)  # one of two threads wins
        return table

    def keep_only(self, limits: Collection[Limit]) -> None:
        """Drop the tables of all other limits.  They get no more hits, so nothing would sweep them."""
        for limit in [known for known in list(self._tables) if known not in limits]:
            self._tables.pop(limit, None)

    def hit(self, asks: Sequence[Ask], now_ms: int | None = None) -> list[Decision]:
        """Consume from all asks if all allow it, or else from none.  No two asks may have the same limit and key.

        Taking from the first and being denied by the second would drain the first for nothing.
        """
        if len(asks) == 1:
            limit, key, cost = asks[0]
            return [self.table(limit).hit(key, cost, now_ms)]
        if len({(limit, key) for limit, key, _ in asks}) < len(asks):
            raise ValueError("two asks about the same limit and key")
        return self.hit_in([self.table(ask.limit) for ask in asks], asks, now_ms)

    def hit_in(self, tables: Sequence[Table], asks: Sequence[Ask], now_ms: int | None = None) -> list[Decision]:
        """Do what `hit` does, for a caller that already knows the asks' tables and that the asks are distinct."""
        if now_ms is None:
            now_ms = self.now_ms()
        shards = [table.shard_of(ask.key) for table, ask in zip(tables, asks, strict=True)]
        locks = [shard.lock for shard in sorted(shards, key=shard_number)]  # always in one order: no deadlock
        for lock in locks:
            lock.acquire()
        try:
            return _hit_all_or_none(tables, shards, asks, now_ms)
        finally:
            for lock in locks:
                lock.release()

    def peek(self, asks: Sequence[Ask], now_ms: int | None = None) -> list[Decision]:
        """Return what `hit` would decide for each ask alone, without changing anything."""
        return [self.table(limit).peek(key, cost, now_ms) for limit, key, cost in asks]

    def reset(self, limit: Limit, key: str) -> bool:
        """Forget what `key` has spent of `limit`, and return whether it was known."""
        return self.table(limit).reset(key)

    def give_back(self, asks: Sequence[Ask]) -> None:
        """Undo hits that were admitted."""
        for limit, key, cost in asks:
            self.table(limit).give_back(key, cost)

    def overdraw(self, asks: Sequence[Ask]) -> None:
        """Count costs that have been spent already, even if they do not fit."""
        for limit, key, cost in asks:
            self.table(limit).overdraw(key, cost)


def _hit_all_or_none(tables: Sequence[Table], shards: list[Shard], asks: Sequence[Ask], now_ms: int) -> list[Decision]:
    """Check all asks, and consume their costs only if all are allowed.  The caller holds the locks of `shards`."""
    decisions = [
        table.algorithm.peek(shard.states.get(key), now_ms, cost)
        for table, shard, (_, key, cost) in zip(tables, shards, asks, strict=True)
    ]
    if all([decision.allowed for decision in decisions]):
        return [table.hit(key, cost, now_ms) for table, (_, key, cost) in zip(tables, asks, strict=True)]
    for table, ask, decision in zip(tables, asks, decisions, strict=True):
        if table.algorithm.keeps_denied and not decision.allowed:
            table.hit(ask.key, ask.cost, now_ms)  # it is denied again, and stores what a denial stores
    return decisions
