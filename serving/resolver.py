"""Connecting to a host name, so that a name that is slow or fails harms as little as possible.

A name is looked up again and again, so a peer may come back at another address.  If a name server is silent, a lookup
takes many seconds, and a timeout does not end it.  The event loop has only a few threads for lookups.  Retries for one name
would fill them, the names of healthy peers would wait behind those, and so would the exit of the process.

So a name has at most one lookup at a time, which all callers share.  It runs in a daemon thread of its own.

    the lookup                                a new connection gets
    succeeds                                  its addresses
    is slow, or fails for a temporary reason  the last good addresses, since the peer is probably still there
    says that the name does not exist         the error

If none of these addresses accepts, the connection waits for another lookup, and tries the addresses that are new.

Source: RFC 8767 (serving stale data).  Next: staggering.py tries the addresses.
"""

import asyncio
import logging
import socket
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor, Future
from functools import partial
from typing import Any

from serving.outgoing import connect_to_address
from serving.staggering import first_to_accept

FRESH_S = 1.0
"""For so long after a lookup, new connections need no other one, unless they fail."""
UNMOVED_S = 0.1
"""If a failed connection has found no new address, further failures cause no lookup for so long.  The peer is just down."""
SLOW_S = 0.5
"""After so long, new connections do not wait for a lookup if its name has addresses already."""
NAMES_MAX = 4096

logger = logging.getLogger("resolver")
logger.addHandler(logging.NullHandler())  # a command-line client has no log, and prints its own error


async def create_connection[AnyProtocol: asyncio.BaseProtocol](
    make: Callable[[], AnyProtocol], host: str, port: int, **options: Any
) -> tuple[asyncio.Transport, AnyProtocol]:
    """Connect as the event loop's method does, to the first address of `host` that accepts.  Raises OSError."""
    if options.get("ssl"):
        options.setdefault("server_hostname", host)  # the certificate must match the name, not the address

    def connect(make: Callable[[], Any], address: str) -> Awaitable[tuple[asyncio.Transport, Any]]:
        return connect_to_address(make, address, port, **options)

    addresses = await addresses_of(host)
    try:
        return await first_to_accept(connect, make, addresses)
    except OSError:  # the name may have moved since its last lookup
        if is_ip_address(host):
            raise
        others = await _resolver().other_addresses(host, addresses)
        if not others:
            raise
    return await first_to_accept(connect, make, others)


async def addresses_of(host: str) -> list[str]:
    """Return the IP addresses of `host` for a new connection, which may be those of an earlier lookup.  Raises OSError."""
    return [host] if is_ip_address(host) else await _resolver().addresses_of(host)


async def resolve(host: str) -> list[str]:
    """Look `host` up, however long that takes, and return its IP addresses.  Raises OSError."""
    return [host] if is_ip_address(host) else await _resolver().resolve(host)


def _resolver() -> Resolver:
    loop: Any = asyncio.get_running_loop()
    if not hasattr(loop, "resolver"):  # the simulator's loop has one for each simulated process
        loop.resolver = Resolver(look_up)
    resolver: Resolver = loop.resolver
    return resolver


def is_temporary(error: BaseException) -> bool:
    """Return whether the `error` of a lookup comes from an outage of the name server, or from a limit of this process."""
    if isinstance(error, socket.gaierror):
        return error.errno in (socket.EAI_AGAIN, socket.EAI_MEMORY)
    return isinstance(error, OSError)


def is_ip_address(host: str) -> bool:
    try:
        socket.inet_pton(socket.AF_INET6 if ":" in host else socket.AF_INET, host)
    except OSError, ValueError:
        return False
    return True


