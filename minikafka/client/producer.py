"""A producer: it collects records into batches, and returns a future for each record.

    send ──> partition chosen ──> queue of its batches ──> linger or full ──> one request per leader ──> futures done
                                        ^                                           |
                                        +--------- an error that may be tried again +

A batch is sent when it is full, or `linger_ms` after its first record.  Batching pays because the fixed cost of a
request, on both sides, is the same for one record and for a thousand.

Order.  Each partition has one batch in flight at a time, and retries it before the next one is sent.  So records always
arrive in the order in which they were sent.  (The Java client allows five in flight.  The broker then uses their
sequence numbers to refuse batches that arrive too early.)

Idempotence (KIP-98).  A batch whose response was lost is sent again, and would be in the log twice.  The leader
recognises the duplicate by its producer id and its sequence number in the partition, and answers with the first copy's
offset.  A batch that is given up may or may not have been written, and its futures then fail with `InDoubt`.  That may
leave a gap in the sequence, so later batches use a new producer id.

Source: Kafka's `RecordAccumulator`, `Sender`; KIP-98, KIP-480.  Next: consumer.py.
"""

import asyncio
from collections import defaultdict, deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from types import TracebackType
from typing import NamedTuple

from minikafka.client.cluster import Cluster, Pauses, raise_for
from minikafka.client.outcomes import AFTER_THE_WRITE, InDoubt
from minikafka.client.partitioner import Partitioner
from minikafka.records.batch import build_batch
from minikafka.records.compression import Codec
from minikafka.records.record import Header, Record
from minikafka.wire.errors import ErrorCode, KafkaError, error_named
from minikafka.wire.messages.produce import ProduceRequest, ProduceResponse
from minikafka.wire.messages.transactions import InitProducerIdRequest, InitProducerIdResponse
from serving.background import Background
from serving.clock import Clock

SEQUENCE_MASK = 0x7FFFFFFF
RECORD_OVERHEAD = 24  # the bytes of a record besides its contents; rarely exceeded

PAUSE_AFTER_ERROR_S = 0.1
GRACE_S = 5.0
"""Extra time for the response to arrive, since the broker may wait for its replicas for the whole request timeout."""
LOST_COUNT = {ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.UNKNOWN_PRODUCER_ID, ErrorCode.INVALID_PRODUCER_EPOCH}
"""The errors which say that the leader does not know this producer's sequence numbers any more."""


class Delivered(NamedTuple):
    """Where a record was stored.  `offset` is -1 if the broker did not report it: with acks=0, or for some duplicates."""

    topic: str
    partition: int
    offset: int
    timestamp_ms: int


Promise = asyncio.Future[Delivered]
TopicPartition = tuple[str, int]
"""The name of a topic, and the index of one of its partitions."""


@dataclass(frozen=True)
class ProducerSettings:
    """A producer's settings.  Sizes are in bytes, before compression.

    acks  -1 waits for all in-sync replicas, 1 for the leader, 0 for no response
    """

    acks: int = -1
    codec: Codec = Codec.NONE
    idempotent: bool = True
    linger_ms: int = 5
    batch_bytes: int = 16 * 1024
    request_bytes: int = 1024 * 1024
    buffer_bytes: int = 32 * 1024 * 1024
    delivery_timeout_ms: int = 120_000  # from `send` until the record is delivered or given up
    request_timeout_ms: int = 30_000

    def __post_init__(self) -> None:
        assert self.acks in (-1, 0, 1)
        assert self.acks == -1 or not self.idempotent, "idempotence needs acks=all, or sequence numbers can be lost"


@dataclass
class Batch:
    """Records of one partition that travel together."""

    due: float  # the loop time at which the batch is sent, full or not
    expires: float
    done: asyncio.Future[None]  # done when all futures of the batch are done
    records: list[Record] = field(default_factory=list)
    promises: list[Promise] = field(default_factory=list)
    size: int = 0
    bytes: bytes | bytearray = b""  # built for the first attempt; retries send the same bytes
    sequence: int = -1
    producer_id: int = -1
    attempts_in_doubt: int = 0  # the attempts that were sent, and that the leader has not clearly refused


@dataclass
class Queue:
    """The batches that wait for one partition."""

    batches: deque[Batch] = field(default_factory=deque)
    under_way: bool = False
    not_before: float = 0.0  # a pause after an error
    pauses: Pauses | None = None
    sequence: int = 0
    producer_id: int = -1  # the producer id to which `sequence` belongs


