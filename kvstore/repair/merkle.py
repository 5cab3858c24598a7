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
    2       1,024                   one partition                   stored, in `Tree.root`
    3       16 in each partition    16 leaves                       computed from the leaves
    4       256 in each partition   the keys of one leaf            stored, in `Tree.leaves`

The whole tree is never stored, since each pair of nodes shares other partitions.  A `Tree` is the *subtree* of one
partition, from depth 2 down, so `Tree.root` is the hash of that partition.  Keys with another number of replicas N have
other owners, so a partition has a `Tree` for each N.  Those that two nodes share are XORed together.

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
"""A partition, and a number of replicas N.  The keys of one range have the same owners, and share one subtree."""


class Tree:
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


def _ancestor(branch: int, depth: int, ancestor_depth: int) -> int:
    """Return the number of the branch at `ancestor_depth` that contains `branch`, which is at `depth`."""
    return branch >> (BITS[depth] - BITS[ancestor_depth])


def partitions_of(depth: int, branches: Iterable[int]) -> set[int]:
    """Return the partitions that hold `branches`, which are at PARTITION_DEPTH or deeper."""
    return {_ancestor(branch, depth, PARTITION_DEPTH) for branch in branches}


def hashes_at(trees: Mapping[Range, Tree], depth: int, parents: Iterable[int]) -> dict[int, int]:
    """Return the hash of each branch at `depth` that is a child of one of `parents`.  Empty branches are left out.

    Only the depths 2 and 4 are stored.  So for depth 3 and the parent 7, this takes the 256 leaves of partition 7, and
    XORs each 16 of them into one hash.
    """
    parents = set(parents)
    parent_depth = max(depth - 1, 0)
    stored_depth, stored = _stored_hashes(trees, depth, parents)

    # XOR each stored hash into its ancestor at `depth`, if that is a child of one of `parents`.
    hashes: dict[int, int] = {}
    for number, stored_hash in stored:
        is_empty = stored_hash == 0
        if not is_empty and _ancestor(number, stored_depth, parent_depth) in parents:
            branch = _ancestor(number, stored_depth, depth)
            hashes[branch] = hashes.get(branch, 0) ^ stored_hash
    return hashes


def _stored_hashes(trees: Mapping[Range, Tree], depth: int, parents: set[int]) -> tuple[int, list[tuple[int, int]]]:
    """Return the nearest stored depth at or below `depth`, and the number and the hash of its branches."""
    if depth <= PARTITION_DEPTH:
        return PARTITION_DEPTH, [(partition, tree.root) for (partition, _), tree in trees.items()]
    return LEAF_DEPTH, _leaves_in(trees, partitions_of(depth - 1, parents))


def _leaves_in(trees: Mapping[Range, Tree], partitions: set[int]) -> list[tuple[int, int]]:
    """Return the number and the hash of each leaf in `partitions`."""
    leaves: list[tuple[int, int]] = []
    for (partition, _), tree in trees.items():
        if partition in partitions:
            first_leaf = partition * LEAVES
            leaves.extend(enumerate(tree.leaves, first_leaf))
    return leaves
