"""The UDP proxy: a session for each source address stands in for the connection that UDP does not have.

    client a:5000 ──▶ ┌──────────┐ ── session of a:5000, a socket of its own ──▶ backend 1
    client b:6000 ──▶ │ listener │ ── session of b:6000, a socket of its own ──▶ backend 2
                      └──────────┘

A reply arrives at the socket of its session, and so the balancer knows whose it is.  Nothing signals that a client is done,
so a session ends after `timeouts.idle` of silence.  There is no backpressure: what cannot be sent is dropped, as a router
does.

A DNS client takes a new port for each query, so most of its sessions are finished long before they end.  If the table is
full, the session that has been silent longest makes room, unless it has only just asked and still waits for the reply.
"""

import asyncio
import errno
import logging
import socket
from collections import OrderedDict
from contextlib import suppress
from math import inf
from typing import Any, cast

from serving.resolver import addresses_of

from ..backend import OUT_OF_RESOURCES, Backend, reason_of
from ..config.values import KeySource
from ..dispatch import Dispatch
from ..frontend import Port

logger = logging.getLogger("lb")

REPLY_SECONDS = 1.0
"""A session that waits for a reply is not evicted for this long, even if the table is full."""
WARNING_SECONDS = 60.0

# The most that is kept while a session has no backend yet.
EARLY_BYTES_MAX = 64 * 1024
EARLY_DATAGRAMS_MAX = 128

TIMER_SLACK_SECONDS = 0.001
TIMER_SECONDS_MAX = 3600
UNSENT_BYTES_MAX = 256 * 1024
RECEIVE_BUFFER_BYTES = 4 * 1024 * 1024
"""The kernel's default holds some 256 datagrams, which is less than one burst."""
SEND_BUFFER_BYTES = 256 * 1024
"""macOS refuses a datagram that is larger than the send buffer, and its default is 9,216 bytes."""


class UdpListener(asyncio.DatagramProtocol):
    """The socket that clients send to, and their sessions."""

    def __init__(self, port: Port) -> None:
        self.port = port
        self.sessions: OrderedDict[Any, Session] = OrderedDict()  # the one that has been silent longest is first
        self._warned_at = -inf

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.DatagramTransport, transport)
        transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
        _allow_large_datagrams(transport)

    def datagram_received(self, data: bytes, source: Any) -> None:
        """Hand a client's datagram to the session of its address `source`, or begin one."""
        frontend = self.port.frontend
        session = self.sessions.get(source)
        if frontend.has_address_lists and not frontend.settings.admits(source[0]):
            frontend.shared.refusals["address not allowed"] += 1
            return
        if session is not None and session.stranded:
            session.end("its backend is out of service")
            session = None

        if session is not None:
            self.sessions.move_to_end(source)
            session.send(data)
        elif len(self.sessions) >= frontend.shared.clients_max and not self._make_room(frontend.now()):
            frontend.shared.refusals["too many UDP sessions"] += 1
        else:
            session = Session(self, source, data)
            self.sessions[source] = session
            session.choose_backend(frontend.now())

    def _make_room(self, now: float) -> bool:
        """End the session that has been silent longest if it can be spared, and return whether it has ended."""
        oldest = next(iter(self.sessions.values()))
        spared = oldest.can_be_spared(now)
        if spared:
            oldest.end("")
        if now >= self._warned_at + WARNING_SECONDS:
            self._warned_at = now
            logger.warning(
                "%s has as many UDP sessions as max-connections allows, so old ones end early or new ones are dropped",
                self.port.frontend.settings.listen,
            )
        return spared

    def connection_lost(self, error: Exception | None) -> None:
        for session in list(self.sessions.values()):
            session.end("the listener has closed")


