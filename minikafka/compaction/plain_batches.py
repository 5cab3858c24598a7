"""The fast path of a cleaning: it finds what stays of a batch without decoding its records a second time.

A batch is *plain* if each of its offsets has a record with a key and a value.  A record of such a batch stays if its
offset is the newest of some key.  So the copy needs only the positions of the records, which the first pass has seen.

The result is that of `CompactionRule.records_that_stay` in rule.py, which handles all other batches.
With `mini.fast.paths=false`, it handles the plain ones too.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable

from minikafka.compaction.batches import Span
from minikafka.records.batch import Batch

BATCH_ENTRY_BYTES = 140
"""About what a batch costs in a dict, beside the positions of its records."""


class PlainBatches:
    """The positions of the records in plain batches, as far as `bytes_max` of memory holds them."""

    def __init__(self, bytes_max: int) -> None:
        self._positions: dict[int, array[int]] = {}  # base offset -> where each record begins, and where the last ends
        self._free_bytes = bytes_max
        self._newest_offsets: list[int] = []  # sorted

    def remember(self, batch: Batch, offsets: tuple[int, ...], starts: tuple[int, ...], end: int) -> None:
        """Remember where the records of a batch without tombstones begin, if it is plain and there is room."""
        # The lengths are compared first, because the range may be huge.
        is_whole = len(offsets) == batch.record_count == batch.last_offset_delta + 1
        is_plain = is_whole and offsets == tuple(range(batch.base_offset, batch.last_offset + 1))
        if is_plain and self._free_bytes > 0:
            positions = array("I", (*starts, end))
            self._positions[batch.base_offset] = positions
            self._free_bytes -= BATCH_ENTRY_BYTES + len(positions) * positions.itemsize

    def set_newest_offsets(self, offsets: Iterable[int]) -> None:
        """Take the result of the first pass: the newest offset of each key."""
        self._newest_offsets = sorted(offsets)

    def records_that_stay(self, batch: Batch) -> list[Span] | None:
        """Return the spans of the records that are the newest of their keys, or None if the batch is not remembered."""
        base_offset = batch.base_offset
        positions = self._positions.get(base_offset)
        if positions is None:
            return None
        first = bisect_left(self._newest_offsets, base_offset)
        end = bisect_right(self._newest_offsets, batch.last_offset)
        # An offset can occur twice if a faulty producer has numbered a record beyond its own batch.
        offsets = dict.fromkeys(self._newest_offsets[first:end])
        return [(positions[offset - base_offset], positions[offset - base_offset + 1]) for offset in offsets]
