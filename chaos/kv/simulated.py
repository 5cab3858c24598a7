"""`mini simulate kv`: the scenario of scenario.py on simulated hosts.

The seed draws the number of nodes, their settings, the faults and the load.  Besides the scenario's own checks,
invariants.py looks at every record that a node appends, and invariants_of_replies.py at every guarantee of durability.
"""

from dataclasses import replace
from functools import partial
from random import Random

from chaos.clocks import WrongClocks, draw_clocks
from chaos.frame import Violated
from chaos.kv import slow_disks as slow
from chaos.kv.checker import ACKNOWLEDGED, SLOPPY, STRICT, WEAK
from chaos.kv.clients import QUORUM_OPTIONS, USUAL, Count, QuorumOptions
from chaos.kv.invariants import Watcher
from chaos.kv.invariants_of_replies import Promises
from chaos.kv.nemesis import ALL_CRASH, FAULTS, OF_OPERATORS, RESTARTS, STALLS
from chaos.kv.outage import OUTAGES
from chaos.kv.scenario import Plan, Run
from chaos.kv.simulated_cluster import SimulatedCluster
from chaos.slow_disks import drawn_group_commit
from chaos.violations import join_violations
from kvstore.node import Node
from simulation.world import World

UNTIL_S = 900.0
OPTIONS = ("--failure-timeout", "1.5")  # for a tuned plan, so that short faults let gossip declare a node dead
N_VALUES = (1, 2, 3, 3, 5)
VOTES: tuple[Count, ...] = (1, "quorum", "quorum", "all")
OWNERS: tuple[Count, ...] = (0, 0, "quorum")


def drawn_plan(random: Random) -> Plan:
    """Return the faults and the load for five nodes: short faults under a high load, or faults that outlast a tombstone."""
    seconds, pause_s = random.choice((((0.3, 2.0), 0.07), ((1.0, 5.0), 0.13), ((2.0, 12.0), 0.3)))
    return Plan(
        faults=tuple(random.sample(list(FAULTS), 5)),
        rounds=2,
        overlap=random.randint(2, 4),
        seconds=seconds,
        clients=5,
        pause_s=pause_s,
        timeout_s=2.0,
        hot_keys=random.choice((1, 3, 10)),
        quorums=random.choice(((SLOPPY, STRICT), (SLOPPY, STRICT, WEAK), (STRICT,), (SLOPPY, SLOPPY, SLOPPY, WEAK))),
        sync=random.choice(("everysec", "always")),
        request_timeout=1.5,
        file_size="2kb",  # so that the run merges some
    )


def with_sets(plan: Plan) -> Plan:
    """Return `plan` with the clients of SET.  Their guarantee needs strict quorums, and owners that have lost nothing."""
    faults = tuple(fault for fault in plan.faults if fault not in ("wipe", "remove"))
    strict = (QUORUM_OPTIONS[STRICT], QUORUM_OPTIONS[STRICT])
    return replace(plan, sets=True, usual=strict, sync="always", faults=faults, overlap=min(plan.overlap, len(faults)))


def draw_shape(world: World) -> Plan:
    """Return the plan of one seed."""
    plan = drawn_plan(world.random("plan"))
    plan = replace(
        plan,
        nodes=world.draw("nodes", (1, 2, 3, 3, 4, 5, 5, 6)),
        quorums=tuple(USUAL if quorum == SLOPPY else quorum for quorum in plan.quorums),
        new_n_val=world.draw("later n_val", (0,) * 10 + N_VALUES),
        outage=world.draw("outage", list(OUTAGES)),
        restart=world.draw("orderly stop", ("none", *RESTARTS)),
        all_crash=world.draw("crash of all nodes", ("never", *ALL_CRASH)),
        clocks=draw_clocks(world),
        combined=world.draw("combined faults", (False, True, True)),
        bad_reads=world.draw("read errors", (False, False, True)),
        stall=world.draw("stall", ("none", "none", *STALLS)),
    )
    if world.draw("settings", ("defaults", "drawn", "drawn")) == "defaults":
        return replace(plan, tuned=False, sync="always", timeout_s=6.0)
    plan = replace(
        plan,
        n_val=world.draw("n_val", N_VALUES),
        usual=(
            QuorumOptions(world.draw("r", VOTES), world.draw("pr", OWNERS)),
            QuorumOptions(world.draw("w", VOTES), world.draw("pw", OWNERS)),
        ),
        sync=world.draw("sync", ("everysec", "always")),
        file_size=world.draw("file size", ("1kb", "2kb", "16kb")),
    )
    return with_sets(plan) if world.draw("SET with skewed clocks", (False, False, True)) else plan


async def kv_run(world: World, plan: Plan, slow_disks: bool = False) -> None:
    """Play one seed.  With `slow_disks`, its faults are those of slow_disks.py.  Raises Violated."""
    world.note(f"plan {plan}")

    # Splitting every write would spend most of a seed's time on frames, and little on faults.
    world.network.options = replace(world.network.options, split=min(world.network.options.split, 0.1))
    watcher = Watcher()

    def watch(node: Node) -> None:
        watcher.watch(node)
        Promises(node, watcher.violations)

    if slow_disks:
        options = slow.draw_options(world, plan)
        own_faults = partial(slow.play, world, plan.names())
    else:
        options = [*plan.options(), *OPTIONS] if plan.tuned else []
        own_faults = None
    cluster = SimulatedCluster(world, plan.names(), options, watch)
    clocks = WrongClocks(world, plan.clocks, lambda: list(world.hosts))
    run = Run(cluster, plan, world.random("scenario"), world.note, cluster.owners_of, clocks.going_wrong)
    with drawn_group_commit(world):
        report = await run.run(own_faults)
    if not slow_disks:
        faults = [name for name in (*FAULTS, *STALLS) if name not in OF_OPERATORS]
        for what, names in (("fault", faults), ("operator", OF_OPERATORS)):
            world.met[what] = {name: name in report.happened for name in names}

    violations = watcher.violations[:3] + report.violations[:10]
    violations += [f"{name} has ended with an error" for name, code in cluster.exit_codes.items() if code]
    if not any(write.outcome == ACKNOWLEDGED for history in report.histories for write in history.writes):
        violations.append("no write was acknowledged")
    if violations:
        raise Violated(join_violations(violations, f"with {plan}", f"and {report.faults}"))


async def judge_kv(world: World, slow_disks: bool = False) -> None:
    """Play the plan that the seed of `world` draws."""
    plan = slow.draw_plan(world) if slow_disks else draw_shape(world)
    await kv_run(world, plan, slow_disks)


JUDGE = judge_kv
