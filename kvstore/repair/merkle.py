"""Merkle trees: the hashes by which two nodes find the keys in which they differ, without listing all keys.

This file only keeps the hashes.  `AntiEntropy.exchange` in anti_entropy.py compares two trees.

    depth 0     1 root         all that the two nodes share     computed for each pair of nodes
    depth 1     32 groups      of 32 partitions each            computed for each pair of nodes
    depth 2     1,024          the root of a partition's tree   kept up to date
    depth 3     16 in each     partition                        computed from the leaves
    depth 4     256 leaves     in each partition                kept up to date

A branch is named by its depth and by the first bits of its keys' positions on the ring.  Its hash is the XOR of the digests
below it.  XOR needs no order and undoes itself, so a write updates a tree in two steps, whatever the tree's size.

Sources: Dynamo §4.7; Riak's "Tictac" trees, which use XOR too.
"""

from array import array
from collections.abc import Iterable, Mapping
from functools import reduce
from operator import xor

from ..keys import PARTITION_BITS

BITS = (0, 5, PARTITION_BITS, PARTITION_BITS + 4, PARTITION_BITS + 8)
"""How many bits of a position name a branch at each depth."""
PARTITION_DEPTH = 2
LEAF_DEPTH = 4
LEAVES = 1 << (BITS[LEAF_DEPTH] - PARTITION_BITS)
LEAF_SHIFT = 64 - BITS[LEAF_DEPTH]

Range = tuple[int, int]
"""A partition and an N.  The keys of one range have the same owners, so each range has a tree of its own."""


class Tree:
    """The hashes of one range, and the number of its keys."""

    __slots__ = ("keys", "leaves", "root")

    def __init__(self) -> None:
        self.root = self.keys = 0
        self.leaves = array("Q", [0]) * LEAVES

    def replace(self, position: int, old: int, new: int) -> None:
        """Update the Merkle tree for a key whose digest has changed.  The digest 0 stands for no copy."""
        # A hash is the XOR of its keys' digests, so this takes the old one out and puts the new one in.
        change = old ^ new
        self.leaves[(position >> LEAF_SHIFT) % LEAVES] ^= change
        self.root ^= change
        if not old or not new:  # the key has come or gone
            self.keys += bool(new) - bool(old)

    def add_all(self, copies: Iterable[tuple[int, int]]) -> None:
        """Do what `replace` does for many new keys, each given by its position and digest.  A start uses this."""
        leaves = self.leaves.tolist()
        count = self.keys
        for position, digest in copies:
            leaves[(position >> LEAF_SHIFT) % LEAVES] ^= digest
            count += 1
        self.leaves = array("Q", leaves)
        self.root = reduce(xor, leaves)
        self.keys = count


def partitions_of(depth: int, branches: Iterable[int]) -> set[int]:
    """Return the partitions that hold `branches`, which are at PARTITION_DEPTH or deeper."""
    return {branch >> (BITS[depth] - PARTITION_BITS) for branch in branches}


def hashes_at(trees: Mapping[Range, Tree], depth: int, parents: Iterable[int]) -> dict[int, int]:
    """Return the hash of each branch at `depth` below `parents`, except empty ones.  The root's parent is 0."""
    wanted = set(parents)
    if depth <= PARTITION_DEPTH:
        bits = PARTITION_BITS
        parts = [(partition, tree.root) for (partition, _), tree in trees.items()]
    else:
        bits = BITS[LEAF_DEPTH]
        partitions = partitions_of(depth - 1, wanted)
        parts = [
            leaf
            for (partition, _), tree in trees.items()
            if partition in partitions
            for leaf in enumerate(tree.leaves, partition * LEAVES)
        ]
    to_branch = bits - BITS[depth]
    to_parent = bits - BITS[max(depth - 1, 0)]
    hashes: dict[int, int] = {}
    for prefix, part in parts:
        if part and prefix >> to_parent in wanted:
            hashes[prefix >> to_branch] = hashes.get(prefix >> to_branch, 0) ^ part
    return hashes
