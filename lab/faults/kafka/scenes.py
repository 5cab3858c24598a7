"""Scripted scenes, whose stories fit on a screen.  learn/7-kafka.md plants a bug in each of the first three.

Three brokers hold one partition, with min.insync.replicas=2.  A record is named after its producer: ann:0, ann:1, bob:0.
"""

import asyncio

from lab.faults.kafka import wire
from lab.faults.kafka.cut_off_leader import PARTITION, TOPIC, Course, begin
from lab.faults.kafka.simulated_cluster import NODES, Shape, name_of
from simulation.disk import DiskOptions
from simulation.network import NetworkOptions
from simulation.world import World

FAILOVER_S = 8.0  # enough for a new controller, the end of the old sessions, and an election


async def begin_quietly(world: World) -> tuple[Course, tuple[int, ...]]:
    """Start with the default timeouts, a good network and quick disks.  Return the course and the replicas, leader first."""
    world.network.options = NetworkOptions()
    for node in NODES:
        world.host(name_of(node)).disk.options = DiskOptions(stall=0.0)
    shape = Shape(world.random("shape"), flushed=False)
    shape.settings.clear()
    course = await begin(world, shape)
    return course, course.cluster.replicas(TOPIC)[PARTITION]


async def follower_behind(world: World) -> None:
    """Let the leader die while the follower that is next in the list of replicas lacks a record.  Raises Violated."""
    course, (leader, successor, _) = await begin_quietly(world)
    cluster = course.cluster
    ann = await course.producer("ann")
    await course.served(ann, 0)
    await course.until("equal logs", lambda: len({*cluster.logs(TOPIC, PARTITION).values()}) == 1)
    cluster.cut(leader, successor)
    await course.produce(leader, ann, 1)
    show_logs(course)
    cluster.kill(leader)
    await course.until("another leader", lambda: cluster.leader() is not None)
    cluster.heal()
    cluster.start(leader)
    await verify(course)


async def leader_returns(world: World) -> None:
    """Let an isolated leader accept a record, and let its successor use that offset again.  Raises Violated."""
    course, (leader, *followers) = await begin_quietly(world)
    cluster = course.cluster
    ann = await course.producer("ann")
    bob = await course.producer("bob")
    await course.served(ann, 0)
    world.network.partition([name_of(leader)], map(name_of, followers))
    await course.produce(leader, ann, 1)
    await course.until("another leader", lambda: cluster.leader() != leader)
    await course.served(bob, 0)
    show_logs(course)
    cluster.heal()
    await verify(course)


async def produce_times_out(world: World) -> None:
    """Let a produce time out although the leader has written its record, and send it again.  Raises Violated."""
    course, (leader, _, follower) = await begin_quietly(world)
    cluster = course.cluster
    ann = await course.producer("ann")
    cluster.cut(leader, follower)
    await course.produce(leader, ann, 0)
    show_logs(course)
    cluster.heal()
    await course.served(ann, 0)
    await verify(course)


async def follower_loses_power(world: World) -> None:
    """Let the only follower in sync lose a record in a power failure, while its leader is isolated.  Raises Violated."""
    course, (leader, follower, outdated) = await begin_quietly(world)
    cluster = course.cluster
    ann = await course.producer("ann")
    cluster.kill(outdated)
    await course.served(ann, 0)
    world.network.isolate(name_of(leader))
    cluster.power_loss(follower)
    cluster.start(follower)
    cluster.start(outdated)
    await asyncio.sleep(FAILOVER_S)
    cluster.heal()
    await verify(course)


def show_logs(course: Course) -> None:
    """Add the records in the log of each broker to the trace."""
    for broker, log in course.cluster.logs(TOPIC, PARTITION).items():
        values = " ".join(record.value.decode() for record in wire.records_of(log))
        course.cluster.world.note(f"the log of broker {broker} holds {values or 'nothing'}")


async def verify(course: Course) -> None:
    """Wait until all replicas are in sync, and check their logs.  Raises Violated."""
    await course.in_sync()
    show_logs(course)
    course.history.verify({PARTITION: course.cluster.logs(TOPIC, PARTITION)})