class Session(Dispatch[asyncio.DatagramTransport], asyncio.DatagramProtocol):
    """One source address with its backend."""

    def __init__(self, listener: UdpListener, source: Any, first: bytes) -> None:
        frontend = listener.port.frontend
        assert frontend.settings.pool is not None
        super().__init__(frontend, frontend.settings.pool)
        self._listener = listener
        self._source = source
        self._client_host, *_ = source
        self._early = [first]  # the datagrams that wait for a backend
        self._started_at = frontend.now()
        self._active_at = self._started_at
        self._upstream: asyncio.DatagramTransport | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._replied_bytes = 0
        self._awaits_reply = True

    def can_be_spared(self, now: float) -> bool:
        """Return whether the last datagram of the client has had its reply, or has waited long enough for one."""
        return not self._awaits_reply or now >= self._active_at + REPLY_SECONDS

    @property
    def stranded(self) -> bool:
        """Whether the backend has been taken out of service.  A client that keeps sending would never leave it."""
        backend = self.backend
        if backend is None:
            return False
        if self.pool.is_removed:
            return True
        if backend.in_service:
            return False
        is_draining = backend.mode == "draining" or (backend.mode == "enabled" and not backend.weight)
        if is_draining:
            return False
        is_out = backend.mode == "disabled" or not backend.health.up
        return is_out and backend not in self.pool.tier((), self.frontend.now())  # a pool in panic still uses it

    def value_of(self, source: KeySource) -> bytes | None:
        return str(self._client_host).encode() if source.kind == "source" else None

    async def open(self, backend: Backend) -> asyncio.DatagramTransport:
        """Return a new socket that sends to the first address of `backend`.  Raises OSError."""
        host, port = backend.address
        addresses = await addresses_of(host)
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_datagram_endpoint(lambda: self, remote_addr=(addresses[0], port))
        return transport

    def connected(self, connection: asyncio.DatagramTransport, now: float) -> None:
        self._upstream = connection
        self._active_at = now
        _allow_large_datagrams(connection)
        self._check_idle()
        early = self._early
        self._early = []
        for data in early:
            self.send(data)

    def unavailable(self, reason: str) -> None:
        self.end(reason)

    def send(self, data: bytes) -> None:
        """Pass a datagram of the client on, or keep it until there is a backend."""
        self._active_at = self.frontend.now()
        self._awaits_reply = True
        if self._upstream is not None:
            _send(self._upstream, data, None)
        elif len(self._early) < EARLY_DATAGRAMS_MAX:
            early_bytes = sum(map(len, self._early))
            if early_bytes < EARLY_BYTES_MAX:
                self._early.append(data)

    def datagram_received(self, data: bytes, source: Any) -> None:
        """Pass a reply of the backend to the client.  The first one shows that the backend works."""
        if self._listener.sessions.get(self._source) is not self:  # the session has ended
            return
        self._active_at = self.frontend.now()
        self._awaits_reply = False
        self._listener.sessions.move_to_end(self._source)
        if not self._replied_bytes and self.backend is not None:
            self.answered(self._active_at)
            self.backend.ejection.failures = 0
        self._replied_bytes += len(data)
        _send(self._listener.transport, data, self._source)

    def error_received(self, error: Exception) -> None:
        """Take an ICMP error such as "port unreachable", the only sign of a dead backend that UDP gives."""
        is_our_own = getattr(error, "errno", None) in (errno.EMSGSIZE, *OUT_OF_RESOURCES)
        if self.backend is not None and not is_our_own:
            self.blame(reason_of(error), self.frontend.now())
            self.end(reason_of(error))

    def is_response_due(self) -> bool:
        """Return False, since many protocols over UDP have no replies."""
        return False

    def _check_idle(self) -> None:
        """End the session if it has been silent for `timeouts.idle`, and otherwise look again when it could have been."""
        left = self._active_at + self.settings.timeouts.idle - self.frontend.now()
        if left > 0:
            seconds = min(left + TIMER_SLACK_SECONDS, TIMER_SECONDS_MAX)
            self._timer = asyncio.get_running_loop().call_later(seconds, self._check_idle)
        else:
            self.end("")

    def end(self, error: str) -> None:
        """Forget the session and log it.  The client's next datagram begins a new one."""
        del self._listener.sessions[self._source]
        self.release()
        if self._timer is not None:
            self._timer.cancel()
        if self._upstream is not None:
            self._upstream.close()
        self.frontend.shared.log.record(
            client=self._client_host,
            request_line=b"UDP %d" % self.frontend.settings.listen.port,
            status=503 if error else 200,
            sent=self._replied_bytes,
            began=self._started_at,
            tried=self.tried,
            error=error,
        )


def _allow_large_datagrams(transport: asyncio.BaseTransport) -> None:
    transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)


def _send(transport: Any, data: bytes, address: Any) -> None:
    """Send a datagram, or drop it if too much output waits."""
    if transport.is_closing() or transport.get_write_buffer_size() >= UNSENT_BYTES_MAX:
        return
    if data:
        transport.sendto(data, address)
    else:
        _send_empty(transport, address)


def _send_empty(transport: asyncio.BaseTransport, address: Any) -> None:
    """Send an empty datagram on the socket itself, since uvloop's transport would skip it.  After an error it is dropped."""
    with suppress(OSError), transport.get_extra_info("socket").dup() as duplicate:
        if address is None:  # the socket of a session is connected
            duplicate.send(b"")
        else:
            duplicate.sendto(b"", address)
