"""Zero copy, the fast path of a consumer's fetch: the kernel sends the records from the page cache, with sendfile.

    a response    | header | records of partition 0 | header | records of partition 1 | ...
    system call     write    sendfile                 write    sendfile

The plain path writes the same bytes from a mapping of the file, which costs page faults and a copy.  It gets whatever the
socket does not take at once, and everything under TLS, since the records must be encrypted then.
"""

import asyncio
import os
from contextlib import suppress

from durable.mapped_file import MappedFile
from serving.kernel_buffers import plain_fd
from serving.reply_order import Piece
from serving.system import LINUX

SENDFILE_BYTES_MIN = 128 * 1024  # smaller pieces share one system call


def send_directly(transport: asyncio.Transport, pieces: list[Piece]) -> list[Piece]:
    """Send `pieces` up to the last large view of a file, or until the socket is full.  Return what is left."""
    files = {index: file for index, piece in enumerate(pieces) if (file := _file_of(piece))}
    if not (files and LINUX) or transport.is_closing() or transport.get_write_buffer_size():
        return pieces  # nothing may overtake the output that waits in the transport
    if (socket_fd := plain_fd(transport)) < 0:
        return pieces
    start = 0
    for index, file in files.items():
        header, sent = b"".join(pieces[start:index]), 0
        with suppress(OSError):  # the plain path waits for a full socket, and notices a broken one
            sent = os.write(socket_fd, header)
            if sent == len(header):
                sent += file.send_to(socket_fd)
        if sent < len(header):
            return [header[sent:], *pieces[index:]]
        start = index + 1
        if unsent := pieces[index][sent - len(header) :]:
            return [unsent, *pieces[start:]]
    return pieces[start:]


def _file_of(piece: Piece) -> MappedFile | None:
    """Return the mapping of which `piece` is the whole view, if it is large enough."""
    if len(piece) >= SENDFILE_BYTES_MIN and isinstance(piece, memoryview) and isinstance(piece.obj, MappedFile):
        return piece.obj if len(piece) == piece.obj.length else None
    return None
