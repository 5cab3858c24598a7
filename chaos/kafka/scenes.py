"""Scripted scenes, whose stories fit on a screen.  learn/7-kafka.md plants a bug in each of the first three.

Three brokers hold one partition, with min.insync.replicas=2.  A record is named after its producer: ann:0, ann:1, bob:0.
"""

import asyncio
from contextlib import suppress

from chaos.kafka import wire
from chaos.kafka.cut_off_leader import PARTITION, TOPIC, ScriptedRun, begin
from chaos.kafka.simulated_cluster import FLUSH_SETTING, NEVER, NODES, Shape, name_of, watched
from simulation.disk import DiskOptions
from simulation.network import NetworkOptions
from simulation.world import World

FAILOVER_S = 8.0  # enough for a new controller, the end of the old sessions, and an election


async def begin_quietly(world: World, settings: dict[str, object] | None = None) -> tuple[ScriptedRun, tuple[int, ...]]:
    """Start with a good network and quick disks.  Return the course and the replicas, leader first.

    Except for `settings`, the brokers have our default timeouts.  As in Kafka, no response waits for an fsync.
    """
    world.network.options = NetworkOptions()
    for node in NODES:
        world.host(name_of(node)).disk.options = DiskOptions(stall=0.0)
    shape = Shape(world.random("shape"), flushed=False)
    shape.settings = {FLUSH_SETTING: NEVER, **(settings or {})}
    run = await begin(world, shape)
    return run, run.cluster.replicas(TOPIC)[PARTITION]


async def follower_behind(world: World) -> None:
    """Let the leader die while the follower that is next in the list of replicas lacks a record.  Raises Violated."""
    run, (leader, successor, _) = await begin_quietly(world)
    cluster = run.cluster
    ann = await run.producer("ann")
    await run.served(ann, 0)
    await run.until("equal logs", lambda: len({*cluster.logs(TOPIC, PARTITION).values()}) == 1)
    cluster.cut(leader, successor)
    await run.produce(leader, ann, 1)
    show_logs(run)
    cluster.kill(leader)
    await run.until("another leader", lambda: cluster.leader() is not None)
    cluster.heal()
    cluster.start(leader)
    await verify(run)


async def leader_returns(world: World) -> None:
    """Let an isolated leader accept a record, and let its successor use that offset again.  Raises Violated."""
    run, (leader, *followers) = await begin_quietly(world)
    cluster = run.cluster
    ann = await run.producer("ann")
    bob = await run.producer("bob")
    await run.served(ann, 0)
    world.network.partition([name_of(leader)], map(name_of, followers))
    await run.produce(leader, ann, 1)
    await run.until("another leader", lambda: cluster.leader() != leader)
    await run.served(bob, 0)
    show_logs(run)
    cluster.heal()
    await verify(run)


async def produce_times_out(world: World) -> None:
    """Let a produce time out although the leader has written its record, and send it again.  Raises Violated."""
    run, (leader, _, follower) = await begin_quietly(world)
    cluster = run.cluster
    ann = await run.producer("ann")
    cluster.cut(leader, follower)
    await run.produce(leader, ann, 0)
    show_logs(run)
    cluster.heal()
    await run.served(ann, 0)
    await verify(run)


async def follower_loses_power(world: World) -> None:
    """Let the only follower in sync lose a record in a power failure, while its leader is isolated.  Raises Violated."""
    run, (leader, follower, outdated) = await begin_quietly(world)
    cluster = run.cluster
    ann = await run.producer("ann")
    cluster.kill(outdated)
    await run.served(ann, 0)
    world.network.isolate(name_of(leader))
    cluster.power_loss(follower)
    cluster.start(follower)
    cluster.start(outdated)
    await asyncio.sleep(FAILOVER_S)
    cluster.heal()
    await verify(run)


async def power_fails_during_stall(world: World) -> None:
    """Let all brokers lose power while only the leader's disk lacks a record.  Raises Violated."""
    run, (leader, *followers) = await begin_quietly(world, {FLUSH_SETTING: 1})
    cluster = run.cluster
    ann = await run.producer("ann")
    await run.served(ann, 0)

    async def lose_power() -> None:
        world.stall_disk(name_of(leader))
        with suppress(TimeoutError):  # the response waits for the leader's fsync
            await asyncio.wait_for(run.produce(leader, ann, 1), 1.0)
        for node in (leader, *followers):
            cluster.power_loss(node)
        world.resume_disk(name_of(leader))
        for node in (leader, *followers):
            cluster.start(node)
        await asyncio.sleep(FAILOVER_S)

    await watched(cluster, lose_power())
    await verify(run)


async def proposal_takes_long(world: World) -> None:
    """Let a follower fall behind again while the controllers store that it is in sync.  Raises Violated."""
    settings: dict[str, object] = {
        "replica.lag.time.max.ms": 600,
        "broker.session.timeout.ms": 30_000,
        "controller.quorum.election.timeout.ms": 5000,
    }
    run, (leader, *followers) = await begin_quietly(world, settings)
    cluster = run.cluster
    follower = next(each for each in followers if each != cluster.controller())
    broker = cluster.running_nodes[leader].broker
    assert broker is not None
    partition = broker.partition_named(TOPIC, PARTITION)
    ann = await run.producer("ann")
    cluster.cut(leader, follower)
    await run.served(ann, 0)  # only after the follower has left the in-sync set

    for node in NODES:
        cluster.host(node).disk.options = DiskOptions(fsync_s=(2.0, 2.0), stall=0.0)
    cluster.heal()
    await run.until("a proposal", lambda: partition.proposal is not None)
    cluster.cut(leader, follower)
    await asyncio.sleep(1.0)  # now only the proposal makes the leader wait for this follower
    await run.produce(leader, ann, 1)
    await watched(cluster, asyncio.sleep(FAILOVER_S))

    for node in NODES:
        cluster.host(node).disk.options = DiskOptions(stall=0.0)
    cluster.heal()
    await run.served(ann, 1)
    await verify(run)


def show_logs(run: ScriptedRun) -> None:
    """Add the records in the log of each broker to the trace."""
    for broker, log in run.cluster.logs(TOPIC, PARTITION).items():
        values = " ".join(record.value.decode() for record in wire.records_of(log))
        run.cluster.world.note(f"the log of broker {broker} holds {values or 'nothing'}")


async def verify(run: ScriptedRun) -> None:
    """Wait until all replicas are in sync, and check their logs.  Raises Violated."""
    await run.in_sync()
    show_logs(run)
    run.history.verify({PARTITION: run.cluster.logs(TOPIC, PARTITION)})
