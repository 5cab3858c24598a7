"""A dict whose keys can be picked at random and scanned by cursor: what sets and hashes have in common.

A small dict does both on a temporary list.  A large one (`hashtable` in Redis's words) builds an index of its keys
(`keyspace/buckets.py`) on first use, and keeps it up to date from then on.  Most dicts never need the index.
A very large one gets it in advance (indexing.py).
"""

from collections.abc import Sequence
from itertools import islice
from random import Random

from miniredis.keyspace.buckets import Buckets, index_of
from serving.shrinking import CHECKED_LENGTHS, shrink

SAMPLE_SHARE = 3  # for more than a third of the keys, shuffling all is cheaper than picking until enough differ


class IndexedDict[V](dict[bytes, V]):
    """A dict with the `encoding` that Redis would use.  Code that adds a key must update `index` and `element_bytes`."""

    __slots__ = ("element_bytes", "encoding", "index")

    element_bytes: int | None  # the total length of the keys and values, once keyspace/sizes.py has asked for it
    encoding: str
    index: Buckets | None

    def _index_newest(self, index: Buckets, count: int) -> None:
        """Add the last `count` keys to `index`.  A dict keeps the order of insertion, so those are the new ones."""
        if count == 1:
            index.add(next(reversed(self)))
        elif count:
            index.add_all(list(islice(reversed(self), count)))

    def remove(self, key: bytes) -> bool:
        """Remove `key`, and return whether it existed."""
        if self.pop(key, False) is False:
            return False
        if len(self) in CHECKED_LENGTHS:
            shrink(self)
        if self.element_bytes is not None:
            self.element_bytes -= len(key)
        if self.index is not None:
            self.index.discard(key)
        return True

    def pick(self, random: Random, seed: int) -> bytes:
        """Return a random key.  The dict must not be empty.  `seed` is the seed of the index, `Engine.bucket_seed`."""
        if self.encoding != "hashtable":
            return list(self)[random.randrange(len(self))]
        return self.indexed(seed).pick(random)

    def picks(self, random: Random, count: int, seed: int) -> list[bytes]:
        """Return `count` random keys, which may repeat."""
        if self.encoding != "hashtable":
            return random.choices(list(self), k=count)
        index = self.indexed(seed)
        return [index.pick(random) for _ in range(count)]

    def sample(self, random: Random, count: int, seed: int) -> Sequence[bytes]:
        """Return `count` different random keys.  The dict must have more keys than that."""
        if self.encoding != "hashtable" or count * SAMPLE_SHARE > len(self):
            return random.sample(list(self), count)
        index = self.indexed(seed)
        picked: dict[bytes, None] = {}
        while len(picked) < count:
            picked[index.pick(random)] = None
        return list(picked)

    def indexed(self, seed: int) -> Buckets:
        """Return the index of the keys, and build it on first use."""
        if self.index is None:
            self.index = index_of(self, seed)
        return self.index
