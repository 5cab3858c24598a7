"""The attempts to reach a backend for one TCP client, and what they say about the backend's health.

Layer 4 sees no responses.  So a connect gives the backend's latency, and a backend whose connects fail is ejected
(health/ejection.py).  But a connect also times out if the backend is only busy.  So before it blames one, the base class
(dispatch.py) asks `has_served_since`.
"""

from collections.abc import Callable, Coroutine

from ..backend import Backend
from ..config.pools import PoolSettings
from ..config.values import KeySource
from ..dispatch import Dispatch
from ..frontend import Frontend
from ..legs.leg import Leg


class BackendLeg(Leg):
    """The backend's side of a tunnel.  It notes the times that tell a busy backend from a dead one."""

    __slots__ = ("backend", "opened_at")
    backend: Backend
    opened_at: float

    def half_closed(self) -> None:
        self.backend.ejection.closed_at = self.now()
        super().half_closed()


class TcpDispatch(Dispatch[BackendLeg]):
    """Finds the backend of one client, and counts as active there until `release`.

    connect         returns a connection to a chosen backend, or raises OSError
    on_connected    gets the first connection that succeeds
    on_no_backend   gets the reason why none will
    """

    __slots__ = ("_client_host", "_connect", "_on_connected", "_on_no_backend")

    def __init__(
        self,
        frontend: Frontend,
        pool: str,
        client_host: str,
        *,
        connect: Callable[[Backend, PoolSettings], Coroutine[None, None, BackendLeg]],
        on_connected: Callable[[BackendLeg, PoolSettings], None],
        on_no_backend: Callable[[str], None],
    ) -> None:
        super().__init__(frontend, pool)
        self._client_host = client_host
        self._connect = connect
        self._on_connected = on_connected
        self._on_no_backend = on_no_backend

    def value_of(self, source: KeySource) -> bytes | None:
        """Return the value by which a hash or a sticky session chooses the backend, or None if there is no such value.

        `source` says which value the pool wants.  Layer 4 knows only the kind "source", which is the client's address.
        """
        return self._client_host.encode() if source.kind == "source" else None

    def open(self, backend: Backend) -> Coroutine[None, None, BackendLeg]:
        return self._connect(backend, self.settings)

    def connected(self, connection: BackendLeg, now: float) -> None:
        """Count the connect as the backend's answer, which ends its failures in a row, and hand the connection over."""
        connection.opened_at = now
        self.answered(now)
        connection.backend.ejection.failures = 0
        self._on_connected(connection, self.settings)
        self.tunnel_began(connection)  # so that the pool can end the tunnel if the backend is disabled

    def unavailable(self, reason: str) -> None:
        self._on_no_backend(reason)

    def has_served_since(self, backend: Backend, moment: float) -> bool:
        """Return whether `backend` has ended a connection after `moment`, or has sent bytes on one that is newer.

        If so, it is busy and not dead.  A connect alone proves less, since the kernel of a frozen backend accepts
        until its listen queue is full.
        """
        if backend.ejection.closed_at > moment:
            return True
        legs = (leg for leg in backend.tunnels if isinstance(leg, BackendLeg))
        return any(leg.opened_at > moment and leg.relayed_bytes for leg in legs)
