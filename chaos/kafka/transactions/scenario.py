"""Exactly once under faults: transactional workers, a log cleaner at work, a nemesis, and every replica read back.

    once       the output holds each input exactly once and in order, and a reader never sees an aborted record
    table      the compacted table holds the last value of each key, and its tombstone until the delete horizon
    offsets    each group has the offset that it committed last
    no hang    the last stable offset reaches the end of each log
    compact    after the delete horizon, the table holds nothing but the last values

An outage (../outage.py) and an operator (../admin.py) may come with the faults.  The operator deletes input that is
consumed, as Kafka Streams does, and output that a reader has checked.

All is checked when the faults have ended.  Then the clocks jump past the horizon, the cleaners finish, all brokers are
killed and started, and all is checked again.

Next: simulated.py runs this on simulated brokers.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any, Protocol

from chaos.frame import Violated, fork
from chaos.kafka import admin, wire
from chaos.kafka import scenario as kafka
from chaos.kafka.clients import OUT_OF_RANGE, Workload
from chaos.kafka.moves import Mover
from chaos.kafka.nemesis import Nemesis, NemesisSettings
from chaos.kafka.outage import Demand, outage
from chaos.kafka.transactions.clients import (
    INPUT,
    OUTPUT,
    POISON,
    TABLE,
    CarelessClient,
    Ledger,
    SessionEnded,
    Transactor,
    Worker,
    table_row,
)
from chaos.kafka.transactions.wire import Pair, Request, TopicPartition, fetch_committed
from chaos.violations import Severity, found_now

if TYPE_CHECKING:
    from chaos.kafka.simulated_flushing import FlushChanges

WORKERS = 2
TOPICS = (INPUT, OUTPUT[0], TABLE[0], kafka.OFFSETS_TOPIC, "__transaction_state")
CALM_S = 60.0
LOOK_S = 0.2
DEAD_CONNECTIONS = ("dead_connections", "dead_idle_connections")
"""The faults in which connections die, and neither end gets a reset.  Only a simulated network can cause them."""
DELETE_RETENTION_MS = (
    9 * 3_600_000
)  # a wrong clock or a night must not let the tombstones expire before they are checked


class Cluster(kafka.Cluster, Protocol):
    """Brokers whose wall clocks can be moved, whose connections can die, and which can be crashed inside the cleaner."""

    def wall_ms(self) -> int: ...
    def jump_clocks(self, ahead_ms: int) -> None: ...
    def strike_swap(self, node: int, steps: int, strike: Callable[[], None]) -> None:
        """Call `strike` just before the broker changes a file of a segment swap for the `steps`-th time from now."""

    def silence(self, node: int, only_idle: bool) -> None:
        """Let the open connections of a broker carry nothing any more.  New connections work."""


@dataclass
class SwapNemesis(Nemesis):
    """A nemesis with the faults that only this scenario has."""

    cluster: Cluster

    async def crash_in_swap(self) -> None:
        """Crash a broker between two renames of its cleaner."""
        if self.fragile:
            return
        node = self._victim()
        crash = self.cluster.power_loss if self.fault_profile.flushed else self.cluster.kill
        self.fragile = not self.fault_profile.flushed  # no other machine may lose its page cache meanwhile
        self.cluster.strike_swap(node, self.random.randint(1, 8), lambda: crash(node))
        await self._lasting()
        self.cluster.strike(node, 0)
        self._start(node)
        self.fragile = False

    async def dead_connections(self) -> None:
        """Let all connections of a broker die, as when a firewall loses its state.

        This fault is never healed.  Whoever has opened a connection must notice that it is dead, and replace it.
        """
        self.cluster.silence(self._victim(), only_idle=False)
        await self._lasting()

    async def dead_idle_connections(self) -> None:
        """Let the idle connections of a broker die.  Its heartbeats go on, so the cluster looks healthy."""
        self.cluster.silence(self._victim(), only_idle=True)
        await self._lasting()


@asynccontextmanager
async def in_time(what: str, seconds: float = CALM_S) -> AsyncIterator[None]:
    """Raise Violated if the body takes longer than `seconds`."""
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError:
        raise Violated(f"timed out after {seconds:g} s of waiting for {what}") from None


async def until(what: str, reached: Callable[[], bool], seconds: float = CALM_S) -> None:
    """Wait until `reached()` is true.  Raises Violated."""
    async with in_time(what, seconds):
        while not reached():  # noqa: ASYNC110 — nobody would set an event
            await asyncio.sleep(LOOK_S)


def count_outputs(outputs: list[Pair], counts: list[int]) -> None:
    """Add `outputs` to the number of records seen of each input partition.  Raises Violated unless each is the next."""
    for _, value in outputs:
        if value is None or value == POISON:
            raise Violated("once: read_committed shows a record that was never committed")
        partition, offset = map(int, value.split(b":"))
        if offset != counts[partition]:
            raise Violated(f"once: the output has input {offset} of partition {partition}, not {counts[partition]}")
        counts[partition] += 1


class Run:
    """One run of the scenario, against brokers that are being started.

    outage   how brokers are taken down before the other faults; if it is empty, there is no outage and no operator
    calm_s   how long each step may take
    moves    whether partitions move while the operator acts
    flush_changes   the changes of `flush.messages` that come before the outage, if any
    """

    def __init__(
        self,
        cluster: Cluster,
        fault_profile: NemesisSettings,
        workload: Workload,
        random: Random,
        *,
        replicas: int = 3,
        outage: str = "",
        calm_s: float = CALM_S,
        moves: bool = False,
        flush_changes: FlushChanges | None = None,
    ) -> None:
        self._flush_changes = flush_changes
        self.replicas = replicas
        self.outage = outage
        self.calm_s = calm_s
        self.cluster = cluster
        self.fault_profile = fault_profile
        self.workload = workload
        self.random = random
        self.over = self.draining = False
        self.ledger = Ledger(cluster.wall_ms)
        self.inputs = [0] * WORKERS  # the number of records in each partition

        # An offset in the output, and how many inputs of each partition come before it.
        self._checked = self._output_start = 0, [0] * WORKERS
        self._clients: list[Transactor] = []
        self._checker = self._client(Transactor, "judge")
        self._mover = Mover(self, workload, fork(random), cluster, list(TOPICS)) if moves else None

    async def connect(self, node: int) -> wire.Streams:
        return await self.cluster.connect(node)

    def nodes(self) -> list[int]:
        return self.cluster.nodes()

    def _client[ClientType: Transactor](self, kind: type[ClientType], name: str) -> ClientType:
        client = kind(name, self, self.workload, fork(self.random), self.ledger)
        self._clients.append(client)
        return client

    async def run(self) -> Counter[str]:
        """Return how many transactions were committed and aborted.  Raises Violated."""
        try:
            await self._create_topics()
            await self._run_faults()
            await self._verify(with_tombstones=True)
            await self._pass_the_horizon()
            for node in self.nodes():
                self.cluster.kill(node)
                self.cluster.start(node)
            await asyncio.sleep(LOOK_S)
            await self._verify(with_tombstones=False)
        finally:
            for client in self._clients:
                client.close()
        return self.ledger.counts

    async def _create_topics(self) -> None:
        await until("the brokers to serve", self.cluster.all_in_sync, self.calm_s)
        compacted = {"cleanup.policy": "compact"}
        for topic, partitions, settings in ((INPUT, WORKERS, {}), (OUTPUT[0], 1, {}), (TABLE[0], 1, compacted)):
            body = wire.create_topics_request(topic, partitions, self.replicas, settings, 2000)
            async with in_time(f"the topic {topic}", self.calm_s):
                while True:
                    response = await self._checker.ask_anyone(wire.CREATE_TOPICS, body)
                    if response is not None and wire.create_topics(response)[0] in (0, kafka.TOPIC_EXISTS):
                        break
                    await self._checker.pause()

    async def _run_faults(self) -> None:
        """Let the clients work during the faults, and then until the input is used up."""
        endless: list[Coroutine[Any, Any, None]] = [self._follow_output()]
        endless += [self._client(Worker, f"w{each}").run(each) for each in range(WORKERS)]
        careless = self._client(CarelessClient, "meddler").run(self._client(Transactor, "sender"))
        try:
            async with asyncio.TaskGroup() as tasks:
                running = [tasks.create_task(each) for each in endless]
                draining = [tasks.create_task(each) for each in (self._feed(), careless)]
                await until("the first commit", lambda: self.ledger.counts["commits"] > 0, self.calm_s)
                await self._break_things()
                self.draining = True
                await until("the clients to be served", lambda: all(task.done() for task in draining), self.calm_s)
                await until("the workers to reach the end of the input", self._all_consumed, self.calm_s)
                for task in running:
                    task.cancel()
        except ExceptionGroup as failures:
            raise failures.exceptions[0] from None

    async def _break_things(self) -> None:
        nemesis = SwapNemesis(self.cluster, self.fault_profile, self.random, met=partial(self.cluster.met, "fault"))
        if not self.outage:
            return await nemesis.run()

        def checked() -> int:
            return sum(self._checked[1])

        needs = tuple((topic, None) for topic in TOPICS)
        demand = Demand("the way from the input to the reader of the output", needs, lambda: sum(self.inputs), checked)
        await self.cluster.stop_in_order()
        await self.cluster.lose_disk()
        if self._flush_changes is not None:
            await self._flush_changes.run(self, self.workload, TOPICS, [demand], self.calm_s)
        await outage(self.cluster, self.outage, [demand], self.random, self.calm_s)
        operator = admin.Operator(self, self.workload, fork(self.random), self.cluster, list(TOPICS[:3]), self._give_up)
        with self.cluster.wrong_clocks():
            stalling = asyncio.create_task(self.cluster.stall_disks())
            await operator.act_during(nemesis, self.calm_s, self._mover)
            await stalling

    def _give_up(self, random: Random) -> admin.Deletion:
        """Choose records that the operator may delete."""
        if random.random() < 0.5:
            self._output_start = self._checked
            return *OUTPUT, self._output_start[0]
        each = random.randrange(WORKERS)
        return INPUT, each, self.ledger.offsets.get((f"w{each}", (INPUT, each)), 0)

    def _all_consumed(self) -> bool:
        return [self.ledger.offsets.get((f"w{each}", (INPUT, each))) for each in range(WORKERS)] == self.inputs

    async def _feed(self) -> None:
        """Write the input with an idempotent producer.  A record is known by its partition and its offset."""
        feeder = self._client(Transactor, "feeder")
        await feeder.start(feeder.name, protocol=2)
        while not self.draining:
            partition = self.random.randrange(WORKERS)
            count = self.random.randint(1, 3)
            identity = feeder.session.producer_id, feeder.session.epoch, self.inputs[partition]
            batch = wire.batch_of([b"input"] * count, self.cluster.wall_ms(), identity)
            body = wire.produce_request(INPUT, partition, batch, self.workload.produce_timeout_ms)
            await feeder.call((INPUT, partition), Request(wire.PRODUCE, 7, body, wire.produce))
            self.inputs[partition] += count
            await asyncio.sleep(self.random.uniform(*self.workload.think_s))

    async def _follow_output(self) -> None:
        reader = self._client(Transactor, "reader")
        offset = 0
        counts = [0] * WORKERS
        while True:
            fetched = await reader.call(OUTPUT, fetch_committed(OUTPUT, offset, self.workload.fetch_wait_ms))
            count_outputs(list(fetched.records.values()), counts)
            offset = fetched.next_offset
            self._checked = offset, list(counts)

    # -- the verdict --------------------------------------------------------------------------------------------------

    def _last_rows(self) -> dict[bytes, bytes | None]:
        return dict(table_row(each, offset) for each, count in enumerate(self.inputs) for offset in range(count))

    def _brokers_of(self, partition: TopicPartition) -> list[int]:
        return sorted(self.cluster.replicas(partition[0])[partition[1]])

    async def _read(self, node: int, partition: TopicPartition, offset: int = 0) -> list[Pair]:
        """Return the committed records of one replica, from `offset` to where the longest replica ends."""
        records = list[Pair]()
        end = 0
        async with in_time(f"a hanging transaction of {partition} on broker {node}", self.calm_s):
            while offset < end or offset < (end := max(map(end_of, self.cluster.logs(*partition).values()))):
                responses = await self._checker.exchange(
                    node, fetch_committed(partition, offset, self.workload.fetch_wait_ms)
                )
                if responses and not responses[0][0]:
                    records += responses[0][1].records.values()
                    offset = responses[0][1].next_offset
                elif responses and responses[0][0] == OUT_OF_RANGE:
                    raise Violated(f"{partition[0]}: broker {node} has lost the records at offset {offset}")
                else:
                    end = 0  # the longest replica may be truncated meanwhile
                    await self._checker.pause()
        return records

    async def _verify(self, with_tombstones: bool) -> None:
        await until("every replica to be in sync", self.cluster.all_in_sync, self.calm_s)
        if self._mover is not None:
            await self._mover.verify(self.calm_s)
        rows = {(key, value) for key, value in self._last_rows().items() if value or with_tombstones}
        start, before = self._output_start
        for node in self._brokers_of(OUTPUT):
            count_outputs(await self._read(node, OUTPUT, start), counts := list(before))
            if counts != self.inputs:
                raise Violated(f"once: the output on broker {node} has {counts} of {self.inputs} inputs")
        for node in self._brokers_of(TABLE):
            table = set(dict(await self._read(node, TABLE)).items())
            if table != rows:
                raise Violated(_wrong_table(node, missing=sorted(rows - table), surplus=sorted(table - rows)))
        for (group, partition), expected in self.ledger.offsets.items():
            async with in_time(f"a stable offset of {group}", self.calm_s):
                found = max(0, await self._checker.committed_offset(group, partition))
            if found != expected:
                raise Violated(f"offsets: the group {group} is at {found}, but has committed {expected}")

    async def _pass_the_horizon(self) -> None:
        """Move the clocks on, and make the table dirty with an aborted record, until only the last values are left."""
        checker = self._checker
        values = sum(value is not None for value in self._last_rows().values())
        async with in_time("the table to be compacted", self.calm_s):
            while True:
                self.cluster.jump_clocks(DELETE_RETENTION_MS + 1)
                try:
                    await checker.start(checker.name, protocol=2)
                    await checker.write(TABLE, [(b"dirty", POISON)])
                    await checker.end(commit=False)
                except SessionEnded:
                    continue
                await asyncio.sleep(2)
                if max([len(await self._read(node, TABLE)) for node in self._brokers_of(TABLE)]) <= values:
                    return


def end_of(log: bytes) -> int:
    """Return the offset after the last batch of a log."""
    position = end = 0
    while position < len(log):
        base, length, _, _, _, _, delta, *_ = wire.BATCH.unpack_from(log, position)
        position = position + wire.BATCH_HEAD + length
        end = base + delta + 1
    return end


def _wrong_table(node: int, missing: Sequence[Pair], surplus: Sequence[Pair]) -> str:
    """Return the violation that a broker's compacted topic differs from the last committed record of each key."""
    text = f"table: broker {node} lacks {missing}, and has {surplus}"
    key, value = (missing or surplus)[0]
    record = "the tombstone" if value is None else f"the value {value!r}"
    if missing:
        found = f"broker {node} lacks {record} of the key {key!r}, which compaction must keep"
        return found_now(text, Severity.LOST, "A compacted topic has lost the newest record of a key.", found)
    found = f"broker {node} has {record} of the key {key!r}"
    return found_now(text, Severity.WRONG, "A compacted topic has a key that should be gone.", found)
