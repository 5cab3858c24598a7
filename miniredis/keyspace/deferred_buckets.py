"""The index of a large collection.  It puts a key into its bucket only when somebody needs that bucket.

To fill the buckets costs more than to fill the collection itself, and most collections are never scanned.  So a new key
is only appended to one of 256 *backlogs*, which is chosen by the lowest byte of its hash.

    scan      The cursor counts with its bits reversed, so the buckets of one backlog follow each other.  A call moves
              only that backlog into the buckets, which is about a 256th of the keys at most.
    pick      It chooses among the backlogs as it does among the buckets, and moves nothing.
    discard   To search a backlog would take long.  So the key stays in it, and is marked as removed.  Each call also moves
              a few keys, so the marked ones are always a small share.
"""

from collections.abc import Collection
from math import floor
from random import Random
from typing import Any, Self

from xxhash import xxh3_64_digest, xxh3_64_intdigest

from miniredis.keyspace.buckets import LOAD, Buckets

BACKLOGS = 256
DEFERRED_MIN = LOAD * BACKLOGS
"""A smaller index uses no backlogs.  It may have fewer buckets than backlogs, so a scan would need several for one bucket."""
MOVED_PER_DISCARD = 8


class DeferredBuckets(Buckets):
    """Buckets whose `count` includes the keys that still wait in a backlog."""

    __slots__ = ("_backlogs", "_removed", "_waiting")

    def __init__(self, seed: int = 0) -> None:
        super().__init__(seed)
        self._backlogs: list[list[bytes]] = [[] for _ in range(BACKLOGS)]
        self._waiting = 0  # the length of all backlogs together
        self._removed: set[bytes] = set()  # keys that are still in a backlog, but no longer in the collection

    @property
    def parts(self) -> list[Any]:
        return [self._buckets, self._removed, *self._backlogs]

    def add(self, key: bytes) -> None:
        if self.count < DEFERRED_MIN:
            super().add(key)
            return
        if key in self._removed:  # it is still in its backlog
            self._removed.remove(key)
        else:
            self._backlogs[xxh3_64_intdigest(key, self._seed) % BACKLOGS].append(key)
            self._waiting += 1
        self.count += 1
        if self.count > self._full:
            self._split_next()

    def add_all(self, keys: Collection[bytes]) -> None:
        if self.count < DEFERRED_MIN or self._removed:
            super().add_all(keys)
            return
        backlogs = self._backlogs
        seed = self._seed
        for key in keys:  # The last byte of the digest is the hash % BACKLOGS, without the cost of a large int.
            backlogs[xxh3_64_digest(key, seed)[7]].append(key)
        self._waiting += len(keys)
        self.count += len(keys)
        self.reserve(self.count)

    def copy(self) -> Self:
        other = super().copy()
        other._backlogs = [backlog.copy() for backlog in self._backlogs]
        other._removed = self._removed.copy()
        return other

    def discard(self, key: bytes) -> None:
        if self._waiting and self.count == DEFERRED_MIN:  # below this size, the backlogs must be empty
            for backlog in self._backlogs:
                self._move(backlog, len(backlog))

        digest = xxh3_64_intdigest(key, self._seed)
        backlog = self._backlogs[digest % BACKLOGS]
        if backlog:
            self._move(backlog, MOVED_PER_DISCARD)

        index = digest & self._mask
        if index < self._split:
            index = digest & self._wide_mask
        bucket = self._buckets[index]
        if backlog and key not in bucket:  # so it waits in the backlog
            self._removed.add(key)
        else:
            bucket.remove(key)

        self.count -= 1
        if self.count < self._full // 4:
            self._merge_last()

    def scan(self, cursor: int) -> tuple[int, list[bytes]]:
        if backlog := self._backlogs[cursor % BACKLOGS]:
            self._move(backlog, len(backlog))
        return super().scan(cursor)

    def pick(self, random: Random) -> bytes:
        """Return a random key, by rejection sampling.

        Imagine the buckets padded with gaps to one length, so that together they have so many `positions`, and the backlogs
        likewise.  Each try draws one of all these positions, until it finds a key there.  So all keys have the same chance.
        """
        if not self._waiting:
            return super().pick(random)
        draw = random.random
        positions = 3 * self.count + 4 * len(self._buckets)  # `longest` of `Buckets.pick`, for each bucket
        while True:
            lists = self._buckets if draw() < 0.5 else self._backlogs
            keys = lists[floor(draw() * len(lists))]
            position = floor(draw() * positions / len(lists))
            if position < len(keys) and keys[position] not in self._removed:
                return keys[position]

    def _move(self, backlog: list[bytes], most: int) -> None:
        """Move up to `most` keys from the end of `backlog` into their buckets, and drop those that are marked as removed."""
        keys = backlog[-most:]
        del backlog[-most:]
        self._waiting -= len(keys)
        for key in keys:
            if key in self._removed:
                self._removed.remove(key)
            else:
                digest = xxh3_64_intdigest(key, self._seed)
                index = digest & self._mask
                if index < self._split:
                    index = digest & self._wide_mask
                self._buckets[index].append(key)
