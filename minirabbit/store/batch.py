r"""The bytes of the message log, version 1: a file is a sequence of batches, and a batch is what happened in one turn.

    file      "minirabbit log 1\n"  batch  batch  batch ...

     0       4        8        16      24        32      40     44           48
    +-------+--------+--------+-------+---------+-------+------+------------+------+-------+------+
    | magic | crc32c | length | batch | durable | first | rows | notes_size | rows | notes | data |     little-endian
    +-------+--------+--------+-------+---------+-------+------+------------+------+-------+------+

    crc32c       of everything after it, so the table of sizes (`rows`) and the data are whole together or not at all
    length       of the whole batch
    batch        its number; numbers grow, and some are left out
    durable      the last batch that was known to be durable when this one was written.  This is how recovery tells a torn
                 tail from corruption: a crash cannot have broken a batch up to that number.
    first        the number that the next new message was to get before this batch

A row says that a queue holds a message.  The data of the message is stored once, for the first of its rows:

    number u64 | queue u32 | head u32 | body u32 | expires_at_ms u64 | priority u8 | flags u8

    data         address, content header, body: `head` bytes are the first two, `body` bytes the third
    SHARED       the body is that of an earlier message, and 8 bytes with the number of that one replace it
    AGAIN        one more queue holds the message of an earlier row: no data
    queue 0      no queue holds the message, but others share its body

A note is about messages that were written before, or about the segment itself:

    kind u8 | priority u8 | 0 u16 | queue u32 | count u32 | count values of u64

The last batch of a finished segment is its table of contents: only notes, which repeat what all rows and notes before it
say, in long arrays.  A start reads these and looks at no message.  After it, the last 8 bytes of the file are its length.

A later version of the format gets a new first line, and reads this one.  The file GUARD (segment.py) has taken the number 2.
"""

from array import array
from collections.abc import Iterable, Iterator
from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

FILE_HEADER: Final = b"minirabbit log 1\n"
MAGIC: Final = b"\xb1mrl"
HEADER: Final = Struct("<4sIQQQQII")
CHECKSUM: Final = Struct("<I")
CHECKSUM_AT: Final = 4
CHECKED_FROM: Final = 8  # the checksum covers everything from here on
ROW: Final = Struct("<QIIIQBB")
NOTE: Final = Struct("<BBHII")
VALUE_BYTES: Final = 8  # of each value of a note
BODY_OF: Final = Struct("<Q")
TRAILER: Final = Struct("<Q")

# The flags of a row.
PERSISTENT: Final = 1
DEAD_LETTER: Final = 2
SHARED: Final = 4
AGAIN: Final = 8

# The kinds of notes.
SETTLED: Final = 1
"""The queue no longer holds these messages: number, number, ..."""
RETURNED: Final = 2
"""Messages that came back to the queue: number, how often it was delivered by then, ..."""
DOUBTFUL: Final = 3
"""Messages below this number may have been delivered without a note.  Written when a segment or the server starts."""
CLEAN: Final = 4
"""The server stops, and everything is durable.  Only true if no batch follows."""

EMPTIED: Final = 5
"""The queue holds no message with a number below this one.  So a purge of millions takes 8 bytes."""

OWNER: Final = 6
"""Which queue has this number: a hash of its virtual host and its name.  Written with the queue's first persistent message
in each segment.  A number can be given out again, so a start compares this with the definitions.
"""

IDENTITY: Final = 7
"""The identity of the data folder (stamps.py).  Written once in each segment, so that one from another server is noticed."""

KEPT: Final = 10
"""Table of contents: the queue got these persistent messages with this priority: number, bytes of its body, ..."""
BODIES: Final = 11
"""Table of contents: messages that share a body: number, number of the message that has the body, ..."""
INDEX: Final = 12
"""Table of contents: where some batches begin: `first` of the batch, its offset in the file, ..."""
SPAN: Final = 13
"""Table of contents: the segment's first message number, the first number after the segment, how many messages it
contains, and the crc32c of the file up to the table.
"""
REPLACED: Final = 14
"""Table of contents: the numbers of segments whose messages were copied here.  If such a file is still there, it can go."""

EMPTY_HEADER = bytes(HEADER.size)

Row = tuple[int, int, int, int, int, int, int]
"""The fields of a row, as drawn above: number, queue, head, body, expires_at_ms, priority, flags."""


