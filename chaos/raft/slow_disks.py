"""`mini simulate raft --slow-disks`: no node fails, and only disks are slow, stall or hang (../slow_disks.py).

no loss    The checks are those of every run: no committed entry changes, and the history is linearizable.
progress   One disk hangs, often the leader's.  Every client must be served while it still hangs.
"""

import asyncio
from collections.abc import Callable

from chaos.frame import wait_until
from chaos.maintenance import DiskNemesis
from chaos.raft.scenario import Cluster, Plan, Run
from simulation.world import World

MOMENTS = {"a snapshot": ".snapshot", "an append": "journal"}
DISTURBANCES = 2
BETWEEN_S = (0.0, 4.0)


def draw_plan(world: World) -> Plan:
    """Return a plan without faults of its own.  Its clients are slow, because the run is long."""
    return Plan(
        nodes=world.draw("nodes", (3, 3, 5)),
        think_s=(0.1, 2.0),
        response_timeout_s=world.draw("clients wait s", (1.0, 5.0)),  # a patient client hears a deposed leader's answer
        timeout_s=300.0,  # a client outlasts every stall, so the checker learns the outcome of each command
        calm_s=90.0,
    )


async def play(world: World, name_of: Callable[[int], str], run: Run) -> None:
    """Disturb the disks, and then let one hang.  Raises Violated."""
    cluster = run.cluster
    random = world.random("victims")
    nemesis = DiskNemesis(world, [name_of(node) for node in cluster.members], MOMENTS)

    async def victim(role: str) -> int:
        leader = await _leader_of(cluster, run.plan.calm_s)
        return leader if role == "leader" else random.choice([node for node in cluster.members if node != leader])

    await run.served("before any fault")
    await wait_until("every node to vote", cluster.all_vote, run.plan.calm_s)
    for _ in range(DISTURBANCES):
        node = await victim(random.choice(("leader", "follower")))
        await nemesis.disturb(name_of(node))
        await asyncio.sleep(random.uniform(*BETWEEN_S))

    await run.served("after the disks have recovered")
    node = await victim(world.draw("hung disk", ("leader", "leader", "follower")))
    async with nemesis.hung_disk(name_of(node)):
        await run.served(f"while the disk of node {node} hangs")


async def _leader_of(cluster: Cluster, timeout_s: float) -> int:
    """Return the leader as soon as there is one.  Raises Violated."""
    await wait_until("a leader", lambda: cluster.leader() is not None, timeout_s)
    leader = cluster.leader()
    assert leader is not None
    return leader
