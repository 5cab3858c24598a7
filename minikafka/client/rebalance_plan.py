"""Plans a rebalance: the replicas of all partitions go in, and their new replicas come out.  Nothing here sends a request.

    broker      1  2  3  4                1  2  3  4
    orders-0    L  f  f                   f     f  L         L   the preferred leader
    orders-1    f  L  f          ──>         L  f  f         f   a follower
    orders-2    f  f  L                   f  f  L
    orders-3    L  f  f                   L  f     f         three replicas are copied

A plan has these aims, and an earlier one wins over a later one:

1. All replicas are on the given brokers, and each partition uses as many racks as it can.
2. Each topic has equally many replicas on each broker, since the partitions of one topic tend to be equally busy.
3. All topics together have equally many replicas on each broker.
4. Few replicas are copied.

Then the preferred leaders are chosen among the replicas, with the aims 2 to 4.  The sizes of partitions play no part.

The method is to pass one replica at a time from a broker with many to a broker with few, at the lowest cost.  That may take
a chain of steps: if the racks do not let broker 1 give to broker 3, then 1 gives a partition to 2, and 2 gives another to 3.

Source: the method of successive shortest paths for flows of minimum cost.  Kafka's `--generate` instead places all
partitions from scratch, and so it copies most of them.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import product
from typing import NamedTuple

from minikafka.client.offsets import TopicPartition

Assignment = dict[TopicPartition, list[int]]
"""The replicas of each partition.  The first is the preferred leader."""
Racks = Mapping[int, str | None]
"""The rack of each broker that may hold replicas."""
Step = tuple[TopicPartition, int, int]
"""A partition, the broker that gives it, and the broker that gets it."""
COPY = 1000
"""What it costs to take a partition from a broker that has it today.  Taking it from its preferred leader costs 1 more."""


class CannotPlan(Exception):
    """The cluster cannot be rebalanced as it is.  The text says why."""


def plan(before: Assignment, racks: Racks, replication_factor: int | None = None) -> Assignment:
    """Return the new replicas of every partition.  Without a `replication_factor`, each keeps its own.  Raises CannotPlan."""

    def rack_count(brokers: set[int]) -> int:
        return len({racks[broker] for broker in brokers})

    def keeps_racks(partition: TopicPartition, source: int, target: int) -> bool:
        brokers = replicas.now[partition]
        after_step = (brokers - {source}) | {target}
        return rack_count(after_step) == rack_count(brokers)

    # Meet the first aim, and then balance the replicas with steps that keep it.
    start = {}
    for partition, old in before.items():
        start[partition] = first_choice(partition, old, replication_factor or len(old), racks)
    replicas = Spread(sorted(racks), before, now=start, allows=keeps_racks)
    replicas.balance()

    # Balance the preferred leaders.  A partition keeps its own at first, if that is still a replica.
    after = {partition: sorted(brokers, key=order_of(before[partition])) for partition, brokers in replicas.now.items()}
    leaders = Spread(
        sorted(racks),
        before={partition: old[:1] for partition, old in before.items()},
        now={partition: {brokers[0]} for partition, brokers in after.items()},
        allows=lambda partition, _, target: target in after[partition],
    )
    leaders.balance()
    for partition, brokers in after.items():
        (leader,) = leaders.now[partition]
        brokers.remove(leader)
        brokers.insert(0, leader)
    return after


def first_choice(topic_partition: TopicPartition, old: Sequence[int], count: int, racks: Racks) -> set[int]:
    """Return `count` brokers in as many racks as possible, with as many of `old` as that allows.  Raises CannotPlan."""
    if count > len(racks):
        topic, index = topic_partition
        raise CannotPlan(f"{topic}-{index} needs {count} replicas, but there are only {len(racks)} brokers for them")
    others = sorted(racks, key=order_of(old))
    chosen = set[int]()
    while len(chosen) < count:
        used_racks = {racks[broker] for broker in chosen}
        in_new_rack = (broker for broker in others if racks[broker] not in used_racks)
        broker = next(in_new_rack, others[0])
        chosen.add(broker)
        others.remove(broker)
    return chosen


def order_of(old: Sequence[int]) -> Callable[[int], tuple[int, int]]:
    """Return a key that sorts the brokers of `old` first, in their order."""
    return lambda broker: (old.index(broker) if broker in old else len(old), broker)


class Chain(NamedTuple):
    """Steps after which `source` has one partition fewer, `target` has one more, and all others have as many as before."""

    source: int
    target: int
    cost: int  # it is negative if an earlier step is taken back
    steps: tuple[Step, ...]
    touched: frozenset[int]
    """The numbers of the partitions, or of the topics, that it changes.  Chains that share one cannot be joined."""


def cheapest_chains(parts: Iterable[Chain], brokers: Sequence[int]) -> Collection[Chain]:
    """Return the cheapest chain from each broker to each other that can be joined from `parts` (Floyd and Warshall)."""
    best: dict[tuple[int, int], Chain] = {}

    def is_better(source: int, target: int, cost: int, length: int) -> bool:
        if source == target:
            return False
        known = best.get((source, target))
        return known is None or (cost, length) < (known.cost, len(known.steps))

    for part in parts:
        if is_better(part.source, part.target, part.cost, len(part.steps)):
            best[part.source, part.target] = part

    for middle in brokers:
        arriving = [best[each, middle] for each in brokers if (each, middle) in best]
        leaving = [best[middle, each] for each in brokers if (middle, each) in best]
        for first, second in product(arriving, leaving):
            source = first.source
            target = second.target
            cost = first.cost + second.cost
            steps = first.steps + second.steps
            if is_better(source, target, cost, len(steps)) and first.touched.isdisjoint(second.touched):
                best[source, target] = Chain(source, target, cost, steps, first.touched | second.touched)
    return best.values()


@dataclass
class Spread:
    """Which brokers have each partition, either as its replicas or as its preferred leader."""

    brokers: Sequence[int]
    before: Assignment  # as it is in the cluster
    now: dict[TopicPartition, set[int]]  # as it is in the plan so far
    allows: Callable[[TopicPartition, int, int], bool]  # whether a partition may pass from one broker to another

    def balance(self) -> None:
        """Even out each topic, and then all topics together."""
        by_topic: dict[str, list[TopicPartition]] = defaultdict(list)
        for topic, index in sorted(self.now):
            by_topic[topic].append((topic, index))
        for partitions in by_topic.values():
            self._even_out([[partition] for partition in partitions])
        self._even_out(list(by_topic.values()))

    def _even_out(self, groups: Sequence[Sequence[TopicPartition]]) -> None:
        """Give the brokers equally many of all these partitions, without making any one group less even.

        A *group* is a single partition while one topic is balanced, and a whole topic while all are.  Each group *offers*
        the chains that do it no harm.  Each round joins offers of different groups into one chain, and carries that out.
        """
        # (source, target, cost) -> number of a group -> its offer.  So a round need only look at one of equal offers.
        offers: dict[tuple[int, int, int], dict[int, Chain]] = defaultdict(dict)
        load = self._load(partition for group in groups for partition in group)
        changed: Collection[int] = range(len(groups))
        while True:
            # Replace the offers of the groups that have changed.
            for number in changed:
                for filed in offers.values():
                    filed.pop(number, None)
                for chain in self._offers(groups[number]):
                    offers[chain.source, chain.target, chain.cost][number] = chain._replace(touched=frozenset([number]))

            # Find the chain across the widest gap in load, and among those the cheapest.
            one_of_each = [next(iter(filed.values())) for filed in offers.values() if filed]
            chains = cheapest_chains(one_of_each, self.brokers)
            if not chains:
                return
            best = max(chains, key=lambda chain: (load[chain.source] - load[chain.target], -chain.cost))

            # A chain helps if it narrows a gap.  Across a gap of one, it helps only if its cost is negative.
            gap = load[best.source] - load[best.target]
            helps = gap > 1 or (gap == 1 and best.cost < 0)
            if not helps:
                return
            for partition, source, target in best.steps:
                self.now[partition] ^= {source, target}  # the source leaves the set, and the target enters it
            load[best.source] -= 1
            load[best.target] += 1
            changed = sorted(best.touched)

    def _offers(self, group: Sequence[TopicPartition]) -> list[Chain]:
        """Return the chains inside a group that leave it at least as even as it is."""
        load = self._load(group)
        chains = cheapest_chains(self._steps(group), self.brokers)
        return [chain for chain in chains if load[chain.source] > load[chain.target]]

    def _steps(self, group: Sequence[TopicPartition]) -> Iterator[Chain]:
        """Yield each way in which one broker can give a partition of the group to another."""
        for number, partition in enumerate(group):
            holders = self.now[partition]
            old = self.before[partition]
            # Taking the partition from a broker that had it before has a cost, and giving it back refunds that.
            worth = dict.fromkeys(old, COPY)
            preferred_leader = old[0]
            worth[preferred_leader] += 1
            for source, target in product(sorted(holders), self.brokers):
                if target not in holders and self.allows(partition, source, target):
                    cost = worth.get(source, 0) - worth.get(target, 0)
                    step = (partition, source, target)
                    yield Chain(source, target, cost, steps=(step,), touched=frozenset([number]))

    def _load(self, partitions: Iterable[TopicPartition]) -> Counter[int]:
        """Return how many of the partitions each broker has."""
        return Counter(broker for partition in partitions for broker in self.now[partition])