class Header(NamedTuple):
    """The fields of HEADER, as drawn above."""

    magic: bytes
    checksum: int
    size: int
    number: int
    durable: int
    first: int
    rows: int
    notes_size: int


def header_at(buffer: bytes | memoryview, offset: int = 0) -> Header:
    """Return the header of the batch that begins at this offset, without checking it."""
    return Header(*HEADER.unpack_from(buffer, offset))


def encode_batch(
    number: int, durable: int, first: int, rows: list[bytes], notes: list[bytes], data: Iterable[bytes]
) -> bytearray:
    """Return one batch as it is stored: a header with a checksum, then the rows, the notes and the messages' data."""
    whole = bytearray().join((EMPTY_HEADER, *rows, *notes, *data))
    notes_size = sum(map(len, notes)) if notes else 0

    # The checksum covers the rest of the header too, so it is 0 at first, and is filled in last.
    HEADER.pack_into(whole, 0, MAGIC, 0, len(whole), number, durable, first, len(rows), notes_size)
    checksum = crc32c(memoryview(whole)[CHECKED_FROM:])
    CHECKSUM.pack_into(whole, CHECKSUM_AT, checksum)
    return whole


def encode_note(kind: int, values: array[int], queue: int = 0, priority: int = 0) -> bytes:
    """Return the bytes of one note."""
    return NOTE.pack(kind, priority, 0, queue, len(values)) + values.tobytes()


class Batch:
    """The header of a batch that was found in a file.

    offset, notes_offset, data_offset   the offsets of the batch, its notes and its data in the buffer that it was read from
    size                                its length
    """

    __slots__ = ("data_offset", "durable", "first", "notes_offset", "notes_size", "number", "offset", "rows", "size")

    def __init__(self, offset: int, header: tuple[bytes, int, int, int, int, int, int, int]) -> None:
        """Take the fields in the order of `Header`.  A plain tuple is faster, and a start may read very many."""
        self.offset = offset
        _, _, self.size, self.number, self.durable, self.first, self.rows, self.notes_size = header
        self.notes_offset = offset + HEADER.size + self.rows * ROW.size
        self.data_offset = self.notes_offset + self.notes_size

    def read_rows(self, buffer: memoryview) -> Iterator[Row]:
        """Return the rows of the batch."""
        return ROW.iter_unpack(buffer[self.offset + HEADER.size : self.notes_offset])

    def read_notes(self, buffer: memoryview) -> Iterator[tuple[int, int, int, array[int]]]:
        """Yield each note of the batch: its kind, queue, priority and values."""
        offset = self.notes_offset
        end = self.data_offset
        while offset < end:
            kind, priority, _, queue, count = NOTE.unpack_from(buffer, offset)
            values_start = offset + NOTE.size
            offset = values_start + count * VALUE_BYTES
            values = array("Q")
            values.frombytes(buffer[values_start:offset])
            yield kind, queue, priority, values


def batch_at(buffer: memoryview, offset: int) -> Batch | None:
    """Return the batch that begins at this offset, or None if it is incomplete or corrupt."""
    bytes_left = len(buffer) - offset
    if bytes_left < HEADER.size:
        return None
    header = HEADER.unpack_from(buffer, offset)
    magic, checksum, size = header[:3]
    if magic != MAGIC or not HEADER.size <= size <= bytes_left:
        return None
    if crc32c(buffer[offset + CHECKED_FROM : offset + size]) != checksum:
        return None
    return Batch(offset, header)


def whole_batches(buffer: memoryview, offset: int) -> Iterator[Batch]:
    """Yield the batches from this offset on, up to the first that is incomplete or corrupt."""
    while (batch := batch_at(buffer, offset)) is not None:
        yield batch
        offset += batch.size


def guaranteed_behind(content: bytes, offset: int, after: int) -> int:
    """Search for intact batches after a corrupt part; return the last batch that they declare durable, or 0.

    after  the number of the last batch before the corrupt part; the batches found must have higher numbers
    """
    last_durable = 0
    buffer = memoryview(content)
    offset = content.find(MAGIC, offset)
    while offset >= 0:
        step = 1
        if len(content) - offset >= HEADER.size:
            # A message's body may contain MAGIC too.  The checksum decides, but only for a header that could matter.
            header = header_at(content, offset)
            could_matter = header.number > after and last_durable < header.durable < header.number
            if could_matter and batch_at(buffer, offset) is not None:
                last_durable = header.durable
                step = header.size
        offset = content.find(MAGIC, offset + step)
    return last_durable
