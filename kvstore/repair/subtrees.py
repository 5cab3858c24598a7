"""The Merkle subtrees that a node keeps, and the fast way to fill them with many keys.  Read merkle.py first.

A start enters all keys into their subtrees, and a change of N moves many to other subtrees.  `Subtree.replace` would give
the same hashes, but it costs a call for each key.
"""

from array import array
from collections.abc import Iterable
from functools import reduce
from operator import xor

from ..cluster.ring import Range
from ..keys import RING_SIZE
from .merkle import BRANCHES, LEAF_DEPTH, LEAVES_PER_PARTITION, Subtree

SHIFTS = tuple((RING_SIZE // branches).bit_length() - 1 for branches in BRANCHES)
"""`position >> SHIFTS[depth]` is the branch of a key at `depth`.  In a loop over many keys, it is faster than to divide."""


class BulkSubtree(Subtree):
    """A subtree that also takes many keys at once, each given by its position and digest."""

    __slots__ = ()

    def add_all(self, keys: Iterable[tuple[int, int]]) -> None:
        """Add `keys`, which the subtree does not have yet."""
        self.key_count += self._xor_all(keys)

    def remove_all(self, keys: Iterable[tuple[int, int]]) -> None:
        """Remove `keys`.  A second XOR with a digest undoes the first."""
        self.key_count -= self._xor_all(keys)

    def _xor_all(self, keys: Iterable[tuple[int, int]]) -> int:
        """XOR the digest of each key into its leaf, and return how many keys there were."""
        leaves = self.leaves.tolist()  # a list is faster to change than an array
        shift = SHIFTS[LEAF_DEPTH]
        count = 0
        for position, digest in keys:
            leaves[(position >> shift) % LEAVES_PER_PARTITION] ^= digest
            count += 1
        self.leaves = array("Q", leaves)
        self.hash = reduce(xor, leaves)
        return count


class Subtrees(dict[Range, BulkSubtree]):
    """The Merkle subtree of each range, which is made when it is first needed.

    A partition has one for each N among its keys, since two nodes may share the keys of one N and not those of another.
    """

    def __missing__(self, key_range: Range) -> BulkSubtree:
        partition, _ = key_range
        subtree = BulkSubtree(partition)
        self[key_range] = subtree
        return subtree
