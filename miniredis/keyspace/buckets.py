"""Buckets: the two things a Python dict cannot do, a cursor that survives changes and a random pick.

A dict has no position at which an iteration could stop and later continue.  So the dict serves look-ups, and this
index holds its keys a second time, hashed into lists of about a dozen.  A pick takes a random bucket, and a scan
returns one bucket after another.

The index grows by *linear hashing* (Litwin 1980).  It does not double all at once, but splits one bucket every few
insertions.  So no single SET has to move a million keys.

    level 2, next to split 1:      buckets  0   1   2   3 | 4          4 came out of 0
                                   by       h%8 h%4 h%4 h%4 h%8

A scan gives Redis's guarantee: a key that exists from the first call to the last is returned at least once, however the
table grows or shrinks.  The reason is that the cursor counts with its bits reversed (Pieter Noordhuis' algorithm,
`dict.c` dictScan).  In that order, the two halves of a split bucket come directly after each other.
"""

from collections.abc import Collection, Iterator
from copy import copy
from math import floor
from random import Random
from typing import Any, Self

from xxhash import xxh3_64_intdigest

from mini_former import keep_former_names

LOAD = 12  # keys a bucket holds on average before the next is split
CURSOR_BITS = 64
CURSOR_MASK = (1 << CURSOR_BITS) - 1


class Buckets:
    """The keys of one dict.  The owner adds each key once and discards it once."""

    __slots__ = ("_buckets", "_full", "_mask", "_seed", "_split", "_wide_mask", "count")

    def __init__(self, seed: int = 0) -> None:
        self._seed = seed  # unknown to clients, so that they cannot choose keys that share a bucket
        self._buckets: list[list[bytes]] = [[]]
        self._mask = 0  # the bits of the hash that address a bucket that is not split yet
        self._wide_mask = 1  # one bit more: addresses those that are split
        self._split = 0  # the next bucket to split; all before it are split
        self.count = 0  # of keys; reading it is faster than `len`
        self._full = LOAD  # keys at which the next bucket is split

    def __len__(self) -> int:
        return self.count

    @property
    def parts(self) -> list[Any]:
        """The containers of the keys, for an owner that has dropped this index and frees it in steps."""
        return [self._buckets]

    def add(self, key: bytes) -> None:
        """Put a new key into its hash bucket, where SCAN finds it.  The table grows by one bucket at a time."""
        digest = xxh3_64_intdigest(key, self._seed)
        index = digest & self._mask
        if index < self._split:  # this bucket was split already, so one more bit of the hash counts
            index = digest & self._wide_mask
        self._buckets[index].append(key)
        self.count += 1
        if self.count > self._full:
            self._split_next()

    def reserve(self, count: int) -> None:
        """Make buckets for `count` keys that are about to come."""
        while self._full < count:
            self._split_next()

    def add_all(self, keys: Collection[bytes]) -> None:
        """Add `keys`.  Their buckets are made first, so none of them has to move."""
        self.reserve(self.count + len(keys))
        for key in keys:
            self.add(key)

    def copy(self) -> Self:
        """Return an equal index with buckets of its own."""
        other = copy(self)
        other._buckets = [bucket.copy() for bucket in self._buckets]
        return other

    def discard(self, key: bytes) -> None:
        """Take a key out of its bucket.  The table shrinks by one bucket if it is less than a quarter full."""
        digest = xxh3_64_intdigest(key, self._seed)
        index = digest & self._mask
        if index < self._split:
            index = digest & self._wide_mask
        self._buckets[index].remove(key)
        self.count -= 1
        if self.count < self._full // 4:
            self._merge_last()

    def _split_next(self) -> None:
        """Add a bucket at the end.  It takes those keys of the next unsplit bucket whose hash has the next bit set."""
        bit = self._mask + 1
        seed = self._seed

        # The old bucket's list is emptied and reused, because the garbage collector would have to scan a new one.
        stay = self._buckets[self._split]
        move: list[bytes] = []
        keys = stay.copy()  # this also fetches all keys into the processor's cache at once
        stay.clear()
        for key in keys:
            if xxh3_64_intdigest(key, seed) & bit:
                move.append(key)
            else:
                stay.append(key)
        self._buckets.append(move)
        self._full += LOAD

        self._split += 1
        if self._split == bit:  # all buckets of this level are split, so the next level begins
            self._mask = self._wide_mask
            self._wide_mask = (self._wide_mask << 1) | 1
            self._split = 0

    def _merge_last(self) -> None:
        """Undo the last split: the keys of the last bucket return to the one that they came from."""
        if len(self._buckets) == 1:
            return
        if self._split == 0:  # go back to the level before, in which all buckets are split
            self._wide_mask = self._mask
            self._mask >>= 1
            self._split = self._mask + 1
        self._split -= 1
        self._full -= LOAD
        last_bucket = self._buckets.pop()
        self._buckets[self._split].extend(last_bucket)

    def scan(self, cursor: int) -> tuple[int, list[bytes]]:
        """Return the next cursor and the keys at `cursor`.  A scan begins with 0, and ends when 0 is returned."""
        mask = self._mask
        index = cursor & mask
        keys = list(self._buckets[index])
        if index < self._split:  # the other half of a split bucket comes with it
            keys += self._buckets[index + mask + 1]

        # Add 1 at the highest bit that addresses a bucket.  All bits above it are set, so that the carry passes through them.
        cursor |= ~mask & CURSOR_MASK
        next_cursor = _reversed_bits(_reversed_bits(cursor) + 1)
        return next_cursor, keys

    def pick(self, random: Random) -> bytes:
        """Return a random key.  The index must not be empty.

        A key in a short bucket has fewer rivals.  So a random bucket is accepted with a chance in proportion to its length
        (rejection sampling).  All keys then have the same chance, except in a rare bucket that is longer than `longest`.
        """
        buckets = self._buckets
        draw = random.random  # `randrange` takes several times as long
        count = len(buckets)
        # A bucket that is not split yet expects up to twice the average.  The rest is a margin for chance.
        longest = 3 * self.count / count + 4
        while True:
            bucket = buckets[floor(draw() * count)]
            if draw() * longest < len(bucket):
                return bucket[floor(draw() * len(bucket))]

    def sample(self, random: Random, count: int) -> list[bytes]:
        """Return the keys of whole buckets, from a random one on: at least `count` keys, or all if there are fewer.

        The hash has mixed the keys already, so a bucket is a random sample.  That is much faster than `pick` for each key.
        """
        buckets = self._buckets
        wanted = min(count, self.count)
        index = floor(random.random() * len(buckets))
        keys: list[bytes] = []
        while len(keys) < wanted:
            keys += buckets[index]
            index = (index + 1) % len(buckets)

        # A bucket holds its oldest key first.  In the sample, each key has the same chance to be the first.
        first = floor(random.random() * len(keys))
        return keys[first:] + keys[:first]

    # Former names

    def fill(self, keys: Collection[bytes]) -> Iterator[None]:
        self.add_all(keys)
        yield

    @property
    def lists(self) -> list[list[bytes]]:
        return self._buckets


def index_of(keys: Collection[bytes], seed: int) -> Buckets:
    """Return a new index of `keys`."""
    index = Buckets(seed)
    index.add_all(keys)
    return index


_REVERSED_BYTES = bytes(int(f"{byte:08b}"[::-1], 2) for byte in range(256))


def _reversed_bits(number: int) -> int:
    """Return the lowest 64 bits of `number` in reverse order."""
    data = (number & CURSOR_MASK).to_bytes(8, "little")
    return int.from_bytes(data.translate(_REVERSED_BYTES), "big")


keep_former_names(globals())
