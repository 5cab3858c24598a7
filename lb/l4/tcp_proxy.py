"""The TCP proxy, which balances at layer 4: it chooses a backend for each connection, and then only copies bytes.

    client ◀──▶ TcpClient ◀── tunnel ──▶ BackendLeg ◀──▶ backend

A *leg* is one TCP connection.  Two joined legs are a *tunnel*, which copies the bytes in both directions (legs/tunnel.py).

The bytes are not understood, so any protocol passes.  For the same reason nothing can be repeated once the tunnel is open:
only a failed connect is tried again on another backend.
"""

from math import inf

from ..backend import Backend, reason_of
from ..config.listeners import Route
from ..config.pools import PoolSettings
from ..config.values import host_matches
from ..legs.client_leg import ClientLeg
from ..wire import proxy_protocol
from .tcp_dispatch import BackendLeg, TcpDispatch


class TcpClient(ClientLeg):
    """The connection of a client to a listener in mode tcp.  Its methods run in the order in which they stand here.

    port.frontend   the listener, with its settings and its pools
    endpoints       the client's host and port, and the host and port to which it has connected
    server_name     the name that the client has asked for in its TLS handshake, or ""
    """

    _dispatch: TcpDispatch | None = None  # chooses the backend, and counts this client as active there
    _backend_leg: BackendLeg | None = None  # once the tunnel is open
    _opened_at = 0.0

    def opened(self) -> None:
        """Find the pool for a new connection, and begin to look for a backend in it, unless the client is refused."""
        frontend = self.port.frontend
        listener = frontend.settings
        route = _first_matching_route(listener.routes, self.server_name)
        route_settings = route or listener  # the listener's own pool gets what no route matches

        (client_host, _client_port), _destination = self.endpoints
        is_allowed = listener.admits(client_host) and route_settings.admits(client_host)  # by `allow` and `deny`
        if not is_allowed:
            self.refuse_connection("address not allowed")
            return
        if route_settings.pool is None:
            self.refuse_connection("no route", self.server_name)
            return

        self.expire_at(inf)  # the deadline for the handshakes ends here, and the dispatch has timeouts of its own
        self._opened_at = self.now()
        self._dispatch = TcpDispatch(
            frontend.with_timeouts(route.timeouts) if route else frontend,
            route_settings.pool,
            client_host,  # IP hash and sticky sessions choose by it
            connect=self._connect_to_backend,
            on_connected=self._open_tunnel,
            on_no_backend=self.abort,  # a reset, since layer 4 has no way to send an error message
        )
        self._dispatch.choose_backend(self._opened_at)

    async def _connect_to_backend(self, backend: Backend, pool_settings: PoolSettings) -> BackendLeg:
        """Return a new connection to the chosen backend.  If this raises OSError, the dispatch tries another one."""
        # The backend sees only the balancer's address.  A PROXY header, before all other bytes, tells it the client's.
        proxy_version = pool_settings.send_proxy
        proxy_header = proxy_protocol.encode(proxy_version, self.endpoints) if proxy_version else b""

        leg = BackendLeg(self.port.frontend.shared.upstreams, self.now)
        leg.backend = backend
        await leg.connect(*backend.address, proxy_header, pool_settings.tls)
        return leg

    def _open_tunnel(self, backend_leg: BackendLeg, pool_settings: PoolSettings) -> None:
        """Join the two connections.  From here on, each copies what it reads to the other, and passes its end on."""
        self._backend_leg = backend_leg
        self.join(backend_leg, pool_settings.timeouts)

    def lost(self, why: Exception | str | None) -> None:
        """Stop counting as active at the backend, since the client's socket has closed.  `why` is None without an error."""
        super().lost(why)  # which resets the backend's connection if that is still open
        dispatch = self._dispatch
        if dispatch is None:  # the client was refused
            return
        dispatch.release()
        error = reason_of(why) if isinstance(why, Exception) else why
        self._log(dispatch.tried, error or "")
        self._dispatch = None
        self._backend_leg = None

    def _log(self, backends_tried: tuple[Backend, ...], error: str) -> None:
        """Write the access log, which has the columns of HTTP.  So a connection gets a request line and a status too."""
        (client_host, _client_port), (_listener_host, listener_port) = self.endpoints
        backend_leg = self._backend_leg  # None if no backend was reached
        self.port.frontend.shared.log.record(
            client=client_host,
            request_line=b"TCP %d" % listener_port,
            status=200 if backend_leg else 503,
            sent=backend_leg.relayed_bytes if backend_leg else 0,
            began=self._opened_at,
            tried=backends_tried,
            error=error,
        )


def _first_matching_route(routes: tuple[Route, ...], server_name: str) -> Route | None:
    """Return the first route whose `host` matches `server_name`, or None.  A route without a `host` matches every name."""
    for route in routes:
        if not route.host or host_matches(route.host, server_name):
            return route
    return None
