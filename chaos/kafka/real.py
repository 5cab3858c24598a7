"""Kafka's chaos tests: three real brokers under faults.

    create the topic ── load begins ── a fault, its end, wait until all are in sync, a fault ... ── load drains
        ── every replica in sync ── consumers at the end ── nodes stop ── every log is read from the disk

The nemesis (nemesis.py) and the checker (checker.py) are those of the simulation.  The checker reads the files that the
brokers left.  A test also measures how long a partition was unavailable.

The short test aims its kills (aimed.py), and has our own clients (own_load.py).  The longer ones use librdkafka
(real_clients.py) if it is installed.

Faults never overlap.  A write needs two of three replicas, so two faults at once may stop a partition, and that would
say nothing about the speed of a failover.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from random import Random

from chaos import frame, recording, timeline
from chaos.frame import ChaosTest, Note, Violated, cancel, counted
from chaos.kafka import aimed
from chaos.kafka.checker import History
from chaos.kafka.nemesis import Nemesis, NemesisSettings
from chaos.kafka.own_load import OwnLoad
from chaos.kafka.real_clients import Load
from chaos.kafka.real_cluster import STOP_S, RealCluster
from chaos.kafka.stories import stories_of
from chaos.kafka.wire import LeaderAndIsr, Stored, records_of
from chaos.losses import Anomaly, Losses
from chaos.real import by_name
from chaos.summary import Summary
from chaos.violations import Violation
from tooling.plurals import listed, words_for
from tooling.processes.child import ChildError
from tooling.processes.peer import PeerMissing

TOPIC = "chaos"
PARTITIONS = 3
UNAVAILABLE_MAX_S = 5.0
"""The longest time for which a partition may accept nothing.  It covers an election, a session and the client's retry."""
IN_SYNC_S = 30.0
EVERY_S = 0.02
WARM_S = 1.0
BROKEN_STOP_S = 2.0
"""After a violation, a broker is killed if it takes longer to stop.  It may be waiting for a handover that never comes."""


@dataclass
class RealNemesis(Nemesis):
    """The simulation's nemesis, run for `seconds` or `rounds`.  It causes one fault at a time, and each kind in its turn."""

    seconds: float | None = 120.0
    rounds: int | None = None

    @property
    def real(self) -> RealCluster:
        assert isinstance(self.cluster, RealCluster)
        return self.cluster

    async def run(self) -> None:
        order: list[str] = []
        for _ in timeline.rounds_of(1, self.rounds, self.seconds):
            order = order or self.random.sample(self.fault_profile.faults, len(self.fault_profile.faults))
            fault = order.pop()
            self.counts[fault] = self.counts.get(fault, 0) + 1
            await getattr(self, fault)()
            await self.in_sync()
            await asyncio.sleep(self.random.uniform(*self.fault_profile.between_s))
        self.end_faults()

    async def in_sync(self) -> None:
        """Wait until all replicas are in sync.  Raises Violated, ChildError."""
        await self.real.until_in_sync(self.fault_profile.in_sync_s)

    def _leader(self) -> int:
        leader = self.cluster.leader()
        return leader if leader is not None else self._victim()

    async def kill_leader(self) -> None:
        await self._down(self._leader())

    async def pause_leader(self) -> None:
        await self._paused(self._leader())

    async def pause_controller(self) -> None:
        await self._paused(self._controller())

    async def isolate_controller(self) -> None:
        """Reset the links of the active controller."""
        await self._cut_off_controller(silent=False)

    async def silence_controller(self) -> None:
        """Hold back all bytes on the links of the active controller, and deliver them late."""
        await self._cut_off_controller(silent=True)

    async def _cut_off_controller(self, silent: bool) -> None:
        node = self._controller()
        self.real.silent = silent
        how = "holds back all bytes" if silent else "resets all connections"
        timeline.fault(f"the network {how} between kafka-{node}{self.real.watch.roles_of(node)} and the other brokers")
        await self._isolated(node)
        timeline.repair("the network is healed")

    async def rolling_restart(self) -> None:
        for node in self.cluster.nodes():
            self.cluster.terminate(node)
            await self._until_ended(node)
            self._start(node)
            await self.in_sync()


