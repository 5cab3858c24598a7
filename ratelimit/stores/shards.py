"""How a shard of the memory store stays small: expired keys are dropped, and a full shard evicts.

**Expiry.**  A state expires when it means the same as "never seen".  Time is cut into ticks, and each key is listed under
the tick in which its state would expire.  These lists are called a *timing wheel*.  When a tick has passed, each of its
keys is dropped, or listed under a later tick if it was hit meanwhile.  This costs 8 bytes a key and no thread, since each
hit does a bounded part of the work.

**Eviction.**  Clients choose the keys and could fill any memory, so each limit keeps at most `max_keys`.  A new key
then replaces one of the lowest rank, and of those the one that would expire soonest:

    rank 0   has spent less than half of the limit
    rank 1   has spent half of it or more
    rank 2   has used it up

So an attacker's ten million keys of one hit each evict one another.  But a rank is skipped while it has no more than an
eighth of the places.  Otherwise it could shrink to one place, and each new caller would be forgotten before its second
hit.  A hit does not move its key in the wheel; an eviction does that when it meets the key.
"""

import logging
from itertools import count
from threading import RLock
from typing import Any

from ..algorithms.base import Algorithm
from ..decision import Decision

TICKS = 64
"""Slots of the wheel between now and the algorithm's `horizon_ms`.  An expired key stays for at most a 64th of that."""
SWEPT_AT_ONCE = 64
"""How many due keys one hit checks.  This bounds the time that a hit spends on expiry."""
TRIES = 4
"""From this try on, an eviction spares a key only if its rank has risen.  Before, a later expiry is enough."""
TRIES_MAX = 256
"""After so many tries an eviction stops, and a later one goes on.

The new key then takes a *spare place*.  A shard has a few of those if it begins to evict shortly before it is full.
"""
KEY_BYTES_MAX = 400
"""A dict does not shrink by itself.  So a shard is copied if its table has more bytes than this for each key."""

logger = logging.getLogger("ratelimit")


class Shard:
    """A part of a table's keys.  Each key of `states` is listed exactly once, in `wheel` or in `due`.

    number      the place of `lock` in the order in which several locks are taken
    states      the state of each key, or None for a key that was reset
    wheel       the keys by their rank, and by the tick at which they will have expired
    rank_sizes  how many keys of each rank are in the wheel
    due         the keys whose tick has passed, and which are not checked yet
    sweep_at    the time in ms from which a hit must look for expired keys
    """

    __slots__ = ("due", "lock", "number", "rank_sizes", "states", "sweep_at", "wheel")

    def __init__(self, number: int) -> None:
        self.number = number
        self.lock = RLock()
        self.states: dict[str, Any] = {}
        self.wheel: dict[tuple[int, int], list[str]] = {}
        self.rank_sizes = [0, 0, 0]
        self.due: list[str] = []
        self.sweep_at = 0


class Cleaner:
    """Keeps each shard of one table at `keys_max` keys or fewer.  The caller holds the shard's lock."""

    def __init__(self, algorithm: Algorithm, keys_max: int, has_spare_places: bool) -> None:
        self._algorithm = algorithm
        self._tick_ms = algorithm.horizon_ms // TICKS + 1
        self._keys_max = keys_max
        spare_places = 2 * keys_max // TRIES_MAX if has_spare_places else 0
        self._evicts_at = keys_max - spare_places
        self._reserved = keys_max // 8  # a rank with no more keys than this is skipped
        self._has_warned = False

    def drop_expired(self, shard: Shard, now_ms: int) -> None:
        """Check some of the keys whose tick has passed, and drop those that have expired."""
        tick = now_ms // self._tick_ms
        passed_slots = [(rank, slot_tick) for rank, slot_tick in shard.wheel if slot_tick <= tick]
        for rank, slot_tick in passed_slots:
            keys = shard.wheel.pop((rank, slot_tick))
            shard.rank_sizes[rank] -= len(keys)
            shard.due += keys

        for _ in range(min(SWEPT_AT_ONCE, len(shard.due))):
            key = shard.due.pop()
            state = shard.states[key]
            if state is None or self._algorithm.expires_ms(state) <= now_ms:
                del shard.states[key]
            else:
                self._add_to_wheel(shard, key, state, rank=0)  # an eviction finds its true rank

        if shard.due:
            shard.sweep_at = now_ms  # the next hit goes on
            return
        bytes_max = KEY_BYTES_MAX * (len(shard.states) + 1)
        if shard.states.__sizeof__() > bytes_max:
            shard.states = dict(shard.states)
        shard.sweep_at = (tick + 1) * self._tick_ms

    def make_room_for(self, shard: Shard, key: str, state: Any, decision: Decision, now_ms: int) -> None:
        """Evict a key if the shard is full, and list the new `key` in the wheel.  The caller then stores its state."""
        if len(shard.states) >= self._evicts_at:
            if not self._has_warned:
                self._has_warned = True
                logger.warning("The table of %s is full, so it forgets callers; raise max_keys", self._algorithm.limit)
            self._evict(shard, now_ms)
        self._add_to_wheel(shard, key, state, self._rank(decision))

    def _evict(self, shard: Shard, now_ms: int) -> None:
        """Make room for one key.  A key that has spent more since it was listed is listed again, and stays."""
        for tries in count(1):
            # Take the first candidate: a key that is due, or else one of the lowest rank and the earliest tick.
            if shard.due:
                key = shard.due.pop()
                listed_rank = 0
                listed_tick = now_ms // self._tick_ms
            else:
                listed_rank = next(rank for rank, size in enumerate(shard.rank_sizes) if size > self._reserved)
                listed_tick = min([tick for rank, tick in shard.wheel if rank == listed_rank])
                slot = (listed_rank, listed_tick)
                shard.rank_sizes[listed_rank] -= 1
                key = shard.wheel[slot].pop(0)  # the oldest, so that a new caller has time to reach its limit
                if not shard.wheel[slot]:
                    del shard.wheel[slot]

            # Keep it if its rank has risen.  In the first tries, also keep it if it now expires later.
            state = shard.states[key]
            stays = False
            if state is not None:
                rank = self._rank(self._algorithm.peek(state, now_ms))
                stays = rank > listed_rank
                if not stays and tries < TRIES:
                    stays = self._algorithm.expires_ms(state) // self._tick_ms >= listed_tick
            if stays:
                self._add_to_wheel(shard, key, state, rank)
            else:
                del shard.states[key]

            size_limit = self._evicts_at if tries < TRIES_MAX else self._keys_max
            if len(shard.states) < size_limit:
                return

    def _rank(self, decision: Decision) -> int:
        """Return how many whole halves of its limit a key has spent: 0, 1 or 2."""
        capacity = self._algorithm.capacity
        return 2 * (capacity - decision.remaining) // capacity

    def _add_to_wheel(self, shard: Shard, key: str, state: Any, rank: int) -> None:
        """List `key` under its rank, and under the first tick at which its state has expired."""
        tick = self._algorithm.expires_ms(state) // self._tick_ms + 1
        shard.wheel.setdefault((rank, tick), []).append(key)
        shard.rank_sizes[rank] += 1
