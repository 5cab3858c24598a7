"""Kafka under faults: clients use a replicated topic while faults happen, and everything is read back at the end.

    producers   use acks=all; half are idempotent, and several share a partition         clients.py
    consumers   read below the high watermark, ask where partitions end, commit, and resume from there
    a group     shares the partitions among members that come and go                     groups/clients.py
    a second    does the same with the consumer protocol of KIP-848                      groups/consumer_clients.py
    stops       brokers shut down gracefully, which may lose nothing                     stops.py
    lost disk   a node comes back empty while others lag, and is refilled                ../lost_disk.py
    flushing    is turned on and off, and the producers must go on                       simulated_flushing.py
    outage      some brokers are down, and all that the settings allow must go on        outage.py
    operator    deletes records, changes settings and topics, and asks for elections     admin.py
    mover       adds brokers, and moves partitions between them                          moves.py
    nemesis     breaks brokers, links, disks and clocks, then heals them all             nemesis.py
    stall       meanwhile, no fsync of one disk or of all ends for three seconds         ../slow_disks.py
    recovery    within `calm_s` every producer is served again; all replicas copy what they lack and are in sync
    drained     every record that was sent is acknowledged
    read back   the logs of all replicas are compared with what the clients were told    checker.py
                and the group must have read every record                                groups/checker.py

Source: Kafka's documentation, "Replication" and "Message Delivery Semantics".  Next: simulated.py has the
brokers.
"""

import asyncio
from collections.abc import Callable
from contextlib import AbstractContextManager, closing, suppress
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Protocol

from chaos import frame
from chaos.frame import Violated, cancel, fork, wait_until
from chaos.kafka import admin, moves, wire
from chaos.kafka.checker import History
from chaos.kafka.clients import TOPIC, Client, Consumer, Producer, Workload
from chaos.kafka.groups.checker import GroupHistory
from chaos.kafka.groups.clients import GroupMembers, Member, MemberSettings
from chaos.kafka.groups.consumer_checker import ConsumerGroupHistory
from chaos.kafka.groups.consumer_clients import ConsumerMember
from chaos.kafka.nemesis import Nemesis, NemesisSettings
from chaos.kafka.outage import Demand, outage

if TYPE_CHECKING:
    from chaos.kafka.simulated_flushing import FlushChanges

LOOK_S = 0.05
TOPIC_EXISTS = 36
GROUP = "g"
CONSUMER_GROUP = "k"
OFFSETS_TOPIC = "__consumer_offsets"


class Cluster(moves.Cluster, Protocol):
    """Brokers that the nemesis can break, and that clients and the checker can read."""

    async def connect(self, node: int) -> wire.Streams: ...
    def records_held(self) -> int:
        """Return the number of records in all logs of all running brokers."""

    async def stop_in_order(self, promise: Callable[[bool], None] = ...) -> None:
        """Stop and start brokers as stops.py does, if this run has drawn that."""

    async def lose_disk(self) -> None:
        """Let one node lose its disk and be refilled, if this run has drawn that."""

    async def stall_disks(self) -> None:
        """Let one disk or all disks stall for some seconds, if this run has drawn that."""

    def wrong_clocks(self) -> AbstractContextManager[None]:
        """Let clocks go wrong during a block, if this run has drawn that."""


@dataclass(frozen=True)
class Plan:
    """The settings of one run."""

    partitions: int = 2
    producers: int = 4  # every second one is idempotent
    consumers: int = 2
    topic_settings: tuple[tuple[str, str], ...] = (("min.insync.replicas", "2"),)
    group: MemberSettings = field(default_factory=MemberSettings)
    workload: Workload = field(default_factory=Workload)
    fault_profile: NemesisSettings = field(default_factory=NemesisSettings)
    calm_s: float = 30.0
    replicas: int = 3
    outage: str = ""  # how brokers are taken down before the other faults; one of outage.WAYS, or nothing
    operator: bool = False
    moves: bool = False  # whether partitions move while the operator acts
    consumer_group: MemberSettings = field(default_factory=MemberSettings)  # the second group


@dataclass
class Report(frame.Report):
    """What happened, in numbers."""

    acknowledged: int = 0
    retried: int = 0
    read: int = 0
    resumed: int = 0
    shares: int = 0  # how many assignments the members of the groups were given
    calm_after_s: float = 0.0
    faults: dict[str, int] = field(default_factory=dict)
    errors: dict[str, int] = field(default_factory=dict)


