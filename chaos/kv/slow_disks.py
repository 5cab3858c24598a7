"""`mini simulate kv --slow-disks`: no node fails, and only disks are slow, stall or hang (../slow_disks.py).

    no loss    No node loses data, so the checker excuses no lost write, not even one with W=1 and `--sync everysec`.
    progress   While one disk hangs, each request must succeed if the other nodes are enough for its quorum.

The nodes have the lab's timeouts, which are the defaults.  Their data files are small, so that they change and merge often.
"""

import asyncio

from chaos.kv.checker import SLOPPY, STRICT, WEAK
from chaos.kv.clients import USUAL, Count, QuorumOptions
from chaos.kv.outage import Outage
from chaos.kv.scenario import Plan
from chaos.maintenance import DiskNemesis
from simulation.world import World

MOMENTS = {"a change of files": ".hint", "a merge": ".merged", "a save of node.state": "node.state"}
VOTES: tuple[Count, ...] = (1, "quorum", "all")
DISTURBANCES = 2
BETWEEN_S = (0.0, 4.0)


def draw_plan(world: World) -> Plan:
    """Return a plan with one round, and without faults of its own.  Its clients are slow, because the round is long."""
    return Plan(
        faults=(),
        rounds=1,
        clients=3,
        pause_s=0.8,
        hot_keys=3,
        quorums=(USUAL, USUAL, WEAK, SLOPPY, STRICT),
        nodes=world.draw("nodes", (3, 4, 5)),
        n_val=world.draw("n_val", (1, 2, 3, 3)),
        usual=(QuorumOptions(), QuorumOptions(world.draw("w", VOTES))),
        sync=world.draw("sync", ("everysec", "always")),
        file_size="1kb",
    )


def draw_options(world: World, plan: Plan) -> list[str]:
    """Return the options of the nodes for such a plan.  They set no timeout."""
    _, write = plan.usual
    dw = world.draw("dw", (0, 1, "quorum"))
    options = f"--n-val {plan.n_val} --w {write.votes} --dw {dw} --sync {plan.sync} --file-size {plan.file_size}"
    return options.split()


async def play(world: World, members: list[str], outage: Outage) -> None:
    """Disturb the disks, and then let one hang.  Raises Violated."""
    random = world.random("victims")
    nemesis = DiskNemesis(world, members, MOMENTS)
    for _ in range(DISTURBANCES):
        await nemesis.disturb(random.choice(members))
        await asyncio.sleep(random.uniform(*BETWEEN_S))

    victim = random.choice(members)
    async with nemesis.hung_disk(victim):
        await outage.demand_without(victim, "hung_disk")
