"""The assignors, which compute a group's target.

    uniform   The members get equal numbers of partitions, and keep as many as they can of those that they have.
    range     Each topic is cut into ranges, in the order of the members.  So one member gets partition 0 of every topic,
              which a join of two topics needs.  The first members may get more than the others.

Both are generators: they yield how much work they have done, so that a large group can be computed in slices.

Source: KIP-848; Kafka `UniformAssignor`, `RangeAssignor`.
"""

from collections.abc import Callable, Generator, Iterator, Mapping
from heapq import heapify, heapreplace
from typing import NamedTuple

from minikafka.groups.consumer_protocol.reconciliation import Partition, Partitions

Targets = dict[str, list[Partition]]
MOVE_WORK = 5  # the work that one move of a partition counts for


class Pool(NamedTuple):
    """Topics that have the same subscribers.  Most groups have one pool.

    members   static members in the order of their instance ids, and then the others
    sizes     topic id -> its number of partitions
    """

    members: list[str]
    sizes: dict[bytes, int]


def by_range(pools: list[Pool], old: Mapping[str, Partitions]) -> Generator[int, None, Targets]:
    """Give each subscriber of a topic one range of its partitions."""
    targets: Targets = {}
    for members, sizes in pools:
        for topic_id, size in sizes.items():
            share, extra = divmod(size, len(members))
            start = 0
            for position, member in enumerate(members[:size]):
                end = start + share
                if position < extra:
                    end += 1
                targets.setdefault(member, []).extend((topic_id, index) for index in range(start, end))
                yield end - start
                start = end
    return targets


def uniform(pools: list[Pool], old: Mapping[str, Partitions]) -> Generator[int, None, Targets]:
    """Move as few partitions as it takes, until no member has two more than another that could take one of them."""
    loads = {member: 0 for pool in pools for member in pool.members}
    owners: dict[Partition, str] = {}
    for member, partitions in old.items():
        owners.update(dict.fromkeys(partitions, member))
        yield len(partitions)

    # A partition stays with its member if that still subscribes to the topic.
    shares: list[tuple[Targets, list[Partition]]] = []
    for pool in sorted(pools, key=lambda pool: len(pool.members)):  # those with little choice come first
        held: Targets = {member: [] for member in pool.members}
        free: list[Partition] = []
        for topic_id, size in pool.sizes.items():
            for index in range(size):
                partition = (topic_id, index)
                owner = owners.get(partition, "")
                if owner in held:
                    held[owner].append(partition)
                else:
                    free.append(partition)
            yield size
        for member, kept in held.items():
            kept.sort(key=lambda partition: partition[1])  # by index, so that it gives up some of each topic
            loads[member] += len(kept)
            yield len(kept) + 1
        shares.append((held, free))

    # A move in one pool may make room for a move in another, so repeat until nothing moves.
    moved = True
    while moved:
        moved = False
        for held, free in shares:
            for work in balance(held, free, loads):
                moved = True
                yield work
            yield len(held)

    targets: Targets = {}
    for held, _ in shares:
        for member, kept in held.items():
            targets.setdefault(member, []).extend(kept)
        yield len(held)
    return targets


def balance(held: Targets, free: list[Partition], loads: dict[str, int]) -> Iterator[int]:
    """Give the least loaded members of a pool its free partitions, and then those of the most loaded.  Yield each move.

    held    member -> its partitions in this pool
    loads   member -> how many partitions it has in all pools
    """
    # A heap has its smallest entry first, so the loads of the givers are negated.
    takers = [(loads[member], member) for member in held]
    givers = [(-loads[member], member) for member, partitions in held.items() if partitions]
    heapify(takers)
    heapify(givers)
    while True:
        _, taker = takers[0]
        if not free:
            if not givers:
                return
            _, giver = givers[0]
            if not held[giver] or loads[giver] < loads[taker] + 2:  # no move can narrow a gap of one
                return
            free.append(held[giver].pop())
            loads[giver] -= 1
            rank = -loads[giver] if held[giver] else 0  # with nothing left in this pool, it comes last
            heapreplace(givers, (rank, giver))
        held[taker].append(free.pop())
        loads[taker] += 1
        heapreplace(takers, (loads[taker], taker))
        yield MOVE_WORK


ASSIGNORS: dict[str, Callable[[list[Pool], Mapping[str, Partitions]], Generator[int, None, Targets]]] = {
    "uniform": uniform,
    "range": by_range,
}
