"""The files of a cleaning: it reads the old segments, and writes what stays of them into `.cleaned` files.

cleaning.py decides what stays.  Each group of old segments becomes one new segment, with its indexes.

Source: Kafka `Cleaner.cleanSegments`.  Next: swap.py.
"""

from collections import deque
from collections.abc import Callable, Iterator
from posixpath import join

from durable.disk import Disk
from minikafka.compaction.aborted import AbortedTransactions
from minikafka.compaction.batches import read_batches
from minikafka.compaction.plan import Job, Source
from minikafka.log.leftovers import CLEANED
from minikafka.log.open_files import OpenFiles
from minikafka.log.segment import LOG, RELATIVE_MAX, Segment, file_name
from minikafka.records.batch import Batch, Buffer, read_header


def batches_in(disk: Disk, folder: str, sources: list[Source]) -> Iterator[tuple[Batch, memoryview]]:
    """Yield the header and the bytes of each batch in `sources`."""
    for source in sources:
        yield from read_batches(disk, join(folder, file_name(source.base_offset, LOG)), source.size)


class SegmentWriter:
    """Writes the new segments of `job`.

    filter_batch  gets a batch's header, its bytes, and whether it ends its new segment; returns the bytes that stay
    on_written    is called for each finished segment, with the old segments that it replaces
    """

    def __init__(
        self,
        disk: Disk,
        job: Job,
        aborted: AbortedTransactions,
        filter_batch: Callable[[Batch, memoryview, bool], Buffer],
        on_written: Callable[[list[Source]], None],
    ) -> None:
        self.disk = disk
        self.job = job
        self.aborted = aborted
        self.filter_batch = filter_batch
        self.on_written = on_written

    def write(self, groups: list[list[Source]]) -> Iterator[int]:
        """Copy what stays of `groups`, and yield the bytes read and written after each batch."""
        files = OpenFiles(self.disk)
        remaining = deque(groups)
        try:
            while remaining:
                yield from self._write_segment(remaining, files)
        finally:
            files.close_all()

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

        # If nothing stays of a group, the next group is copied into the same segment, so that empty files do not pile up.
        replaced: list[Source] = []
        while True:
            group = groups.popleft()
            next_may_join = bool(groups) and _fits_into_indexes(groups[0], segment)
            yield from self._copy(group, segment, next_may_join)
            replaced += group
            if segment.size > 0 or not next_may_join:
                break
        segment.retire()  # writes its indexes
        self.on_written(replaced)

    def _copy(self, group: list[Source], segment: Segment, next_may_join: bool) -> Iterator[int]:
        """Append what stays of `group` to `segment`.  With `next_may_join`, the next group follows if nothing stays."""
        unread_bytes = sum(source.size for source in group)
        for batch, data in batches_in(self.disk, self.job.folder, group):
            unread_bytes -= batch.size
            is_last_of_group = unread_bytes == 0
            next_group_would_join = next_may_join and segment.size == 0
            ends_segment = is_last_of_group and not next_group_would_join

            kept = self.filter_batch(batch, data, ends_segment)
            if kept:
                max_timestamp = read_header(kept).max_timestamp
                segment.index_batch(segment.size, len(kept), batch.last_offset, max_timestamp)
                segment.append(kept)
                aborted = self.aborted.transaction_of(batch) if batch.is_control else None
                if aborted:  # the segment that has the marker lists the transaction, for read_committed consumers
                    segment.transactions.append(aborted)
            yield batch.size + len(kept)


def _fits_into_indexes(group: list[Source], segment: Segment) -> bool:
    """Return whether `segment` can index all offsets of `group`.  An index stores the distance from the base offset."""
    return group[-1].end_offset - segment.base_offset <= RELATIVE_MAX
