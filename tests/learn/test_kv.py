"""The claims of the lessons of chapter 4."""

import re

import pytest

from tests.learn.played import parts_of, pictures_of


@pytest.mark.heavy
def test_in_the_drawn_ring_a_key_belongs_to_the_next_point_and_only_one_key_moves():
    rings, _, _ = pictures_of("hashing")
    for label, points in rings.points.items():
        for key, place in rings.keys.items():
            assert rings.owners[label][key] == points[min(points, key=lambda point: (point - place) % 1)]
    before, after = rings.owners.values()
    assert after == before | {"name": "d"} != before
    assert rings.keys["coat"] > max(rings.points["d has joined"])  # its walk passes 0


def test_a_ring_moves_one_share_where_modulo_moves_all_others_and_points_even_the_shares():
    _, moved, shares = pictures_of("hashing")
    for nodes in (2, 5, 10, 20):
        assert moved.values[f"{nodes - 1} to {nodes} nodes, ring"] == pytest.approx(1 / nodes, rel=0.15)
        assert moved.values[f"{nodes - 1} to {nodes} nodes, modulo"] == pytest.approx(1 - 1 / nodes, rel=0.05)
    one, some, many = (max(list(shares.values.values())[first : first + 5]) for first in (0, 5, 10))
    assert one > some > many and many < 0.22


def test_slots_move_only_when_told_and_moving_busy_ones_evens_the_load_unless_one_slot_has_it():
    table, busiest = pictures_of("slots")
    before, joined, resharded = table.rows.values()
    assert before == joined and {resharded.count(node) for node in "abcd"} == {len(resharded) // 4}
    assert all(new in (old, "d") for old, new in zip(before, resharded, strict=True))
    ring, equal, moved, tagged = busiest.values.values()
    assert moved < 0.26 < min(ring, equal) and tagged > 0.4


@pytest.mark.heavy
def test_reads_are_stale_only_if_the_quorums_need_not_meet():
    stale, split = pictures_of("quorums")
    assert {label for label, count in stale.values.items() if count} == {
        each for each in stale.values if "up to" in each
    }
    fresh, stale, write_failed = (list(split.column(name).values()) for name in ("fresh", "stale", "write failed"))
    assert fresh == [0, 0]
    assert stale[0] > 0 == stale[1]
    assert write_failed[0] == 0 < write_failed[1]


@pytest.mark.heavy
def test_concurrent_writes_stay_as_siblings_until_a_write_has_seen_both():
    (table,) = pictures_of("siblings")
    assert [(step, vector, str(siblings)) for step, _, vector, siblings in table.rows] == [
        ("put", "a:1", "a:1 'milk'"),
        ("split", "a:2", "a:2 'milk eggs'"),
        ("split", "a:1 b:2", "b:2 'milk tea'"),
        ("heal", "a:2 b:2", "a:2 'milk eggs' and b:2 'milk tea'"),
        ("merge", "a:3 b:2", "a:3 'milk eggs tea'"),
    ]
    assert [step for step, nodes, _, _ in table.rows if "(" in nodes] == ["split", "split"]


@pytest.mark.heavy
def test_news_needs_about_one_more_round_in_a_cluster_of_four_times_the_size():
    curves, _ = pictures_of("gossip")
    small, middle, large = (shares.index(1) for shares in curves.curves.values())
    assert small <= middle <= large and 1 <= large - small <= 3


def test_gossip_suspects_the_frozen_node_and_takes_only_the_dead_one_for_dead():
    _, strips = pictures_of("gossip")
    trouble, *beliefs = strips.rows.values()
    frozen, killed = trouble.index("F"), trouble.index("K")
    for row in beliefs:
        assert set(row[:frozen]) == {"a"}
        assert re.fullmatch("a+s*a+", row[frozen:killed]) and re.fullmatch("a+s+d+", row[killed:])
    assert any("s" in row[frozen:killed] for row in beliefs)


@pytest.mark.heavy
def test_merkle_trees_find_one_key_of_10000_with_under_100_hashes():
    (tree,) = pictures_of("merkle")
    assert [row.count("X") for row in tree.rows.values()] == [1] * 6
    assert sum(row.count("e") + 1 for row in tree.rows.values()) < 100
    assert parts_of("merkle")[-2].endswith("1 key was sent.\nn2 now holds 'new', and the roots are equal.")