class Run:
    """One run.  The clients reach the cluster through it."""

    def __init__(self, cluster: Cluster, plan: Plan, random: Random, flush_changes: FlushChanges | None = None) -> None:
        self.cluster = cluster
        self.plan = plan
        self._flush_changes = flush_changes
        self.over = self.draining = False
        self.history = History()
        self.group = GroupHistory(GROUP, plan.partitions)
        self.groups: list[tuple[GroupHistory, MemberSettings, type[Member]]] = [(self.group, plan.group, Member)]
        if plan.consumer_group.members:
            second = ConsumerGroupHistory(CONSUMER_GROUP, plan.partitions)
            self.groups.append((second, plan.consumer_group, ConsumerMember))
        self._random = random
        self._mover: moves.Mover | None = None
        self._now = asyncio.get_running_loop().time

    async def connect(self, node: int) -> wire.Streams:
        return await self.cluster.connect(node)

    def nodes(self) -> list[int]:
        return self.cluster.nodes()

    async def run(self) -> Report:
        """Run the whole scenario against brokers that are being started.  Raises Violated."""
        # Create the topic, the clients and the nemesis.
        plan = self.plan
        await self._create_topic(Client("admin", self, plan.workload, fork(self._random)))
        producers = [
            Producer(
                f"p{each}",
                self,
                plan.workload,
                fork(self._random),
                each // 2 % plan.partitions,
                each % 2 == 1,
                self.history,
            )
            for each in range(plan.producers)
        ]
        consumers = [
            Consumer(f"c{each}", self, plan.workload, fork(self._random), plan.partitions, self.history)
            for each in range(plan.consumers)
        ]
        nemesis = Nemesis(self.cluster, plan.fault_profile, fork(self._random), met=partial(self.cluster.met, "fault"))
        groups = [
            GroupMembers(self, plan.workload, fork(self._random), settings, self.history, group, kind)
            for group, settings, kind in self.groups
        ]
        report = Report(faults=nemesis.counts)

        # Run them together.  A client that sees a violation ends the run at once.
        clients = [asyncio.create_task(each.run()) for each in producers]
        clients += [asyncio.create_task(each.run()) for each in consumers]
        clients += [asyncio.create_task(each.run()) for each in groups if each.member_settings.members]
        faults = asyncio.create_task(self.run_faults(nemesis, producers, consumers, report))
        try:
            await asyncio.wait([faults, *clients], return_when=asyncio.FIRST_COMPLETED)
            for task in (*clients, faults):
                if task.done():
                    task.result()
            await faults
        finally:
            self.over = True
            await cancel([faults, *clients])

        # Add up the figures of the clients.
        for producer in producers:
            report.acknowledged += producer.acknowledged
            report.retried += producer.retried
            for name, count in producer.errors.items():
                report.errors[name] = report.errors.get(name, 0) + count
        report.read = sum(each.read for each in groups) + sum(each.read for each in consumers)
        report.resumed = sum(each.resumed for each in groups) + sum(each.resumed for each in consumers)
        report.shares = sum(each.shares for each in groups)
        return report

    async def _create_topic(self, client: Client) -> None:
        plan = self.plan
        body = wire.create_topics_request(TOPIC, plan.partitions, plan.replicas, dict(plan.topic_settings), 2000)
        await wait_until("the brokers to serve", self.cluster.all_in_sync, plan.calm_s, LOOK_S)
        until = self._now() + self.plan.calm_s
        while True:
            response = await client.ask_anyone(wire.CREATE_TOPICS, body)
            error, message = wire.create_topics(response) if response is not None else (-1, None)
            if error in (0, TOPIC_EXISTS):
                return client.close()
            if self._now() > until:
                raise Violated(f"the topic could not be created: {error} {message}")
            await client.pause()

    async def run_faults(
        self, nemesis: Nemesis, producers: list[Producer], consumers: list[Consumer], report: Report
    ) -> None:
        """Run the stops, the outage, the nemesis and the operator, and then check what they have left."""
        if groups := self._with_members():
            await self._until("the group's first assignment", lambda: all(each.generation > 0 for each in groups))
        await self.cluster.stop_in_order(self.history.promise_acks_of_one)
        await self.cluster.lose_disk()
        if self._flush_changes is not None:
            topics = [TOPIC, OFFSETS_TOPIC] if groups else [TOPIC]
            await self._flush_changes.run(self, self.plan.workload, topics, self.demands(producers), self.plan.calm_s)
        if self.plan.outage:
            await outage(self.cluster, self.plan.outage, self.demands(producers), self._random, self.plan.calm_s)
        if self.plan.operator:
            operator = admin.Operator(
                self, self.plan.workload, fork(self._random), self.cluster, [TOPIC], self._give_up
            )
            if self.plan.moves:
                self._mover = moves.Mover(
                    self, self.plan.workload, fork(self._random), self.cluster, [TOPIC, OFFSETS_TOPIC]
                )
            with self.cluster.wrong_clocks():
                stalling = asyncio.create_task(self.cluster.stall_disks())
                await operator.act_during(nemesis, self.plan.calm_s, self._mover)
                await stalling
            await self.recover(producers, consumers, report)
            with closing(operator):
                await operator.recreate_around_kill(self.plan.calm_s)
        else:
            await nemesis.run()
            await self.recover(producers, consumers, report)

    def _with_members(self) -> list[GroupHistory]:
        return [group for group, settings, _ in self.groups if settings.members]

    def demands(self, producers: list[Producer]) -> list[Demand]:
        """Return what must go on during an outage or a change of settings: writing with acks=all, and the group's commits."""

        def writing(each: Producer) -> Demand:
            needs = ((TOPIC, each.partition),)
            return Demand(f"producer {each.name}", needs, lambda: len(each.sent.values), lambda: each.acknowledged)

        def commits() -> int:
            return self.group.mark().answers

        demands = [writing(each) for each in producers if each.acks == wire.ALL]
        if self.plan.group.members:
            demands.append(Demand("the group", ((TOPIC, None), (OFFSETS_TOPIC, None)), commits, commits))
        return demands

    def _give_up(self, random: Random) -> admin.Deletion:
        """Choose records that the operator may delete.  A consumer has read them, and no producer still retries them.

        As in Kafka, a replica that begins after a deleted batch cannot tell that a retry of it is a duplicate.
        """
        partition = random.randrange(self.plan.partitions)
        waiting = {each for sent in self.history.producers if sent.idempotent for each in sent.unacknowledged()}
        values = self.history.read.get(partition, {})
        read = min((offset for offset, value in values.items() if value in waiting), default=len(values))
        offset = self.history.deleted[partition] = max(self.history.deleted[partition], read - random.randint(0, 5))
        return TOPIC, partition, offset

    async def recover(self, producers: list[Producer], consumers: list[Consumer], report: Report) -> None:
        """Wait until the cluster has recovered from the faults, and check the logs."""
        began = self._now()
        before = [producer.acknowledged for producer in producers]

        def served() -> bool:
            return all(producer.acknowledged > count for producer, count in zip(producers, before, strict=True))

        await self._until("every producer to be served after everything was mended", served)
        self.draining = True
        await self._caught_up()
        if self._mover is not None:
            await self._mover.verify(self.plan.calm_s)
        report.calm_after_s = self._now() - began
        await self._until("what was sent to be acknowledged", lambda: all(p.idle for p in producers))
        try:
            await self._until("the replicas to become the same", self._same)
        except Violated:
            self._verify()  # its error says where the replicas differ
            raise
        ends = {partition: self._end(partition) for partition in range(self.plan.partitions)}
        await self._until_stalled(
            "consumers to read to the end",
            lambda: all(consumer.positions[each] >= end for consumer in consumers for each, end in ends.items()),
            progress=lambda: sum(sum(consumer.positions.values()) for consumer in consumers),
        )
        for group in self._with_members():
            await self._until_stalled(
                f"the group {group.name} to commit where partitions end",
                partial(group.has_committed, ends),
                progress=lambda: sum(each.committed(index) for each in self._with_members() for index in ends),
            )
        self._verify()
        for group in self._with_members():
            group.verify({each: self._records(each) for each in ends})

    def _verify(self) -> None:
        self.history.verify({each: self.cluster.logs(TOPIC, each) for each in range(self.plan.partitions)})

    def _same(self) -> bool:
        return all(len({*self._logs(each).values()}) == 1 for each in range(self.plan.partitions))

    def _logs(self, partition: int) -> dict[int, bytes]:
        return self.history.undeleted(partition, self.cluster.logs(TOPIC, partition))

    def _records(self, partition: int) -> list[wire.Stored]:
        """Return the undeleted records of a partition.  All its replicas are equal by now."""
        records = wire.records_of(next(iter(self._logs(partition).values())))
        return [record for record in records if record.offset >= self.history.deleted[partition]]

    def _end(self, partition: int) -> int:
        """Return the offset after the last record."""
        return max((record.offset + 1 for record in self._records(partition)), default=self.history.deleted[partition])

    async def _caught_up(self) -> None:
        """Wait until all replicas are in sync, for as long as they make progress.  Raises Violated.

        With small fetches and a sync after each, thousands of records take longer than `calm_s`.  Only a new maximum
        counts as progress: a replica that keeps truncating and fetching the same records makes none.
        """
        most = -1
        while not self.cluster.all_in_sync() and (held := self.cluster.records_held()) > most:
            most = held
            with suppress(Violated):
                await self._until("every replica to be in sync again", self.cluster.all_in_sync)
        if not self.cluster.all_in_sync():
            raise Violated(f"not every replica is in sync again, and nothing was copied for {self.plan.calm_s:g} s")

    async def _until_stalled(self, what: str, reached: Callable[[], bool], progress: Callable[[], int]) -> None:
        """Wait until `reached()`, for as long as `progress()` has risen after each `calm_s`.  Raises Violated.

        A fetch reads from one segment, so a reader that is far behind needs long if the segments are small.
        """
        while True:
            before = progress()
            try:
                return await self._until(what, reached)
            except Violated:
                if progress() <= before:
                    raise

    async def _until(self, what: str, reached: Callable[[], bool]) -> None:
        await wait_until(what, reached, self.plan.calm_s, LOOK_S)


async def run(cluster: Cluster, plan: Plan, random: Random) -> Report:
    """Run the whole scenario.  Raises Violated."""
    return await Run(cluster, plan, random).run()
