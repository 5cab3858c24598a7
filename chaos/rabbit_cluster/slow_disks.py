"""`mini simulate rabbit-cluster --slow-disks`: no node fails, and only disks are slow, stall or hang (../slow_disks.py).

    no loss    Every confirmed message is delivered, also one of a classic or transient queue, and a dead letter.
    progress   One disk hangs, often the leader's.  All other nodes must confirm and deliver while it still hangs.

The nodes have the lab's timeouts, which are the defaults.  No consumer uses `no-ack`, since that asks for no guarantee.
"""

import asyncio
from functools import partial

from chaos.frame import Violated
from chaos.maintenance import DiskNemesis
from chaos.rabbit.checker import History
from chaos.rabbit.clients import Workload
from chaos.rabbit.queues import NEWS
from chaos.rabbit_cluster.nemesis import Cluster
from chaos.rabbit_cluster.queues import DIRECT, ERRANDS
from chaos.rabbit_cluster.scenario import Plan, Run
from simulation.world import World

WITH_CLASSIC_QUEUES = (NEWS, "fresh", "pledges", "chores", ERRANDS)
OTHER_ROUTES = tuple(route for route in DIRECT if route not in (*WITH_CLASSIC_QUEUES, "gifts"))
MOMENTS = {"a snapshot": ".snapshot", "a write to the message log": ".messages", "a compaction": ".messages.new"}
SEGMENT_BYTES = 2000
BETWEEN_S = (0.0, 4.0)


def draw_plan(world: World) -> Plan:
    """Return a plan without faults of its own.  Its clients are slow, because the run is long."""
    workload = Workload(
        think_s=2.5,
        answer_s=world.draw("clients wait s", (5.0, 100.0)),  # a patient client gets the confirms that a stall has held
        at_once=3,
        persistent=0.7,
        rejects=0.4,
        largest=300,
    )
    routes = (world.draw("classic route", WITH_CLASSIC_QUEUES), world.draw("other route", OTHER_ROUTES))
    return Plan(routes=routes, consumers=1, workload=workload)


async def play(world: World, cluster: Cluster, run: Run) -> None:
    """Cause the faults, while a message waits in a transient queue of each node.  Raises Violated."""
    await run.check_transient_queues(partial(_disturb_and_hang, world, cluster, run))


async def _disturb_and_hang(world: World, cluster: Cluster, run: Run) -> None:
    """Disturb the disks, and then let one hang.  Raises Violated."""
    random = world.random("victims")
    nemesis = DiskNemesis(world, [cluster.host_name(node) for node in cluster.nodes], MOMENTS)

    def victim(role: str, leader: int) -> int:
        return leader if role == "leader" else random.choice([node for node in cluster.nodes if node != leader])

    run.history.first_fault_at = run.now()
    for _ in range(world.draw("disturbances", (1, 1, 1, 2))):
        node = victim(random.choice(("leader", "follower")), await run.until_stable())
        await run.leave_waste(node, SEGMENT_BYTES)
        await nemesis.disturb(cluster.host_name(node))
        await asyncio.sleep(random.uniform(*BETWEEN_S))

    node = victim(world.draw("hung disk", ("leader", "leader", "follower")), await run.until_stable())
    async with nemesis.hung_disk(cluster.host_name(node)):
        await run.check_service_without(node)


def check_nothing_lost(history: History) -> None:
    """Raise Violated if a confirmed message is lost, even one whose loss the checker would excuse after a failure."""
    if history.lost:
        raise Violated(f"no node has failed, and yet {history.lost[0].name!r} is lost{history.story(history.lost[0])}")
