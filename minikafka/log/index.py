"""The two sparse indexes of a segment, which lead from an offset or a time to a position near it.

    .index      int32 last offset of a batch, int32 position of that batch in the .log      8 bytes
    .timeindex  int64 largest timestamp so far, int32 last offset of the batch with it     12 bytes

Offsets are relative to the segment's base offset.  The first batch after every `index.interval.bytes` (4 KiB) of log
gets an entry.  A lookup finds the nearest entry at or below its target by binary search, then reads batch headers from
there.

Entries ascend, so the file is a sorted array and needs no other structure.  The entries of the active segment stay in
memory (2 MiB for a full gigabyte) until a roll or close.  So a produce needs only one system call, and a killed broker
rebuilds these entries anyway.  Kafka maps a preallocated file instead, so its tools see a file padded with zeros.

Source: Kafka's `OffsetIndex.java`, `TimeIndex.java`.  Next: segment.py.
"""

import errno
import os
from collections.abc import Callable, Iterator
from struct import Struct

from durable.disk import Disk, DiskError
from durable.replace_file import replace_file

OFFSET_ENTRY = Struct(">ii")
TIME_ENTRY = Struct(">qi")
KEY = 0  # the column of an entry's offset in .index, and of its timestamp in .timeindex
VALUE = 1  # the column of its position in .index, and of its offset in .timeindex


class BadIndex(ValueError):
    """An index file has impossible content and must be rebuilt from the log."""


class SparseIndex:
    """The base of both indexes: an array of entries, and the file that holds them."""

    ENTRY: Struct

    def __init__(self, disk: Disk, path: str, base_offset: int) -> None:
        self._disk = disk
        self.path = path
        self.base_offset = base_offset
        self._growing: bytearray | None = None  # None if the entries are only in the file
        self._written = 0  # how many bytes of `_growing` are in the file; -1 if the file must be rewritten

    def entries(self) -> bytearray | memoryview:
        """Return all entries, packed.  The result may be a view of the file, so the caller must not keep it."""
        if self._growing is not None:
            return self._growing
        size = self._disk.size(self.path)
        return self._disk.view(self.path, 0, size - size % self.ENTRY.size)

    def __len__(self) -> int:
        return len(self.entries()) // self.ENTRY.size

    def __iter__(self) -> Iterator[tuple[int, int]]:
        """Yield the entries as they are stored, with relative offsets."""
        yield from self.ENTRY.iter_unpack(bytes(self.entries()))

    def last(self) -> tuple[int, int] | None:
        """Return the last entry as it is stored, or None if the index is empty."""
        entries = self.entries()
        return self.ENTRY.unpack_from(entries, len(entries) - self.ENTRY.size) if entries else None

    # -- growing ------------------------------------------------------------------------------------------------

    def start_afresh(self) -> None:
        """Forget all entries, so that they can be rebuilt from the log."""
        self._growing = bytearray()
        self._written = -1

    def resume(self) -> None:
        """Load the entries into memory, because the segment becomes active again."""
        if self._growing is None:
            self._growing = bytearray(self.entries())
            self._written = len(self._growing)

    def write(self) -> bool:
        """Write the entries to the file without a sync.  Return whether it was out of date.  Raises OSError."""
        entries = self._growing
        if entries is None or (self._written == len(entries) and self._disk.exists(self.path)):
            return False
        file = self._disk.open(self.path, "a" if self._written > 0 else "w")
        try:
            start = max(self._written, 0)
            self._written = -1  # stays -1 if the write fails
            if start < len(entries):
                rest = bytes(entries[start:])
                if file.append(rest) < len(rest):
                    raise DiskError(errno.ENOSPC, os.strerror(errno.ENOSPC), self.path)
            self._written = len(entries)
        finally:
            file.close()
        return True

    def finish(self, durably: bool = False) -> None:
        """Write all entries of a full segment to the file, and free their memory.  Raises OSError.

        durably  replace the file atomically and durably, because the old file counts as durable
        """
        if durably and self._growing is not None:
            replace_file(self._disk, self.path, bytes(self._growing))
        else:
            self.write()
        self._growing = None

    def _truncate_entries(self, count: int) -> None:
        """Keep only the first `count` entries."""
        if count < len(self):
            self.resume()
            assert self._growing is not None
            del self._growing[count * self.ENTRY.size :]
            self._written = -1

    def _entries_below(self, column: int, limit: int) -> tuple[int, tuple[int, int] | None]:
        """Return how many entries have at most `limit` in the ascending `column`, and the last such entry."""
        entries = self.entries()
        size = self.ENTRY.size
        unpack = self.ENTRY.unpack_from
        low = 0
        high = len(entries) // size
        while low < high:
            middle = (low + high) // 2
            if unpack(entries, middle * size)[column] <= limit:
                low = middle + 1
            else:
                high = middle
        last = unpack(entries, (low - 1) * size) if low else None
        return low, last

    def _check(self, rises: Callable[[tuple[int, int], tuple[int, int]], bool]) -> None:
        """Raise BadIndex if one of the last two entries has a negative value, or if `rises` refuses their order."""
        entries = self.entries()
        size = self.ENTRY.size
        start = max(0, len(entries) - 2 * size)
        last_two = [self.ENTRY.unpack_from(entries, at) for at in range(start, len(entries), size)]
        is_negative = any(value < 0 for _, value in last_two)
        is_out_of_order = len(last_two) == 2 and not rises(*last_two)
        if is_negative or is_out_of_order:
            raise BadIndex(f"{self.path} ends in the entries {last_two}")


