"""From a destination to a connection: the look-up, the check of each address, and the connections that are kept.

A name is looked up once, and the address that was checked is the one that is dialled.  A second look-up could give another
address, which is the attack called DNS rebinding.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from random import Random

from ratelimit.matching.client_address import pack
from ratelimit.timeout import PauseAwareTimeout

from ..backend import Backend, reason_of
from ..config.configuration import ListenerConfig
from ..config.health import EjectionSettings
from ..config.pools import PoolSettings, Retry, Timeouts
from ..config.values import Address
from ..frontend import Frontend, Shared
from ..l7.interfaces import Failure
from ..legs.leg import Leg
from ..pool import Pool
from .destinations import kind_of, may_dial

POOL = "forward proxy"
"""The name of the empty pool in whose name requests are forwarded.  No pool of a configuration can have it."""
LOOKUPS_MAX = 32
"""The most names that are being looked up for one client.  A look-up cannot be stopped, so it outlasts its request."""
ALL_LOOKUPS_MAX = 4 * LOOKUPS_MAX
"""The most look-ups of all clients together.  Each look-up needs a thread."""
ADDRESSES_MAX = 4
DIAL_SHARE_MIN = 0.1
"""An address gets at least this share of `connect_timeout`, since a pause of our own may have used up the rest."""
DESTINATIONS_MAX = 64
"""Unused connections are kept to this many destinations."""
IDLE_MAX = 8
"""The most unused connections to one destination."""


class NoConnection(Exception):
    """A destination must not or cannot be reached.  `failure` is what the client is told."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(reason)
        self.failure = Failure(status, reason)


class ProxyFrontend(Frontend):
    """The frontend of a forward proxy.  A reload makes a new one, so no connection that old rules have allowed is reused."""

    __slots__ = ("_backends", "_lookup_clients", "_lookups", "_outside", "proxy", "timeouts")

    def __init__(self, config: ListenerConfig, shared: Shared) -> None:
        assert config.settings.forward_proxy is not None and shared.outside is not None
        self.proxy = config.settings.forward_proxy
        self._outside = shared.outside
        self.timeouts = replace(Timeouts(), **self.proxy.timeouts.given())
        self._lookups: dict[str, asyncio.Future[list[str]]] = {}
        self._lookup_clients: dict[str, bytes] = {}  # the address of the client that has begun each look-up
        self._backends: dict[Address, Backend] = {}  # the most recently used one is last

        # No other server can stand in for a destination, so none is ejected and no other one is tried.
        pool = Pool(POOL, Random(0), b"", asyncio.get_running_loop().call_soon)
        pool.settings = PoolSettings(
            timeouts=self.timeouts, ejection=EjectionSettings(failures=0), retry=Retry(attempts=1)
        )
        config = replace(config, settings=replace(config.settings, pool=POOL))
        super().__init__(config, {POOL: (pool, pool.settings)}, shared)

    def backend_for(self, destination: Address) -> Backend:
        """Return the backend that holds the unused connections to `destination`."""
        backend = self._backends.pop(destination) if destination in self._backends else Backend(destination)
        self._backends[destination] = backend
        if len(self._backends) > DESTINATIONS_MAX:
            oldest = self._backends.pop(next(iter(self._backends)))
            oldest.mode = "disabled"  # the connections that it is using now are not kept either
            oldest.close_idle()
        return backend

    async def connect[AnyLeg: Leg](
        self, destination: Address, new_leg: Callable[[], AnyLeg], client: bytes = b""
    ) -> AnyLeg:
        """Return a leg that is connected to a listed `destination`.  Raises NoConnection."""
        host, port = destination
        deadline = self.now() + self.proxy.connect_timeout
        try:
            with PauseAwareTimeout(self.proxy.connect_timeout):
                found = [host] if pack(host) else await self._look_up(host, client)
            allowed = [address for address in found if may_dial(self.proxy.destinations, address, port)][:ADDRESSES_MAX]
            if not allowed:
                kind = kind_of(found[0])
                raise NoConnection(403, f"the name has a {kind} address, which is not among the destinations")

            # The addresses share the time, so that a silent one does not use it all up.
            *others, last = allowed
            for index, address in enumerate(others):
                untried = len(allowed) - index
                with suppress(OSError):
                    return await self._dial(new_leg(), address, port, seconds=(deadline - self.now()) / untried)
            return await self._dial(new_leg(), last, port, seconds=deadline - self.now())
        except OSError as error:
            status = 504 if isinstance(error, TimeoutError) else 502
            raise NoConnection(status, f"cannot connect: {reason_of(error)}") from None

    async def addresses_of(self, name: str) -> list[str]:
        """Return the addresses of `name`, or an empty list if the lookup fails."""
        try:
            return await self._look_up(name, client=b"")
        except NoConnection:
            return []

    async def _look_up(self, name: str, client: bytes) -> list[str]:
        """Return the addresses of `name`.  Requests for one name share a look-up.  Raises NoConnection."""
        if name not in self._lookups:
            own_lookups = list(self._lookup_clients.values()).count(client)
            if own_lookups >= LOOKUPS_MAX or len(self._lookups) >= ALL_LOOKUPS_MAX:
                raise NoConnection(503, "too many names are being looked up")
            self._lookups[name] = asyncio.get_running_loop().create_future()
            self._lookup_clients[name] = client
            self.shared.background.start(self._resolve(name), "looking a name up")

        found = await asyncio.shield(self._lookups[name])  # a request that is cancelled must not cancel it for others
        if not found:
            raise NoConnection(502, "the name has no address")
        return found

    async def _resolve(self, name: str) -> None:
        """Look `name` up, and give its addresses to all requests that wait for it.  After a failure they get none."""
        found = []
        try:
            with suppress(OSError):
                found = await self._outside.resolve(name)
        finally:
            del self._lookup_clients[name]
            self._lookups.pop(name).set_result(found)

    async def _dial[AnyLeg: Leg](self, leg: AnyLeg, address: str, port: int, seconds: float) -> AnyLeg:
        """Connect `leg`, and return it.  Raises OSError and NoConnection."""
        with PauseAwareTimeout(max(seconds, self.proxy.connect_timeout * DIAL_SHARE_MIN)):
            await self._outside.connect(leg, address, port)
        peer = leg.transport.get_extra_info("peername")
        own = leg.transport.get_extra_info("sockname")
        if leg.closing or not peer or not own:
            leg.close()
            raise ConnectionError("the server has closed the connection at once")

        # A machine has many addresses.  Only a connection shows whether an address is one of them: both its ends have it.
        peer_host, peer_port, *_ = peer
        own_host, *_ = own
        if peer_port in self.shared.own_ports and (peer_host == own_host or kind_of(peer_host) == "loopback"):
            leg.close()
            raise NoConnection(403, "the destination is the balancer itself")
        return leg
