"""Merkle trees: the hashes by which two nodes find the keys in which they differ, without listing all keys.

Each key has a *digest*, a hash of the key and this node's copy of it.  The hash of a branch is the XOR of all digests below
it.  XOR needs no order and undoes itself, so a write updates the tree without reading any other key.

Two nodes compare the hash of the root, and then descend only into the branches whose hashes differ.
anti_entropy.py does this over the network:

    differing = [ROOT]
    for depth in range(LEAF_DEPTH + 1):
        ours = hashes_at(our_subtrees, depth, parents=differing)
        theirs = hashes_at(their_subtrees, depth, parents=differing)
        differing = [branch for branch in ours | theirs if ours.get(branch) != theirs.get(branch)]

A key's position on the ring is its path through the tree.  The number of a branch is the first bits of that position:

    depth   a branch's number        branches                  its hash is
    0       (no bits)                1, the root               computed from the partitions
    1       00011                    32                        computed from the partitions
    2       00011 00101              1,024 partitions          stored
    3       00011 00101 0010         16 in each partition      computed from the leaves
    4       00011 00101 0010 0111    256 leaves in each        stored

Two nodes compare only the partitions that both hold, so the upper hashes differ from pair to pair.  That is why a node
stores no whole tree, but only subtrees, each of one partition.

Sources: Dynamo §4.7; Riak's "Tictac" trees, which use XOR too.
"""

from array import array
from collections import defaultdict
from collections.abc import Iterable
from functools import reduce
from operator import xor

from ..keys import PARTITION_BITS, POSITION_BITS

BITS = (0, 5, PARTITION_BITS, PARTITION_BITS + 4, PARTITION_BITS + 8)
"""How many bits the number of a branch has at each depth."""
PARTITION_DEPTH = 2
LEAF_DEPTH = 4
LEAVES = 1 << (BITS[LEAF_DEPTH] - PARTITION_BITS)
"""The number of leaves in one partition."""
LEAF_SHIFT = POSITION_BITS - BITS[LEAF_DEPTH]
"""A key's position, shifted to the right by this much, is the number of its leaf."""
ROOT = 0
"""The number of the only branch at depth 0.  It counts as its own parent."""


class Subtree:
    """The stored hashes of one partition, and the number of its keys."""

    __slots__ = ("hash", "key_count", "leaves", "partition")

    def __init__(self, partition: int) -> None:
        self.partition = partition
        self.leaves = array("Q", [0]) * LEAVES  # the hash of each leaf; "Q" is an unsigned number of 64 bits
        self.hash = 0  # the hash of the partition, which is the XOR of its leaves
        self.key_count = 0

    def replace(self, position: int, old: int, new: int) -> None:
        """Update the Merkle tree for a key whose digest has changed.  The digest 0 stands for no copy."""
        # A hash is the XOR of its keys' digests, so this takes the old one out and puts the new one in.
        change = old ^ new
        index = (position >> LEAF_SHIFT) % LEAVES  # the leaf's number without the bits of the partition
        self.leaves[index] ^= change
        self.hash ^= change
        if not old:  # the key is added
            self.key_count += 1
        if not new:  # the key is removed
            self.key_count -= 1

    def add_all(self, keys: Iterable[tuple[int, int]]) -> None:
        """Add many keys, each given by its position and digest.  This is faster than to call `replace` for each."""
        self.key_count += self._xor_all(keys)

    def remove_all(self, keys: Iterable[tuple[int, int]]) -> None:
        """Remove many keys, each given by its position and digest.  A second XOR with a digest undoes the first."""
        self.key_count -= self._xor_all(keys)

    def _xor_all(self, keys: Iterable[tuple[int, int]]) -> int:
        """XOR the digest of each key into its leaf, and return how many keys there were."""
        leaves = self.leaves.tolist()  # a list is faster to change than an array
        count = 0
        for position, digest in keys:
            leaves[(position >> LEAF_SHIFT) % LEAVES] ^= digest
            count += 1
        self.leaves = array("Q", leaves)
        self.hash = reduce(xor, leaves)
        return count


def hashes_at(subtrees: Iterable[Subtree], depth: int, parents: Iterable[int]) -> dict[int, int]:
    """Return the hash of each branch at `depth` that is a child of one of `parents`.  Empty branches are left out."""
    parents = set(parents)
    parent_depth = max(depth - 1, 0)
    if depth <= PARTITION_DEPTH:
        hashes = _hashes_from_partitions(subtrees, depth)
    else:
        wanted = partitions_of(parent_depth, parents)  # to read the leaves of all partitions would take too long
        hashes = _hashes_from_leaves([subtree for subtree in subtrees if subtree.partition in wanted], depth)
    return {branch: value for branch, value in hashes.items() if _ancestor(branch, depth, parent_depth) in parents}


def _hashes_from_partitions(subtrees: Iterable[Subtree], depth: int) -> dict[int, int]:
    """Return the hashes at depth 0, 1 or 2.  Each is the XOR of the partitions in its branch."""
    hashes: defaultdict[int, int] = defaultdict(int)
    for subtree in subtrees:
        if subtree.hash:
            hashes[_ancestor(subtree.partition, PARTITION_DEPTH, depth)] ^= subtree.hash
    return hashes


def _hashes_from_leaves(subtrees: Iterable[Subtree], depth: int) -> dict[int, int]:
    """Return the hashes at depth 3 or 4.  Each is the XOR of the leaves in its branch."""
    hashes: defaultdict[int, int] = defaultdict(int)
    for subtree in subtrees:
        first_leaf = subtree.partition * LEAVES  # the number of a leaf begins with the bits of its partition
        for leaf, leaf_hash in enumerate(subtree.leaves, start=first_leaf):
            if leaf_hash:
                hashes[_ancestor(leaf, LEAF_DEPTH, depth)] ^= leaf_hash
    return hashes


def partitions_of(depth: int, branches: Iterable[int]) -> set[int]:
    """Return the partitions that hold `branches`, which are at PARTITION_DEPTH or deeper."""
    return {_ancestor(branch, depth, PARTITION_DEPTH) for branch in branches}


def _ancestor(branch: int, depth: int, ancestor_depth: int) -> int:
    """Return the branch at `ancestor_depth` that contains `branch`, which is at `depth`.  Its number has fewer bits."""
    return branch >> (BITS[depth] - BITS[ancestor_depth])