class OffsetIndex(SparseIndex):
    """`.index`: the position of a batch at or before an offset."""

    ENTRY = OFFSET_ENTRY

    def append(self, offset: int, position: int) -> None:
        """Add an entry for the batch that ends with `offset`, and begins at `position` of the .log."""
        assert self._growing is not None
        self._growing += OFFSET_ENTRY.pack(offset - self.base_offset, position)

    def lookup(self, offset: int) -> int:
        """Return the position of the last indexed batch that ends at or before `offset`, or 0 if there is none."""
        _, entry = self._entries_below(KEY, offset - self.base_offset)
        return entry[VALUE] if entry else 0

    def batch_at(self, position: int) -> int:
        """Return the position of the last indexed batch that begins at or before `position`, or 0 if there is none."""
        _, entry = self._entries_below(VALUE, position)
        return entry[VALUE] if entry else 0

    def truncate_to(self, offset: int) -> None:
        """Drop the entries of `offset` and above."""
        count, _ = self._entries_below(KEY, offset - self.base_offset - 1)
        self._truncate_entries(count)

    def check(self, log_size: int) -> None:
        """Raise BadIndex if the last entries do not ascend, or point beyond the log's end."""
        self._check(lambda before, after: before[KEY] < after[KEY] and before[VALUE] < after[VALUE])
        if last := self.last():
            relative_offset, position = last
            if position >= log_size or relative_offset < 0:
                raise BadIndex(f"{self.path} points to {position} in a log of {log_size} bytes")


class TimeIndex(SparseIndex):
    """`.timeindex`: an offset before which all records are older than a timestamp."""

    ENTRY = TIME_ENTRY

    def append(self, timestamp_ms: int, offset: int) -> None:
        """Add an entry, if its timestamp is above that of the last entry."""
        assert self._growing is not None
        last = self.last()
        newest_ms = last[KEY] if last else -1
        if timestamp_ms > newest_ms:
            self._growing += TIME_ENTRY.pack(timestamp_ms, offset - self.base_offset)

    def lookup(self, timestamp_ms: int) -> int:
        """Return an offset before which all records are older than `timestamp_ms`; at least the base offset."""
        _, entry = self._entries_below(KEY, timestamp_ms - 1)
        relative_offset = entry[VALUE] if entry else 0
        return self.base_offset + relative_offset

    def truncate_to(self, offset: int) -> None:
        """Drop the entries of `offset` and above."""
        count, _ = self._entries_below(VALUE, offset - self.base_offset - 1)
        self._truncate_entries(count)

    def check(self) -> None:
        """Raise BadIndex if the last entries do not ascend."""
        self._check(lambda before, after: before[KEY] < after[KEY] and before[VALUE] <= after[VALUE])
