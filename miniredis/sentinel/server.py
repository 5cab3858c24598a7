"""The sockets, the timer and the file around a sentinel."""

import asyncio
import errno
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from random import Random
from typing import cast

import miniredis.sentinel.commands  # noqa: F401  fills the table of commands
from durable.disk import Disk
from durable.replace_file import replace_file
from miniredis.client import DENIED, LOOPBACK
from miniredis.sentinel import saved_state
from miniredis.sentinel.group import Address
from miniredis.sentinel.link import Link
from miniredis.sentinel.options import passwords_of
from miniredis.sentinel.resolver import Resolver
from miniredis.sentinel.sentinel import Sentinel, logger
from miniredis.sentinel.session import Session
from miniredis.sentinel.typed_settings import SentinelSettings
from miniredis.session import UNINTERRUPTED_COMMANDS
from miniredis.settings.option_kinds import dialed
from miniredis.wire.fast import FastReader
from miniredis.wire.replies import encode_error
from miniredis.wire.requests import Request
from serving.background import Background
from serving.clock import Clock
from serving.config import SettingError
from serving.connection import Connection, Limits
from serving.encodings import decode_bytes
from serving.listener import Endpoint, Listener, Tcp, Unix
from serving.open_connections import OpenConnections
from serving.program import StartError
from serving.resolver import create_connection
from serving.staggering import first_to_accept

MEGABYTE = 1024 * 1024
LIMITS = Limits(output_hard_bytes=8 * MEGABYTE, slow_reader_bytes=MEGABYTE, query_buffer_bytes=MEGABYTE)
FIRST_LOOKUPS_S = 2.0  # how long the start waits for the names in the file
NOT_REPLACEABLE = (errno.EBUSY, errno.EACCES, errno.EPERM, errno.EROFS)
"""The errors of a file that is mounted by itself into a container, and of a folder that is not writable."""
NO_PASSWORD_WARNING = (
    "The servers need a password, but this sentinel does not.  Whoever reaches it can pose as a sentinel, name another "
    "master, and get `auth-pass` there.  Give all sentinels the same `requirepass`"
)


