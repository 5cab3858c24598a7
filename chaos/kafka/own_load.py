"""The simulation's clients (clients.py) as the load of real brokers.  Unlike real_clients.py, they need no library.

producers   two for each partition, with acks=all: an idempotent one and a plain one
consumer    reads all partitions, also while a broker is down
committer   commits ever higher offsets for a group, and asks each new coordinator for the last one
"""

import asyncio
import time
from collections.abc import Mapping
from random import Random

from chaos import recording, timeline
from chaos.frame import Streams, Violated, fork
from chaos.kafka.checker import History
from chaos.kafka.clients import Batch, Consumer, Producer, Workload
from chaos.kafka.real_clients import Outages
from chaos.kafka.wire import Connection
from chaos.timeline import Moment
from chaos.violations import Severity, with_story

WORKLOAD = Workload(
    think_s=(0.01, 0.04),
    response_timeout_s=1.0,
    record_bytes=0,
    fetch_wait_ms=100,
    fetch_bytes=1_000_000,
    group_chance=0.0,
)
RECORDS_A_SECOND = 15  # of each producer
COMMIT_EVERY_S = 0.1


class OwnLoad:
    """All clients.  It has the interface of `real_clients.Load`, and is the `Environment` of its clients."""

    def __init__(self, ports: Mapping[int, int], partitions: int, random: Random) -> None:
        self._ports = ports
        self.now = asyncio.get_running_loop().time
        self.history = History()
        self.outages = Outages()
        self.refused: dict[str, int] = {}  # it stays empty, since these producers never give up
        self.faults: list[str] = []  # the violations that clients have seen
        self.over = False
        self.draining = False
        self.writers = [
            TimedProducer(self, fork(random), partition, idempotent)
            for partition in range(partitions)
            for idempotent in (True, False)
        ]
        self.consumer = Consumer("reader", self, WORKLOAD, fork(random), partitions, self.history)
        self.committer = Committer("shop", self, WORKLOAD, fork(random), 1, self.history)

    async def connect(self, node: int) -> Streams:
        return await asyncio.open_connection("127.0.0.1", self._ports[node])

    def nodes(self) -> list[int]:
        return list(self._ports)

    @property
    def acknowledged(self) -> int:
        return sum(writer.acknowledged for writer in self.writers)

    @property
    def delivered(self) -> int:
        return self.consumer.read

    @property
    def waiting(self) -> int:
        """The number of batches that were sent and have no acknowledgement yet."""
        return sum(len(writer.window) for writer in self.writers)

    def add_ballast(self, records: int, size: int) -> None:
        """Begin each partition with so many records of `size` bytes."""
        for writer in self.writers:
            if writer.idempotent:
                writer.add_ballast(records, size)

    def is_served_since(self, moment: float) -> bool:
        """Return whether each producer and the committer have got an acknowledgement for something sent after `moment`."""
        return self.committer.served_at > moment and all(writer.served_at > moment for writer in self.writers)

    def read_all(self) -> bool:
        return self.history.is_all_read()

    async def run(self) -> None:
        await asyncio.gather(
            *map(self._run_client, self.writers), *map(self._run_client, (self.consumer, self.committer))
        )

    async def _run_client(self, client: Producer | Consumer) -> None:
        try:
            await client.run()
        except Violated as violated:
            self.faults.append(str(violated))

    def close(self) -> None:
        """Do nothing.  Each client closes its connections when `run` is cancelled."""


class TimedProducer(Producer):
    """A producer with a steady rate, which notes when each record was sent and acknowledged."""

    def __init__(self, load: OwnLoad, random: Random, partition: int, idempotent: bool) -> None:
        kind = "idempotent" if idempotent else "plain"
        super().__init__(f"{kind}:{partition}", load, WORKLOAD, random, partition, idempotent, load.history)
        self._load = load
        self._due_at = load.now()  # when the next new batch may be sent
        self.slowest_s = 0.0
        self.served_at = 0.0  # when the newest acknowledged batch was first sent

    def add_ballast(self, records: int, size: int) -> None:
        for number in range(records):
            value = f"{self.name}:{number}".encode().ljust(size)
            self.sent.values.append(value)
            self.window.append(Batch(number, [value]))

    def _next(self, waiting: list[Batch], limit: int) -> Batch | None:
        if not waiting and self._load.now() < self._due_at:
            return None
        known = len(self.sent.values)
        batch = super()._next(waiting, limit)
        self._due_at += (len(self.sent.values) - known) / RECORDS_A_SECOND
        return batch

    def _timestamp_ms(self, batch: Batch) -> int:
        """Return the present time.  Real brokers would delete records of the simulation's year as too old."""
        return int(time.time() * 1000)

    def _send(self, connection: Connection, batch: Batch) -> None:
        for number, _ in enumerate(batch.values, batch.first):
            self.sent.sent_at.setdefault(number, self._load.now())
        super()._send(connection, batch)

    def _on_response(self, batch: Batch, error: int, offset: int) -> bool:
        goes_on = super()._on_response(batch, error, offset)
        if batch.done:
            now = self._load.now()
            self.served_at = self.sent.sent_at[batch.first]
            self.slowest_s = max(self.slowest_s, now - self.served_at)
            self._load.outages.served(self.partition, now)
            for number, value in enumerate(batch.values, batch.first):
                self.sent.acknowledged_at[number] = now
                recording.answered(write=value)
        return goes_on


class Committer(Consumer):
    """Commits 1, 2, 3 ... for partition 0.  After an error it asks first, since a new commit would hide a lost one."""

    served_at = 0.0  # when the newest acknowledged commit was sent
    _acknowledged_by: int | None = None

    async def run(self) -> None:
        try:
            while not self.environment.draining:
                coordinator = await self.find_coordinator(self.name)
                if coordinator is not None and await self._finds_last_commit(coordinator):
                    await self._keep_committing(coordinator)
                await self.pause()
        finally:
            self.close()

    async def _keep_committing(self, coordinator: int) -> None:
        while not self.environment.draining:
            sent_at = asyncio.get_running_loop().time()
            self.positions[0] += 1
            if not await self._commit(0, coordinator):
                return
            self.served_at = sent_at
            self._acknowledged_by = coordinator
            await asyncio.sleep(COMMIT_EVERY_S)

    async def _finds_last_commit(self, coordinator: int) -> bool:
        """Ask for the group's offset, and return False if there is no answer.  Raises Violated if it has gone back."""
        commits = self.commits[0]
        committed = commits.known
        commits.fetched = None
        try:
            is_answered = await self._resume(0, coordinator)
        except Violated as lost:
            if commits.fetched is None:
                raise
            now = asyncio.get_running_loop().time()
            acknowledged = Moment(
                self.served_at, f"kafka-{self._acknowledged_by} acknowledges the commit of offset {committed}"
            )
            found = Moment(
                now,
                f"kafka-{coordinator} is the coordinator, and tells the group to resume at offset {commits.fetched}",
            )
            title = "An acknowledged offset commit is lost."
            raise Violated(with_story(str(lost), Severity.LOST, title, acknowledged, found)) from None
        if is_answered and self._acknowledged_by not in (None, coordinator):
            timeline.reaction(f"kafka-{coordinator} coordinates the group, and has its last commit")
        return is_answered
