"""Coordinators on their logs: one for each partition of __consumer_offsets or __transaction_state that a broker leads.

    the metadata log says: lead it     -> read the partition's log from its start, a few milliseconds at a time -> active
    the metadata log says: no more     -> resign: waiting requests get NOT_COORDINATOR

    a request or a timer -> coordinator -> records -> appended to the partition, as any produce with acks=all is
                                   ... the high watermark passes them ... -> coordinator -> responses

A coordinator (groups/coordinator.py, transactions/coordinator.py) knows neither log nor clock.  This file gives it both.

Source: Kafka `CoordinatorRuntime`, `CoordinatorLoaderImpl`.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Protocol

from minikafka.groups.placement import partition_for
from minikafka.groups.timers import Moment
from minikafka.log.appended import Appended
from minikafka.log.validation import Origin
from minikafka.records.batch import BadBatch, Buffer, build_batch, checksum_holds, walk
from minikafka.records.record import Record
from minikafka.replication.waiting import Deadline
from minikafka.turns import Turns
from minikafka.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.replication.partition import Partition

logger = logging.getLogger("minikafka.groups")

LOAD_BYTES = 1024 * 1024
ALL_REPLICAS = -1  # acks=all


class Coordinator(Protocol):
    """A state machine that keeps its state in a log.  `GroupCoordinator` explains each method."""

    @property
    def has_records(self) -> bool: ...
    @property
    def next_deadline_ms(self) -> int | None: ...
    def load(self, data: Buffer) -> Iterator[None]: ...
    def finish_loading(self, now: Moment) -> Iterator[None]: ...
    def take_records(self) -> list[Record]: ...
    def appended(self, end_offset: int, now: Moment) -> None: ...
    def refused(self, error: ErrorCode, now: Moment) -> None: ...
    def committed(self, high_watermark: int, now: Moment) -> None: ...
    def tick(self, now: Moment) -> None: ...
    def resign(self, now: Moment) -> None: ...


class CoordinatorLog[CoordinatorType: Coordinator]:
    """One partition of an internal topic that this broker leads, with its coordinator, for one leader epoch."""

    def __init__(self, broker: Broker, partition: Partition, coordinator: CoordinatorType) -> None:
        self.broker = broker
        self.partition = partition
        self.epoch = partition.leader_epoch
        self.coordinator = coordinator
        self._deadline: Deadline | None = None
        self._due_ms = 0  # that deadline in the coordinator's time
        self._committed_or_resigned = asyncio.Event()
        self._is_appending = False
        partition.on_commit = self._committed

    def moment(self) -> Moment:
        """Return the time for the coordinator.  Its timers do not count the pauses of this broker."""
        return Moment(int(self.broker.running.read()), self.broker.wall_ms())

    @property
    def current(self) -> bool:
        """Whether this broker still leads the partition, in the leader epoch for which this object was created."""
        return self.partition.leading and self.partition.leader_epoch == self.epoch

    async def load(self) -> None:
        """Read the log up to its present end, in slices.  Activate the coordinator once all of that is committed.

        The next leader may truncate the records above the high watermark.  If a member got its assignment from such a
        record, another member could get the same partitions.
        """
        log = self.partition.log
        turns = Turns()
        began_ms = self.broker.now_ms()
        offset = log.log_start_offset
        end = log.log_end_offset
        try:
            while offset < end and self.current:
                data = memoryview(log.read(offset, LOAD_BYTES, end).records)
                first = offset
                for position, batch in walk(data):
                    if not checksum_holds(data, position, batch):
                        raise BadBatch(f"the batch at {batch.base_offset} is damaged: put back or remove {log.folder}")
                    for _ in self.coordinator.load(data[position : position + batch.size]):
                        await turns.give()
                    offset = batch.last_offset + 1
                    await turns.give()  # after each batch, because most have too few records for a slice
                if offset == first:  # no batch is left to read
                    break

            while self.current and log.high_watermark < end:
                self._committed_or_resigned.clear()
                await self._committed_or_resigned.wait()
            for _ in self.coordinator.finish_loading(self.moment()):
                await turns.give()
        except (KafkaError, BadBatch) as error:
            logger.error("The coordinator's log %r cannot be read: %s", self.partition, error)
            self.coordinator.resign(self.moment())  # as Kafka: NOT_COORDINATOR, until another leads
            return
        if self.current:
            logger.debug("Coordinating %r, read in %d ms", self.partition, self.broker.now_ms() - began_ms)
            self.append_records()

    def next_batch(self, wall_ms: int) -> bytearray:
        """Return the next records of the coordinator as a batch."""
        return build_batch(self.coordinator.take_records(), timestamp_ms=wall_ms)

    def append_records(self) -> None:
        """Append the coordinator's records and set its timer.  Call this after every call to the coordinator."""
        coordinator = self.coordinator
        partition = self.partition
        while coordinator.has_records and self.current:
            now = self.moment()
            batch = self.next_batch(now.wall_ms)
            try:
                appended = self._append(batch, now)
            except KafkaError as error:
                if error.code is ErrorCode.KAFKA_STORAGE_ERROR:
                    self.broker.log_failed(partition, error)
                coordinator.refused(error.code, now)
                continue
            coordinator.appended(appended.last_offset + 1, now)
            coordinator.committed(partition.log.high_watermark, now)
            if partition.flush_requested:
                self.broker.flush_soon(partition)
        self._wake_when_due()

    def _append(self, batch: bytearray, now: Moment) -> Appended:
        """Append a batch.  If that moves the high watermark, the caller tells the coordinator.  Raises KafkaError."""
        self._is_appending = True
        try:
            return self.partition.append(batch, ALL_REPLICAS, self.broker.now_ms(), now.wall_ms, Origin.COORDINATOR)
        finally:
            self._is_appending = False

    def _wake_when_due(self) -> None:
        """Set a timer for the coordinator's next deadline, unless one is set that fires no later."""
        at_ms = self.coordinator.next_deadline_ms
        deadline = self._deadline
        if deadline is not None and not deadline.done:
            if at_ms is not None and self._due_ms <= at_ms:
                return
            self.broker.deadlines.cancel(deadline)
        if at_ms is not None:
            self._due_ms = at_ms
            self._deadline = self.broker.deadlines.add(at_ms + self.broker.paused_ms(), self._tick)

    def _tick(self) -> None:
        """Run the coordinator's timers, and append the records that they have caused."""
        self.coordinator.tick(self.moment())
        try:
            self.append_records()
        except Exception:
            self._wake_when_due()  # the other timers of this coordinator must still fire
            raise

    def _committed(self, partition: Partition) -> None:
        """Pass a new high watermark to the coordinator, which then answers the requests that waited for it."""
        self._committed_or_resigned.set()
        if self.current and not self._is_appending:
            self.coordinator.committed(partition.log.high_watermark, self.moment())
            self.append_records()

    def resign(self) -> None:
        """Stop coordinating, because another broker leads or this broker stops."""
        if self.partition.on_commit == self._committed:
            self.partition.on_commit = None
        if self._deadline is not None:
            self.broker.deadlines.cancel(self._deadline)
        self._committed_or_resigned.set()
        self.coordinator.resign(self.moment())


