"""The assignors give each partition to one of its subscribers; `uniform` is even and sticky."""

from random import Random

import pytest

from minikafka.groups.consumer_protocol.assignors import Pool, by_range, uniform


def result_of(work) -> dict:
    try:
        while True:
            next(work)
    except StopIteration as finished:
        return {member: frozenset(partitions) for member, partitions in finished.value.items()}


@pytest.mark.parametrize("assignor", [uniform, by_range])
def test_each_partition_goes_to_one_subscriber(assignor):
    random, targets = Random(1), {}
    for _ in range(300):
        pools = [
            Pool(sorted(random.sample("abcdef", random.randint(1, 6))), {bytes([number]): random.randint(1, 12)})
            for number in range(random.randint(1, 4))
        ]
        targets = result_of(assignor(pools, targets))
        owners = {partition: member for member, partitions in targets.items() for partition in partitions}
        assert len(owners) == sum(map(len, targets.values())) == sum(sum(pool.sizes.values()) for pool in pools)
        for (topic, _), owner in owners.items():
            subscribers = pools[topic[0]].members
            assert owner in subscribers
            assert assignor is by_range or len(targets[owner]) <= min(len(targets[each]) for each in subscribers) + 1


def test_uniform_moves_only_what_a_newcomer_gets_or_a_leaver_had():
    sizes, before = {b"x": 13, b"y": 7}, {}
    for members in ("a", "ab", "abc", "abcd", "abcde", "acde", "ade"):
        after = result_of(uniform([Pool(list(members), sizes)], before))
        stayed = before.keys() & after.keys()
        grown = len(after) > len(before)
        assert all(after[each] <= before[each] if grown else after[each] >= before[each] for each in stayed)
        before = after


def test_range_gives_a_member_the_same_partitions_of_each_topic():
    targets = result_of(by_range([Pool(["a", "b"], {b"x": 3, b"y": 3})], {}))
    assert targets["b"] == {(b"x", 2), (b"y", 2)}
