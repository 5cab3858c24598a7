"""Authentication on sockets: a connection logs in first, and is then handed to the protocol that it was made for.

    Dialler ── TCP ── TLS ── login ──┐            ┌── login ── TLS ── TCP ── Authenticator
                                     └─ requests ─┘

The protocol that comes afterwards knows nothing of SASL.  So the same code protects Kafka's requests and Raft's frames,
and a listener without SASL runs none of it.  A login reads no byte beyond its own frames: what the peer has sent ahead
stays in the socket for the next protocol.
"""

import asyncio
import logging
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from typing import cast

from minikafka.security.login import ClientLogin, Refused, ServerLogin
from minikafka.security.plain import LoginFailed
from serving.resolver import create_connection

logger = logging.getLogger("minikafka.security")

LOGIN_S = 10.0
"""How long a listener waits for the handshake of TLS, and how long for the login after it."""
LOGINS_MAX = 500
"""The logins under way on one listener.  A further one ends the oldest, so that silent peers keep nobody out."""
PIECE_BYTES = 4096
RESPONSE_BYTES_MAX = 64 * 1024
SIZE_BYTES = 4  # a frame begins with its size


class LoginSocket(asyncio.BufferedProtocol):
    """A connection until its login is over.  It reads one frame of at most `size_max` bytes for each call of `read`."""

    def __init__(self, size_max: int, on_made: Callable[[LoginSocket], None] = lambda socket: None) -> None:
        self.size_max = size_max
        self.on_made = on_made
        self._piece = memoryview(bytearray(PIECE_BYTES))  # a peer gets no memory just by announcing a size
        self._frame = bytearray()
        self._missing = SIZE_BYTES
        self._received: asyncio.Queue[bytes | Exception] = asyncio.Queue()
        self._successor: asyncio.BaseProtocol | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.on_made(self)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._piece[: self._missing]

    def buffer_updated(self, size: int) -> None:
        self._frame += self._piece[:size]
        self._missing -= size
        if len(self._frame) == SIZE_BYTES:
            self._missing = int.from_bytes(self._frame, "big")
        if self._missing > self.size_max:
            self._deliver(Refused(f"a frame of {self._missing} bytes was announced; only one side may be using TLS"))
        elif not self._missing:
            self._deliver(bytes(self._frame))

    def _deliver(self, result: bytes | Exception) -> None:
        self._frame = bytearray()
        self._missing = SIZE_BYTES
        self.transport.pause_reading()
        self._received.put_nowait(result)

    def connection_lost(self, error: Exception | None) -> None:
        self._received.put_nowait(error or ConnectionResetError("the connection was closed during the login"))
        if self._successor is not None:  # this call was scheduled before the connection was handed over
            self._successor.connection_lost(error)

    async def read(self) -> bytes:
        """Return the next frame, with its size.  Raises Refused if it is too large, and OSError."""
        if self._received.empty() and not self.transport.is_closing():
            self.transport.resume_reading()
        result = await self._received.get()
        if isinstance(result, Exception):
            raise result
        return result

    def write(self, frame: bytes) -> None:
        if not self.transport.is_closing():
            self.transport.write(frame)

    def hand_over[AnyProtocol: asyncio.BaseProtocol](self, make: Callable[[], AnyProtocol]) -> AnyProtocol:
        """Give the connection to a new protocol, and return that.  Raises OSError if the connection has ended."""
        if self.transport.is_closing() or not self._received.empty():
            raise ConnectionResetError("the connection was closed after the login")
        protocol = make()
        self._successor = protocol
        self.transport.set_protocol(protocol)
        protocol.connection_made(self.transport)
        if not self.transport.is_closing():
            self.transport.resume_reading()
        return protocol


