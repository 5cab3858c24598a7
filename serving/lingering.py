"""A lingering close: the socket stays open until its output has reached the peer.

Output that the kernel has taken is not delivered yet.  If the peer sends anything to a closed socket, the kernel answers
with a reset, and throws the rest of the output away.  So a server that stops goes on reading, and discards what it reads.

Source: RFC 9112 §9.6, "Tear-down".  `OpenConnections.stop` bounds the wait.
"""

import asyncio
from contextlib import suppress

from serving.kernel_buffers import output_left_in

LOOK_SECONDS = 0.01
QUIET_SECONDS = 1.0
"""A peer that still sends would fail on the reset before it has read all.  It must close first, or be silent for so long."""


def close_when_delivered(transport: asyncio.Transport) -> None:
    """Close `transport` now if all its output has left, and otherwise when it has."""
    if transport.is_closing():
        return
    if not _has_output(transport):
        transport.close()
    else:
        transport.set_protocol(_Lingering(transport))
        transport.resume_reading()


def _has_output(transport: asyncio.Transport) -> bool:
    return bool(transport.get_write_buffer_size() or output_left_in(transport))


class _Lingering(asyncio.Protocol):
    """Takes the place of a connection's protocol, which is told only of the end."""

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self._former = transport.get_protocol()
        self._loop = asyncio.get_running_loop()
        self._quiet_at = 0.0
        self._timer = self._loop.call_later(LOOK_SECONDS, self._close_if_delivered)
        if transport.can_write_eof():
            with suppress(OSError):
                transport.write_eof()

    def data_received(self, data: bytes) -> None:
        self._quiet_at = self._loop.time() + QUIET_SECONDS

    def _close_if_delivered(self) -> None:
        if _has_output(self._transport) or self._loop.time() < self._quiet_at:
            self._timer = self._loop.call_later(LOOK_SECONDS, self._close_if_delivered)
        elif not self._transport.is_closing():
            self._transport.close()

    def connection_lost(self, error: Exception | None) -> None:
        self._timer.cancel()
        self._former.connection_lost(error)
