"""`mini simulate kv`: the scenario of scenario.py on simulated hosts.

The seed draws the faults, the load, the quorums and the settings.  Besides the scenario's own checks, invariants.py
looks at every record that a node appends.
"""

from dataclasses import replace
from random import Random

from lab.faults.frame import Violated
from lab.faults.kv.checker import ACKNOWLEDGED, SLOPPY, STRICT, WEAK
from lab.faults.kv.invariants import Watcher
from lab.faults.kv.nemesis import FAULTS
from lab.faults.kv.scenario import NODES, Plan, Run
from lab.faults.kv.simulated_cluster import SimulatedCluster
from simulation.world import World

UNTIL_S = 900.0
OPTIONS = ("--file-size", "2kb", "--failure-timeout", "1.5")  # small files, so that every seed merges some


def drawn_plan(random: Random) -> Plan:
    """Return the plan of one seed.  It has either short faults under a high load, or faults that outlast a tombstone."""
    seconds, pause_s = random.choice((((0.3, 2.0), 0.07), ((1.0, 5.0), 0.13), ((2.0, 12.0), 0.3)))
    return Plan(
        faults=tuple(random.sample(list(FAULTS), 5)),
        rounds=2,
        overlap=random.randint(2, 4),
        seconds=seconds,
        clients=5,
        pause_s=pause_s,
        patience_s=2.0,
        hot_keys=random.choice((1, 3, 10)),
        quorums=random.choice(((SLOPPY, STRICT), (SLOPPY, STRICT, WEAK), (STRICT,), (SLOPPY, SLOPPY, SLOPPY, WEAK))),
        sync=random.choice(("everysec", "always")),
        request_timeout=1.5,
    )


async def kv_run(world: World, plan: Plan) -> None:
    """Play one seed.  Raises Violated if the store has broken a promise."""
    world.note(f"plan {plan}")
    # Splitting every write would spend most of a seed's time on frames, and little on faults.
    world.network.options = replace(world.network.options, split=min(world.network.options.split, 0.1))
    watcher = Watcher()
    cluster = SimulatedCluster(world, NODES, [*plan.options(), *OPTIONS], watcher.watch)
    report = await Run(cluster, plan, world.random("scenario"), world.note).run()
    violations = watcher.violations[:3] + report.violations[:10]
    violations += [f"{name} has ended with an error" for name, code in cluster.exit_codes.items() if code]
    if not any(write.outcome == ACKNOWLEDGED for history in report.histories for write in history.writes):
        violations.append("no write was acknowledged")
    if violations:
        raise Violated("\n".join([*violations, f"with {plan}", f"and {report.faults}"]))


async def judge_kv(world: World) -> None:
    """Play the plan that the seed of `world` draws."""
    await kv_run(world, drawn_plan(world.random("plan")))
