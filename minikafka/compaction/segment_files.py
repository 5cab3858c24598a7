"""The files of a cleaning: it reads the old segments, and writes what stays of them into `.cleaned` files.

batch_filter.py decides what stays.  Each group of old segments becomes one new segment, with its indexes.

Source: Kafka `Cleaner.cleanSegments`.  Next: swap.py.
"""

from collections.abc import Iterator
from itertools import zip_longest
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


class SegmentCopier:
    """Reads the old segments of `job`, and writes the new ones.  The caller decides what stays of each batch.

    replaced   for each finished segment, the old segments that it replaces
    """

    _segment: Segment  # the new segment that is being written

    def __init__(self, disk: Disk, job: Job, aborted: AbortedTransactions) -> None:
        self.disk = disk
        self.job = job
        self.aborted = aborted
        self.replaced: list[list[Source]] = []
        self._files = OpenFiles(disk)

    def old_batches(self, groups: list[list[Source]]) -> Iterator[tuple[Batch, memoryview, bool]]:
        """Yield each batch's header, its bytes, and whether it ends its new segment.  Begin and finish those segments.

        If nothing stays of a group, the next group is copied into the same segment, so that empty files do not pile up.
        """
        sources: list[Source] = []  # those that the new segment replaces so far
        for group, next_group in zip_longest(groups, groups[1:]):
            if not sources:
                self._begin_segment(group[0].base_offset)
            segment = self._segment
            next_may_join = next_group is not None and _fits_into_indexes(next_group, segment)

            unread_bytes = sum(source.size for source in group)
            for batch, data in batches_in(self.disk, self.job.folder, group):
                unread_bytes -= batch.size
                next_would_join = next_may_join and segment.size == 0
                yield batch, data, unread_bytes == 0 and not next_would_join

            sources += group
            if segment.size > 0 or not next_may_join:
                segment.retire()  # writes its indexes
                self.replaced.append(sources)
                sources = []

    def _begin_segment(self, base_offset: int) -> None:
        self._segment = Segment(
            self._files,
            self.job.folder,
            base_offset,
            index_interval_bytes=self.job.settings.index_interval_bytes,
            index_bytes_max=self.job.settings.segment_index_bytes,
            created_ms=self.job.now_ms,
            suffix=CLEANED,
        )
        self._segment.create()

    def write(self, batch: Batch, kept: Buffer) -> None:
        """Append `kept` to the new segment.  It is what stays of `batch`, the last one that `old_batches` has yielded."""
        segment = self._segment
        max_timestamp = read_header(kept).max_timestamp
        segment.index_batch(segment.size, len(kept), batch.last_offset, max_timestamp)
        segment.append(kept)
        aborted = self.aborted.transaction_of(batch) if batch.is_control else None
        if aborted:  # the segment that has the marker lists the transaction, for read_committed consumers
            segment.transactions.append(aborted)

    def close(self) -> None:
        self._files.close_all()


def _fits_into_indexes(group: list[Source], segment: Segment) -> bool:
    """Return whether `segment` can index all offsets of `group`.  An index stores the distance from the base offset."""
    return group[-1].end_offset - segment.base_offset <= RELATIVE_MAX