class Server:
    """A sentinel on the running event loop.  It implements `sentinel.Outside`.  Raises StartError.

    path        the configuration file, which also holds the state
    resolve     returns the IP address of a host name, if it has one; it may block
    overwrite   writes a file in place, if the file cannot be replaced
    """

    tick_s = (0.05, 0.1)
    """The time between two ticks is random, so that sentinels seldom ask for votes at the same moment."""

    def __init__(
        self,
        settings: SentinelSettings,
        path: str,
        *,
        clock: Clock,
        random: Random,
        disk: Disk,
        resolve: Callable[[str], str | None],
        background: Background,
        request_stop: Callable[[], None],
        overwrite: Callable[[str, bytes], None] | None = None,
    ) -> None:
        self.settings = settings
        self.path = path
        self.disk = disk
        self.resolver = Resolver(resolve, background)
        self.overwrite = overwrite
        self.has_overwritten = False
        self.has_started = False
        self.background = background
        self.request_stop = request_stop
        self.connections = OpenConnections(
            settings.maxclients, b"-ERR max number of clients reached\r\n", settings.timeout, LIMITS
        )
        self.listener = Listener(lambda: Client(self), backlog=settings.tcp_backlog)
        try:
            self.users = passwords_of(settings)
            self.sentinel = Sentinel(settings, self, clock, random)
        except SettingError as error:
            raise StartError(str(error)) from None

    def addresses(self) -> Sequence[tuple[str, int] | str]:
        return self.listener.addresses

    def _endpoints(self) -> list[Endpoint]:
        settings = self.settings
        endpoints: list[Endpoint] = [Tcp(host, settings.port) for host in settings.bind if settings.port]
        if settings.unixsocket:
            endpoints.append(Unix(settings.unixsocket, settings.unixsocketperm or None))
        return endpoints

    async def start(self) -> None:
        """Listen, save the state, and begin to tick.  Raises StartError."""
        sentinel = self.sentinel
        await self._look_up_names()
        self.listener.use_keepalive(self.settings.tcp_keepalive)
        await self.listener.start(self._endpoints())
        try:
            self.store(saved_state.lines_of(sentinel))  # the id must be durable before anybody hears it
        except OSError as error:
            raise StartError(f"a sentinel keeps its state in {self.path}, but cannot write it: {error}") from None

        for group in sentinel.groups.values():
            sentinel.publish_event("+monitor", group, group.master, f" quorum {group.settings.quorum}")
        servers_need_password = any(group.settings.auth_pass for group in sentinel.groups.values())
        if servers_need_password and self.users["default"] is None:  # None: the user needs no password
            logger.warning(NO_PASSWORD_WARNING)

        sentinel.begin()
        self.has_started = True
        for client in self.connections:
            cast(Client, client).resume("start")
        self.background.every(lambda: sentinel.random.uniform(*self.tick_s), sentinel.tick, "tick")

    async def _look_up_names(self) -> None:
        self.resolver.is_running = True
        self.sentinel.follow_names()
        lookups = self.resolver.under_way  # each removes itself when it ends
        if lookups:
            await asyncio.wait(lookups.values(), timeout=FIRST_LOOKUPS_S)
        if lookups:
            logger.warning("Starting without the addresses of %s, since the resolver is slow", ", ".join(lookups))
        self.sentinel.follow_names()

    async def stop(self) -> None:
        self.resolver.is_running = False
        self.listener.stop_accepting()
        await self.background.stop()
        for group in self.sentinel.groups.values():
            for instance in group.instances:
                instance.disconnect()
        await self.connections.stop(self.settings.drain_seconds)

    def dial(self, address: Address, link: Link) -> Outgoing:
        """Begin to connect `link` to a server or to another sentinel."""
        host, port = dialed(self.settings.dial, address.host, address.port)
        is_redirected = host != address.host  # the setting `dial` names a relay for this address
        if is_redirected or host == address.ip:
            return Outgoing(link, host, port, self.background)

        ip = self.resolve(host)
        if not ip:  # with no host to try, this attempt fails at once
            return Outgoing(link, "", port, self.background)
        # A known IP address needs no DNS.  The name comes second, since it may have further addresses.
        return Outgoing(link, ip, port, self.background, or_else=host)

    def resolve(self, host: str) -> str | None:
        return self.resolver.last_answer(host)

    def store(self, lines: list[str]) -> None:
        """Write the sentinel's state into its configuration file, durably.  Raises OSError."""
        try:
            text = decode_bytes(self.disk.read(self.path)) if self.disk.exists(self.path) else ""
        except ValueError as error:
            raise OSError(str(error)) from None
        content = saved_state.rewritten(text, lines).encode(errors="surrogateescape")

        try:
            replace_file(self.disk, self.path, content)
        except OSError as error:
            if error.errno not in NOT_REPLACEABLE or self.overwrite is None:
                raise
            self.overwrite(self.path, content)
            if not self.has_overwritten:
                risk = "so it is written in place, and a power failure can corrupt it"
                logger.warning("Cannot replace %s (%s), %s", self.path, error.strerror, risk)
            self.has_overwritten = True

    def publish(self, channel: str, message: str) -> None:
        """Send an event to each client that has subscribed to its channel."""
        for client in self.connections:
            pushes = cast(Client, client).session.pushes(channel, message)
            if pushes:
                client.write(pushes)


