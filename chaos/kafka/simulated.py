"""`mini simulate kafka`: one to five brokers under virtual time, some of which are the controllers as well.

    World ─┬─ n1 n2 ...          hosts that run minikafka.node.Node, unmodified
           ├─ clients, faults    scenario.py
           └─ Invariants         invariants.py, invariants_of_logs.py: look into all nodes while they run

A seed draws the shape of the cluster (layout.py), the faults, and how the network and the disks behave.  One seed in
four changes the brokers' data folders instead: folders/simulated.py.  Another one in four runs transactions and the log
cleaner: transactions/.  In half of the seeds that leave the folders alone, partitions move: moves.py.
Under producers, those seeds also have a group of the consumer protocol beside the classic one.  Every seed that leaves
the folders alone draws graceful shutdowns (stops.py), wrong clocks, and a lost disk if min.insync.replicas is above 1.
In a third of them, an operator changes how often the brokers sync: simulated_flushing.py.  In half of them, disks stall.
Only with `--transactions`, connections also die without a reset: all those of a broker, or its idle ones.
With `--slow-disks`, no node fails, and disks are slow or stall for up to 90 s: simulated_slow_disks.py.
"""

from dataclasses import replace
from random import Random
from unittest.mock import patch

from chaos.clocks import draw_clocks
from chaos.kafka import scenario, wire
from chaos.kafka.admin import ACTIONS
from chaos.kafka.clients import Workload
from chaos.kafka.compression import CODECS
from chaos.kafka.folders.scenario import INCIDENTS
from chaos.kafka.folders.simulated import judge_folders
from chaos.kafka.groups.clients import MemberSettings
from chaos.kafka.layout import FIRST_FLUSH_INTERVALS, Layout, draw_layout
from chaos.kafka.moves import ACTIONS as MOVES
from chaos.kafka.moves import OUTCOMES
from chaos.kafka.nemesis import FAULTS, FLUSHED_FAULTS, NemesisSettings
from chaos.kafka.outage import OUTAGES, WAYS
from chaos.kafka.simulated_cluster import STALLS, Shape, SimulatedCluster, watched
from chaos.kafka.simulated_flushing import ACTIONS as FLUSH_ACTIONS
from chaos.kafka.simulated_flushing import FlushChanges
from chaos.kafka.simulated_slow_disks import judge_slow_disks
from chaos.kafka.stops import STOPS
from chaos.kafka.transactions.scenario import DEAD_CONNECTIONS
from chaos.kafka.transactions.simulated import judge_transactions
from minikafka.log import segment
from simulation.world import World

UNTIL_S = 2000.0  # a seed with Kafka's defaults takes eight times as long as one with short timeouts
AT_THE_FOLDERS = WITH_TRANSACTIONS = 0.25
LONGEST_S = 12.0  # with short timeouts, no fault begins after this
STALL_S = 0.05, 0.3  # how long an fsync sometimes stalls; a slow disk multiplies this
THINK_S = (0.005, 0.05), *[(0.03, 0.3)] * 5  # busy clients cost much real time, so few seeds have them
BAD_LOSS = 0.02
BAD_LATENCY_S = 0.03
SESSION_S = 10.0  # of a group's members, if the brokers keep their default minimum of six seconds
WALKED_BELOW = {"below 1 MiB": segment.WALKED_BELOW, "never": 1}
"""A broker rebuilds the indexes of a small segment instead of trusting them.  Simulated segments are always small, so
some seeds lower the limit to reach the code for large ones."""
POSSIBLE = {
    "fault": (*FAULTS, *FLUSHED_FAULTS, *OUTAGES, *STALLS, "crash_in_swap", *DEAD_CONNECTIONS),
    "operator": (*ACTIONS, *INCIDENTS, *MOVES, *OUTCOMES, *FLUSH_ACTIONS),
}
NOT_WITH_TRANSACTIONS = (*INCIDENTS, "outage by cut_off")


def drawn_plan(random: Random, flushed: bool, faults: tuple[str, ...] = ()) -> scenario.Plan:
    """Return a plan for three brokers with short timeouts.  It has some of `faults`, by default of all."""
    faults = faults or (FAULTS + FLUSHED_FAULTS if flushed else FAULTS)
    return scenario.Plan(
        partitions=random.choice((1, 2)),
        producers=4,
        consumers=random.choice((1, 2)),
        workload=Workload(
            think_s=random.choice(((0.005, 0.05), (0.02, 0.2))),
            batch_records=random.choice((1, 3)),
            produce_timeout_ms=random.choice((300, 1500)),
            response_timeout_s=random.choice((0.8, 2.0)),
        ),
        fault_profile=NemesisSettings(
            faults=tuple(random.sample(faults, random.randint(2, 6))),
            flushed=flushed,
            strikes=random.randint(3, 7),
            between_s=random.choice(((0.05, 0.3), (0.1, 1.0))),
            lasts_s=random.choice(((0.05, 0.5), (0.1, 1.5), (1.0, 3.0))),
            overlap=random.choice((0.0, 0.3, 0.8)),
            most_s=LONGEST_S,
        ),
        group=MemberSettings(
            members=random.choice((2, 3)),
            static=random.random() < 0.3,
            session_s=random.choice((0.8, 2.0)),
            rebalance_s=random.choice((0.5, 1.5)),
            between_s=random.choice(((0.3, 1.5), (1.0, 4.0))),
        ),
    )


