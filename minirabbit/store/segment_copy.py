"""Compaction of the message log: copies what is alive in some neighbouring segments into one new file.

    segment 4   m1 .. m9 ..       \\
    segment 5   "m1 settled" m14   >   segment 5   m9 m14        replaces both
                                  /

The copy shows one moment: what was alive when it was begun.  What is settled while it is being made is noted in later
segments anyway.  `pieces` does the work in small steps, so that others get their turn.

A *row* says that a queue holds a message, and a *note* is about earlier messages (batch.py).  A message is alive while a
queue holds it, or while it is *pinned*: a dead letter shares its body.  segment.py explains the counts of a segment.
"""

from array import array
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress

from crc32c import crc32c

from durable.disk import Disk, File
from minirabbit.store.batch import (
    AGAIN,
    BODY_OF,
    FILE_HEADER,
    HEADER,
    PERSISTENT,
    ROW,
    SHARED,
    TRAILER,
    Batch,
    encode_batch,
    header_at,
)
from minirabbit.store.contents import Contents, read_table
from minirabbit.store.segment import Segment, Segments

NUMBERS_AT_ONCE = 10_000
BYTES_AT_ONCE = 64 * 1024
"""The bytes that are copied in one step."""

Deliveries = Mapping[int, Mapping[int, int]]