@dataclass(frozen=True)
class Plan:
    """Which faults a chaos test causes, and for how long."""

    faults: tuple[str, ...]
    seconds: float = 120.0
    nemesis: type[RealNemesis] = RealNemesis
    ballast_mb: int = 0  # what each partition gets before the faults begin


@dataclass
class Report(frame.Report):
    """What happened, in numbers, and what was broken, in words."""

    seconds: float = 0.0
    faults: dict[str, int] = field(default_factory=dict)
    elections: int = 0
    takeovers: int = 0
    acknowledged: int = 0
    lost: int = 0
    refused: dict[str, int] = field(default_factory=dict)
    twice: int = 0
    twice_idempotent: int = 0
    moved: int = 0
    moved_idempotent: int = 0
    delivered: int = 0
    outages: dict[int, tuple[float, float]] = field(default_factory=dict)  # partition -> seconds, when it ended
    slowest_s: float = 0.0
    violations: list[str] = field(default_factory=list)
    read_twice: int = 0  # by the members of a consumer group
    left_out: list[str] = field(default_factory=list)  # the aims of the short test's rounds that were not played

    @property
    def longest_unavailability_s(self) -> float:
        return max((seconds for seconds, _ in self.outages.values()), default=0.0)

    def losses(self) -> Losses:
        twice = Anomaly("stored twice", self.twice + self.twice_idempotent, "as Kafka allows without idempotence")
        anomalies = [Anomaly("lost", self.lost), twice]
        if self.read_twice:
            anomalies.append(Anomaly("read twice", self.read_twice, "as Kafka allows after a rebalance"))
        return Losses(sum(self.faults.values()), self.acknowledged, "acknowledged records", anomalies)

    def summary(self) -> Summary:
        anomalies = [Anomaly("lost", self.lost)]
        if self.twice_idempotent:
            anomalies.append(Anomaly("stored twice in spite of idempotence", self.twice_idempotent))
        reason = "after retries without idempotence"
        permitted = [
            Anomaly("stored twice", self.twice, reason),
            Anomaly("out of order", self.moved, reason),
            Anomaly("read twice", self.read_twice, "after a rebalance"),
        ]
        more = {"elections": f"{self.elections} of partition leaders, {self.takeovers} of controllers"}
        if self.left_out:
            more["left out"] = f"the {words_for(len(self.left_out), 'rounds')} for {listed(self.left_out)}"
        return Summary(
            Losses(sum(self.faults.values()), self.acknowledged, "acknowledged records", anomalies),
            permitted=permitted,
            refused=sum(self.refused.values()) or None,
            outage_s=self.longest_unavailability_s,
            more=more,
        )

    def rows(self) -> dict[str, object]:
        outages = sorted(self.outages.items())
        return {
            "faults": f"{counted(self.faults).replace('_', ' ')}; in {self.seconds:g} s",
            "elections": f"{self.elections} of partition leaders, {self.takeovers} of controllers",
            "acknowledged": f"{self.acknowledged:,}",
            "  of them lost": f"{self.lost:,}",
            "given up by producers": counted(self.refused),
            "stored twice": f"{self.twice:,} of the plain producer, {self.twice_idempotent:,} of the idempotent",
            "stored out of order": f"{self.moved:,} of the plain producer, {self.moved_idempotent:,} of the idempotent",
            "delivered to consumers": f"{self.delivered:,}",
            "longest unavailability": f"{self.longest_unavailability_s:.2f} s",
            **{f"  of partition {each}": f"{seconds:.2f} s, until {at:.2f} s" for each, (seconds, at) in outages},
            "slowest record": f"{self.slowest_s:.2f} s from the producer to its acknowledgement",
        }


