"""What a cleaning keeps of one batch.  rule.py has the rule for a record, and this file adds the other cases:

    a record without a key    goes
    an aborted transaction    goes
    a marker                  is a control batch, which ends a transaction.  It stays until a cleaning finds no batch
                              of that transaction, and then until its delete horizon
    an empty batch            stays if it is the last of its producer, whose sequence number a new replica must learn,
                              or the last of its segment, so that recovery after a crash sees which offsets it covers
    a batch with a tombstone  gets its delete horizon only when the older records of that key are gone, or the key
                              would come back after the tombstone's removal

Source: Kafka `Cleaner`, `CleanedTransactionMetadata`; KIP-98, KIP-534.
"""

from typing import NamedTuple

from minikafka.compaction.aborted import AbortedTransactions
from minikafka.compaction.batches import Span, horizon_of, keyed_records, payload_of, rebuilt
from minikafka.compaction.plain_batches import PlainBatches
from minikafka.compaction.plan import Job
from minikafka.compaction.rule import CompactionRule, Keyed
from minikafka.records.batch import Batch, Buffer


class Kept(NamedTuple):
    """The records that stay of one batch."""

    payload: bytes  # all records of the batch, uncompressed
    spans: list[Span]  # where each record that stays begins and ends in `payload`
    horizon_ms: int | None  # the delete horizon that the batch keeps or gets


class BatchFilter:
    """Decides about the batches of one cleaning, which it must see in the order of the log.  It reads no file.

    `rule` has the newest offset of each dirty key below `end_offset`.
    """

    def __init__(
        self, job: Job, end_offset: int, rule: CompactionRule, aborted: AbortedTransactions, plain_batches: PlainBatches
    ) -> None:
        self._job = job
        self._end_offset = end_offset
        self._rule = rule
        self._aborted = aborted
        self._plain_batches = plain_batches
        self._open_transactions: set[int] = set()  # the producers of which a batch was read, but no marker yet

    def apply(self, batch: Batch, data: memoryview, ends_segment: bool) -> Buffer:
        """Return the bytes that stay of a batch, which may be none.

        batch          its decoded header
        data           the whole batch as it is on the disk, perhaps compressed
        ends_segment   whether it is the last of its new segment
        """
        if batch.base_offset >= self._end_offset:  # the map has not reached it, so it stays whole
            return data
        if batch.is_control:
            return self._apply_to_marker(batch, data, ends_segment)
        if batch.is_transactional:
            self._open_transactions.add(batch.producer_id)  # its marker must stay too

        # An empty batch goes, unless it is the last of its segment or of its producer.
        horizon_ms = horizon_of(batch)
        kept = self._kept_of(batch, data, horizon_ms)
        is_last_of_producer = self._job.last_batches.get(batch.producer_id) == batch.last_offset
        if not (kept.spans or ends_segment or is_last_of_producer):
            return b""

        # The horizon is stored in the batch's header.  So a batch is rebuilt if it loses records, or gets a horizon.
        is_unchanged = len(kept.spans) == batch.record_count and kept.horizon_ms == horizon_ms
        return data if is_unchanged else rebuilt(batch, kept.payload, kept.spans, kept.horizon_ms)

    def _kept_of(self, batch: Batch, data: memoryview, horizon_ms: int | None) -> Kept:
        """Return the records that stay of a batch of data, whose delete horizon is `horizon_ms`."""
        if self._aborted.contains(batch):
            return Kept(b"", [], horizon_ms)

        # Only for speed: the first pass has cached the rule's result for most batches without tombstones.
        cached = self._plain_batches.records_that_stay(batch)
        if cached is not None:
            payload = payload_of(batch, data) if cached else b""  # if no record stays, none needs to be decompressed
            return Kept(payload, cached, horizon_ms)

        payload = payload_of(batch, data)
        records = self._rule.records_that_stay(keyed_records(batch, payload), horizon_ms)
        spans = [(start, end) for _, _, _, start, end in records]
        return Kept(payload, spans, self._horizon_to_write(records, horizon_ms))

    def _horizon_to_write(self, kept: list[Keyed], horizon_ms: int | None) -> int | None:
        """Return the delete horizon for the copy of a batch, of which the records `kept` stay, or None if it gets none."""
        deleted_keys = [key for key, _offset, is_tombstone, _start, _end in kept if is_tombstone]
        if not deleted_keys:  # the header stays as it is
            return horizon_ms

        # The older records are gone if an earlier cleaning has set the horizon.  They go now if the first pass has read
        # this batch.  One of its keys shows that, because the first pass reads only whole batches.
        was_cleaned_before = horizon_ms is not None
        is_cleaned_now = any(key in self._rule.newest_offsets for key in deleted_keys)
        if was_cleaned_before or is_cleaned_now:
            return self._rule.assign_horizon(horizon_ms)
        return None

    def _apply_to_marker(self, batch: Batch, data: memoryview, ends_segment: bool) -> Buffer:
        """Return the bytes that stay of a marker, which may be none."""
        if batch.producer_id in self._open_transactions:  # this cleaning has found a batch of its transaction
            self._open_transactions.remove(batch.producer_id)
            return data
        horizon_ms = horizon_of(batch)
        if self._rule.has_passed(horizon_ms):
            # If a producer has no batch of data left, a new replica learns its epoch only from its last marker.
            # The job names such a marker by its timestamp.
            shows_epoch = self._job.last_markers.get(batch.producer_id) == batch.max_timestamp
            return data if ends_segment or shows_epoch else b""

        # Its transaction has no batch left, so the marker stays whole, and gets a delete horizon.
        payload = payload_of(batch, data)
        spans = [(start, end) for _, _, _, start, end in keyed_records(batch, payload)]
        return rebuilt(batch, payload, spans, self._rule.assign_horizon(horizon_ms))