class Producer:
    """A producer.  Use it as `async with Producer(cluster, clock, settings) as producer`; a normal exit flushes."""

    def __init__(self, cluster: Cluster, clock: Clock, settings: ProducerSettings | None = None) -> None:
        self.cluster = cluster
        self.clock = clock
        self.settings = settings or ProducerSettings()
        self._partitioner = Partitioner(cluster.random)
        self._queues: dict[TopicPartition, Queue] = defaultdict(Queue)
        self._waiting_bytes = 0
        self._buffer_freed = asyncio.Event()
        self._next_in_line = asyncio.Lock()
        self._wake = asyncio.Event()
        self._background = Background()
        self._identity: tuple[int, int] | None = None  # producer id and epoch
        self._flushing = 0
        self._loop = asyncio.get_running_loop()

    async def __aenter__(self) -> Producer:
        self._background.start(self._sender_loop(), "producer")
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            if error is None:
                await self.flush()
        finally:  # also if the flush is cancelled, every record gets its outcome
            await self._background.stop()
            for queue in self._queues.values():
                for batch in queue.batches:
                    self._fail(batch, KafkaError(ErrorCode.NETWORK_EXCEPTION, "the producer was closed"))

    # -- records in ---------------------------------------------------------------------------------------------------

    async def send(
        self,
        topic: str,
        value: bytes | None,
        *,
        key: bytes | None = None,
        partition: int | None = None,
        headers: Sequence[Header] = (),
        timestamp_ms: int = -1,
    ) -> Promise:
        """Queue a record, and return a future of its partition and offset.

        Waits for the topic's metadata, and for space if `buffer_bytes` are already queued.  Raises KafkaError if the
        topic or partition does not exist.  The future raises all later errors.
        """
        metadata = await self.cluster.topic(topic)
        if partition is None:
            partition = self._partitioner.choose(topic, key, len(metadata.partitions), metadata.led)
        elif not 0 <= partition < len(metadata.partitions):
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"{topic} has no partition {partition}")

        stamp = self.clock.now_ms() if timestamp_ms < 0 else timestamp_ms
        record = Record(key, value, headers, stamp)
        size = RECORD_OVERHEAD + len(key or b"") + len(value or b"")
        for header_name, header_value in headers:
            size += len(header_name.encode()) + len(header_value or b"")

        async with self._next_in_line:  # otherwise small records would take all the room that a large one waits for
            while self._waiting_bytes and self._waiting_bytes + size > self.settings.buffer_bytes:
                self._buffer_freed.clear()
                await self._buffer_freed.wait()
            return self._append((topic, partition), record, size)

    def _append(self, partition: TopicPartition, record: Record, size: int) -> Promise:
        """Add a record to the last batch of its partition, and return the future of its outcome."""
        queue = self._queues[partition]
        batch = queue.batches[-1] if queue.batches else None

        # The last batch takes no more records if it was sent already, or if this one does not fit in it.
        if batch is not None and batch.bytes:
            batch = None
        if batch is not None and batch.records and batch.size + size > self.settings.batch_bytes:
            batch.due = 0.0  # a full batch does not wait for linger.ms
            topic, _ = partition
            self._partitioner.batch_is_full(topic)
            batch = None
        if batch is None:
            now = self._loop.time()
            expires = now + self.settings.delivery_timeout_ms / 1000
            batch = Batch(now + self.settings.linger_ms / 1000, expires, self._loop.create_future())
            queue.batches.append(batch)
            self._wake.set()

        future: Promise = self._loop.create_future()
        batch.records.append(record)
        batch.promises.append(future)
        batch.size += size
        self._waiting_bytes += size
        if batch.size >= self.settings.batch_bytes:
            batch.due = 0.0
            self._wake.set()
        return future

    async def flush(self) -> None:
        """Send all queued records without lingering, and wait until each is delivered or given up."""
        self._flushing += 1
        self._wake.set()
        try:
            batches = [batch.done for queue in self._queues.values() for batch in queue.batches]
            if batches:
                await asyncio.wait(batches)
        finally:
            self._flushing -= 1

    # -- batches out --------------------------------------------------------------------------------------------------

    async def _sender_loop(self) -> None:
        """Send the batches that are due, and sleep until the next one is, or until something changes."""
        while True:
            self._wake.clear()
            wait_s = await self._send_what_is_due()
            try:
                async with asyncio.timeout(wait_s):
                    await self._wake.wait()
            except TimeoutError:
                continue

    async def _send_what_is_due(self) -> float | None:
        """Send the due batches to their leaders.  Return the seconds until more are due, or None if no batch is waiting."""
        now = self._loop.time()
        due: list[TopicPartition] = []
        soonest: float | None = None
        for partition, queue in self._queues.items():
            if queue.under_way or not queue.batches:
                continue
            batch = queue.batches[0]
            if now >= batch.expires:
                self._give_up(queue, KafkaError(ErrorCode.REQUEST_TIMED_OUT, "not delivered in time"))
                self._wake.set()
                continue
            # A retry or a flush does not linger, but it still waits for the pause after an error.
            linger_until = 0.0 if self._flushing or batch.bytes else batch.due
            send_at = max(queue.not_before, linger_until)
            if send_at <= now:
                due.append(partition)
            elif soonest is None or send_at < soonest:
                soonest = send_at

        if due:
            needs_id = self.settings.idempotent and self._identity is None
            if needs_id and not await self._init_producer_id(due):
                return PAUSE_AFTER_ERROR_S
            by_leader = await self._by_leader(due)
            for leader, partitions in by_leader.items():
                for request in self._group_into_requests(partitions):
                    self._background.start(self._deliver(leader, request), "produce")
        return None if soonest is None else max(soonest - self._loop.time(), 0.0)

    async def _by_leader(self, due: Iterable[TopicPartition]) -> dict[int, list[TopicPartition]]:
        """Group partitions by their leaders.  One without a leader is retried later, or given up."""
        leaders: dict[int, list[TopicPartition]] = {}
        failed: dict[TopicPartition, KafkaError] = {}
        for partition in due:
            try:
                leaders.setdefault(self.cluster.leader(*partition), []).append(partition)
            except KafkaError as error:
                failed[partition] = error
        await self._retry_or_fail(failed)
        return leaders

    def _group_into_requests(
        self, partitions: Iterable[TopicPartition]
    ) -> Iterable[list[tuple[TopicPartition, Batch]]]:
        """Group the first batch of each partition into requests that fit `request_bytes`, and mark them as in flight."""
        request: list[tuple[TopicPartition, Batch]] = []
        size = 0
        for partition in partitions:
            queue = self._queues[partition]
            batch = queue.batches[0]
            queue.under_way = True
            self._build(queue, batch)
            if request and size + len(batch.bytes) > self.settings.request_bytes:
                yield request
                request = []
                size = 0
            request.append((partition, batch))
            size += len(batch.bytes)
        if request:
            yield request

    def _build(self, queue: Queue, batch: Batch) -> None:
        """Give a batch the next sequence number and encode it, unless it is a retry."""
        if batch.bytes:
            return
        producer_id, epoch = self._identity or (-1, -1)
        if self._identity is not None:
            if queue.producer_id != producer_id:
                queue.producer_id = producer_id
                queue.sequence = 0
            batch.sequence = queue.sequence
            batch.producer_id = producer_id
            queue.sequence = (queue.sequence + len(batch.records)) & SEQUENCE_MASK
        batch.bytes = build_batch(
            batch.records,
            codec=self.settings.codec,
            producer_id=producer_id,
            producer_epoch=epoch,
            base_sequence=batch.sequence,
            timestamp_ms=self.clock.now_ms(),
        )

    async def _deliver(self, leader: int, request: list[tuple[TopicPartition, Batch]]) -> None:
        """Send one request, then complete, retry or fail each of its batches."""
        failed: dict[TopicPartition, KafkaError] = {}
        try:
            responses = await self._ask(leader, request)
            for partition, batch in request:
                response = responses.get(partition)
                if response is None:
                    failed[partition] = KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, "the answer lacks this partition")
                elif response.error_code in (ErrorCode.NONE, ErrorCode.DUPLICATE_SEQUENCE_NUMBER):
                    self._complete_futures(partition, self._queues[partition], batch, response)
                else:
                    failed[partition] = KafkaError(error_named(response.error_code), response.error_message)
                    if response.error_code not in AFTER_THE_WRITE:
                        batch.attempts_in_doubt -= 1
        except KafkaError as error:
            failed = {partition: error for partition, _ in request}
        await self._retry_or_fail(failed)
        for partition, _ in request:
            self._queues[partition].under_way = False
        self._wake.set()

    async def _ask(
        self, leader: int, request: list[tuple[TopicPartition, Batch]]
    ) -> dict[TopicPartition, ProduceResponse.Topic.Partition]:
        """Send one Produce, and return the response for each partition."""
        settings = self.settings
        topics: dict[str, list[ProduceRequest.Topic.Partition]] = {}
        for (topic, partition), batch in request:
            topics.setdefault(topic, []).append(ProduceRequest.Topic.Partition(index=partition, records=batch.bytes))
        message = ProduceRequest(
            acks=settings.acks,
            timeout_ms=settings.request_timeout_ms,
            topic_data=[ProduceRequest.Topic(name=name, partition_data=parts) for name, parts in topics.items()],
        )
        connection = await self.cluster.connection(leader)
        if settings.acks == 0:
            connection.send_without_response(message)
            assumed_success = ProduceResponse.Topic.Partition(base_offset=-1)
            return {topic_partition: assumed_success for topic_partition, _ in request}

        for _, batch in request:
            batch.attempts_in_doubt += 1
        timeout_s = settings.request_timeout_ms / 1000 + GRACE_S
        response: ProduceResponse = await connection.ask(message, timeout_s)
        return {
            (topic.name, result.index): result for topic in response.responses for result in topic.partition_responses
        }

    # -- the outcome of a batch ---------------------------------------------------------------------------------------

    def _complete_futures(
        self, partition: TopicPartition, queue: Queue, batch: Batch, response: ProduceResponse.Topic.Partition
    ) -> None:
        """Remove a delivered batch from its queue, and give each record's future its offset."""
        self._leave_queue(queue)
        queue.pauses = None
        for delta, (record, future) in enumerate(zip(batch.records, batch.promises, strict=True)):
            if not future.done():
                offset = response.base_offset + delta if response.base_offset >= 0 else -1
                stamp = record.timestamp_ms if response.log_append_time_ms < 0 else response.log_append_time_ms
                future.set_result(Delivered(*partition, offset, stamp))
        batch.done.set_result(None)

    async def _retry_or_fail(self, failed: dict[TopicPartition, KafkaError]) -> None:
        """Retry the first batch of each failed partition after a pause, or give it up."""
        stale = set()
        for partition, error in failed.items():
            queue = self._queues[partition]
            if error.code in LOST_COUNT:
                self._identity = None  # the leader has forgotten us: unsent batches get a new producer id
            queue.pauses = queue.pauses or Pauses(self.cluster.random)
            queue.not_before = self._loop.time() + queue.pauses.next_s()
            if not error.code.retriable or queue.not_before > queue.batches[0].expires:
                self._give_up(queue, error)
            elif error.code.refreshes_metadata:
                topic, _ = partition
                stale.add(topic)
        if stale:
            with suppress(KafkaError):  # if no broker answers, we try again after the pause
                await self.cluster.refresh(sorted(stale))
        if failed:
            self._wake.set()  # the sender must learn when the pauses end

    def _give_up(self, queue: Queue, error: KafkaError) -> None:
        """Remove the first batch of a queue, and fail its futures."""
        batch = queue.batches[0]
        if batch.sequence >= 0:
            self._identity = None  # later batches could leave a gap in the sequence
        self._leave_queue(queue)
        self._fail(batch, error)

    def _leave_queue(self, queue: Queue) -> None:
        batch = queue.batches.popleft()
        self._waiting_bytes -= batch.size
        self._buffer_freed.set()

    def _fail(self, batch: Batch, error: KafkaError) -> None:
        kind = InDoubt if batch.attempts_in_doubt else KafkaError
        for future in batch.promises:
            if not future.done():
                future.set_exception(kind(error.code, str(error)))
                future.exception()  # marks it as retrieved, so asyncio does not warn if nobody awaits the future
        batch.done.set_result(None)

    async def _init_producer_id(self, due: Iterable[TopicPartition]) -> bool:
        """Get a producer id, and return whether that worked.  No batch is sent without one."""
        try:
            response: InitProducerIdResponse = await self.cluster.ask_any(
                InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=-1)
            )
            raise_for(response.error_code)
        except KafkaError as error:
            await self._retry_or_fail({partition: error for partition in due})
            return False
        self._identity = response.producer_id, response.producer_epoch
        return True
