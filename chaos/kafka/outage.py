"""Progress during a fault: some brokers go down, and they stay down until the clients have been served without them.

The faults of nemesis.py end after a random time, so a cluster that only waits for their end would pass.  Here the
brokers come back only when everything has worked that the settings allow:

    the controllers   work if a majority of them is up
    a partition       takes records with acks=all if the controllers work, and min.insync.replicas of its replicas are up

Source: Kafka's documentation, "Availability and Durability Guarantees".
"""

import asyncio
from collections.abc import Callable, Collection
from itertools import combinations
from random import Random
from typing import NamedTuple, Protocol

from chaos.frame import Violated, wait_until
from chaos.kafka.nemesis import Cluster as Breakable

WAYS = ("kill", "stop", "pause", "cut_off")
OUTAGES = tuple(f"outage by {way}" for way in WAYS)
ROUNDS = 3
"""How often progress is demanded.  Once is too little, because the change of the ISR alone commits what was waiting."""


class Cluster(Breakable, Protocol):
    """Brokers of which we know where they keep their replicas."""

    def voters(self) -> Collection[int]:
        """Return the nodes that are controllers."""

    def replicas(self, topic: str) -> list[tuple[int, ...]]:
        """Return the brokers of each partition."""

    def min_isr(self, topic: str) -> int:
        """Return the min.insync.replicas with which a topic was created."""

    def met(self, kind: str, name: str) -> None:
        """Note that a "fault" has happened, or that an "operator" has done something."""


class Demand(NamedTuple):
    """Work that must go on as long as certain partitions can work.

    needs   topics, each with the index of a partition, or with None for all its partitions
    begun   returns how many pieces of the work were begun so far
    done    returns how many were finished
    """

    what: str
    needs: tuple[tuple[str, int | None], ...]
    begun: Callable[[], int]
    done: Callable[[], int]


def can_work(cluster: Cluster, down: Collection[int], topic: str, index: int | None = None) -> bool:
    """Return whether a partition must take records while the nodes `down` are away.  None stands for all partitions."""
    voters = set(cluster.voters())
    partitions = cluster.replicas(topic)
    has_quorum = 2 * len(voters.difference(down)) > len(voters)
    if not has_quorum:
        return False
    if index is not None:
        partitions = [partitions[index]]
    return all(
        len(set(replicas).difference(down)) >= min(cluster.min_isr(topic), len(replicas)) for replicas in partitions
    )


async def outage(cluster: Cluster, way: str, demands: list[Demand], random: Random, timeout_s: float) -> None:
    """Take brokers down until each demand that the settings allow is met.  Raises Violated.

    Nothing happens if no demand can do without any broker.
    """

    def allowed(down: Collection[int]) -> list[Demand]:
        return [each for each in demands if all(can_work(cluster, down, *needed) for needed in each.needs)]

    # Choose the brokers.  Larger sets are preferred, since they leave the cluster nothing to spare.
    await wait_until("every replica to be in sync", cluster.all_in_sync, timeout_s)
    nodes = cluster.nodes()
    choices = [down for size in range(1, len(nodes)) for down in combinations(nodes, size) if allowed(down)]
    if not choices:
        return
    down = max(random.choices(choices, k=2), key=len)
    for node in down:
        _take_down(cluster, node, way)
    cluster.met("fault", f"outage by {way}")
    if way == "stop":
        await wait_until(f"brokers {down} to stop", lambda: not any(map(cluster.running, down)), timeout_s)

    # Demand progress, and then end the fault.
    for _ in range(ROUNDS):
        await demand_progress(allowed(down), f"the outage of brokers {down} by {way}", timeout_s)
    cluster.heal()
    for node in down:
        cluster.resume(node)
        if not cluster.running(node):
            cluster.start(node)


def _take_down(cluster: Cluster, node: int, way: str) -> None:
    if way == "cut_off":
        for other in cluster.nodes():
            if other != node:
                cluster.cut(node, other)
                cluster.cut(other, node)
    else:
        {"kill": cluster.kill, "stop": cluster.terminate, "pause": cluster.pause}[way](node)


async def demand_progress(demands: list[Demand], fault: str, timeout_s: float) -> None:
    """Wait until each demand has finished a piece of work that begins after now.  Raises Violated."""
    now = asyncio.get_running_loop().time
    deadline = now() + timeout_s
    begun = [each.begun() for each in demands]
    while waiting := [each.what for each, count in zip(demands, begun, strict=True) if each.done() <= count]:
        if now() > deadline:
            raise Violated(f"no progress during {fault}: {', '.join(waiting)} waited for {timeout_s:g} s")
        await asyncio.sleep(timeout_s / 600)
