"""The TCP proxy: a backend is chosen when a client connects, and the two connections become a tunnel (legs/leg.py).

The bytes are not understood, so any protocol passes.  For the same reason nothing can be repeated once the tunnel is open:
only a failed connect is tried again on another backend.
"""

from __future__ import annotations

from math import inf

from ..backend import Backend, reason_of
from ..config.listeners import RouteTimeouts
from ..config.values import KeySource, host_matches
from ..dispatch import Dispatch
from ..legs.client_leg import ClientLeg
from ..legs.leg import Leg
from ..wire import proxy_protocol


class TcpClient(ClientLeg):
    """A client of a listener in mode tcp."""

    dispatch: TcpDispatch | None = None

    def opened(self) -> None:
        """Find the route of a new connection, and seek a backend for it unless its client is refused."""
        settings = self.port.frontend.settings
        routes = (route for route in settings.routes if not route.host or host_matches(route.host, self.server_name))
        route = next(routes, None)
        handling = route or settings

        (address, _), _ = self.endpoints
        if not (settings.admits(address) and handling.admits(address)):
            self.refuse_connection("address not allowed")
            return
        if handling.pool is None:
            self.refuse_connection("no route", self.server_name)
            return

        self.expire_at(inf)  # the dispatch has timeouts of its own
        self.dispatch = TcpDispatch(self, handling.pool, route.timeouts if route else None)
        self.dispatch.seek(self.now())

    def lost(self, why: Exception | str | None) -> None:
        """Release the backend and log the connection, since the client's socket has closed."""
        super().lost(why)
        dispatch = self.dispatch
        self.dispatch = None
        if dispatch is not None:
            reason = reason_of(why) if isinstance(why, Exception) else why
            dispatch.finish(reason or "")


class TcpDispatch(Dispatch[Leg]):
    """Finds the backend of one client, and counts as active there for as long as the client is connected."""

    __slots__ = ("_accepted_at", "_client", "_upstream")

    def __init__(self, client: TcpClient, pool: str, timeouts: RouteTimeouts | None = None) -> None:
        super().__init__(client.port.frontend.with_timeouts(timeouts), pool)
        self._client = client
        self._accepted_at = client.now()
        self._upstream: Leg | None = None

    def value_of(self, source: KeySource) -> bytes | None:
        """Return the client's address, which is all that layer 4 knows of it, or None for any other `source`."""
        (address, _), _ = self._client.endpoints
        return address.encode() if source.kind == "source" else None

    async def open(self, backend: Backend) -> Leg:
        """Return a new connection to `backend`, after its PROXY header and TLS if the pool has them.  Raises OSError."""
        leg = Leg(self.frontend.shared.upstreams, self.frontend.now)
        version = self.settings.send_proxy
        preface = proxy_protocol.encode(version, self._client.endpoints) if version else b""
        await leg.connect(*backend.address, preface, self.settings.tls)
        return leg

    def connected(self, connection: Leg, now: float) -> None:
        """Join the client's connection and the backend's into a tunnel.  At layer 4, the connect counts as a success."""
        assert self.backend is not None
        self.answered(now)
        self.backend.ejection.failures = 0
        self._upstream = connection
        self._client.join(connection, self.settings.timeouts)
        self.tunnel_began(connection)

    def unavailable(self, reason: str) -> None:
        self._client.abort(reason)

    def finish(self, trouble: str) -> None:
        """Release the backend and log the connection, with 200 if it has reached a backend and 503 if not."""
        self.release()
        (host, _), (_, port) = self._client.endpoints
        self.frontend.shared.log.record(
            client=host,
            asked=b"TCP %d" % port,
            status=503 if self._upstream is None else 200,
            sent=0 if self._upstream is None else self._upstream.relayed,
            began=self._accepted_at,
            tried=self.tried,
            trouble=trouble,
        )
