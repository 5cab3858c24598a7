"""How evenly leaders and replicas are spread over brokers and racks, also after a broker dies."""

from collections import Counter
from itertools import combinations_with_replacement, product
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from minikafka.controller.image import Broker
from minikafka.controller.placement import CannotPlace, in_turns_of_racks, place


def brokers(racks, fenced=()):
    """Return one broker for each letter, which names its rack; "-" means no rack."""
    return [
        Broker(id, 0, b"", rack=None if rack == "-" else rack, fenced=id in fenced) for id, rack in enumerate(racks)
    ]


def test_racks_take_turns():
    assert [broker.id for broker in in_turns_of_racks(brokers("aabbbc"))] == [0, 2, 5, 1, 3, 4]


@given(
    racks=st.text("abc-", min_size=1, max_size=8),
    count=st.integers(1, 30),
    replicas=st.integers(1, 4),
    seed=st.integers(0, 9),
)
def test_replicas_are_distinct_and_use_a_rack_again_only_when_they_must(racks, count, replicas, seed):
    replicas = min(replicas, len(racks))
    for placed in place(brokers(racks), 0, count, replicas, Random(seed)):
        assert len(set(placed)) == len(placed) == replicas
        uses = Counter(racks[broker] for broker in placed)
        del uses["-"]
        for rack, times in uses.items():
            for other in set(racks) - {rack, "-"}:
                assert uses[other] >= times - 1 or uses[other] == racks.count(other)


@pytest.mark.parametrize("racks", ["----", "abab", "aabbcc", "abcde"])
def test_a_full_round_gives_every_broker_as_many_leaders(racks):
    placed = place(brokers(racks), 0, 6 * len(racks), 2, Random(3))
    assert Counter(replicas[0] for replicas in placed) == dict.fromkeys(range(len(racks)), 6)


def replica_counts(placed, ids):
    counts = Counter(broker for replicas in placed for broker in replicas)
    return [counts[id] for id in ids]


EVEN_CLUSTERS = [*("-" * size for size in range(1, 8)), "ab", "abc", "aabb", "abcd", "aabbcc", "aaabbb", "aabbccdd"]


@pytest.mark.parametrize("racks", EVEN_CLUSTERS)
def test_whole_rounds_give_every_broker_as_many_replicas_also_if_they_are_added_later(racks):
    size = len(racks)
    random = Random(1)
    for replicas, rounds, first in product(range(1, size + 1), (1, 2, 3), (0, 1, 5)):
        placed = place(brokers(racks), first, rounds * size, replicas, random)
        assert replica_counts(placed, range(size)) == [rounds * replicas] * size


@pytest.mark.parametrize("size", range(2, 8))
def test_only_the_last_incomplete_round_is_uneven(size):
    random = Random(1)
    for replicas, count in product(range(1, size + 1), range(1, 3 * size)):
        counts = replica_counts(place(brokers("-" * size), 0, count, replicas, random), range(size))
        rest = count % size
        assert max(counts) - min(counts) <= min(replicas, rest, size - rest, size - replicas)


@pytest.mark.parametrize("racks, fenced", [("-----", {1}), ("------", {0, 4}), ("aabbcc", {2, 3}), ("aaabbb", {0, 5})])
def test_the_brokers_that_are_not_fenced_get_as_many_replicas(racks, fenced):
    active = [id for id in range(len(racks)) if id not in fenced]
    for replicas, seed in product(range(1, len(racks) + 1), range(5)):
        placed = place(brokers(racks, fenced), 0, 4, replicas, Random(seed))
        assert replica_counts(placed, active) == [min(replicas, 4)] * 4
        assert replica_counts(placed, fenced) == [4 * max(0, replicas - 4) / len(fenced)] * len(fenced)


@pytest.mark.parametrize("rack_count", [2, 3])
def test_the_brokers_of_one_rack_get_about_as_many_replicas_if_the_racks_differ_in_size(rack_count):
    random = Random(1)
    for sizes in combinations_with_replacement((1, 2, 3), rack_count):
        racks = "".join(name * size for name, size in zip("abc", sizes, strict=False))
        for replicas, rounds in product(range(1, rack_count + 1), (1, 2, 5)):
            placed = place(brokers(racks), 0, rounds * len(racks), replicas, random)
            for name in set(racks):
                counts = replica_counts(placed, [id for id, rack in enumerate(racks) if rack == name])
                assert max(counts) - min(counts) <= 1


@pytest.mark.parametrize("partitions", [1, 2])
@pytest.mark.parametrize("size", range(3, 7))
def test_many_small_topics_favour_no_broker(size, partitions):
    """Each topic is as even as it can be, but their sum must be even too.  The test tries every pair of draws."""
    cluster = brokers("-" * size)
    draws = list(product(range(size), range(size * (size - 1))))  # either bound of the second draw divides its range
    for replicas in range(2, size):
        placed = [each for pair in draws for each in place(cluster, 0, partitions, replicas, FixedDraws(pair))]
        assert replica_counts(placed, range(size)) == [len(placed) * replicas / size] * size


class FixedDraws:
    def __init__(self, numbers):
        self._numbers = iter(numbers)

    def randrange(self, bound):
        return next(self._numbers) % bound


def test_many_small_topics_favour_no_broker_of_a_larger_rack():
    random = Random(1)
    placed = [place(brokers("aaabbcc"), 0, 1, 3, random)[0] for _ in range(1500)]
    assert replica_counts(placed, range(3)) == pytest.approx([500] * 3, rel=0.1)


def test_over_many_short_topics_a_dead_brokers_partitions_fall_to_all_others():
    random = Random(1)
    placed = [replicas for _ in range(600) for replicas in place(brokers("---"), 0, 3, 2, random)]
    successors = Counter(follower for leader, follower in placed if leader == 0)
    assert successors == pytest.approx({1: 300, 2: 300}, rel=0.2)


def test_what_a_dead_broker_led_falls_to_all_others():
    placed = place(brokers("-----"), 0, 20, 3, Random(3))
    successors = Counter(replicas[1] for replicas in placed if replicas[0] == 0)
    assert successors == {1: 1, 2: 1, 3: 1, 4: 1}


def test_topics_of_one_partition_begin_at_different_brokers():
    random = Random(3)
    leaders = Counter(place(brokers("---"), 0, 1, 1, random)[0][0] for _ in range(300))
    assert set(leaders) == {0, 1, 2}
    assert min(leaders.values()) > 70


def test_fenced_brokers_come_last_and_only_if_needed():
    assert {tuple(sorted(replicas)) for replicas in place(brokers("----", {3}), 0, 12, 3, Random(1))} == {(0, 1, 2)}
    for replicas in place(brokers("----", {1, 3}), 0, 12, 3, Random(1)):
        assert set(replicas[:2]) == {0, 2}


@pytest.mark.parametrize(
    "cluster, complaint",
    [
        (
            brokers("--"),
            "The target replication factor of 3 cannot be reached because only 2 broker(s) are registered.",
        ),
        (brokers("---", {0, 1, 2}), "All brokers are currently fenced."),
    ],
)
def test_too_few_brokers_is_said_in_kafkas_words(cluster, complaint):
    with pytest.raises(CannotPlace) as refusal:
        place(cluster, 0, 1, 3, Random(1))
    assert str(refusal.value) == complaint
