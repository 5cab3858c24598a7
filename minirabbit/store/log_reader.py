"""Finding a message in the log by its number.

    number 4711  ->  the segment with that number          a search among the segments
                 ->  an indexed batch at or before it      a search in the segment's index, one entry for 4 KB
                 ->  the batch with it                     a walk over the headers of a few batches
                 ->  its row, and its data

Queues read their messages in order and some hundreds at a time, and neighbours in a queue are mostly neighbours in the log.
So the reader stays where it was: the next message is usually in the same batch or the next one, and in bytes that were read
already.

Nothing is checked here: the start has compared every checksum.
"""

from durable.disk import Disk, File
from minirabbit.message import Message
from minirabbit.store.batch import AGAIN, BODY_OF, DEAD_LETTER, HEADER, PERSISTENT, ROW, SHARED
from minirabbit.store.segment import Segment, Segments

READ_AHEAD = 64 * 1024

Location = tuple[int, int, int, int]
"""Where the data of a message begin in the file, the bytes of address and header, those of the body, and the flags."""


class LogReader:
    """Reads messages from the segments; remembers the batch that it read last."""

    def __init__(self, disk: Disk, segments: Segments) -> None:
        self._disk = disk
        self._segments = segments
        self._bodies: LogReader | None = None  # reads the bodies that dead letters share
        self._file: File | None = None  # of the segment that was read last
        self.forget()

    def forget(self) -> None:
        """Close the file: it was replaced, or nothing will be read any more."""
        if self._bodies is not None:
            self._bodies.forget()
        if self._file is not None:
            self._file.close()
            self._file = None
        self._segment: Segment | None = None
        self._buffer = b""  # the bytes of the file that were read last
        self._buffer_offset = 0  # where they begin in the file
        self._first = 0  # the lowest number that the open batch may have
        self._next_offset = 0  # where the batch begins that follows it
        self._locations: dict[int, Location] = {}  # number -> where it is, of the messages in the open batch
        self._expiries: dict[tuple[int, int], int] = {}  # (number, queue) -> expires_at_ms

    def read(self, number: int, queue: int) -> tuple[Message, int]:
        """The message as that queue holds it, and when it expires there.  Raises LookupError if the log does not have it."""
        if (number, queue) not in self._expiries:
            self._find(number)
            if (number, queue) not in self._expiries:
                raise LookupError(f"queue {queue} does not hold message {number} of the log")
        expires_at_ms = self._expiries[number, queue]

        offset, head_size, body_size, flags = self._locations[number]
        if flags & SHARED:
            data = self._read_bytes(offset, head_size + BODY_OF.size)
            (body_of,) = BODY_OF.unpack_from(data, head_size)
            body = self._read_body(body_of)
        elif body_size > READ_AHEAD:  # a large body is read by itself, so that it need not be copied out of the buffer
            data = self._read_bytes(offset, head_size)
            body_of = 0
            body = self._read_bytes(offset + head_size, body_size)
        else:
            data = self._read_bytes(offset, head_size + body_size)
            body_of = 0
            body = data[head_size:]

        # The address is two short strings, the exchange and the routing key.  Each has its length in its first byte.
        key_at = 1 + data[0]
        header_at = key_at + 1 + data[key_at]
        message = Message(data[:header_at], data[header_at:head_size], body, bool(flags & PERSISTENT))
        message.number = number
        message.body_of = body_of
        message.dead_letter = bool(flags & DEAD_LETTER)
        return message, expires_at_ms

    def _read_body(self, number: int) -> bytes:
        """The body of a message that other messages share."""
        if self._bodies is None:
            self._bodies = LogReader(self._disk, self._segments)
        return self._bodies.body(number)

    def body(self, number: int) -> bytes:
        """The body of a message, whoever holds it."""
        if number not in self._locations:
            self._find(number)
        offset, head_size, body_size, _ = self._locations[number]
        return self._read_bytes(offset + head_size, body_size)

    # -- batches ------------------------------------------------------------------------------------------------------

    def _find(self, number: int) -> None:
        """Open the batch that contains the message."""
        segment = self._segments.of(number)
        offset = segment.offset_before(number)
        if segment is not self._segment:
            self.forget()
            self._file = self._disk.open(segment.path)
            self._segment = segment
        elif number >= self._first:
            offset = max(offset, self._next_offset)  # not in the open batch, so after it
        while offset < segment.size:
            _, _, size, _, _, first, rows, notes_size = HEADER.unpack(self._read_bytes(offset, HEADER.size))
            if first > number:
                break
            self._open(offset + HEADER.size, rows, notes_size)
            self._first = first
            offset += size
            self._next_offset = offset
            if number in self._locations:
                return
        raise LookupError(f"the message log does not have message {number} any more")

    def _open(self, offset: int, rows: int, notes_size: int) -> None:
        """Take the rows of a batch, which begin at this offset of the file."""
        self._locations = locations = {}
        self._expiries = expiries = {}
        data_offset = offset + rows * ROW.size + notes_size
        encoded_rows = self._read_bytes(offset, rows * ROW.size)
        for number, queue, head_size, body_size, expires_at_ms, _, flags in ROW.iter_unpack(encoded_rows):
            expiries[number, queue] = expires_at_ms
            if not flags & AGAIN:
                locations[number] = data_offset, head_size, body_size, flags
                data_offset += head_size + (BODY_OF.size if flags & SHARED else body_size)

    def _read_bytes(self, offset: int, size: int) -> bytes:
        """Return bytes of the open segment.  A read from the file also fills the buffer with what follows."""
        start = offset - self._buffer_offset
        if start < 0 or start + size > len(self._buffer):
            assert self._file is not None
            self._buffer = self._file.pread(max(size, READ_AHEAD), offset)
            self._buffer_offset = offset
            start = 0
        return self._buffer[start : start + size]