class SegmentCopy:
    """One file with what is alive in `group`, which are neighbours and finished.

    deliveries  queue -> number -> how often the message was delivered
    """

    def __init__(self, disk: Disk, segments: Segments, group: list[Segment], deliveries: Deliveries) -> None:
        self.group = group
        self.path = group[-1].path + ".new"
        self.contents = Contents(group[0].first)
        self.size = self.table_size = 0
        self._disk = disk
        self._segments = segments
        self._deliveries = deliveries
        self._checksum = 0
        self._owners: dict[int, int] = {}  # of all queues that the group names

        # The batch that is being collected.
        self._rows: list[bytes] = []
        self._data: list[bytes] = []
        self._data_bytes = 0
        self._first = group[0].first

        # What is alive in each segment at this moment.  The lists of settled messages only grow, so their lengths suffice.
        self._settled_before = [{queue: len(settled) for queue, settled in each.settled.items()} for each in group]
        self._emptied = [dict(each.emptied) for each in group]
        self._held = [frozenset(each.held) for each in group]
        self._pinned = [Counter(each.pinned) - Counter(each.released) for each in group]

        self.file: File = disk.open(self.path, "w")
        for each in group:
            each.remembers = True  # its lists of settled messages must stay until the copy ends

    def _append(self, data: bytes | bytearray) -> None:
        size = self.file.append(data)
        if size < len(data):
            raise OSError(f"{self.path} could not be written: the disk is full")
        self._checksum = crc32c(data, self._checksum)
        self.size += size

    def pieces(self) -> Iterator[None]:
        """Copy; the caller may do something else after each piece.  Raises OSError."""
        contents = self.contents
        self._append(FILE_HEADER)
        for index, segment in enumerate(self.group):
            # Collect the messages that were already settled when the copy began.
            gone: dict[int, set[int]] = {}
            for queue, count in self._settled_before[index].items():
                numbers = segment.settled[queue]
                found = gone.setdefault(queue, set())
                for start in range(0, count, NUMBERS_AT_ONCE):
                    found.update(numbers[start : min(count, start + NUMBERS_AT_ONCE)])
                    yield

            # Copy the notes that still matter, then the live messages.
            source = self._disk.open(segment.path)
            try:
                table_offset = self._copy_notes(segment, source)
                yield
                position = len(FILE_HEADER)
                copied = 0
                while position < table_offset:
                    size = header_at(source.pread(HEADER.size, position)).size
                    self._copy_messages(source.pread(size, position), index, gone)
                    position += size
                    copied += size
                    if copied >= BYTES_AT_ONCE:
                        copied = 0
                        yield
            finally:
                source.close()

        # The table of contents names the replaced segments, so that recovery can delete them after a crash.
        self._end_batch()
        last = self.group[-1]
        contents.end = last.end
        contents.owners = {queue: self._owners[queue] for queue, _ in contents.kept if queue in self._owners}
        contents.replaced = array("Q", (segment.serial for segment in self.group[:-1]))
        table = contents.table(last.last_batch, last.last_batch, self._checksum)
        self._append(table)
        self.table_size = len(table)

    def _copy_notes(self, segment: Segment, file: File) -> int:
        """Take the notes about messages in other segments that are still there.  Returns where the segment's table begins."""
        trailer = file.pread(TRAILER.size, segment.size - TRAILER.size)
        table_size: int = TRAILER.unpack(trailer)[0]
        offset = segment.size - TRAILER.size - table_size
        found = read_table(FILE_HEADER + file.pread(table_size + TRAILER.size, offset))  # it expects a whole file
        if found is None:
            raise OSError(f"{segment.path} has no table of contents any more")
        _, old, _ = found

        contents = self.contents
        contents.doubtful_below = old.doubtful_below
        contents.identity = old.identity or contents.identity
        self._owners.update(old.owners)

        # A note about the group's own messages is not needed: the copy leaves out those that are settled.
        for queue, numbers in old.settled.items():
            for other, part in self._segments.shares(numbers):
                if other not in self.group:
                    contents.settled.setdefault(queue, array("Q")).extend(part)
        if not segment.about.issubset(self.group):
            for queue, below in old.emptied.items():
                contents.emptied[queue] = max(below, contents.emptied.get(queue, 0))
        for queue, values in old.returned.items():
            latest_counts = self._deliveries.get(queue, {})
            for number, deliveries in zip(values[::2], values[1::2], strict=True):
                if latest_counts.get(number) == deliveries and number < self.group[0].first:
                    contents.returned.setdefault(queue, array("Q")).extend((number, deliveries))
        return offset

    def _copy_messages(self, source: bytes, index: int, gone: dict[int, set[int]]) -> None:
        """Take from one batch the messages that are alive.

        index  the index of the batch's segment in the group
        gone   queue -> the messages of that segment that it has settled
        """
        held = self._held[index]
        emptied = self._emptied[index]
        pinned = self._pinned[index]
        batch = Batch(0, HEADER.unpack_from(source))
        if not self._rows:
            self._first = batch.first
        offset = batch.data_offset
        offsets: dict[int, int] = {}  # message number -> where its data begins in `source`
        copied = set()
        for number, queue, head_size, body_size, expires_at_ms, priority, flags in batch.read_rows(memoryview(source)):
            data_size = head_size + (BODY_OF.size if flags & SHARED else body_size)
            if not flags & AGAIN:
                offsets[number] = offset
                offset += data_size

            # Skip a settled row, unless a dead letter still shares its body.
            alive = queue in held and number >= emptied.get(queue, 0) and number not in gone.get(queue, ())
            if not alive:
                if flags & AGAIN or number not in pinned:
                    continue
                queue = 0  # the row of no queue: only its body is needed

            # The first row that is kept carries the data, even if it was not the first row before.
            if number in copied:
                flags |= AGAIN
            else:
                flags &= ~AGAIN
                copied.add(number)
                start = offsets[number]
                data = source[start : start + data_size]
                self._data.append(data)
                self._data_bytes += len(data)
                self.contents.messages += 1
                if flags & SHARED:
                    self.contents.bodies.extend((number, *BODY_OF.unpack_from(source, start + head_size)))
            self._rows.append(ROW.pack(number, queue, head_size, body_size, expires_at_ms, priority, flags))

            # Only persistent messages enter the table of contents.
            if queue and flags & PERSISTENT:
                self.contents.add_kept(queue, priority, array("Q", (number, body_size)))
                if deliveries := self._deliveries.get(queue, {}).get(number):
                    self.contents.returned.setdefault(queue, array("Q")).extend((number, deliveries))
        if self._data_bytes >= BYTES_AT_ONCE:
            self._end_batch()

    def _end_batch(self) -> None:
        """Write the rows that were collected as one batch."""
        if self._rows:
            if self.size >= self.contents.indexed:
                self.contents.add_to_index(self._first, self.size)
            last = self.group[-1].last_batch  # all batches of the copy have this number
            self._append(
                encode_batch(last, durable=last, first=self._first, rows=self._rows, notes=[], data=self._data)
            )
            self._rows = []
            self._data = []
            self._data_bytes = 0

    def abandon(self) -> None:
        """Delete a cancelled or failed copy; the segments stay as they are."""
        self.file.close()
        with suppress(OSError):
            self._disk.unlink(self.path)
        for segment in self.group:
            segment.forget_settled()

    def install(self) -> Segment:
        """Merge the group's counts into its last segment, whose file the copy has replaced.  Return that segment."""
        self.file.close()
        last = self.group[-1]

        # Add up the segments.  What was settled before the copy began is not in the new file, and can be forgotten.
        about: set[Segment] = set()
        held: Counter[int] = Counter()
        settled: dict[int, array[int]] = {}
        emptied: dict[int, int] = {}
        pinned: Counter[int] = Counter()
        letters = array("Q")
        letter_queues = array("I")
        bodies = array("Q")
        for segment, before in zip(self.group, self._settled_before, strict=True):
            about.update(segment.about)
            held.update(segment.held)
            for queue, numbers in segment.settled.items():
                settled_since = numbers[before.get(queue, 0) :]
                settled.setdefault(queue, array("Q")).extend(settled_since)
            for queue, below in segment.emptied.items():
                emptied[queue] = max(below, emptied.get(queue, 0))
            pinned.update(Counter(segment.pinned) - Counter(segment.released))
            letters += segment.letters
            letter_queues += segment.letter_queues
            bodies += segment.bodies

        last.first = self.group[0].first
        last.alive = sum(segment.alive for segment in self.group)
        last.touched_by = max(segment.touched_by for segment in self.group)
        last.about = about.difference(self.group)
        last.held = dict(held)
        last.settled = {queue: numbers for queue, numbers in settled.items() if queue in held and numbers}
        last.emptied = {queue: below for queue, below in emptied.items() if queue in held}
        last.pinned = array("Q", pinned.elements())
        last.released = array("Q")
        last.letters = letters
        last.letter_queues = letter_queues
        last.bodies = bodies
        last.index = self.contents.index
        last.messages = self.contents.messages
        last.size = self.size
        last.fixed = self.table_size
        last.remembers = False
        return last
