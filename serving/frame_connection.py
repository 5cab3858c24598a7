"""A client's socket for large frames: each frame is read straight into the memory it will live in.

     0        4                     4+n
    +--------+---------------------+
    | n u32  | n bytes             |  ... `size_of_frame` reads the length, here Kafka's
    +--------+---------------------+

Small frames arrive together: they are cut from one shared buffer and copied out.  A frame that does not fit
into it gets a buffer of its own.  The kernel fills that buffer, so there are no pieces to join.  The buffer doubles as
bytes arrive, because a client must not get memory just by announcing a size.  A large frame is often followed by
another.  So only the next header is read after it, and the next body can go straight into its own buffer.

Servers with small requests use `Connection`.  For them `BufferedProtocol` saves nothing, and it is harder to follow.
"""

import asyncio
from sys import getrefcount
from typing import TYPE_CHECKING

from serving.connection import Limits, Link

if TYPE_CHECKING:
    from serving.open_connections import OpenConnections

SHARED_BYTES = 64 * 1024
FIRST_BYTES = 256 * 1024
"""The initial size of a large frame's buffer, at most."""
SPARE_BYTES = 1024 * 1024
"""The largest buffer that a connection keeps for its next frame."""


def _references_to_a_local() -> int:
    local = bytearray()
    return getrefcount(local)


NOBODY_ELSE = _references_to_a_local()
"""The `getrefcount` of a frame if nobody kept it or a view of it.  It differs between versions of Python."""

Frame = bytes | bytearray


class BadFrame(Exception):
    """Raised by `size_of_frame` for bytes that begin no frame; the connection is aborted with its text."""


class FrameConnection(Link, asyncio.BufferedProtocol):
    """The base for large frames.  Override `size_of_frame` and `frame_received`."""

    header_bytes = 4
    """The bytes at the start of a frame that are needed to know its size."""

    def __init__(self, connections: OpenConnections, limits: Limits | None = None) -> None:
        super().__init__(connections, limits)
        self._shared = bytearray(SHARED_BYTES)
        self._view = memoryview(self._shared)  # a slice of it copies nothing
        self._start = 0  # where the next frame starts in the shared buffer
        self._filled = 0  # where the received bytes end
        self._large: bytearray | None = None
        self._spare: bytearray | None = None  # the buffer of an earlier large frame
        self._large_filled = 0
        self._large_size = 0
        self._header_first = False  # the frame before was large

    def size_of_frame(self, header: bytes) -> int:
        """Return the size of the whole frame, header included.  Raises BadFrame."""
        return 4 + int.from_bytes(header, "big")

    def frame_received(self, frame: Frame) -> None:
        """Called with each whole frame, header included.  You may keep the frame."""

    def may_begin(self, size: int) -> bool:
        """Return whether a large frame may be read now.

        An override that returns False must hold the connection.  It is called again after `resume`.
        """
        return True

    def large_received(self) -> None:
        """Called after a large frame was received and handled."""

    @property
    def partly_received(self) -> int:
        """Bytes of a frame that is not whole yet."""
        return self._large_filled if self._large is not None else self._filled - self._start

    def get_buffer(self, sizehint: int) -> memoryview:
        if self._large is not None:
            return memoryview(self._large)[self._large_filled :]
        if self._header_first and self._filled < self.header_bytes:
            return self._view[self._filled : self.header_bytes]
        return self._view[self._filled :]

    def buffer_updated(self, size: int) -> None:
        if self._large is None:
            self._filled += size
        else:
            self._large_filled += size
            if self._large_filled == len(self._large) < self._large_size:
                self._grow()
        if self.held:
            self.read_ahead(size)
        else:
            self._work()
        self._make_room()

    def resumed(self) -> None:
        self._work()
        self._make_room()

    def _work(self) -> None:
        """Pass every complete frame to `frame_received`, until the connection is held or its turn is used."""
        now = self.loop.time()
        if self._large is not None:
            if self._large_filled < self._large_size:
                return
            frame = self._large
            self._large = None
            self.heard = True
            self.frame_received(frame)
            self._spare = frame if len(frame) <= SPARE_BYTES else None
            self._header_first = True
            self.large_received()
            now = self.count_work(now)

        # Cut frames from the shared buffer.  A frame that is too large for it gets a buffer of its own.
        header = self.header_bytes
        while not self.held and self._filled - self._start >= header:
            try:
                size = self.size_of_frame(self._view[self._start : self._start + header].tobytes())
            except BadFrame as error:
                self.abort(str(error))
                return
            assert size >= header, "a frame is at least its header"
            self.check_query_buffer(size)
            if self.closing:
                return
            end = self._start + size
            if end > self._filled:
                if size > SHARED_BYTES and self.may_begin(size):
                    self._begin_large(size)
                return
            whole = self._view[self._start : end].tobytes()
            self._start = end
            self._header_first = False
            self.heard = True
            self.frame_received(whole)
            now = self.count_work(now)

    def _end(self, error: Exception | None) -> None:
        """Free the buffers.  The connection is part of reference cycles, so it may wait long for the garbage collector."""
        super()._end(error)
        self._shared = bytearray()
        self._view = memoryview(b"")
        self._start = self._filled = 0
        self._large = self._spare = None

    def _process_backlog(self) -> None:
        while self.backlog and not self.held:
            buffer = self.get_buffer(-1)
            piece = self._from_backlog(len(buffer))
            buffer[: len(piece)] = piece
            del buffer  # a large frame's memory cannot be used again while there is a view of it
            self.buffer_updated(len(piece))

    def _begin_large(self, size: int) -> None:
        self._large_size = size
        self._large_filled = self._filled - self._start
        self._large = self._buffer(min(size, FIRST_BYTES))
        self._large[: self._large_filled] = self._view[self._start : self._filled]
        self._start = self._filled = 0

    def _buffer(self, size: int) -> bytearray:
        """Return a buffer of `size` bytes.

        The previous frame's buffer is reused if nobody kept it, because fresh memory costs a page fault for each 4 KiB.
        """
        spare = self._spare
        self._spare = None
        if spare is None or getrefcount(spare) > NOBODY_ELSE or len(spare) < size // 2:
            return bytearray(size)
        if len(spare) < size:
            spare.extend(bytes(size - len(spare)))
        elif len(spare) > size:
            del spare[size:]
        return spare

    def _grow(self) -> None:
        """Double the buffer, up to the frame's size.  This needs a copy, as the transport may still have a view of it."""
        assert self._large is not None
        grown = bytearray(min(2 * len(self._large), self._large_size))
        grown[: self._large_filled] = self._large
        self._large = grown

    def _has_room_for_input(self) -> bool:
        return super()._has_room_for_input() and len(self.get_buffer(0)) > 0

    def _make_room(self) -> None:
        """Make sure that `get_buffer` has free space to return, or else stop reading."""
        if self._large is not None:
            if self._large_filled == self._large_size:  # the frame is complete, but the connection is held
                self._stop_reading()
        elif self._start == self._filled:
            self._start = self._filled = 0
        elif self._filled == SHARED_BYTES and self._start:
            rest = self._filled - self._start
            self._shared[:rest] = self._shared[self._start : self._filled]
            self._start = 0
            self._filled = rest
        elif self._filled == SHARED_BYTES:
            self._stop_reading()
