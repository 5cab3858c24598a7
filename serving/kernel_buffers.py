"""The kernel's socket buffers.  A transport knows only its own buffer, and the kernel's may hold megabytes."""

import asyncio
import os
from contextlib import suppress

from serving.system import unsent_bytes

READ_BYTES = 256 * 1024


def plain_fd(transport: asyncio.Transport) -> int:
    """Return the file descriptor of a transport, or -1 if it uses TLS or has no socket."""
    bound = transport.get_extra_info("socket")
    if bound is None or transport.get_extra_info("sslcontext") is not None:
        return -1
    return int(bound.fileno())


def input_left_in(transport: asyncio.Transport) -> bytes:
    """Return the bytes that the kernel had received, but nobody had read, when the connection broke."""
    pieces = []
    with suppress(OSError, ValueError):
        while piece := os.read(plain_fd(transport), READ_BYTES):
            pieces.append(piece)
    return b"".join(pieces)


def output_left_in(transport: asyncio.Transport) -> int:
    """Return how many bytes the kernel has not sent yet, or 0 if the socket is closed or the kernel does not say."""
    with suppress(OSError, ValueError):
        sock = transport.get_extra_info("socket")
        if sock is not None and sock.fileno() >= 0:
            return unsent_bytes(sock)
    return 0
