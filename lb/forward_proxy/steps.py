"""The two ways to a destination.  Each is the last step of an exchange, in place of l7/forward.py.

    GET http://example.org/a     ProxyForward   the proxy reads the request and the response, so it can cache
    CONNECT example.org:443      Tunnel         the proxy passes bytes on, which are mostly TLS that it cannot read

Source: RFC 9110 §9.3.6 (CONNECT).
"""

from ..backend import Backend
from ..config.values import Address
from ..l7.backend_connection import BackendConnection
from ..l7.exchange import Exchange
from ..l7.forward import Forward
from ..l7.interfaces import Downstream
from ..legs.leg import Leg
from ..wire.heads import Fields, ResponseHead
from .connecting import IDLE_MAX, POOL, NoConnection, ProxyFrontend

ESTABLISHED = ResponseHead(200, b"Connection established", (), {})


class ProxyForward(Forward):
    """A Forward whose backend is the destination that the client has named."""

    __slots__ = ("_destination",)
    frontend: ProxyFrontend

    def __init__(self, exchange: Exchange, downstream: Downstream, destination: Address) -> None:
        super().__init__(exchange, downstream, POOL)
        self._destination = destination

    def choose_backend(self, now: float) -> None:
        """Begin the one attempt.  There is no backend to choose."""
        self._begin_attempt(self.frontend.backend_for(self._destination), now)

    def dial(self, backend: Backend) -> None:
        self._pending = self.frontend.shared.background.start(self._connect(backend), "connecting to a destination")

    async def _connect(self, backend: Backend) -> None:
        """Connect to the destination and send the request, or tell the client why that has failed."""
        frontend = self.frontend
        try:
            connection = await frontend.connect(
                self._destination, lambda: BackendConnection(frontend.shared, backend), self.request.client
            )
        except NoConnection as error:
            self._pending = None
            self.release()
            self.downstream.response_failed(error.failure)
        else:
            self._pending = None
            connection.follow_name(frontend.addresses_of)
            self.connected(connection, frontend.now())

    def release(self) -> None:
        if self.backend is not None:
            self.backend.close_idle(keep=IDLE_MAX)
        super().release()


class Tunnel:
    """The step of a CONNECT request.  It opens the connection, and legs/tunnel.py does the rest."""

    def __init__(self, exchange: Exchange, frontend: ProxyFrontend, destination: Address) -> None:
        self._exchange = exchange
        self._frontend = frontend
        self._destination = destination

    def start(self) -> None:
        self._opening = self._frontend.shared.background.start(self._open(), "opening a tunnel")

    async def _open(self) -> None:
        exchange = self._exchange
        frontend = self._frontend
        try:
            leg = await frontend.connect(
                self._destination, lambda: Leg(frontend.shared.upstreams, frontend.now), exchange.request.client
            )
        except NoConnection as error:
            exchange.response_failed(error.failure)
        else:
            exchange.response_upgrade(ESTABLISHED, leg, frontend.timeouts)

    def request_abort(self) -> None:
        self._opening.cancel()

    def request_data(self, data: bytes) -> None:
        raise AssertionError("a CONNECT request has no body")

    def request_end(self, trailers: Fields) -> None:
        raise AssertionError("a CONNECT request has no body")

    def pause_response(self) -> None:
        """Do nothing, since the two legs of a tunnel hold each other back."""

    resume_response = pause_response