class Resolver:
    """The lookups of one process.  It logs one line when a name fails, and one when it resolves again."""

    def __init__(self, look_up: Callable[[str], Awaitable[list[str]]]) -> None:
        self._look_up = look_up
        self._lookups: dict[str, tuple[asyncio.Future[list[str]], float]] = {}  # each with the time at which it began
        self._known: dict[str, tuple[list[str], float]] = {}  # with the end of the last lookup; the oldest comes first
        self._failing: set[str] = set()
        self._unmoved: set[str] = set()  # the known names whose last lookup followed a failure, and found nothing new

    async def addresses_of(self, name: str) -> list[str]:
        """Return the known addresses of `name` if they are fresh or the lookup is slow, or else new ones.  Raises OSError."""
        if name not in self._known:
            return await self.resolve(name)
        addresses, ended = self._known[name]
        now = asyncio.get_running_loop().time()
        if now < ended + FRESH_S:
            return addresses
        lookup, began = self._shared_lookup(name)
        if not lookup.done() and now < began + SLOW_S:
            await asyncio.wait([lookup], timeout=began + SLOW_S - now)
        return self._result(name, lookup) if lookup.done() else addresses

    async def other_addresses(self, name: str, failed: list[str]) -> list[str]:
        """Look `name` up again because its addresses have `failed`, and return the new ones.  Raises OSError."""
        if name in self._unmoved:
            addresses, ended = self._known[name]
            if asyncio.get_running_loop().time() < ended + UNMOVED_S:
                return [each for each in addresses if each not in failed]  # a slow attempt may have had older ones
        others = [each for each in await self.resolve(name) if each not in failed]
        if not others and name in self._known:
            self._unmoved.add(name)
        return others

    async def resolve(self, name: str) -> list[str]:
        """Look `name` up, and return its addresses.  The lookup goes on if the caller is cancelled.  Raises OSError."""
        lookup, _ = self._shared_lookup(name)
        if not lookup.done():
            await asyncio.wait([lookup])
        return self._result(name, lookup)

    def _result(self, name: str, lookup: asyncio.Future[list[str]]) -> list[str]:
        """Return the addresses from a finished lookup, or the last good ones if it has failed.  Raises OSError."""
        if lookup.exception() and name in self._known:
            last_good, _ = self._known[name]
            return last_good
        return lookup.result()

    def _shared_lookup(self, name: str) -> tuple[asyncio.Future[list[str]], float]:
        """Return the lookup of `name` that is under way, or a new one, and the time at which it began."""
        shared = self._lookups.get(name)
        if shared is None:
            lookup = asyncio.ensure_future(self._look_up(name))
            shared = (lookup, lookup.get_loop().time())
            self._lookups[name] = shared
            if lookup.done():
                self._ended(name, lookup)
            else:
                lookup.add_done_callback(partial(self._ended, name))
        return shared

    def _ended(self, name: str, lookup: asyncio.Future[list[str]]) -> None:
        """Keep the result of a lookup, and log if the name has begun or ceased to fail."""
        del self._lookups[name]
        if lookup.cancelled():
            return
        last_good, _ = self._known.pop(name, ([], 0.0))
        self._unmoved.discard(name)

        if error := lookup.exception():
            addresses = last_good if is_temporary(error) else []
            if name not in self._failing and len(self._failing) < NAMES_MAX:
                self._failing.add(name)
                kept = "; its last addresses stay in use" if addresses else ""
                logger.warning("The name %s does not resolve: %s%s", name, error, kept)
        else:
            addresses = lookup.result()
            if name in self._failing:
                self._failing.remove(name)
                logger.info("The name %s has an address again", name)

        if addresses:
            self._known[name] = addresses, lookup.get_loop().time()
            if len(self._known) > NAMES_MAX:
                oldest = next(iter(self._known))
                del self._known[oldest]
                self._unmoved.discard(oldest)


async def look_up(name: str) -> list[str]:
    """Ask the operating system for the addresses of `name`.  The caller must bound these calls.  Raises OSError."""
    ask = partial(socket.getaddrinfo, name, None, type=socket.SOCK_STREAM)
    try:
        found: list[Any] = await asyncio.get_running_loop().run_in_executor(DaemonThreads(), ask)
    except ValueError as error:  # the name is malformed
        raise socket.gaierror(socket.EAI_NONAME, str(error)) from None
    addresses = [_ip_address_in(socket_address) for *_, socket_address in found]
    return list(dict.fromkeys(addresses))  # each once, in their order


def _ip_address_in(socket_address: tuple[Any, ...]) -> str:
    """Return the IP address in a socket address.  A link-local IPv6 address needs its scope id."""
    match socket_address:
        case (address, _port, _flow, scope_id) if scope_id:
            return f"{address}%{scope_id}"
        case _:
            return str(socket_address[0])


class DaemonThreads(Executor):
    """Runs each call in a new thread.  So no call waits for another, and the process exits without waiting for any."""

    def submit[T](self, function: Callable[..., T], /, *args: Any, **options: Any) -> Future[T]:
        def run() -> None:
            try:
                future.set_result(function(*args, **options))
            except Exception as error:
                future.set_exception(error)

        future: Future[T] = Future()
        future.set_running_or_notify_cancel()
        try:
            threading.Thread(target=run, name="lookup", daemon=True).start()
        except RuntimeError as error:  # the process has reached its limit of threads
            future.set_exception(OSError(str(error)))
        return future