async def play_short(
    plan: Plan, folder: Path, random: Random, note: Note, *, rounds: int | None = None, seconds: float | None = None
) -> Report:
    """Start the brokers, aim kills at them under load, and check.  The first violation ends the rounds."""
    async with RealCluster(folder, (TOPIC, PARTITIONS), note, aimed.SETTINGS) as cluster:
        await cluster.create_topic(TOPIC, PARTITIONS)
        load = OwnLoad(cluster.ports, PARTITIONS, random)
        kills = aimed.AimedKills(cluster, load, random)
        report = Report()

        async def faults() -> None:
            for number in timeline.rounds_of(len(plan.faults), rounds, seconds):
                await kills.until_served()
                fault = plan.faults[number % len(plan.faults)]
                report.faults[fault] = report.faults.get(fault, 0) + 1
                await getattr(kills, fault)()
                await _until_in_sync(cluster, load)
                if load.faults or load.history.has_read_a_violation():
                    break

        await _run(cluster, load, faults, report)
    report.read_twice = kills.read_twice
    report.left_out = [aimed.AIMS[fault] for fault in plan.faults if fault not in report.faults]
    return report


async def play(
    plan: Plan,
    folder: Path,
    random: Random,
    note: Note,
    *,
    seconds: float | None = None,
    outage: float = UNAVAILABLE_MAX_S,
    rounds: int | None = None,
) -> Report:
    """Start the brokers, run the nemesis under load, and check.  A partition may be unavailable for `outage` seconds."""
    if seconds is None and rounds is None:
        seconds = plan.seconds
    async with RealCluster(folder, (TOPIC, PARTITIONS), note) as cluster:
        await cluster.create_topic(TOPIC, PARTITIONS)
        load: Load | OwnLoad
        try:
            load = Load(TOPIC, PARTITIONS, cluster.bootstrap, EVERY_S)
        except PeerMissing:
            note("confluent-kafka is not installed, so the test uses its own clients")
            load = OwnLoad(cluster.ports, PARTITIONS, random)
        load.add_ballast(records=plan.ballast_mb * 100, size=10_000)
        settings = NemesisSettings(plan.faults, between_s=(1.0, 3.0), lasts_s=(3.0, 6.0), in_sync_s=IN_SYNC_S)
        nemesis = plan.nemesis(cluster, settings, random, seconds=seconds, rounds=rounds)
        report = Report(seconds or 0.0, nemesis.counts, refused=load.refused)
        await _run(cluster, load, nemesis.run, report)
    longest = report.longest_unavailability_s
    if longest > outage:
        report.violations.append(f"a partition was unavailable for {longest:.2f} s; {outage:g} s are allowed")
    return report


async def _run(
    cluster: RealCluster, load: Load | OwnLoad, faults: Callable[[], Awaitable[None]], report: Report
) -> None:
    """Run `faults` under load, stop the brokers, and check their logs.  Raises Violated or ChildError in the setup."""

    async def until(what: str, reached: Callable[[], bool]) -> None:
        # A client that has seen a violation may have ended, so nothing more is expected of the clients then.
        await cluster.wait_until(what, lambda: bool(load.faults) or reached(), IN_SYNC_S)

    report.violations = load.faults
    load.history.elections = cluster.watch.elected
    cluster.watch.start()
    running = asyncio.create_task(load.run())
    try:
        await until("the first records to be acknowledged", lambda: all(each.acknowledged for each in load.writers))
        await cluster.until_in_sync(IN_SYNC_S)
        cluster.say(f"three brokers are up; clients write to {PARTITIONS} partitions, read and commit")
        await asyncio.sleep(WARM_S)
        began = load.now()
        try:
            await faults()
            if load.faults:
                load.outages.count_open(load.now())
            load.draining = True
            await until("what was sent to be acknowledged", lambda: not load.waiting)
            await _until_in_sync(cluster, load)
            await until("consumers to read to the end", lambda: load.read_all() or load.history.has_read_a_violation())
        except (Violated, ChildError) as error:
            report.violations.append(str(error))
            if not load.draining:
                load.outages.count_open(load.now())
        report.seconds = report.seconds or round(load.now() - began)
    finally:
        report.violations += [f"a client has failed: {error!r}" for error in await cancel([running])]
        await asyncio.to_thread(load.close)

    timeline.paragraph()
    cluster.say("the brokers are shut down, and the log of every replica is read")
    report.elections = cluster.watch.elections
    report.takeovers = cluster.watch.takeovers
    report.outages = load.outages.longest
    await cluster.stop(BROKEN_STOP_S if report.violations else STOP_S)
    logs = {
        partition: cluster.logs(TOPIC, partition, _replicas_to_read(state))
        for partition, state in cluster.watch.leaders.items()
    }
    _check(load, logs, report)


