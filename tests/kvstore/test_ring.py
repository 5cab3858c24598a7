"""Placement, the count of votes, and the properties of buckets: the parts of a cluster that need no network."""

from collections import Counter
from statistics import mean

import pytest

import hashring
from kvstore.cluster.buckets import Catalog
from kvstore.cluster.ring import Preference, Ring
from kvstore.keys import PARTITIONS, position_of
from kvstore.requests.moving_keys import MovingTally
from kvstore.requests.tally import Tally

NAMES = ["n{}", "kv-{}", "node{}", "riak@10.0.0.{}", "dev{}@127.0.0.1"]


def ring_of(count, pattern="n{}"):
    names = tuple(pattern.format(number + 1) for number in range(count))
    return Ring(1, b"cluster", 3, 256, names, names, names)


def replicas(ring):
    return {(partition, name) for partition in range(PARTITIONS) for name in ring.preference(partition, 3).owners}


def test_keys_and_nodes_are_on_the_same_circle():
    assert position_of(b"key") == hashring.position_of(b"key")


@pytest.mark.parametrize("pattern", NAMES)
def test_the_fullest_node_holds_less_than_eleven_tenths_of_the_mean(pattern):
    held = Counter(name for _, name in replicas(ring_of(5, pattern))).values()
    assert sum(held) == 3 * PARTITIONS
    assert max(held) < 1.10 * mean(held)


@pytest.mark.parametrize("pattern", NAMES)
@pytest.mark.parametrize("count", [4, 5, 6, 10])
def test_a_join_moves_its_share_to_the_new_node_and_nothing_among_the_old(pattern, count):
    before, name = ring_of(count - 1, pattern), pattern.format(count)
    moved = replicas(before.joined_by(name).moved()) - replicas(before)
    assert {owner for _, owner in moved} == {name}
    assert len(moved) / (3 * PARTITIONS) == pytest.approx(1 / count, rel=0.2)


@pytest.mark.parametrize("count", range(2, 7))
def test_two_votes_in_a_moving_range_are_a_quorum_of_the_old_and_of_the_new_owners(count):
    for moving in (ring_of(count - 1).joined_by("new"), ring_of(count).left_by("n1")):
        for partition in range(0, PARTITIONS, 37):
            preference, new = moving.preference(partition, 3), moving.moved().preference(partition, 3).owners
            for mask in range(1 << len(preference.holders)):
                acked = {name for bit, name in enumerate(preference.holders) if mask >> bit & 1}
                if MovingTally(preference, 2, 0, is_sloppy=False).count(acked)[0] >= min(2, len(preference.owners)):
                    assert all(len(acked & set(each)) > len(each) // 2 for each in (preference.owners, new))


def test_each_failed_node_gets_one_fallback_which_is_no_primary_vote():
    tally = Tally(Preference(("a", "b", "c"), (), ("a", "b", "c"), ("d", "e")), 2, 0, is_sloppy=True)
    assert [tally.on_failure(name) for name in "bbdc"] == ["d", None, "e", None]
    assert tally.count({"a", "e"}) == (2, 1)


def test_concurrent_changes_of_different_properties_both_hold():
    one, other, bucket = Catalog(), Catalog(), b"default\0b\0"
    one.merge(one.rows_for(bucket, {"allow_mult": True, "r": 1}, 3))
    other.merge(other.rows_for(bucket, {"w": 3, "r": 2}, 3))
    assert one.merge(other.rows()) and other.merge(one.rows())
    assert one.own(bucket) == other.own(bucket) == {"allow_mult": True, "r": 2, "w": 3}
