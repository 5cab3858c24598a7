"""The planner of `mini kafka rebalance`, on random clusters.  On small ones, it is compared with trying every plan."""

from collections import Counter
from itertools import combinations, product
from random import Random

import pytest

from minikafka.client.rebalance_plan import CannotPlan, plan
from tests.effort import THOROUGH

SEEDS = range(2000 if THOROUGH else 50)


def drawn(seed, brokers_max, partitions_max, rack_names=("", "ab", "abc")):
    """Return an assignment, the racks of the brokers that stay, and perhaps a new replication factor."""
    random = Random(seed)
    known = range(1, random.randint(3, brokers_max) + 1)
    names = random.choice(rack_names) or [None]
    racks = {
        broker: random.choice(names) for broker in random.sample(known, random.randint(len(known) - 1, len(known)))
    }
    factors = {topic: random.randint(1, min(3, len(racks))) for topic in "xyz"}
    initial_brokers = known[: random.randint(3, len(known))]
    topics = random.choices("xyz", k=random.randint(1, partitions_max))
    before = {(topic, index): random.sample(initial_brokers, factors[topic]) for index, topic in enumerate(topics)}
    return before, racks, random.choice([None, None, 1, 2])


def score(after, before, first=None):
    """Return how uneven the topics are, how uneven their sum is, and the copies.  `first`=1 counts only the leaders."""
    held = [(topic_partition[0], broker) for topic_partition, replicas in after.items() for broker in replicas[:first]]
    squares = [sum(count**2 for count in load.values()) for load in (Counter(held), Counter(each for _, each in held))]
    return *squares, sum(
        len({*after[topic_partition][:first]} - {*before[topic_partition][:first]}) for topic_partition in after
    )


def uses_all_racks(replicas, racks):
    return len({racks[each] for each in replicas}) == min(len(replicas), len(set(racks.values())))


@pytest.mark.heavy
def test_no_other_plan_is_more_even_or_as_even_with_fewer_copies():
    for seed in SEEDS:
        before, racks, factor = drawn(seed, brokers_max=5, partitions_max=4)
        after = plan(before, racks, factor)
        choices = [
            [each for each in combinations(racks, factor or len(old)) if uses_all_racks(each, racks)]
            for old in before.values()
        ]
        best = min(score(dict(zip(before, each, strict=True)), before) for each in product(*choices))
        assert score(after, before) == best, seed
        leaders = product(*([[broker] for broker in replicas] for replicas in after.values()))
        assert score(after, before, 1) == min(score(dict(zip(after, each, strict=True)), before, 1) for each in leaders)


@pytest.mark.heavy
def test_a_plan_respects_racks_and_factors_and_leaves_nothing_to_do():
    for seed in SEEDS:
        before, racks, factor = drawn(seed, brokers_max=7, partitions_max=30)
        after = plan(before, racks, factor)
        for topic_partition, old in before.items():
            assert len(after[topic_partition]) == len({*after[topic_partition]} & {*racks}) == (factor or len(old)), (
                seed
            )
            assert uses_all_racks(after[topic_partition], racks), seed
        assert plan(after, racks) == after, seed


@pytest.mark.heavy
def test_without_racks_no_broker_has_two_replicas_or_leaders_more_than_another():
    for seed in SEEDS:
        before, racks, _ = drawn(seed, brokers_max=7, partitions_max=30, rack_names=[""])
        after = plan(before, racks, 2)
        for topics, first in product(("x", "y", "z", "xyz"), (None, 1)):
            load = Counter(
                broker
                for topic_partition, held in after.items()
                if topic_partition[0] in topics
                for broker in held[:first]
            )
            assert max(load[each] for each in racks) - min(load[each] for each in racks) <= 1, seed


def test_a_fourth_broker_gets_a_quarter_and_nothing_else_moves():
    before = {("orders", index): [1 + (index + step) % 3 for step in range(3)] for index in range(12)}
    after = plan(before, dict.fromkeys([1, 2, 3, 4]))
    assert Counter(
        broker for topic_partition in after for broker in {*after[topic_partition]} - {*before[topic_partition]}
    ) == {4: 9}
    assert [held[0] for topic_partition, held in after.items() if held[0] != before[topic_partition][0]] == [4, 4, 4]


def test_too_few_brokers_are_refused():
    with pytest.raises(CannotPlan, match="orders-0 needs 3 replicas, but there are only 2 brokers"):
        plan({("orders", 0): [1, 2, 3]}, {2: None, 3: None})
