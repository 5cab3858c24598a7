"""Merkle trees: the hashes by which two nodes find the keys in which they differ, without listing all keys.

Each key has a *digest*, a hash of the key and this node's copy of it.  The hash of a leaf is the XOR of its keys' digests.
The hash of any other branch is the XOR of its children's hashes.  XOR needs no order and undoes itself, so a write updates
the tree without reading any other key.

The root stands for the whole ring, and the children of a branch divide its part of the ring evenly.  At each depth, the
branches are numbered from left to right:

    depth 0                        0                   the root, which has 32 children
                           ┌───────┴───────┐
    depth 1                0      ...      31          each has 32 children
                       ┌───┴───┐       ┌───┴───┐
    depth 2            0  ...  31     992 ... 1023     the partitions of the ring; each has 16 children
                    ┌──┴──┐
    depth 3         0 ... 15      ...        16383     each has 16 children
                 ┌──┴──┐
    depth 4      0 ... 15         ...       262143     the leaves

Two nodes compare the hash of the root, and then descend only into the branches whose hashes differ (anti_entropy.py).
They compare only the partitions that both hold.  So a node keeps a *subtree* for each partition, and builds the tree for a
comparison from the subtrees that it shares with the other node.  If the keys of a partition differ in their number of
replicas, that partition has several subtrees, and their hashes are combined by XOR too.

Sources: Dynamo §4.7; Riak's "Tictac" trees, which use XOR too.
"""

from array import array
from collections import defaultdict
from collections.abc import Collection, Iterable

from ..keys import PARTITIONS, RING_SIZE

ROOT = 0
"""The number of the only branch at depth 0."""
PARTITION_DEPTH = 2
LEAF_DEPTH = 4
BRANCHES = (1, 32, PARTITIONS, PARTITIONS * 16, PARTITIONS * 16 * 16)
"""How many branches there are at each depth."""
LEAVES_PER_PARTITION = BRANCHES[LEAF_DEPTH] // PARTITIONS
POSITIONS_PER_LEAF = RING_SIZE // BRANCHES[LEAF_DEPTH]

Level = dict[int, int]
"""The hashes of some branches at one depth, by the branches' numbers.  A branch without keys is left out."""


class Subtree:
    """The part of the tree that belongs to one partition."""

    __slots__ = ("hash", "key_count", "leaves", "partition")

    def __init__(self, partition: int) -> None:
        self.partition = partition
        self.leaves = array("Q", [0]) * LEAVES_PER_PARTITION  # their hashes; "Q" is an unsigned number of 64 bits
        self.hash = 0  # the XOR of all these leaves
        self.key_count = 0

    def replace(self, position: int, old: int, new: int) -> None:
        """Change the digest of the key at `position` on the ring from `old` to `new`.  The digest 0 stands for no copy."""
        change = old ^ new  # an XOR with this takes the old digest out of a hash, and puts the new one in
        leaf = position // POSITIONS_PER_LEAF
        self.leaves[leaf % LEAVES_PER_PARTITION] ^= change
        self.hash ^= change
        if not old:  # the key is added
            self.key_count += 1
        if not new:  # the key is removed
            self.key_count -= 1


def hashes_at(subtrees: Iterable[Subtree], depth: int, parents: Collection[int]) -> Level:
    """Return the hashes of the children of `parents`.  The children are at `depth`.

    This is one step of the descent: `parents` are the branches that differed in the step before.
    The first step has the depth 0, and returns the hash of the root.
    """
    if depth > PARTITION_DEPTH:  # to read the leaves of all partitions would take too long
        partitions = {partition_of(parent, depth - 1) for parent in parents}
        subtrees = [subtree for subtree in subtrees if subtree.partition in partitions]
    level = _level(subtrees, depth)
    if depth == 0:  # the root has no parent
        return dict(level)
    fan_out = fan_out_at(depth - 1)
    return {child: child_hash for child, child_hash in level.items() if child // fan_out in parents}


def _level(subtrees: Iterable[Subtree], depth: int) -> Level:
    """Return the hashes of all branches at `depth`.  Above the leaves, each is the XOR of its children."""
    if depth == LEAF_DEPTH:
        return _leaves(subtrees)
    if depth == PARTITION_DEPTH:  # a shortcut: each subtree knows its hash, so its leaves need not be read
        return _partitions(subtrees)

    children = _level(subtrees, depth + 1)
    fan_out = fan_out_at(depth)
    level: Level = defaultdict(int)
    for child, child_hash in children.items():
        parent = child // fan_out
        level[parent] ^= child_hash
    return level


def _leaves(subtrees: Iterable[Subtree]) -> Level:
    """Return the hashes of the leaves in `subtrees`."""
    level: Level = defaultdict(int)
    for subtree in subtrees:
        first_leaf = subtree.partition * LEAVES_PER_PARTITION
        for leaf, leaf_hash in enumerate(subtree.leaves, start=first_leaf):
            if leaf_hash:
                level[leaf] ^= leaf_hash
    return level


def _partitions(subtrees: Iterable[Subtree]) -> Level:
    """Return the hashes of the partitions of `subtrees`."""
    level: Level = defaultdict(int)
    for subtree in subtrees:
        if subtree.hash:
            level[subtree.partition] ^= subtree.hash
    return level


def fan_out_at(depth: int) -> int:
    """Return how many children a branch at `depth` has."""
    return BRANCHES[depth + 1] // BRANCHES[depth]


def partition_of(branch: int, depth: int) -> int:
    """Return the partition that contains `branch`, which is at PARTITION_DEPTH or deeper."""
    branches_per_partition = BRANCHES[depth] // PARTITIONS
    return branch // branches_per_partition
