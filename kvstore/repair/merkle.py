"""Merkle trees: the hashes by which two nodes find the keys in which they differ, without listing all keys.

Two nodes compare the hash at the top, and then descend only into the branches whose hashes differ:

    differing = [TOP]
    for depth in range(LEAF_DEPTH + 1):
        ours = hashes_at(our_trees, depth, parents=differing)
        theirs = hashes_at(their_trees, depth, parents=differing)
        differing = [branch for branch in ours | theirs if ours.get(branch) != theirs.get(branch)]

`AntiEntropy.exchange` in anti_entropy.py does this over the network, and this file keeps the hashes.
The ring of keys is cut into 1,024 *partitions*, which form the middle of the tree:

    depth   branches                a branch holds                  its hash is
    0       1, the top              all that the two nodes share    computed for each pair of nodes
    1       32                      32 partitions                   computed for each pair of nodes
    2       1,024                   one partition                   stored, in `Subtree.root`
    3       16 in each partition    16 leaves                       computed from the leaves
    4       256 in each partition   the keys of one leaf            stored, in `Subtree.leaves`

A node stores only a `Subtree` for each partition.  The levels above depend on which partitions two nodes share.

The number of a branch is the first bits of its keys' positions on the ring.  A deeper branch has more bits, so a shift to
the right leads from a branch to its ancestors:

    00011 00101 0010 0111    a leaf, at depth 4
    00011 00101 0010         its parent
    00011 00101              its partition

The *digest* of a key is a hash of the key and this node's copy of it.  The hash of a branch is the XOR of the digests below
it.  XOR needs no order and undoes itself, so a write updates a subtree in two steps, whatever its size.

Sources: Dynamo §4.7; Riak's "Tictac" trees, which use XOR too.
"""

from array import array
from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import reduce
from operator import xor

from ..keys import PARTITION_BITS, POSITION_BITS

BITS = (0, 5, PARTITION_BITS, PARTITION_BITS + 4, PARTITION_BITS + 8)
"""How many bits of a position name a branch at each depth."""
PARTITION_DEPTH = 2
LEAF_DEPTH = 4
LEAVES = 1 << (BITS[LEAF_DEPTH] - PARTITION_BITS)
"""The number of leaves in one partition."""
LEAF_SHIFT = POSITION_BITS - BITS[LEAF_DEPTH]
"""A key's position, shifted to the right by this much, is the number of its leaf."""
TOP = 0
"""The number of the only branch at depth 0, the top of the whole tree.  It counts as its own parent."""

Range = tuple[int, int]
"""A partition, and a number of replicas N.  Keys with another N have other owners, and so get a subtree of their own."""


class Subtree:
    """The subtree of one range: its hashes, and the number of its keys."""

    __slots__ = ("key_count", "leaves", "root")

    def __init__(self) -> None:
        self.root = 0  # the hash at depth 2, which is the XOR of these leaves
        self.key_count = 0
        self.leaves = array("Q", [0]) * LEAVES  # "Q" is an unsigned number of 64 bits

    def replace(self, position: int, old: int, new: int) -> None:
        """Update the Merkle tree for a key whose digest has changed.  The digest 0 stands for no copy."""
        # A hash is the XOR of its keys' digests, so this takes the old one out and puts the new one in.
        change = old ^ new
        leaf = (position >> LEAF_SHIFT) % LEAVES  # counted from the start of this partition
        self.leaves[leaf] ^= change
        self.root ^= change
        if not old:  # the key is added
            self.key_count += 1
        if not new:  # the key is removed
            self.key_count -= 1

    def add_all(self, copies: Iterable[tuple[int, int]]) -> None:
        """Do what `replace` does for many new keys, each given by its position and digest.  This speeds up a start."""
        leaves = self.leaves.tolist()
        count = self.key_count
        for position, digest in copies:
            leaves[(position >> LEAF_SHIFT) % LEAVES] ^= digest
            count += 1
        self.leaves = array("Q", leaves)
        self.root = reduce(xor, leaves)
        self.key_count = count

    def remove_all(self, copies: Iterable[tuple[int, int]]) -> None:
        """Remove many keys, each given by its position and digest."""
        for position, digest in copies:
            leaf = (position >> LEAF_SHIFT) % LEAVES
            self.leaves[leaf] ^= digest  # a second XOR with the same digest undoes the first
            self.key_count -= 1
        self.root = reduce(xor, self.leaves)


def hashes_at(trees: Mapping[Range, Subtree], depth: int, parents: Iterable[int]) -> dict[int, int]:
    """Return the hash of each branch at `depth` that is a child of one of `parents`.  Empty branches are left out."""
    parents = set(parents)
    if depth <= PARTITION_DEPTH:
        hashes = _hashes_from_roots(trees, depth)
    else:
        hashes = _hashes_from_leaves(trees, depth, partitions_of(depth - 1, parents))
    parent_depth = max(depth - 1, 0)
    return {branch: value for branch, value in hashes.items() if _ancestor(branch, depth, parent_depth) in parents}


def _hashes_from_roots(trees: Mapping[Range, Subtree], depth: int) -> dict[int, int]:
    """Return the hashes at depth 0, 1 or 2.  Each is the XOR of the partitions in its branch."""
    hashes: defaultdict[int, int] = defaultdict(int)
    for (partition, _), tree in trees.items():
        if tree.root:
            hashes[_ancestor(partition, PARTITION_DEPTH, depth)] ^= tree.root
    return hashes


def _hashes_from_leaves(trees: Mapping[Range, Subtree], depth: int, partitions: set[int]) -> dict[int, int]:
    """Return the hashes at depth 3 or 4 within `partitions`.  Each is the XOR of the leaves in its branch."""
    hashes: defaultdict[int, int] = defaultdict(int)
    for (partition, _), tree in trees.items():
        if partition not in partitions:
            continue
        for leaf, leaf_hash in enumerate(tree.leaves, start=partition * LEAVES):
            if leaf_hash:
                hashes[_ancestor(leaf, LEAF_DEPTH, depth)] ^= leaf_hash
    return hashes


def _ancestor(branch: int, depth: int, ancestor_depth: int) -> int:
    """Return the number of the branch at `ancestor_depth` that contains `branch`, which is at `depth`."""
    return branch >> (BITS[depth] - BITS[ancestor_depth])


def partitions_of(depth: int, branches: Iterable[int]) -> set[int]:
    """Return the partitions that hold `branches`, which are at PARTITION_DEPTH or deeper."""
    return {_ancestor(branch, depth, PARTITION_DEPTH) for branch in branches}