class Client(Connection):
    """The connection of an application, an operator or another sentinel."""

    def __init__(self, server: Server) -> None:
        super().__init__(server.connections)
        self.server = server
        self.reader = FastReader(MEGABYTE)
        self.session = Session(server.sentinel, server.connections.accepted + 1, server.users, server.request_stop)
        self.requests: deque[Request] = deque()
        self.looked_up_for: Request | None = None  # the request that has had its wait in `_wait_for_name`

    def made(self) -> None:
        peer = self.transport.get_extra_info("peername")
        is_local = not isinstance(peer, tuple) or peer[0].startswith(LOOPBACK)  # a Unix socket's peer is no tuple
        if self.server.settings.protected_mode and self.session.authenticated and not is_local:
            self.write(encode_error(DENIED))
            self.close("protected mode")
        elif not self.server.has_started:  # the first socket has clients while the others are still being opened
            self.hold("start")

    def data_received(self, data: bytes) -> None:
        """Parse the bytes of a client or of another sentinel, and run the complete requests."""
        if self.held or len(data) > self.unsliced_bytes:
            self.receive_in_slices(data)
            return
        self.requests += self.reader.receive(data)
        self.check_query_buffer(self.reader.buffered)
        self._run_requests(at_least=UNINTERRUPTED_COMMANDS)

    def resumed(self) -> None:
        """Run the requests that had to wait."""
        self._run_requests(at_least=1)

    def _run_requests(self, at_least: int) -> None:
        """Run requests.  After `at_least` of them, a long pipeline must give way, or the sentinel would miss its ticks."""
        session = self.session
        began = self.loop.time()
        done = 0
        while self.requests and not self.held and not self._wait_for_name(self.requests[0]):
            self.heard = True
            self.write(session.execute(self.requests.popleft()))
            if session.closing:
                self.close()
            done += 1
            if done >= at_least or not self.requests:
                began = self.count_work(began)  # this holds a client that has used up its turn

        self.idle_allowed = bool(session.channels or session.patterns)
        if self.reader.error is not None and not self.requests:
            self.write(self.reader.error.reply())
            self.close("protocol error")

    def _wait_for_name(self, request: Request) -> bool:
        """Hold this client while the host name of a SENTINEL MONITOR is looked up.  Return whether it is held."""
        is_monitor = len(request) == 6 and b" ".join(request[:2]).lower() == b"sentinel monitor"
        if not is_monitor or not self.session.authenticated or request is self.looked_up_for:
            return False
        _, _, _name, host, port, _quorum = request
        address = self.server.sentinel.address(host.decode(errors="replace"), port.decode(errors="replace"))
        if address is None or address.name == address.ip:
            return False
        self.looked_up_for = request
        self.hold("name")
        self.server.resolver.look_up(address.name).add_done_callback(lambda _: self.resume("name"))
        return True


class Outgoing(asyncio.Protocol):
    """The socket of a link.  It implements `link.Wire`.  It tries `host` and then `or_else`, except one that is empty."""

    def __init__(self, link: Link, host: str, port: int, background: Background, or_else: str = "") -> None:
        self.link = link
        self.transport: asyncio.Transport | None = None
        self.connecting = background.start(self._connect([host, or_else], port), "connect")

    async def _connect(self, hosts: list[str], port: int) -> None:
        """Connect to the first of `hosts` that accepts.  A failure counts as a lost connection."""
        hosts = [host for host in hosts if host]
        try:
            await first_to_accept(partial(create_connection, port=port), lambda: self, hosts)
        except OSError, OverflowError:
            self.connection_lost(None)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Tell the link that it is open, unless it has given this connection up meanwhile."""
        self.transport = cast(asyncio.Transport, transport)
        own_end = transport.get_extra_info("sockname")
        if self.link.wire is self and own_end:
            local_ip, *_ = own_end
            self.link.opened(local_ip)
        else:
            self.transport.abort()

    def data_received(self, data: bytes) -> None:
        """Hand the peer's replies to the link, unless it has given this connection up."""
        if self.link.wire is self:
            self.link.receive(data)

    def connection_lost(self, error: Exception | None) -> None:
        if self.link.wire is self:
            self.link.close()

    def write(self, data: bytes) -> None:
        if self.transport is not None and not self.transport.is_closing():
            self.transport.write(data)

    def hang_up(self) -> None:
        """Drop the connection, or stop connecting."""
        if self.transport is None:
            self.connecting.cancel()
        else:
            self.transport.abort()
