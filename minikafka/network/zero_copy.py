"""Zero copy, the fast path of a consumer's fetch: the kernel sends the records from the page cache, with sendfile.

    a response    | header | records of partition 0 | header | records of partition 1 | ...
    system call     writev   sendfile                 writev   sendfile

The plain path writes the same bytes from a mapping of the file, which costs page faults and a copy.  It gets small views,
the rest of a view that was sent in part, and the records of a file that has been renamed.

Next: paced_connection.py keeps what the socket does not take.
"""

import asyncio
import os
from contextlib import suppress

from durable.mapped_file import MappedFile, mapping_of
from serving.kernel_buffers import plain_fd
from serving.reply_order import Piece, size_of
from serving.system import LINUX

SENDFILE_BYTES_MIN = 128 * 1024  # smaller pieces share one system call
PIECES_MAX = 1024  # in one writev


def send_directly(transport: asyncio.Transport, pieces: list[Piece], zero_copy: bool = True) -> list[Piece]:
    """Send `pieces` past the transport, until the socket is full or broken.  Return what is left."""
    if transport.is_closing() or transport.get_write_buffer_size():
        return pieces  # nothing may overtake the output that waits in the transport
    if (socket_fd := plain_fd(transport)) < 0:
        return pieces
    start = 0
    zero_copy = zero_copy and LINUX
    while start < len(pieces):
        end = start + 1
        end_max = min(start + PIECES_MAX, len(pieces))
        sent = 0

        # Send one piece straight from its file, or else all pieces up to the next file in one call.
        file = _file_of(pieces[start]) if zero_copy else None
        if file:
            with suppress(OSError):
                sent = file.send_to(socket_fd)
        if not sent:
            while end < end_max and not (zero_copy and _file_of(pieces[end])):
                end += 1
            with suppress(OSError):  # the transport waits for a full socket, and notices a broken one
                sent = os.writev(socket_fd, pieces[start:end])
        if sent < size_of(pieces[start:end]):
            return after(sent, pieces[start:])
        start = end
    return []


def after(size: int, pieces: list[Piece]) -> list[Piece]:
    """Return `pieces` without their first `size` bytes."""
    for index, piece in enumerate(pieces):
        if size < len(piece):
            return [memoryview(piece)[size:], *pieces[index + 1 :]]
        size -= len(piece)
    return []


def _file_of(piece: Piece) -> MappedFile | None:
    """Return the mapping of which `piece` is the whole view, if it is large enough."""
    file = mapping_of(piece) if len(piece) >= SENDFILE_BYTES_MIN else None
    return file if file and len(piece) == file.length else None
