"""Outgoing connections that keep no server from its port.

The kernel gives an outgoing socket any free ephemeral port, which may be that of a server that is down.  That server can
then restart only if this socket has SO_REUSEADDR too.  This holds even for a minute after the socket was closed.

A node that keeps dialling a dead peer on its own machine gets that very port at last.  TCP then connects the socket to
itself, and the node would take its own requests for the peer's replies.

With TLS, a handshake with itself fails before the option is set.  uvloop, on which the servers run, then frees the port at
once.  asyncio's own loop keeps it for that minute.

Source: RFC 9293, 3.5 (simultaneous open).
"""

import asyncio
import errno
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Any, cast


async def connect_to_address[AnyProtocol: asyncio.BaseProtocol](
    make: Callable[[], AnyProtocol], address: str, port: int, **options: Any
) -> tuple[asyncio.Transport, AnyProtocol]:
    """Connect as the event loop's `create_connection` does, but never a socket to itself.  Raises OSError."""
    loop = asyncio.get_running_loop()
    transport, check = await loop.create_connection(lambda: _PortCheck(make()), address, port, **options)
    if check.is_self_connection:
        raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
    return transport, cast(AnyProtocol, check.protocol)


class _PortCheck(asyncio.Protocol):
    """Sets the socket's option and compares its two ends, before `protocol` can use or close the connection."""

    def __init__(self, protocol: asyncio.BaseProtocol) -> None:
        self.protocol = protocol
        self.is_self_connection = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        with suppress(OSError):  # the peer may have reset the connection already
            transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.is_self_connection = transport.get_extra_info("sockname") == transport.get_extra_info("peername")
        if self.is_self_connection:
            transport.close()
        else:
            transport.set_protocol(self.protocol)
            self.protocol.connection_made(transport)