def plan_for(world: World, layout: Layout) -> scenario.Plan:
    """Return the plan that the seed of `world` draws for a cluster with `layout`."""
    random = world.random("plan")
    plan = drawn_plan(random, layout.flushed, layout.faults())
    acks = wire.ALL if world.draw("acks", ("all", "all", "1")) == "all" else 1
    codec = CODECS.index(world.draw("codec of producers", ("none", *CODECS)))
    group = plan.group
    slowness = layout.slowness
    workload = replace(plan.workload, think_s=random.choice(THINK_S), acks=acks, codec=codec)
    group = replace(
        group,
        session_s=group.session_s if slowness == 1 else SESSION_S,
        rebalance_s=group.rebalance_s * slowness,
        heartbeat_s=group.heartbeat_s * slowness,
        between_s=layout.longer(group.between_s),
    )
    return replace(
        plan,
        replicas=layout.replicas,
        topic_settings=(),
        outage=random.choice(WAYS),
        operator=True,
        moves=layout.moves,
        calm_s=plan.calm_s * slowness,
        fault_profile=layout.nemesis(plan.fault_profile),
        workload=layout.workload(workload),
        group=group,
        consumer_group=replace(group, session_s=2.0 * slowness, rebalance_s=2.0 * slowness)
        if layout.moves
        else MemberSettings(),
    )


async def kafka_run(world: World, plan: scenario.Plan, shape: Shape) -> scenario.Report:
    """Run one seed.  Raises Violated, InvariantViolated."""
    world.note(f"plan {plan}")
    if plan.consumer_group.members:
        shape.settings |= plan.consumer_group.of_brokers
    cluster = SimulatedCluster(world, shape)
    for node in cluster.nodes():
        cluster.host(node).disk.options.stall_s = STALL_S
        cluster.start(node)
    flush_changes = FlushChanges(cluster, plan.fault_profile.flushed) if shape.changes_flushing else None
    run = scenario.Run(cluster, plan, world.random("scenario"), flush_changes)
    return await watched(cluster, run.run())


def draw_shape(world: World) -> Layout:
    """Return the layout of one seed."""
    return draw_layout(world)


async def judge_layout(world: World, layout: Layout) -> scenario.Report:
    """Run producers and consumers on a cluster with `layout`.  Raises Violated, InvariantViolated."""
    plan = plan_for(world, layout)
    shape = Shape(world.random("shape"), layout.flushed)
    # A follower with tiny fetches never catches up with producers that do not wait.  With the commits of two groups to copy
    # as well, busy producers or a bad network are too much for it.
    is_bad = world.network.options.loss >= BAD_LOSS or world.network.options.latency_mean_s >= BAD_LATENCY_S
    is_busy = plan.workload.think_s == THINK_S[0]
    is_strained = layout.moves and (is_busy or is_bad)
    # With min.insync.replicas=1, even acks=all does not wait for a restarted follower.  So busy producers outrun it.
    is_outrun = is_busy and layout.min_isr == 1 and layout.stops != "none"
    if plan.workload.acks != wire.ALL or is_strained or is_outrun:
        del shape.settings["replica.fetch.max.bytes"]
    if plan.workload.acks != wire.ALL and layout.stops != "none":  # a preferred election may lose records with acks=1
        del shape.settings["leader.imbalance.check.interval.seconds"]
    layout.apply_to(shape)
    return await kafka_run(world, plan, shape)


async def judge_kafka(
    world: World, transactions: bool = False, moves: bool = False, slow_disks: bool = False
) -> object:
    """Run the scenario and the shape that the seed of `world` draws.

    transactions   run the transactional workers, whatever the seed draws, and let connections die
    moves          move partitions under producers and groups, or with `transactions` under those workers
    slow_disks     let no node fail, and disturb only the disks; the other two options then have no effect
    """
    if slow_disks:
        return await judge_slow_disks(world)
    layout = draw_layout(world, moves)
    chance = world.random("course").random()
    world.note(f"layout {layout}")
    left_out: tuple[str, ...] = DEAD_CONNECTIONS
    if transactions:
        left_out = NOT_WITH_TRANSACTIONS
    elif moves:
        left_out = (*INCIDENTS, "crash_in_swap", *DEAD_CONNECTIONS)
    for kind, names in POSSIBLE.items():
        world.met[kind] = {name: False for name in names if name not in left_out}
    with patch.object(segment, "WALKED_BELOW", WALKED_BELOW[world.draw("indexes rebuilt", tuple(WALKED_BELOW))]):
        if chance < AT_THE_FOLDERS and not moves and not transactions:
            return await judge_folders(world, layout)
        layout = replace(layout, clocks=draw_clocks(world), stops=world.draw("orderly stops", ("none", *STOPS)))
        layout = replace(layout, loses_disk=layout.min_isr > 1 and world.draw("lost disk", (False, True, True, True)))
        flush_changes = world.draw("changes of flushing", ("none",) * 6 + tuple(FIRST_FLUSH_INTERVALS))
        layout = replace(layout, flush_changes=flush_changes)
        layout = replace(layout, stall=world.draw("stall", ("none", "none", *STALLS)))
        if transactions:
            fault = world.random("dead connections").choice(DEAD_CONNECTIONS)
            return await judge_transactions(world, layout=layout, more_faults=(fault,))
        if chance >= 1 - WITH_TRANSACTIONS and not moves:
            return await judge_transactions(world, layout=layout)
        return await judge_layout(world, layout)


JUDGE = judge_kafka
