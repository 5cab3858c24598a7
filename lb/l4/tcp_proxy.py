"""The TCP proxy, which balances at layer 4: it chooses a backend for each connection, and then only copies bytes.

    client ◀──▶ TcpClient ◀── tunnel ──▶ Leg ◀──▶ backend

    TcpClient.opened        a client has connected, and its route names a pool of backends
    TcpDispatch.open        the pool has chosen a backend, and the balancer connects to it
    TcpDispatch.connected   the two connections are joined into a *tunnel*, which copies the bytes in both directions
    TcpDispatch.finish      the client's connection has closed

A *leg* is one TCP connection; legs/leg.py has the copying.  A *dispatch* is the attempts to reach a backend for one client.

The bytes are not understood, so any protocol passes.  For the same reason nothing can be repeated once the tunnel is open:
only a failed connect is tried again on another backend.

A backend whose connects fail is *ejected*: it gets no connections for a while (a passive health check).  But a connect also
times out if the backend is only busy.  So before it ejects one, the base class asks `has_served_since`.
"""

from math import inf

from ..backend import Backend, reason_of
from ..config.listeners import Route, RouteTimeouts
from ..config.values import KeySource, host_matches
from ..dispatch import Dispatch
from ..legs.client_leg import ClientLeg
from ..legs.leg import Leg
from ..wire import proxy_protocol


class TcpClient(ClientLeg):
    """The connection of a client to a listener in mode tcp.

    port.frontend   the listener with its present settings and pools; its `shared` has the access log
    endpoints       the client's host and port, and the host and port to which it has connected
    server_name     the name that the client has asked for in its TLS handshake, or ""
    """

    dispatch: TcpDispatch | None = None

    def opened(self) -> None:
        """Find the pool for a new connection, and begin to look for a backend in it, unless the client is refused."""
        listener = self.port.frontend.settings
        route = _first_matching_route(listener.routes, self.server_name)
        route_or_listener = route or listener  # the listener's own pool gets what no route matches

        (client_host, _), _ = self.endpoints
        is_allowed = listener.admits(client_host) and route_or_listener.admits(client_host)  # by `allow` and `deny`
        if not is_allowed:
            self.refuse_connection("address not allowed")
            return
        if route_or_listener.pool is None:
            self.refuse_connection("no route", self.server_name)
            return

        self.expire_at(inf)  # the deadline for the handshakes ends here, and the dispatch has timeouts of its own
        route_timeouts = route.timeouts if route else None
        self.dispatch = TcpDispatch(self, route_or_listener.pool, route_timeouts)
        self.dispatch.choose_backend(self.now())

    def lost(self, why: Exception | str | None) -> None:
        """Finish the dispatch, since the client's socket has closed.  `why` is None if the client has closed it."""
        super().lost(why)
        dispatch = self.dispatch
        self.dispatch = None
        if dispatch is not None:
            reason = reason_of(why) if isinstance(why, Exception) else why
            dispatch.finish(reason or "")


class TcpDispatch(Dispatch[Leg]):
    """Finds the backend of one client, and counts as active there for as long as the client is connected.

    The base class has `choose_backend`, which asks the pool, and then calls `open` and `connected`.  If `open` fails, it
    tries another backend.  If none is left, it calls `unavailable`.  Its `settings` are those of the pool.
    """

    __slots__ = ("_accepted_at", "_backend_leg", "_client")

    def __init__(self, client: TcpClient, pool: str, timeouts: RouteTimeouts | None) -> None:
        super().__init__(client.port.frontend.with_timeouts(timeouts), pool)
        self._client = client
        self._accepted_at = client.now()
        self._backend_leg: Leg | None = None

    def value_of(self, source: KeySource) -> bytes | None:
        """Return the value by which a hash or a sticky session chooses the backend, or None if there is no such value.

        `source` says which value the pool wants.  Layer 4 knows only the kind "source", which is the client's address.
        """
        (client_host, _), _ = self._client.endpoints
        return client_host.encode() if source.kind == "source" else None

    async def open(self, backend: Backend) -> Leg:
        """Return a new connection to `backend`, after its PROXY header and TLS if the pool has them.  Raises OSError."""
        leg = _BackendLeg(self.frontend.shared.upstreams, self.frontend.now)
        leg.backend = backend

        # The backend sees only the balancer's address.  A PROXY header, before all other bytes, tells it the client's.
        proxy_version = self.settings.send_proxy
        proxy_header = proxy_protocol.encode(proxy_version, self._client.endpoints) if proxy_version else b""
        await leg.connect(*backend.address, proxy_header, self.settings.tls)
        leg.opened_at = self.frontend.now()
        return leg

    def connected(self, connection: Leg, now: float) -> None:
        """Join the client's connection and the backend's into a tunnel."""
        assert self.backend is not None

        # Layer 4 sees no responses.  So the connect gives the backend's latency, and ends its failures in a row.
        self.answered(now)
        self.backend.ejection.failures = 0

        self._backend_leg = connection
        self._client.join(connection, self.settings.timeouts)
        self.tunnel_began(connection)  # so that the pool can end the tunnel if the backend is disabled

    def has_served_since(self, backend: Backend, moment: float) -> bool:
        """Return whether `backend` has ended a connection after `moment`, or has sent bytes on one that is newer.

        If so, it is busy and not dead.  A connect alone proves less, since the kernel of a frozen backend accepts
        until its listen queue is full.
        """
        if backend.ejection.closed_at > moment:
            return True
        legs = (leg for leg in backend.tunnels if isinstance(leg, _BackendLeg))
        return any(leg.opened_at > moment and leg.relayed for leg in legs)

    def unavailable(self, reason: str) -> None:
        """Reset the client's connection, since layer 4 has no way to send an error message."""
        self._client.abort(reason)

    def finish(self, error: str) -> None:
        """Stop counting as active at the backend, and log the connection.  `error` is the error that ended it, or ""."""
        self.release()

        # The access log has the columns of HTTP.  So a connection gets a request line and a status too.
        (client_host, _), (_, listener_port) = self._client.endpoints
        request_line = b"TCP %d" % listener_port
        if self._backend_leg is None:  # no backend was reached
            status = 503
            bytes_to_client = 0
        else:
            status = 200
            bytes_to_client = self._backend_leg.relayed
        self.frontend.shared.log.record(
            client=client_host,
            request_line=request_line,
            status=status,
            sent=bytes_to_client,
            began=self._accepted_at,
            tried=self.tried,
            error=error,
        )


class _BackendLeg(Leg):
    """The backend's side of a tunnel.  It notes the times that tell a busy backend from a dead one."""

    __slots__ = ("backend", "opened_at")
    backend: Backend
    opened_at: float

    def half_closed(self) -> None:
        self.backend.ejection.closed_at = self.now()
        super().half_closed()


def _first_matching_route(routes: tuple[Route, ...], server_name: str) -> Route | None:
    """Return the first route whose `host` matches `server_name`, or None.  A route without a `host` matches every name."""
    for route in routes:
        if not route.host or host_matches(route.host, server_name):
            return route
    return None
