"""One cleaning: find the newest offset of each dirty key, then copy what must stay into `.cleaned` files.

A key is *dirty* if it was written since the last cleaning.  A *tombstone* is a record without a value, which deletes its
key.  A *marker* ends a transaction.  plan.py has put the old segments (*sources*) into *groups*, one for each new segment.

    a record        stays unless a newer committed record has its key, its transaction was aborted, or it has no key
    a tombstone     stays for delete.retention.ms more, so that a consumer which has read the old value sees it deleted
    a marker        stays until a cleaning finds no batch of its transaction, and then for delete.retention.ms more
    an empty batch  stays if it is the last of its producer, whose sequence number a new replica must learn,
                    or the last of its segment, which shows a start after a crash how far the segment reaches

If nothing else stays of some segments, they are joined with the next ones, and need no empty batch of their own.

The end of the extra time is the *delete horizon*.  The first cleaning that needs it writes it into the batch.
Tombstones and markers stay beyond it while a replica is out of sync (cleaner.py).

A cleaning changes no file of the log.  It is a generator, so its caller can run it in slices or give it up at any point.

Source: Kafka `Cleaner`, `CleanedTransactionMetadata`; KIP-98, KIP-534.  Next: swap.py.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Generator, Iterator
from dataclasses import dataclass, field
from itertools import islice
from posixpath import join

from durable.disk import Disk
from minikafka.compaction.batches import Keyed, Span, horizon_of, keyed_records, payload_of, read_batches, rebuilt
from minikafka.compaction.plan import Job, Source
from minikafka.log.leftovers import CLEANED
from minikafka.log.open_files import OpenFiles
from minikafka.log.segment import LOG, RELATIVE_MAX, Segment, file_name
from minikafka.log.settings import FOREVER
from minikafka.log.transaction_index import AbortedTransaction
from minikafka.records.batch import Batch, Buffer, read_header

MAP_ENTRY_BYTES = 140
"""About what a key costs in a dict, beside its own bytes."""
BORDERS_BYTES_MAX = 32 * 1024 * 1024
"""The memory for the positions of records.  The batches that find no room in it are decoded a second time."""


@dataclass
class Cleaned:
    """The result of a cleaning."""

    end_offset: int  # the log is clean below it
    groups: list[list[Source]] = field(default_factory=list)  # those for which there are `.cleaned` files
    horizon_ms: int = 0  # the latest delete horizon of what was kept


class Cleaning:
    """Does `job` on `disk`.  When `steps` is exhausted, `result` says what was done."""

    def __init__(self, disk: Disk, job: Job) -> None:
        self.disk = disk
        self.job = job
        self.result = Cleaned(job.first_dirty_offset)
        self._newest: dict[bytes, int] = {}  # key -> offset
        self._newest_offsets: list[int] = []  # the same offsets, sorted
        self._positions: dict[int, array[int]] = {}  # base offset -> the positions of its records, for the fast path
        self._positions_bytes = 0
        self._need_marker: set[int] = set()  # the producers of which a batch was read since their last marker
        self._aborted: dict[int, list[AbortedTransaction]] = {}  # by producer id
        for aborted in job.aborted:
            self._aborted.setdefault(aborted.producer_id, []).append(aborted)

    def steps(self) -> Generator[int, None, None]:
        """Clean, and yield the bytes read and written after each batch.  Raises OSError, BadBatch, CompressionError."""
        yield from self._map_keys()
        self._newest_offsets = sorted(self._newest.values())
        files = OpenFiles(self.disk)
        groups = deque(group for group in self.job.groups if group[0].base_offset < self.result.end_offset)
        try:
            while groups:
                yield from self._write_segment(groups, files)
        finally:
            files.close_all()

    def _batches(self, sources: list[Source]) -> Iterator[tuple[Batch, memoryview]]:
        for source in sources:
            yield from read_batches(self.disk, join(self.job.folder, file_name(source.base_offset, LOG)), source.size)

    def _aborted_with(self, batch: Batch) -> AbortedTransaction | None:
        """Return the aborted transaction to which a batch or a marker belongs, if there is one."""
        if not batch.is_transactional:
            return None
        aborted = self._aborted.get(batch.producer_id, [])
        index = bisect_left(aborted, batch.base_offset, key=lambda each: each.last_offset)
        if index == len(aborted):
            return None
        next_to_end = aborted[index]
        return next_to_end if next_to_end.first_offset <= batch.base_offset else None

    def _map_keys(self) -> Iterator[int]:
        """Note the newest offset of each dirty key.  If the map becomes too large, leave the rest to the next cleaning."""
        job = self.job
        map_bytes = 0
        dirty_sources = [source for source in job.sources if source.end_offset > job.first_dirty_offset]
        for batch, data in self._batches(dirty_sources):
            if map_bytes > job.map_bytes_max:
                self.result.end_offset = batch.base_offset
                return
            if batch.last_offset >= job.first_dirty_offset and not batch.is_control and not self._aborted_with(batch):
                map_bytes += self._map_batch(batch, keyed_records(batch, payload_of(batch, data)))
            yield batch.size
        self.result.end_offset = max(job.first_dirty_offset, job.sources[-1].end_offset)

    def _map_batch(self, batch: Batch, records: list[Keyed]) -> int:
        """Enter the records of a dirty batch into the map, and return by how many bytes the map has grown."""
        if not records:
            return 0
        newest = self._newest
        count_before = len(self._newest)
        keys, offsets, tombstones, starts, ends = zip(*records, strict=True)
        newest.update(zip(keys, offsets, strict=True))
        if not any(tombstones):
            self._remember_positions(batch, offsets, starts, ends[-1])
        # A dict keeps its order, so the new keys are its last ones.
        added = len(newest) - count_before
        new_keys = islice(reversed(newest), added)
        return added * MAP_ENTRY_BYTES + sum(map(len, new_keys))

    def _write_segment(self, groups: deque[list[Source]], files: OpenFiles) -> Iterator[int]:
        """Write a new segment with its indexes.  It takes the first of `groups`, and further ones while it is empty."""
        first_group = groups[0]
        segment = Segment(
            files,
            self.job.folder,
            first_group[0].base_offset,
            index_interval_bytes=self.job.settings.index_interval_bytes,
            index_bytes_max=self.job.settings.segment_index_bytes,
            created_ms=self.job.now_ms,
            suffix=CLEANED,
        )
        segment.create()
        joined: list[Source] = []
        may_join = True
        while may_join and not segment.size:
            group = groups.popleft()
            may_join = False
            if groups:  # the offsets of the next group must fit into the indexes
                next_group = groups[0]
                may_join = next_group[-1].end_offset - segment.base_offset <= RELATIVE_MAX
            yield from self._copy(group, segment, may_join)
            joined += group
        segment.retire()
        self.result.groups.append(joined)

    def _copy(self, group: list[Source], segment: Segment, may_join: bool) -> Iterator[int]:
        """Append what stays of `group` to `segment`.  With `may_join`, the next group follows if nothing stays."""
        unread = sum(source.size for source in group)
        for batch, data in self._batches(group):
            unread -= batch.size
            kept: Buffer = data
            if batch.base_offset < self.result.end_offset:
                # The group's last batch ends the new segment, unless that is still empty and the next group may follow.
                ends_segment = not unread and (segment.size > 0 or not may_join)
                if batch.is_control:
                    kept = self._filter_marker(batch, data, ends_segment)
                else:
                    kept = self._filter_records(batch, data, ends_segment)
            if kept:
                segment.note(segment.size, len(kept), batch.last_offset, read_header(kept).max_timestamp)
                segment.append(kept)
                aborted = self._aborted_with(batch) if batch.is_control else None
                if aborted:
                    segment.transactions.append(aborted)
            yield batch.size + len(kept)

    def _filter_records(self, batch: Batch, data: memoryview, ends_segment: bool) -> Buffer:
        """Return the bytes that stay of a batch of data, which may be none."""
        if batch.is_transactional:
            self._need_marker.add(batch.producer_id)

        kept: list[Span] = []
        payload = b""
        has_tombstone = False
        if batch.base_offset in self._positions:  # the fast path
            kept = self._newest_spans(batch)
            payload = payload_of(batch, data) if kept else b""
        elif not self._aborted_with(batch):
            payload = payload_of(batch, data)
            kept, has_tombstone = self._records_that_stay(batch, payload)

        # An empty batch goes, unless it is the last of its segment or of its producer.
        is_last_of_producer = self.job.last_batches.get(batch.producer_id) == batch.last_offset
        if not (kept or ends_segment or is_last_of_producer):
            return b""

        horizon_ms = self._horizon_for(batch) if has_tombstone else horizon_of(batch)
        if len(kept) == batch.record_count and horizon_ms == horizon_of(batch):
            return data
        return rebuilt(batch, payload, kept, horizon_ms)

    def _records_that_stay(self, batch: Batch, payload: bytes) -> tuple[list[Span], bool]:
        """Apply the rule of compaction: a record stays if it is the newest of its key, and is no expired tombstone.

        Returns the spans of these records in `payload`, and whether the batch needs a delete horizon for a tombstone.
        """
        newest = self._newest
        expired = self._has_expired(batch)
        kept = []
        has_tombstone = False
        for key, offset, is_tombstone, start, end in keyed_records(batch, payload):
            if offset >= newest.get(key, -1) and not (is_tombstone and expired):
                kept.append((start, end))
                # A tombstone may only expire after a cleaning has removed the older records of its key.
                if is_tombstone and (key in newest or horizon_of(batch) is not None):
                    has_tombstone = True
        return kept, has_tombstone

    def _filter_marker(self, batch: Batch, data: memoryview, ends_segment: bool) -> Buffer:
        """Return the bytes that stay of a marker, which may be none."""
        if batch.producer_id in self._need_marker:
            self._need_marker.remove(batch.producer_id)
            return data
        if self._has_expired(batch):
            # A producer's last marker stays if no batch of data shows its epoch.  It is recognised by its timestamp.
            shows_epoch = self.job.last_markers.get(batch.producer_id) == batch.max_timestamp
            return data if ends_segment or shows_epoch else b""
        payload = payload_of(batch, data)
        spans = [(start, end) for _, _, _, start, end in keyed_records(batch, payload)]
        return rebuilt(batch, payload, spans, self._horizon_for(batch))

    def _has_expired(self, batch: Batch) -> bool:
        """Return whether the batch's delete horizon has passed, and this cleaning may act on that."""
        horizon_ms = horizon_of(batch)
        return self.job.may_expire and horizon_ms is not None and horizon_ms <= self.job.now_ms

    def _horizon_for(self, batch: Batch) -> int:
        """Return the delete horizon that a batch has or gets now, and note it in the result."""
        horizon_ms = horizon_of(batch)
        if horizon_ms is None:
            horizon_ms = min(self.job.now_ms + self.job.settings.delete_retention_ms, FOREVER)
        self.result.horizon_ms = max(self.result.horizon_ms, horizon_ms)
        return horizon_ms

    # -- the fast path for plain batches ----------------------------------------------------------------------------
    # A batch is *plain* if each of its offsets has a record with a key and a value.  The offsets in the map then say
    # which of its records stay.  So the copy needs only their positions, and does not decode them again.

    def _remember_positions(self, batch: Batch, offsets: tuple[int, ...], starts: tuple[int, ...], end: int) -> None:
        """Remember where the records of a batch without tombstones begin, if it is plain and there is room."""
        # The lengths are compared first, because the range may be huge.
        is_whole = len(offsets) == batch.record_count == batch.last_offset_delta + 1
        is_plain = is_whole and offsets == tuple(range(batch.base_offset, batch.last_offset + 1))
        if is_plain and self._positions_bytes < BORDERS_BYTES_MAX:
            positions = array("I", (*starts, end))
            self._positions[batch.base_offset] = positions
            self._positions_bytes += MAP_ENTRY_BYTES + len(positions) * positions.itemsize

    def _newest_spans(self, batch: Batch) -> list[Span]:
        """Return the spans of the records of a plain batch that are the newest of their keys."""
        newest = self._newest_offsets
        base = batch.base_offset
        positions = self._positions[batch.base_offset]
        offsets = newest[bisect_left(newest, base) : bisect_right(newest, batch.last_offset)]
        # An offset can occur twice if a faulty producer has numbered a record beyond its own batch.
        return [(positions[offset - base], positions[offset - base + 1]) for offset in dict.fromkeys(offsets)]
