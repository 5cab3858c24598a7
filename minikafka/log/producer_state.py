"""What a partition remembers about its producers, so that a retry does not duplicate records.

An idempotent producer numbers its records per partition.  The log keeps each producer's epoch and last five batches:

    the same sequences as one of the five   a retry whose response was lost: success with the old offset, nothing appended
    the next sequence                       append
    anything else                           OUT_OF_ORDER_SEQUENCE_NUMBER: a batch in between is missing
    an older epoch                          INVALID_PRODUCER_EPOCH: another process has taken over the producer id
    a newer epoch                           begins at sequence 0
    an unknown producer                     any sequence: its earlier records may have been deleted

The last line has an exception.  If a new producer's first batch must wait or be retried, its second may already be
on its way.  So the produce handler *announces* the first batch (`expect`), and no later one may overtake it.

Five batches are enough, as a client keeps at most five requests in flight on a connection.  Followers and recovery rebuild
the state from the batches, so it survives a change of leader.  They check nothing, because the leader already did.

A snapshot has room for one batch of each producer, so `recall` finds the four before it in the log.  Otherwise a
restarted broker would refuse the retry of an earlier batch as out of order, as Kafka does.

The state also has each producer's open transaction.  A *marker*, which the transaction coordinator writes, commits or
aborts it.

Nothing is read or written here: the log feeds batches in and keeps snapshots (producer_snapshot.py).

Source: KIP-98, KIP-360; Kafka's `ProducerAppendInfo.java`, `ProducerStateEntry.java`.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from minikafka.records.batch import CONTROL, TRANSACTIONAL, Batch, Buffer
from minikafka.records.marker import ABORT, Marker, read_marker
from minikafka.wire.errors import ErrorCode, KafkaError

KEPT_BATCHES = 5
SEQUENCE_MASK = 0x7FFFFFFF  # sequences count from 0 to 2^31-1 and begin again


class SeenBatch(NamedTuple):
    """One of the last batches of a producer."""

    last_sequence: int
    last_offset: int
    offset_delta: int  # last offset - first offset
    timestamp: int  # ms, the largest in the batch

    @property
    def first_sequence(self) -> int:
        return (self.last_sequence - self.offset_delta) & SEQUENCE_MASK

    @property
    def first_offset(self) -> int:
        return self.last_offset - self.offset_delta


def is_next(seen: Sequence[SeenBatch], first: int) -> bool:
    """Return whether a batch that begins with the sequence number `first` follows the last of the `seen` batches."""
    if not seen:
        return first == 0
    expected = (seen[-1].last_sequence + 1) & SEQUENCE_MASK
    return first == expected


def original_of(seen: Sequence[SeenBatch], first: int, delta: int) -> SeenBatch | None:
    """Return the `seen` batch that has the sequence numbers `first` to `first + delta`, or None if there is none."""
    for earlier in seen:
        if earlier.first_sequence == first and earlier.offset_delta == delta:
            return earlier
    return None


class Producer:
    """What is known of one producer id."""

    __slots__ = ("batches", "coordinator_epoch", "epoch", "last_timestamp", "open_since")

    def __init__(self, epoch: int) -> None:
        self.epoch = epoch
        self.batches: list[SeenBatch] = []  # at most five, the newest last
        self.last_timestamp = -1  # ms
        self.coordinator_epoch = -1  # of the transaction coordinator that wrote the last marker
        self.open_since = -1  # first offset of the open transaction, -1 when there is none

    @property
    def last_sequence(self) -> int:
        return self.batches[-1].last_sequence if self.batches else -1


class EndedTransaction(NamedTuple):
    """A transaction whose marker is in the log."""

    producer_id: int
    first_offset: int
    last_offset: int  # of the marker
    aborted: bool


@dataclass(eq=False)
class Guard:
    """Notices that a producer's transaction has ended while the leader waited for the coordinator.

    Before a batch may open a transaction here, transactions/verification.py adds a guard and asks the coordinator whether
    it knows that transaction.  A marker breaks the guard.  The response may then be outdated, so the leader asks again.
    """

    producer_id: int
    broken: bool = False


class FirstBatch(NamedTuple):
    """The batch with which an unknown producer must begin, and when it was announced."""

    epoch: int
    sequence: int
    announced_ms: int


class ProducerState:
    """The producers of one partition.  The state includes all batches before `end_offset`."""

    def __init__(self, partition: str) -> None:
        """Start with no producers.  `partition` is a name like "topic-0", for error messages."""
        self.partition = partition
        self.producers: dict[int, Producer] = {}
        self.end_offset = 0
        self.open: dict[int, int] = {}  # producer id -> first offset of its open transaction
        self.ended: deque[EndedTransaction] = deque()  # their markers may still be above the high watermark
        self.guards: list[Guard] = []
        self._first_batches: dict[int, FirstBatch] = {}  # by producer id

    def is_open(self, producer_id: int, epoch: int) -> bool:
        """Return whether a producer has an open transaction of this epoch in the partition."""
        return producer_id in self.open and self.producers[producer_id].epoch == epoch

    def expect(self, producer_id: int, first: FirstBatch) -> None:
        """Let an unknown producer begin with no later batch than `first`.

        If its first batch is refused and the second were appended, the retry of the first would be out of order forever.
        """
        if producer_id in self.producers:
            return
        known = self._first_batches.get(producer_id)
        if known is None:
            self._first_batches[producer_id] = first
            return
        has_newer_epoch = first.epoch > known.epoch
        is_no_later = first.epoch == known.epoch and first.sequence <= known.sequence
        if has_newer_epoch or is_no_later:
            self._first_batches[producer_id] = first

    def check_not_fenced(self, batch: Batch, records: Buffer) -> None:
        """Check a batch that a coordinator writes for a producer: a group's committed offsets, or a marker.

        Raises INVALID_PRODUCER_EPOCH if the log has a newer epoch of the producer, and TRANSACTION_COORDINATOR_FENCED if it
        has a marker from a newer coordinator.
        """
        marker = read_marker(records) if batch.is_control else None
        producer = self.producers.get(batch.producer_id)
        if producer is None:
            return
        if batch.producer_epoch < producer.epoch:
            raise KafkaError(ErrorCode.INVALID_PRODUCER_EPOCH)
        if marker is not None and marker.coordinator_epoch < producer.coordinator_epoch:
            raise KafkaError(ErrorCode.TRANSACTION_COORDINATOR_FENCED)

    def check(self, batch: Batch, offset: int) -> SeenBatch | None:
        """Check that a client's batch may be appended at `offset`.  If it is a duplicate, return the original.

        Raises KafkaError with OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH or INVALID_TXN_STATE.
        """
        # An unknown producer may begin at any sequence, unless `expect` has announced its first batch.
        producer = self.producers.get(batch.producer_id)
        if producer is None:
            expected = self._first_batches.get(batch.producer_id)
            if expected is not None and batch.base_sequence > expected.sequence:
                raise KafkaError(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, f"Expected sequence {expected.sequence} first")
            return None

        # A known producer may not write outside of its open transaction, or go back to an older epoch.
        first = batch.base_sequence
        epoch = batch.producer_epoch
        if producer.open_since >= 0 and epoch >= producer.epoch and not batch.is_transactional:
            raise KafkaError(ErrorCode.INVALID_TXN_STATE, f"Producer {batch.producer_id} has an open transaction")
        if epoch != producer.epoch:
            self._check_other_epoch(batch, producer, offset)
            return None

        # In the same epoch, the batch must continue the sequence or repeat one of the last five batches.
        if is_next(producer.batches, first):
            return None  # the next batch: append it
        earlier = original_of(producer.batches, first, batch.last_offset_delta)
        if earlier:
            return earlier  # a retry: do not append it
        raise KafkaError(
            ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
            f"Out of order sequence number for producer {batch.producer_id} at offset {offset} in partition "
            f"{self.partition}: {first} (incoming seq. number), {producer.last_sequence} (current end sequence number)",
        )

    def _check_other_epoch(self, batch: Batch, producer: Producer, offset: int) -> None:
        """Raise KafkaError for a batch of an older epoch, or of a newer one that does not begin at sequence 0."""
        first = batch.base_sequence
        epoch = batch.producer_epoch
        if epoch < producer.epoch:
            raise KafkaError(
                ErrorCode.INVALID_PRODUCER_EPOCH,
                f"Epoch of producer {batch.producer_id} at offset {offset} in {self.partition} is {epoch}, "
                f"which is smaller than the last seen epoch {producer.epoch}",
            )
        if first != 0:
            raise KafkaError(
                ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
                f"Invalid sequence number for new epoch of producer {batch.producer_id}at offset {offset} in partition "
                f"{self.partition}: {epoch} (request epoch), {first} (seq. number), {producer.epoch} "
                f"(current producer epoch)",
            )

    def take(self, batch: Batch, base_offset: int, marker: Marker | None = None) -> EndedTransaction | None:
        """Record that `batch` was appended at `base_offset`.  Return the transaction that it ended, if any.

        marker  the content of a control batch
        """
        producer = self.producers.get(batch.producer_id)
        epoch = batch.producer_epoch
        if producer is None:
            producer = Producer(epoch)
            self.producers[batch.producer_id] = producer
            self._first_batches.pop(batch.producer_id, None)
        elif producer.epoch != epoch:  # the sequence numbers begin again
            producer.epoch = epoch
            producer.batches.clear()

        attributes = batch.attributes
        delta = batch.last_offset_delta
        last_offset = base_offset + delta
        # `expire` goes by this time.  A header whose largest timestamp is too low would let the producer expire early.
        producer.last_timestamp = batch.base_timestamp if batch.understates_max_timestamp else batch.max_timestamp

        # A marker ends a transaction.  Any other batch is remembered for its retries, and may begin a transaction.
        if attributes & CONTROL:
            return self._end_transaction(batch.producer_id, producer, last_offset, marker) if marker else None
        if batch.base_sequence >= 0:  # otherwise the batch has no sequence numbers
            seen = producer.batches
            last_sequence = (batch.base_sequence + delta) & SEQUENCE_MASK
            seen.append(SeenBatch(last_sequence, last_offset, delta, batch.max_timestamp))
            if len(seen) > KEPT_BATCHES:
                del seen[0]
        if attributes & TRANSACTIONAL and producer.open_since < 0:
            producer.open_since = base_offset
            self.open[batch.producer_id] = base_offset
        return None

    def recall(self, batches: Iterable[Batch]) -> None:
        """Restore the last five batches of each known producer.  `batches` are those before the snapshot, in order."""
        earlier: dict[int, list[SeenBatch]] = {}
        for batch in batches:
            producer = self.producers.get(batch.producer_id)
            if producer is None or producer.epoch != batch.producer_epoch or not producer.batches:
                continue
            delta = batch.last_offset_delta
            last_offset = batch.base_offset + delta
            oldest_known = producer.batches[0]
            if batch.base_sequence >= 0 and not batch.is_control and last_offset < oldest_known.last_offset:
                last_sequence = (batch.base_sequence + delta) & SEQUENCE_MASK
                found = earlier.setdefault(batch.producer_id, [])
                found.append(SeenBatch(last_sequence, last_offset, delta, batch.max_timestamp))

        for producer_id, found in earlier.items():
            producer = self.producers[producer_id]
            producer.batches = [*found, *producer.batches][-KEPT_BATCHES:]

    def _end_transaction(
        self, producer_id: int, producer: Producer, offset: int, marker: Marker
    ) -> EndedTransaction | None:
        """Apply the marker at `offset`.  Return the transaction that it ends, or None if none was open."""
        producer.coordinator_epoch = marker.coordinator_epoch
        for guard in self.guards:
            if guard.producer_id == producer_id:
                guard.broken = True
        first_offset = producer.open_since
        producer.open_since = -1
        if first_offset < 0:
            return None
        del self.open[producer_id]
        ended = EndedTransaction(producer_id, first_offset, last_offset=offset, aborted=marker.kind == ABORT)
        self.ended.append(ended)
        return ended

    def forget_ended(self, high_watermark: int) -> None:
        """Forget the transactions whose markers are replicated."""
        while self.ended and self.ended[0].last_offset < high_watermark:
            self.ended.popleft()

    def first_unstable_offset(self, high_watermark: int) -> int | None:
        """Return the start of the first transaction that is open or whose marker is not replicated yet."""
        self.forget_ended(high_watermark)
        starts = [*self.open.values(), *(ended.first_offset for ended in self.ended)]
        return min(starts, default=None)

    def expire(self, now_ms: int, expiration_ms: int) -> int:
        """Forget the producers that wrote nothing for `expiration_ms` and have no open transaction.  Return how many."""
        expired = [
            producer_id
            for producer_id, producer in self.producers.items()
            if producer.open_since < 0 and now_ms - producer.last_timestamp >= expiration_ms
        ]
        for producer_id in expired:
            del self.producers[producer_id]
        self._first_batches = {
            producer_id: first
            for producer_id, first in self._first_batches.items()
            if now_ms - first.announced_ms < expiration_ms
        }
        return len(expired)

    def clear(self, end_offset: int) -> None:
        """Forget all producers and transactions, as if the log began at `end_offset`."""
        self.producers.clear()
        self.open.clear()
        self.ended.clear()
        for guard in self.guards:
            guard.broken = True
        self.end_offset = end_offset