class Authenticator:
    """Accepts the connections of one listener, and lets those through that log in.

    begin      returns a new login
    inside     creates the protocol for a connection that has logged in
    size_max   the largest frame before the login
    delay_s    the pause before a refusal, which slows down guessing
    ready      is set when the node knows its users; None if it knows them already
    """

    def __init__(
        self,
        begin: Callable[[], ServerLogin],
        inside: Callable[[], asyncio.BaseProtocol],
        size_max: int,
        delay_s: float,
        ready: asyncio.Event | None,
    ) -> None:
        self.begin = begin
        self.inside = inside
        self.size_max = size_max
        self.delay_s = delay_s
        self.ready = ready
        self._logins: dict[LoginSocket, asyncio.Task[None]] = {}

    def accept(self) -> LoginSocket:
        """Return the protocol for a new connection."""
        return LoginSocket(self.size_max, self._admit)

    def _admit(self, socket: LoginSocket) -> None:
        if len(self._logins) >= LOGINS_MAX:
            oldest = next(iter(self._logins))
            self._end(oldest)
        self._logins[socket] = asyncio.create_task(self._serve(socket), name="login")

    def _end(self, socket: LoginSocket) -> None:
        self._logins.pop(socket).cancel()
        socket.transport.abort()

    def close(self) -> None:
        """End the connections that have not logged in yet."""
        for socket in list(self._logins):
            self._end(socket)

    async def _serve(self, socket: LoginSocket) -> None:
        """Run the login of one connection.  Then hand the connection over, or close it."""
        login = self.begin()
        peer = socket.transport.get_extra_info("peername")
        try:
            if self.ready is not None:
                await self.ready.wait()
            async with asyncio.timeout(LOGIN_S):
                while not login.done:
                    socket.write(login.step(await socket.read()))
            socket.hand_over(self.inside)
        except Refused as refusal:
            user = login.claimed_user()
            who = f" (user {user[:100]!r})" if user else ""
            logger.info("Failed login from %s: %s%s", peer and peer[0], refusal, who)
            await asyncio.sleep(self.delay_s)
            socket.write(refusal.last)
            socket.transport.close()
        except OSError:  # the peer has gone, or its time is over
            socket.transport.abort()
        except Exception:
            logger.exception("A login has crashed")
            socket.transport.abort()
        finally:
            self._logins.pop(socket, None)


class NotAdmitted(ConnectionError):
    """The peer was reached, but TLS or the login failed."""


@dataclass
class Dialler:
    """Opens connections to one kind of listener: with TLS, with a login, with both, or with neither.

    login   returns a new login
    warns   whether a failure is logged.  A node dials again and again, so each reason is logged once until it succeeds
    """

    tls: ssl.SSLContext | None = None
    login: Callable[[], ClientLogin] | None = None
    warns: bool = False

    def __post_init__(self) -> None:
        self._reasons: dict[tuple[str, int], str] = {}

    async def connect[AnyProtocol: asyncio.BaseProtocol](
        self, make: Callable[[], AnyProtocol], host: str, port: int
    ) -> AnyProtocol:
        """Connect, and return the protocol that `make` has created.  Raises OSError, which may be NotAdmitted."""
        try:
            protocol = await self._connect(make, host, port)
        except (ssl.SSLError, LoginFailed) as error:
            step = "the login" if isinstance(error, LoginFailed) else "TLS"
            reason = f"{step} failed: {error}"
            if self.warns and self._reasons.get((host, port)) != reason:
                self._reasons[host, port] = reason
                logger.warning("Cannot connect to %s:%d: %s", host, port, reason)
            raise NotAdmitted(reason) from None
        self._reasons.pop((host, port), None)
        return protocol

    async def _connect[AnyProtocol: asyncio.BaseProtocol](
        self, make: Callable[[], AnyProtocol], host: str, port: int
    ) -> AnyProtocol:
        """Open a connection.  If it needs SASL, authenticate before the protocol gets the socket."""
        if self.login is None:
            _, protocol = await create_connection(make, host, port, ssl=self.tls)
            return protocol
        _, socket = await create_connection(lambda: LoginSocket(RESPONSE_BYTES_MAX), host, port, ssl=self.tls)
        try:
            login = self.login()
            request = login.first
            while not login.done:
                socket.write(request)
                request = login.step(await socket.read())
            return socket.hand_over(make)
        except BaseException:
            socket.transport.abort()
            raise


UNPROTECTED = Dialler()
