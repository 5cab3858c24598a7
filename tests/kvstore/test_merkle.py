"""The hashes of Merkle trees, and the descent to the leaves in which two nodes differ."""

from collections import defaultdict
from random import Random

import pytest

from kvstore.keys import PARTITION_BITS, POSITION_BITS
from kvstore.repair.merkle import LEAF_DEPTH, LEAVES_PER_PARTITION, ROOT, hashes_at
from kvstore.repair.subtrees import SHIFTS, BulkSubtree, Subtrees

BITS = (0, 5, 10, 14, 18)
"""How many of a position's first bits are its branch at each depth.  Nodes of all releases must agree on that."""
LEAF_SHIFT = POSITION_BITS - BITS[LEAF_DEPTH]
RANDOM = Random(1)
COPIES = [(RANDOM.getrandbits(POSITION_BITS - 4), RANDOM.getrandbits(64)) for _ in range(300)]
"""The position and the digest of each key.  The keys are close enough to share branches at every depth."""


def tree_of(copies, partition=0):
    tree = BulkSubtree(partition)
    for position, digest in copies:
        tree.replace(position, 0, digest)
    return tree


def trees_of(copies):
    trees = Subtrees()
    for position, digest in copies:
        partition = position >> (POSITION_BITS - PARTITION_BITS)
        trees[partition, 3].replace(position, 0, digest)
    return trees.values()


def state_of(tree):
    return tree.hash, tree.key_count, tree.leaves


def test_a_tree_depends_on_its_present_copies_and_not_on_their_history():
    (changed, old_digest), (deleted, last_digest), *others = COPIES
    tree = tree_of(reversed(COPIES))
    tree.replace(changed, old_digest, 7)
    tree.replace(deleted, last_digest, 0)
    assert state_of(tree) == state_of(tree_of([(changed, 7), *others]))


def test_keys_that_come_and_go_in_bulk_give_the_same_tree_as_single_writes():
    tree = tree_of(COPIES[:10])
    tree.add_all(COPIES[10:])
    assert state_of(tree) == state_of(tree_of(COPIES))
    tree.remove_all(COPIES[20:])
    assert state_of(tree) == state_of(tree_of(COPIES[:20]))


@pytest.mark.parametrize("depth", range(1, LEAF_DEPTH + 1))
def test_each_child_of_a_branch_has_the_xor_of_the_digests_below_it(depth):
    parent_shift = POSITION_BITS - BITS[depth - 1]
    parent = COPIES[0][0] >> parent_shift
    children = defaultdict(int)
    for position, digest in COPIES:
        if position >> parent_shift == parent:
            children[position >> (POSITION_BITS - BITS[depth])] ^= digest
    assert hashes_at(trees_of(COPIES), depth, [parent]) == children


def test_a_shift_gives_the_branch_of_a_position_at_each_depth():
    assert [POSITION_BITS - shift for shift in SHIFTS] == list(BITS)


def test_two_levels_of_32_branches_lead_to_a_partition_and_two_of_16_to_a_leaf():
    one_key_in_each_leaf = [(leaf << LEAF_SHIFT, Random(leaf).getrandbits(64)) for leaf in range(LEAVES_PER_PARTITION)]
    trees = [tree_of(one_key_in_each_leaf[:1], partition) for partition in range(2**PARTITION_BITS)]
    trees[0] = tree_of(one_key_in_each_leaf)
    assert [len(hashes_at(trees, depth, [0])) for depth in range(LEAF_DEPTH + 1)] == [1, 32, 32, 16, 16]


def test_the_descent_ends_at_the_leaf_of_the_only_key_that_differs():
    (position, _), *others = COPIES
    differing = [ROOT]
    for depth in range(LEAF_DEPTH + 1):
        ours = hashes_at(trees_of(COPIES), depth, differing)
        theirs = hashes_at(trees_of(others), depth, differing)
        differing = [branch for branch in ours if ours[branch] != theirs.get(branch)]
    assert differing == [position >> LEAF_SHIFT]
