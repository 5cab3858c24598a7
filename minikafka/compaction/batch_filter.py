"""What a cleaning keeps of one batch.  cleaning.py has the rule for a record, and this file adds the other cases:

    a record without a key    goes
    an aborted transaction    goes
    a marker                  is a control batch, which ends a transaction.  markers.py decides how long it stays
    an empty batch            stays if it is the last of its producer, whose sequence number a new replica must learn,
                              or the last of its segment, so that recovery after a crash sees which offsets it covers
    a batch with a tombstone  gets its delete horizon only when the older records of that key are gone, or the key
                              would come back after the tombstone's removal

Source: Kafka `Cleaner`; KIP-534.
"""

from collections.abc import Callable
from typing import NamedTuple

from minikafka.compaction.aborted import AbortedTransactions
from minikafka.compaction.batches import Keyed, Span, horizon_of, keyed_records, payload_of, rebuilt
from minikafka.compaction.horizons import DeleteHorizons
from minikafka.compaction.key_map import KeyMap
from minikafka.compaction.markers import Markers
from minikafka.compaction.plan import Job
from minikafka.records.batch import Batch, Buffer

Rule = Callable[[list[Keyed], bool], list[Keyed]]
"""Takes the records of a batch and whether its delete horizon has passed, and returns those that stay."""


class Kept(NamedTuple):
    """The records that stay of one batch."""

    payload: bytes  # all records of the batch, uncompressed
    spans: list[Span]  # where each record that stays begins and ends in `payload`
    has_expiring_tombstone: bool  # a tombstone stays whose time runs, so the batch must get or keep a delete horizon


class BatchFilter:
    """The second pass of one cleaning.  `key_map` has the newest offset of each dirty key below `end_offset`."""

    def __init__(self, job: Job, end_offset: int, key_map: KeyMap, aborted: AbortedTransactions, rule: Rule) -> None:
        key_map.finish()
        self.horizons = DeleteHorizons(job)
        self._job = job
        self._end_offset = end_offset
        self._key_map = key_map
        self._aborted = aborted
        self._rule = rule
        self._markers = Markers(job, self.horizons)

    def apply(self, batch: Batch, data: memoryview, ends_segment: bool) -> Buffer:
        """Return the bytes that stay of a batch, which may be none.

        batch          its decoded header
        data           the whole batch as it is on the disk, perhaps compressed
        ends_segment   whether it is the last of its new segment
        """
        if batch.base_offset >= self._end_offset:  # the map has not reached it, so it stays whole
            return data
        if batch.is_control:
            return self._markers.filter(batch, data, ends_segment)
        if batch.is_transactional:
            self._markers.note_transaction(batch)  # its marker must stay too

        # An empty batch goes, unless it is the last of its segment or of its producer.
        kept = self._kept_of(batch, data)
        is_last_of_producer = self._job.last_batches.get(batch.producer_id) == batch.last_offset
        if not (kept.spans or ends_segment or is_last_of_producer):
            return b""

        # The horizon is stored in the batch's header.  So a batch is rebuilt if it loses records, or gets a horizon.
        horizon_ms = horizon_of(batch)
        if kept.has_expiring_tombstone:
            horizon_ms = self.horizons.assign(batch)  # the earlier one, or else now plus delete.retention.ms
        is_unchanged = len(kept.spans) == batch.record_count and horizon_ms == horizon_of(batch)
        return data if is_unchanged else rebuilt(batch, kept.payload, kept.spans, horizon_ms)

    def _kept_of(self, batch: Batch, data: memoryview) -> Kept:
        """Return the records that stay of a batch of data."""
        if self._aborted.contains(batch):
            return Kept(b"", [], has_expiring_tombstone=False)

        # Only for speed: the first pass has cached the rule's result for most batches without tombstones.
        cached = self._key_map.cached_spans(batch)
        if cached is not None:
            payload = payload_of(batch, data) if cached else b""  # if no record stays, none needs to be decompressed
            return Kept(payload, cached, has_expiring_tombstone=False)

        payload = payload_of(batch, data)
        records = self._rule(keyed_records(batch, payload), self.horizons.has_passed(batch))
        spans = [(start, end) for _, _, _, start, end in records]
        return Kept(payload, spans, self._has_expiring_tombstone(batch, records))

    def _has_expiring_tombstone(self, batch: Batch, records: list[Keyed]) -> bool:
        """Return whether `records` have a tombstone whose key has no older record after this cleaning.

        The cleaning that maps the key removes those records.  From then on, the batch has a horizon.
        """
        deleted_keys = [key for key, _, is_tombstone, _, _ in records if is_tombstone]
        if horizon_of(batch) is not None:
            return bool(deleted_keys)
        return any(key in self._key_map.newest_offsets for key in deleted_keys)