class CoordinatorLogs[LogType: "CoordinatorLog[Any]"]:
    """The partitions of the internal `topic` that `broker` leads.  `begin` creates the coordinator for one of them."""

    def __init__(self, broker: Broker, topic: str, begin: Callable[[Partition], LogType]) -> None:
        self.broker = broker
        self.topic = topic
        self._begin = begin
        self.led: dict[int, LogType] = {}
        self._applied_offset = -1  # of the metadata that `led` follows

    def partitions_moved(self, partitions: Iterable[Partition]) -> None:
        """Start and stop coordinators to match the leadership of `partitions`."""
        self._applied_offset = self.broker.image.offset
        for partition in partitions:
            if partition.topic != self.topic:
                continue
            log = self.led.get(partition.index)
            if log is not None and not log.current:
                self._end(log)
                log = None
            if log is None and partition.leading:
                log = self._begin(partition)
                self.led[partition.index] = log
                self.broker.background.start(log.load(), f"reading {self.topic}-{partition.index}")

    def _end(self, log: LogType) -> None:
        del self.led[log.partition.index]
        log.resign()

    def partition_dropped(self, partition: Partition) -> None:
        """Stop the coordinator of a partition that this broker no longer holds."""
        log = self.led.get(partition.index)
        if log is not None and log.partition is partition:
            self._end(log)

    def responsible_for(self, key: str) -> LogType:
        """Return the coordinator of a group id or a transactional id.

        Raises NOT_COORDINATOR if it is elsewhere, and COORDINATOR_LOAD_IN_PROGRESS if it is about to begin here.
        """
        image = self.broker.image
        topic = image.topic(self.topic)
        if topic is None or not topic.partitions:
            raise KafkaError(ErrorCode.NOT_COORDINATOR)
        index = partition_for(key, len(topic.partitions))
        log = self.led.get(index)
        if log is not None and log.current:
            return log

        # FindCoordinator names this broker as soon as the metadata does, but it takes many turns to create the logs.
        if topic.partitions[index].leader == self.broker.me and image.offset != self._applied_offset:
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
        raise KafkaError(ErrorCode.NOT_COORDINATOR)

    def stop(self) -> None:
        """Let all coordinators resign because this broker stops.  Their clients then look for new ones."""
        for log in list(self.led.values()):
            self._end(log)
