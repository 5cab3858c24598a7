"""`mini simulate kafka`: three brokers under virtual time, which are the controllers as well.

    World ─┬─ n1 n2 n3           hosts that run minikafka.node.Node, unmodified: each broker and controller
           ├─ clients, nemesis   scenario.py
           └─ Invariants         invariants.py: looks into all nodes again and again while they run

A seed draws the faults, how the network and the disks behave, when records are flushed, and min.insync.replicas.  Its
timeouts are so short that a run with several elections fits into a few seconds.  One seed in four changes the brokers'
data folders instead: folders/simulated.py.  Another one in four runs transactions and the log cleaner: transactions/.
"""

from dataclasses import replace
from random import Random

from lab.faults.kafka import scenario
from lab.faults.kafka.clients import Pace
from lab.faults.kafka.folders.simulated import judge_folders
from lab.faults.kafka.groups.clients import Ways
from lab.faults.kafka.nemesis import FAULTS, FLUSHED_FAULTS, Weather
from lab.faults.kafka.simulated_cluster import NODES, Shape, SimulatedCluster, watched
from lab.faults.kafka.transactions.simulated import judge_transactions
from simulation.world import World

UNTIL_S = 600.0
AT_THE_FOLDERS = WITH_TRANSACTIONS = 0.25
LONGEST_S = 12.0  # no fault begins after this, so a seed takes at most two real seconds on a quiet machine
STALL_S = 0.05, 0.3  # how long an fsync sometimes stalls; a slow disk multiplies this


def drawn_plan(random: Random, flushed: bool) -> scenario.Plan:
    """Return the plan of one seed."""
    faults = FAULTS + FLUSHED_FAULTS if flushed else FAULTS
    return scenario.Plan(
        partitions=random.choice((1, 2)),
        producers=4,
        consumers=random.choice((1, 2)),
        pace=Pace(
            think_s=random.choice(((0.005, 0.05), (0.02, 0.2))),
            batch_records=random.choice((1, 3)),
            produce_timeout_ms=random.choice((300, 1500)),
            answer_s=random.choice((0.8, 2.0)),
        ),
        weather=Weather(
            faults=tuple(random.sample(faults, random.randint(2, 6))),
            flushed=flushed,
            strikes=random.randint(3, 7),
            between_s=random.choice(((0.05, 0.3), (0.1, 1.0))),
            lasts_s=random.choice(((0.05, 0.5), (0.1, 1.5), (1.0, 3.0))),
            overlap=random.choice((0.0, 0.3, 0.8)),
            most_s=LONGEST_S,
        ),
        group=Ways(
            members=random.choice((2, 3)),
            static=random.random() < 0.3,
            session_s=random.choice((0.8, 2.0)),
            rebalance_s=random.choice((0.5, 1.5)),
            between_s=random.choice(((0.3, 1.5), (1.0, 4.0))),
        ),
    )


def drawn_min_isr(world: World) -> int:
    """Return the min.insync.replicas of one seed.  Half of the seeds have Kafka's default of 1."""
    return world.random("min.insync.replicas").choice((1, 2))


def with_min_isr_of_one(plan: scenario.Plan) -> scenario.Plan:
    """Return `plan` for min.insync.replicas=1.  Its topic has two replicas, so one fault leaves a leader alone in sync."""
    return replace(plan, replicas=2, topic_settings=(), weather=replace(plan.weather, min_isr=1))


async def kafka_run(world: World, plan: scenario.Plan, shape: Shape) -> scenario.Report:
    """Run one seed.  Raises Violated, InvariantViolated."""
    world.note(f"plan {plan}")
    cluster = SimulatedCluster(world, shape)
    for node in NODES:
        cluster.host(node).disk.options.stall_s = STALL_S
        cluster.start(node)
    return await watched(cluster, scenario.run(cluster, plan, world.random("scenario")))


async def judge_kafka(world: World, transactions: bool = False) -> object:
    """Run the scenario and the plan that the seed of `world` draws.  With `transactions`, only the plan is drawn."""
    course, min_isr = world.random("course").random(), drawn_min_isr(world)
    if transactions or course >= 1 - WITH_TRANSACTIONS:
        return await judge_only_transactions(world)
    if course < AT_THE_FOLDERS:
        return await judge_folders(world)
    flushed = world.random("profile").random() < 0.5
    plan = drawn_plan(world.random("plan"), flushed)
    if min_isr == 1:
        plan = with_min_isr_of_one(plan)
    return await kafka_run(world, plan, Shape(world.random("shape"), flushed, min_isr))


async def judge_only_transactions(world: World) -> object:
    """Run a seed with transactional workers and the log cleaner."""
    return await judge_transactions(world, min_isr=drawn_min_isr(world))
