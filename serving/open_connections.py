"""All open connections of a server: how many there may be, which are idle, and how they end together.

Connections have no idle timers.  If there is an idle timeout, all are checked once a second, as in Redis's clientsCron.
A connection sets `heard = True` for every request, which costs one assignment.  The check turns that into `idle_since`.
So the timeout is exact to about a second, here and in Redis.

Connections are kept in the order of their arrival, so that every run visits them in the same order.
"""

import asyncio
import logging
from collections.abc import Iterator
from dataclasses import dataclass, field

from serving import connection_log
from serving.background import isolated
from serving.connection import Limits, Link
from serving.garbage import count_ended

logger = logging.getLogger("serving")

LOOK_SECONDS = 1.0
NAMED_PEERS_MAX = 5


@dataclass
class OpenConnections:
    """A server's connections.  A client beyond `maximum` is sent `refusal`.  0 turns `maximum` or `idle_seconds` off."""

    maximum: int = 0
    refusal: bytes = b""
    idle_seconds: float = 0
    limits: Limits = field(default_factory=Limits)
    accepted: int = field(default=0, init=False)
    refused: int = field(default=0, init=False)
    dropped_idle: int = field(default=0, init=False)
    dropped_output: int = field(default=0, init=False)
    dropped_query_buffer: int = field(default=0, init=False)
    stopping: bool = field(default=False, init=False)
    loop: asyncio.AbstractEventLoop | None = field(default=None, init=False, repr=False)
    """If a server sets this, a new connection need not ask for the loop, which costs a system call."""
    posted: list[Link] = field(default_factory=list, init=False, repr=False)  # see `Link.post`
    _open: dict[Link, None] = field(default_factory=dict, init=False, repr=False)
    _idle_timer: asyncio.TimerHandle | None = field(default=None, init=False, repr=False)
    _empty: asyncio.Future[None] | None = field(default=None, init=False, repr=False)

    def __len__(self) -> int:
        return len(self._open)

    def __iter__(self) -> Iterator[Link]:
        """Iterate over a copy, since the caller may end connections on the way."""
        return iter(list(self._open))

    def admit(self, connection: Link) -> bool:
        """Add `connection` if there is room, and return whether there was.  Count it as accepted or refused."""
        if self.stopping or (self.maximum and len(self._open) >= self.maximum):
            self.refused += 1
            return False
        self.accepted += 1
        if self.accepted <= connection_log.CONNECTIONS_MAX:
            connection_log.note(connection.transport)
        self._open[connection] = None
        if self.idle_seconds and self._idle_timer is None:
            self._schedule_idle_check()
        return True

    def forget(self, connection: Link) -> None:
        self._open.pop(connection, None)
        if connection.leaves_cycles:
            count_ended()
        if not self._open and self._empty is not None and not self._empty.done():
            self._empty.set_result(None)

    def use_idle_seconds(self, seconds: float) -> None:
        """Set the idle timeout, also for the connections that are already open."""
        self.idle_seconds = seconds
        if seconds and self._open and self._idle_timer is None:
            self._schedule_idle_check()

    def _schedule_idle_check(self) -> None:
        loop = asyncio.get_running_loop()
        self._idle_timer = loop.call_later(LOOK_SECONDS, self._close_idle, loop.time() + LOOK_SECONDS)

    def _close_idle(self, due: float) -> None:
        self._idle_timer = None
        now = asyncio.get_running_loop().time()
        was_paused = now - due > LOOK_SECONDS  # the requests of that time are not read yet
        for connection in self:
            if connection.heard or connection.idle_allowed:
                connection.heard = False
                connection.idle_since = now
            elif was_paused:
                connection.idle_since += now - due
            elif self.idle_seconds and now - connection.idle_since >= self.idle_seconds:
                self.dropped_idle += 1
                with isolated("closing an idle connection"):
                    connection.close("idle")
        if self.idle_seconds and self._open:
            self._schedule_idle_check()

    async def stop(self, seconds: float) -> bool:
        """Ask each connection to `drain`, and abort those left after `seconds`.  Return whether all ended in time."""
        self.stopping = True
        if self._idle_timer is not None:
            self._idle_timer.cancel()
        for connection in self:
            connection.drain()
        if not self._open:
            return True
        self._empty = asyncio.get_running_loop().create_future()
        done, _ = await asyncio.wait([self._empty], timeout=seconds)
        remaining = list(self)
        if remaining:
            logger.warning("The stop gives up after %g s on %s", seconds, _peers_of(remaining))
        for connection in remaining:
            connection.abort("shutdown")
        if remaining:
            await asyncio.wait([self._empty], timeout=1)
        return bool(done)


def _peers_of(connections: list[Link]) -> str:
    """Return the addresses of the first few peers, for the log."""
    addresses = []
    for connection in connections[:NAMED_PEERS_MAX]:
        peer = connection.transport.get_extra_info("peername")
        if isinstance(peer, tuple):
            host, port, *_ = peer
            addresses.append(f"{host}:{port}")
        else:
            addresses.append("a local client")
    named = ", ".join(addresses)
    more = len(connections) - len(addresses)
    return f"{named} and {more} more" if more else named
