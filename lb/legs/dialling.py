"""Opening a connection to a backend.  Requests, tunnels and health checks all do it here.

    TCP or a Unix socket ──▶ PROXY header ──▶ TLS handshake ──▶ the stream itself
                             if send_proxy    if tls

TLS is a layer between the socket and its user.  The socket takes the layer for its protocol, and the user takes it for its
transport, so the user needs no code for TLS.  wire/tls.py says why asyncio's own layer is not used.
"""

import asyncio
import ssl
from collections.abc import Iterable
from typing import cast

from serving.resolver import create_connection

from ..config.pools import BackendTls
from ..config.values import Address, UnixAddress
from ..wire.tls import Tls

LEFT_TO_THE_SOCKET = (
    "abort", "can_write_eof", "get_extra_info", "get_write_buffer_size", "is_closing", "pause_reading", "resume_reading",
    "set_write_buffer_limits", "get_protocol", "set_protocol",
)  # fmt: skip
"""The methods of a transport that TLS does not change."""


async def dial(user: asyncio.Protocol, address: Address, preface: bytes, tls: BackendTls | None) -> asyncio.Transport:
    """Connect `user` to `address`, and return its transport.  `preface` is sent first, outside TLS.  Raises OSError."""
    loop = asyncio.get_running_loop()
    layer = None
    if tls is not None:
        assert tls.context is not None
        server_name = tls.server_name or address.host_name
        layer = TlsLayer(user, Tls(tls.context, server_name.rstrip(".")))

    if isinstance(address, UnixAddress):
        transport, _ = await loop.create_unix_connection(lambda: layer or user, address.host)
    else:
        transport, _ = await create_connection(lambda: layer or user, *address)

    if preface and not transport.is_closing():
        transport.write(preface)
    if layer is None:
        return transport
    await layer.shake_hands()
    return cast(asyncio.Transport, layer)


class TlsLayer(asyncio.Protocol):
    """The client's side of TLS on one socket.  Its user hears of the connection only when the handshake is done."""

    def __init__(self, user: asyncio.Protocol, tls: Tls) -> None:
        self._user = user
        self._tls = tls
        self._handshake = asyncio.Event()  # it is set when the handshake has ended, in whichever way
        self._error: Exception | None = None
        self._eof_written = False

    async def shake_hands(self) -> None:
        """Do the handshake, which verifies the backend's certificate.  Raises OSError."""
        try:
            self.data_received(b"")  # this sends the ClientHello
            await self._handshake.wait()
        except asyncio.CancelledError:
            self._socket.abort()
            raise
        if not self._tls.established:
            raise self._error or ConnectionError("the backend has closed the connection in the TLS handshake")

    # What the socket calls

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = cast(asyncio.Transport, transport)
        for name in LEFT_TO_THE_SOCKET:
            setattr(self, name, getattr(transport, name))

    def data_received(self, data: bytes) -> None:
        """Pass bytes through TLS: they advance the handshake, and after it they yield bytes for the user."""
        tls = self._tls
        was_established = self._tls.established
        try:
            data = tls.decrypt(data)
        except ssl.SSLError as error:
            data = b""
            self._error = error

        if tls.outgoing.pending and not self._eof_written and not self._socket.is_closing():
            self._socket.write(tls.outgoing.read())
        if tls.established and not was_established:
            self._handshake.set()
            self._user.connection_made(cast(asyncio.Transport, self))
        if data:
            self._user.data_received(data)

        if self._error is not None:
            self._socket.abort()
        elif tls.ended:
            stays_half_open = self._user.eof_received()
            if not stays_half_open:
                self.close()

    def eof_received(self) -> bool | None:
        return self._tls.established and self._user.eof_received()

    def pause_writing(self) -> None:
        self._user.pause_writing()

    def resume_writing(self) -> None:
        self._user.resume_writing()

    def connection_lost(self, error: Exception | None) -> None:
        self._error = self._error or error
        self._handshake.set()
        if self._tls.established:
            self._user.connection_lost(self._error)
        del self._user  # it refers back to this layer, so both would wait for the garbage collector

    # What the user calls

    def write(self, data: bytes | memoryview) -> None:
        self.writelines([data])

    def writelines(self, pieces: Iterable[bytes | memoryview]) -> None:
        if not self._socket.is_closing():
            self._socket.writelines([record for piece in pieces for record in self._tls.encrypt_in_pieces(piece)])

    def decrypt_rest(self, data: bytes) -> bytes:
        """Return the plain text in `data`, which the kernel still held when the connection broke."""
        try:
            return self._tls.decrypt(data)
        except ssl.SSLError:
            return b""

    def write_eof(self) -> None:
        self._notify_close()
        self._socket.write_eof()

    def close(self) -> None:
        self._notify_close()
        self._socket.close()

    def _notify_close(self) -> None:
        if not self._eof_written and not self._socket.is_closing():
            self._eof_written = True
            self._socket.write(self._tls.close_notify())
