"""A lost disk for the simulations of Raft and of its users.  Each draws it from a random stream of its own."""

import asyncio
from collections.abc import Callable, Sequence
from random import Random

from chaos.simulated import Nodes
from simulation.disk import SimulatedDisk
from simulation.world import World


def replace_disk(world: World, name: str) -> None:
    """Give a stopped host an empty disk."""
    host = world.host(name)
    world.note(f"operator: the folder of {name} is emptied")
    host.disk = SimulatedDisk(world.random(f"new disk {name} {host.lives}"), host.disk.options)


async def lose_disk(
    harness: Nodes,
    node: int,
    voters: Sequence[int],
    random: Random,
    *,
    lag_s: float,
    election_s: float,
    on_lost: Callable[[], None] = lambda: None,
) -> None:
    """Kill a node, and start it with an empty disk in the worst case.  The caller waits for its refill.

    A minority of the voters is isolated for `lag_s`, so it lacks entries that the node has acknowledged.  After its
    start, the node reaches only this minority for `election_s`.
    """

    def isolate(nodes: Sequence[int]) -> None:
        others = [each for each in voters if each not in nodes]
        harness.world.network.partition(map(harness.host_name, nodes), map(harness.host_name, others))

    behind = random.sample([each for each in voters if each != node], (len(voters) - 1) // 2)
    isolate(behind)
    await asyncio.sleep(lag_s)
    harness.kill(node)
    replace_disk(harness.world, harness.host_name(node))
    on_lost()
    harness.heal()
    isolate([node, *behind])
    harness.start(node)
    await asyncio.sleep(election_s)
    harness.heal()
