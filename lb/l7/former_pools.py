"""Remembers the pools that a route has had before a reload, so that a retry still finds its idempotency key there.

A switch from the pool "blue" to the pool "green" is just when clients retry.
"""

from collections.abc import Hashable

from ..config.listeners import Handling, ListenerSettings, Route

KEPT = 3
"""So many former pools of a route are remembered.  Each costs a request with a key one look into the store."""


class FormerPools:
    """For each route of each listener, the names of its pools.  The latest is the last."""

    def __init__(self) -> None:
        self._names: dict[Hashable, list[str]] = {}

    def note(self, listener: ListenerSettings) -> None:
        """Note the pools of a listener and of its routes in a new configuration."""
        for route in (listener, *listener.routes):
            if route.pool is not None:
                identity = _identity_of(listener, route)
                self._names[identity] = [*self.of(listener, route)[-KEPT:], route.pool]

    def of(self, listener: ListenerSettings, route: Handling) -> list[str]:
        """Return the other pools that a route, or the listener itself, has had."""
        return [name for name in self._names.get(_identity_of(listener, route), ()) if name != route.pool]


def _identity_of(listener: ListenerSettings, route: Handling) -> Hashable:
    """Return what a route keeps when only its pool is changed: its listener's address, and its conditions."""
    if not isinstance(route, Route):
        return listener.listen
    return listener.listen, route.host, route.path, route.method, route.header, route.cookie, route.query