async def _until_in_sync(cluster: RealCluster, load: Load | OwnLoad) -> None:
    """Wait until all replicas are in sync, or a client has seen a violation.  After one, they may never be in sync again."""
    await cluster.until_in_sync(IN_SYNC_S, unless=lambda: bool(load.faults))


def _replicas_to_read(state: LeaderAndIsr) -> list[int]:
    """Return the brokers that must have all acknowledged records.  The leader is first, since clients read its log."""
    leader = [state.leader] if state.leader >= 0 else []
    followers = [node for node in state.isr or state.replicas if node != state.leader]
    return leader + followers


def _check(load: Load | OwnLoad, logs: dict[int, dict[int, bytes]], report: Report) -> None:
    """Fill in the figures of the report, and run the checker."""
    report.acknowledged, report.delivered = load.acknowledged, load.delivered
    report.slowest_s = max(writer.slowest_s for writer in load.writers)
    stories: list[Violation] = []
    for partition, replicas in logs.items():
        of_leader, *_ = replicas.values()
        try:
            log = list(records_of(of_leader))
        except ValueError:  # the checker reports a corrupt log
            continue
        count(load.history, partition, log, report)
        stories += stories_of(load.history, partition, log, load.now())
    # These come first, so that the story of a failure is about what the headline counts.  One with an election tells most.
    stories.sort(key=lambda story: len(story.moments), reverse=True)
    report.violations = [*stories, *report.violations]
    try:
        load.history.verify(logs)
    except Violated as violated:
        report.violations.append(str(violated))


def count(history: History, partition: int, log: list[Stored], report: Report) -> None:
    """Add to the report how many records of one partition are lost, duplicated or out of order."""
    copies: dict[bytes, int] = {}
    first: dict[bytes, int] = {}
    for record in log:
        copies[record.value] = copies.get(record.value, 0) + 1
        first.setdefault(record.value, record.offset)
    for sent in history.producers:
        if sent.partition != partition:
            continue
        recording.lost(lost := [sent.values[number] for number in sent.offsets if sent.values[number] not in copies])
        report.lost += len(lost)
        twice = sum(copies.get(value, 1) - 1 for value in sent.values)
        offsets = [first[value] for value in sent.values if value in first]
        moved = sum(later < earlier for earlier, later in pairwise(offsets))
        if sent.idempotent:
            report.twice_idempotent += twice
            report.moved_idempotent += moved
        else:
            report.twice += twice
            report.moved += moved


SHORT = ChaosTest(
    "kafka",
    "the leaders among three brokers are killed while a follower lags, and round 6 ends a member of a consumer group: "
    "no record that was acknowledged with acks=all is lost, nor is an offset commit, an idempotent producer's records "
    "are stored once, and a group reads every record",
    play_short,
    Plan(aimed.FAULTS),
    blind_spot="A kill cannot show a missing fsync; `mini simulate kafka` can.",
    bugs=(
        "ack-before-replication",
        "commit-before-replication",
        "retry-appended-again",
        "unclean-election",
        "session-never-expires",
    ),
)
CHAOS_TESTS = by_name(
    ChaosTest(
        "kafka-kill-leader",
        "kill -9 and SIGSTOP for leaders and controllers: nothing lost, order kept, no outage over 5 s",
        play,
        Plan(("kill_leader", "pause_leader", "kill_controller", "pause_controller")),
    ),
    ChaosTest(
        "kafka-isolate-controller",
        "the active controller is isolated from the other nodes, but not from clients: nothing lost, no outage over 5 s",
        play,
        Plan(("isolate_controller", "silence_controller")),
    ),
    ChaosTest(
        "kafka-rolling-restart",
        "SIGTERM to one broker after the other, each time that all are in sync: nothing lost, no outage over 5 s",
        play,
        Plan(("rolling_restart",)),
    ),
)
