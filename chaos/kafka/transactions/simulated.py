"""The seeds of `mini simulate kafka` in which transactional workers and the log cleaner run.

scenario.py has the clients and the verdict.  This file has the brokers: their segments roll and are
cleaned within a second or two, so that one run sees many swaps.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from random import Random

from chaos.kafka.clients import Workload
from chaos.kafka.invariants import InvariantViolated
from chaos.kafka.layout import Layout
from chaos.kafka.nemesis import NemesisSettings
from chaos.kafka.simulated_cluster import Shape, SimulatedCluster, watch
from chaos.kafka.simulated_flushing import FlushChanges
from chaos.kafka.transactions.scenario import CALM_S, DELETE_RETENTION_MS, Run
from minikafka.records.batch import read_records, walk
from minikafka.transactions.state import PREPARED, record_of
from simulation.world import World

WATCH_S = 0.1
IDLE_S = 0.5
"""A connection is idle after this long, times the slowness of the cluster.  Heartbeats come more often."""
OUTAGE_WAYS = ("kill", "stop", "pause")
"""No broker is isolated in an outage, because these readers would stay with a leader that does not know its successor."""


class CleanedCluster(SimulatedCluster):
    """Implements `chaos.kafka.transactions.scenario.Cluster` on simulated hosts."""

    def wall_ms(self) -> int:
        return min(self.host(node).clock.now_ms() for node in self.nodes())

    def jump_clocks(self, ahead_ms: int) -> None:
        for node in self.nodes():
            self.host(node).clock.offset_ms += ahead_ms

    def strike_swap(self, node: int, steps: int, strike: Callable[[], None]) -> None:
        host = self.host(node)
        host.disk.strike_before(steps, strike, host.random.choice((".swap", ".deleted")))

    def silence(self, node: int, only_idle: bool) -> None:
        idle_s = IDLE_S * self.shape.slowness if only_idle else 0.0
        self.world.network.silence(self.host_name(node), idle_s)


async def watch_decisions(cluster: SimulatedCluster) -> None:
    """Check forever that coordinators only write markers for committed decisions.  Raises InvariantViolated."""
    while True:
        await asyncio.sleep(WATCH_S * cluster.shape.slowness)
        brokers = [node.broker for node in cluster.live().values() if node.broker is not None]
        for held in (held for broker in brokers for held in broker.transactions.led.values() if held.current):
            log = held.partition.log
            data = log.read(log.high_watermark, log.size, log.log_end_offset).records
            uncommitted = {record[:2] for position, _ in walk(data) for record in read_records(data, position)}
            for name, transaction in held.coordinator.transactions.items():
                if transaction.state in PREPARED and record_of(name, transaction)[:2] in uncommitted:
                    raise InvariantViolated(f"decided: markers are written for {name}, whose record is not committed")


def cleaned_shape(random: Random, flushed: bool, layout: Layout | None) -> Shape:
    """Return the settings of the brokers.  Even among defaults, the cleaner is set to work within seconds."""
    shape = Shape(random, flushed)
    shape.settings |= {
        "replica.fetch.wait.max.ms": 200,
        "replica.fetch.max.bytes": random.choice((1000, 1_048_576)),
        "request.timeout.ms": 2000,
        "transaction.state.log.num.partitions": 2,
    }
    if layout is not None:
        layout.apply_to(shape)
    shape.settings |= {
        "log.cleaner.backoff.ms": random.choice((200, 500)) * shape.slowness,
        "log.cleaner.max.compaction.lag.ms": random.choice((500, 1500)) * shape.slowness,
        "log.cleaner.delete.retention.ms": DELETE_RETENTION_MS,
        "log.message.timestamp.after.max.ms": DELETE_RETENTION_MS,  # a broker's clock may be hours behind
        "log.segment.delete.delay.ms": 100,
    }
    return shape


async def judge_transactions(
    world: World, faults: tuple[str, ...] = (), layout: Layout | None = None, more_faults: tuple[str, ...] = ()
) -> Counter[str]:
    """Run one seed, with `faults` or with those that it draws.  Raises Violated, InvariantViolated.

    Without a `layout`, there are three brokers with min.insync.replicas=2, no outage and no operator.
    `more_faults` are added to those that the seed draws.
    """
    # Draw the settings of the brokers, the faults and the pace of the clients.
    random = world.random("transactions")
    fitted = layout or Layout(min_isr=2, flushed=random.random() < 0.5)
    shape = cleaned_shape(random, fitted.flushed, layout)
    drawn = random.sample(fitted.faults(), random.randint(2, 5))
    nemesis = NemesisSettings(
        faults=faults or ("crash_in_swap", *drawn, *more_faults),
        strikes=random.randint(3, 7),
        between_s=(0.4, 1.8),
        lasts_s=random.choice(((0.05, 0.5), (0.1, 1.5), (1.0, 3.0))),
        overlap=random.choice((0.0, 0.3, 0.8)),
        most_s=10.0,
    )
    workload = Workload(think_s=random.choice(((0.02, 0.1), (0.05, 0.3))), fetch_wait_ms=500)
    if layout is not None:  # a larger cluster and the outage cost real time, so these clients are less busy
        workload = replace(workload, think_s=(3 * workload.think_s[0], 3 * workload.think_s[1]))
    world.note(f"plan {nemesis} {workload}")

    # Run the scenario.  The invariants of replication are watched here too.
    cluster = CleanedCluster(world, shape)
    for node in cluster.nodes():
        disk = cluster.host(node).disk.options
        disk.fsync_s, disk.stall_s = (0.0005, 0.005), (0.05, 0.3)  # a transaction waits for a dozen fsyncs in a row
        cluster.start(node)
    run = Run(
        cluster,
        fitted.nemesis(nemesis),
        fitted.workload(workload),
        random,
        replicas=fitted.replicas,
        outage=random.choice(OUTAGE_WAYS) if layout else "",
        calm_s=CALM_S * fitted.slowness,
        moves=fitted.moves,
        flush_changes=FlushChanges(cluster, fitted.flushed) if shape.changes_flushing else None,
    )
    try:
        async with asyncio.TaskGroup() as tasks:
            watching = [tasks.create_task(each) for each in (watch(cluster, WATCH_S), watch_decisions(cluster))]
            counts = await run.run()
            for task in watching:
                task.cancel()
    except ExceptionGroup as failures:
        raise failures.exceptions[0] from None
    world.note(f"report {counts}")
    return counts
