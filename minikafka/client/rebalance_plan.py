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

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby, product
from typing import NamedTuple

from minikafka.client.offsets import TopicPartition

Assignment = dict[TopicPartition, list[int]]
"""The replicas of each partition.  The first is the preferred leader."""
Racks = Mapping[int, str | None]
"""The rack of each broker that may hold replicas."""
COPY = 1000
"""What it costs to take a partition from a broker that has it today.  Taking it from its preferred leader costs 1 more."""


class CannotPlan(Exception):
    """The cluster cannot be rebalanced as it is.  The text says why."""


def plan(before: Assignment, racks: Racks, replication_factor: int | None = None) -> Assignment:
    """Return the new replicas of every partition.  Without a `replication_factor`, each keeps its own.  Raises CannotPlan."""

    def keeps_racks(place: TopicPartition, source: int, target: int) -> bool:
        held = replicas.now[place]
        return len({racks[each] for each in held - {source} | {target}}) == len({racks[each] for each in held})

    allowed = {place: first_choice(place, old, replication_factor or len(old), racks) for place, old in before.items()}
    replicas = Spread(sorted(racks), before, allowed, keeps_racks)
    replicas.balance()

    # A partition keeps its preferred leader at first, if that is still a replica.
    kept = {place: sorted(held, key=order_of(before[place])) for place, held in replicas.now.items()}
    leaders = Spread(
        sorted(racks),
        {place: old[:1] for place, old in before.items()},
        {place: {held[0]} for place, held in kept.items()},
        lambda place, _, target: target in kept[place],
    )
    leaders.balance()
    return {place: sorted(held, key=lambda each: each not in leaders.now[place]) for place, held in kept.items()}


def first_choice(place: TopicPartition, old: Sequence[int], count: int, racks: Racks) -> set[int]:
    """Return `count` brokers in as many racks as possible, with as many of `old` as that allows.  Raises CannotPlan."""
    if count > len(racks):
        raise CannotPlan(
            f"{place[0]}-{place[1]} needs {count} replicas, but there are only {len(racks)} brokers for them"
        )
    others = sorted(racks, key=order_of(old))
    chosen = set[int]()
    while len(chosen) < count:
        used = {racks[each] for each in chosen}
        broker = next((each for each in others if racks[each] not in used), others[0])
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
    steps: tuple[
        tuple[TopicPartition, int, int], ...
    ]  # a partition, the broker that gives it, and the broker that gets it
    touched: frozenset[int]  # the numbers of its partitions or groups; chains that share one cannot be joined


def cheapest_chains(parts: Iterable[Chain], brokers: Sequence[int]) -> Collection[Chain]:
    """Return the cheapest chain from each broker to each other that can be joined from `parts` (Floyd and Warshall)."""
    best: dict[tuple[int, int], Chain] = {}

    def is_better(source: int, target: int, cost: int, length: int) -> bool:
        known = best.get((source, target))
        return source != target and (known is None or (cost, length) < (known.cost, len(known.steps)))

    for part in parts:
        if is_better(part.source, part.target, part.cost, len(part.steps)):
            best[part.source, part.target] = part
    for middle in brokers:
        arriving = [best[each, middle] for each in brokers if (each, middle) in best]
        leaving = [best[middle, each] for each in brokers if (middle, each) in best]
        for first, second in product(arriving, leaving):
            source, target, cost = first.source, second.target, first.cost + second.cost
            steps = first.steps + second.steps
            if is_better(source, target, cost, len(steps)) and first.touched.isdisjoint(second.touched):
                best[source, target] = Chain(source, target, cost, steps, first.touched | second.touched)
    return best.values()


@dataclass
class Spread:
    """Which brokers have each partition, either as its replicas or as its preferred leader."""

    brokers: Sequence[int]
    before: Assignment
    now: dict[TopicPartition, set[int]]
    allows: Callable[[TopicPartition, int, int], bool]  # whether a partition may pass from one broker to another

    def balance(self) -> None:
        """Even out each topic, and then all topics together."""
        topics = [list(places) for _, places in groupby(sorted(self.now), key=lambda place: place[0])]
        for places in topics:
            self._even_out([[place] for place in places])
        self._even_out(topics)

    def _even_out(self, groups: Sequence[Sequence[TopicPartition]]) -> None:
        """Even out the sum of the groups over the brokers.  No group becomes less even."""
        # The offers are filed by their ends and their cost, so that finding the cheapest does not go through all groups.
        offers: dict[tuple[int, int, int], dict[int, Chain]] = defaultdict(dict)
        load = self._load(place for group in groups for place in group)
        changed: Collection[int] = range(len(groups))
        while True:
            for number in changed:
                for filed in offers.values():
                    filed.pop(number, None)
                for chain in self._offers(groups[number]):
                    offers[chain.source, chain.target, chain.cost][number] = chain._replace(touched=frozenset([number]))

            # A chain helps if it narrows a gap.  Across a gap of one, it helps only if its cost is negative.
            chains = cheapest_chains((next(iter(filed.values())) for filed in offers.values() if filed), self.brokers)
            gains = {chain: (load[chain.source] - load[chain.target], -chain.cost) for chain in chains}
            best = max(gains, key=lambda chain: gains[chain], default=None)
            if best is None or gains[best] <= (1, 0):
                return
            for place, source, target in best.steps:
                self.now[place] ^= {source, target}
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
        for number, place in enumerate(group):
            held = self.now[place]
            old = self.before[place]
            worth = dict.fromkeys(old, COPY) | {old[0]: COPY + 1}
            for source, target in product(sorted(held), self.brokers):
                if target not in held and self.allows(place, source, target):
                    cost = worth.get(source, 0) - worth.get(target, 0)
                    yield Chain(source, target, cost, ((place, source, target),), frozenset([number]))

    def _load(self, places: Iterable[TopicPartition]) -> Counter[int]:
        return Counter(broker for place in places for broker in self.now[place])
