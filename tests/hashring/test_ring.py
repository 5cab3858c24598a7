"""The hash ring beside its definition."""

from collections import Counter
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from hashring import Ring, position_of
from hashring.ring import ARC_BITS, nodes_after

KEYS = [b"key-%d" % number for number in range(5000)]


@given(st.dictionaries(st.text("abc#1", max_size=3), st.integers(0, 3)), st.binary(), st.integers(0, 5))
def test_the_owners_are_the_nodes_with_the_nearest_points_behind_the_key(weights, key, count):
    def distance(node):
        return min((position_of(f"{node}#{i}".encode()) - position_of(key)) % 2**64 for i in range(4 * weights[node]))

    assert Ring(weights, 4).owners(key, count) == sorted(filter(weights.get, weights), key=distance)[:count]


@pytest.mark.parametrize("nodes", [0, 1, 4, 5, 70])
def test_a_walk_yields_all_owners_although_it_looks_them_up_in_steps(nodes):
    ring = Ring({f"n{number}": 1 for number in range(nodes)}, 4)
    assert all(list(ring.walk(position_of(key))) == ring.owners(key, nodes + 1) for key in KEYS[:50])


def test_a_walk_that_stops_at_its_first_node_looks_up_only_that_one():
    ring = Ring(dict.fromkeys("abcde", 1), 4)
    with patch("hashring.ring.nodes_after", wraps=nodes_after) as look_up:
        next(ring.walk(0))
    look_up.assert_called_once_with(ring.positions, ring.nodes, 0, 1)


def test_a_position_exactly_on_a_point_belongs_to_the_node_of_that_point():
    ring = Ring(dict.fromkeys("abc", 1), 4)
    assert [ring.after(position, 1) for position in ring.positions] == [[node] for node in ring.nodes]


def test_a_ring_that_is_built_in_steps_pauses_after_each_node_and_each_arc():
    steps = Ring.in_steps(dict.fromkeys("abc", 1), 4)
    assert len(list(steps)) == 3 + 2**ARC_BITS


def test_a_leaving_node_moves_only_its_own_keys():
    before, after = Ring(dict.fromkeys("abcd", 1)), Ring(dict.fromkeys("cba", 1))
    assert all(after.owners(key, 3) == [node for node in before.owners(key, 4) if node != "d"] for key in KEYS)


def test_shares_follow_the_weights():
    ring = Ring({"a": 3, "b": 1, "c": 1}, 256)
    assert Counter(ring.owners(key, 1)[0] for key in KEYS) == pytest.approx({"a": 3000, "b": 1000, "c": 1000}, rel=0.15)


def test_the_hash_is_xxh64():
    assert position_of(b"") == 0xEF46DB3751D8E999


@pytest.mark.parametrize(("weights", "points"), [({"a": -1}, 1), ({"a": 1}, 0)])
def test_an_invalid_ring_is_refused(weights, points):
    with pytest.raises(ValueError, match="a ring needs"):
        Ring(weights, points)


def test_a_node_has_as_many_virtual_nodes_as_its_weight_times_the_points():
    assert [Counter(Ring({"a": 1, "b": 2}, points).nodes) for points in (1, 5)] == [{"a": 1, "b": 2}, {"a": 5, "b": 10}]


def test_a_negative_count_of_owners_is_refused():
    with pytest.raises(ValueError, match="cannot be negative"):
        Ring({"a": 1}, 4).owners(b"key", -1)
