"""A node with its ports: the order in which they open and close.

    lock the folder ── peer port ── load ── greet the cluster ── client ports ── background work, and ask to join

The peer port opens before the data is loaded, so that other nodes can tell a slow start from an absent node.
A node whose port is taken ends before it has asked to join, so it leaves no dead member in the ring.
It is ready when it has joined and reaches a quorum.  Its ports open earlier, for smaller quorums and for the operator.
"""

import asyncio
import logging
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, contextmanager
from functools import partial
from importlib import import_module
from random import Random

from durable.disk import Disk
from serving.clock import Clock
from serving.listener import HangUp, Listener, Tcp
from serving.open_connections import OpenConnections
from serving.program import StartError

from .api.redis_commands import Keyspace
from .api.redis_connection import RedisConnection
from .cluster.membership import Address
from .errors import Conflict, UnusableFolder
from .network.copies import look_for_original
from .network.peer_link import ServerChannel
from .network.peers import SLOW_AFTER_S
from .network.route import TICK_S
from .node import Node
from .typed_settings import KvSettings

logger = logging.getLogger("kvstore")


class Server:
    """What `serving.program` runs.  After `start`, `bound_addresses` has the address of "http", "resp" and "peer"."""

    node: Node

    def __init__(
        self,
        settings: KvSettings,
        disk: Disk,
        clock: Clock,
        random: Random,
        request_stop: Callable[[int], None],
        place_of: Callable[[str], str] = lambda folder: "",
    ) -> None:
        """Prepare the node.  `place_of` returns a text that differs between a folder and its copies."""
        self._settings = settings
        self._disk = disk
        self._location_of = place_of
        self._make_node = partial(Node, settings, disk, clock, random, request_stop)
        self._to_stop = AsyncExitStack()
        self.bound_addresses: dict[str, Address] = {}
        self._answers_peers = False

    def addresses(self) -> list[Address]:
        return [self.bound_addresses[name] for name in ("http", "resp", "peer") if name in self.bound_addresses]

    async def start(self) -> None:
        """Load the folder and open all ports.  Raises StartError or ListenError."""
        try:
            self._lock()
            peer_port = await self._listen("peer", self._settings.peer, self._accept_peer)
            self._load()
            self._to_stop.callback(peer_port.stop_accepting)  # a stop closes this port before the node
            await self._open_ports()
        except BaseException:
            await self.stop()
            raise
        self.node.begin_work()

    async def until_serving(self) -> None:
        """Return when this node has joined the ring, and reaches enough members for the default quorums."""
        logged = ""
        while awaited := await self._why_not_ready():
            if awaited != logged:
                logger.info("Not ready: waiting for %s", awaited)
                logged = awaited
            await asyncio.sleep(TICK_S)

    async def _why_not_ready(self) -> str:
        """Return in words what this node waits for, or "" if it is ready."""
        node = self.node
        view = self.node.view

        # First, any one seed must tell this node the ring.
        if not view.ring.version or view.refusal:
            return "a cluster"

        # Then it must receive its ranges from the members.
        replied = await node.gossip.spread(view.others, SLOW_AFTER_S)
        reached = {view.name, *replied} - node.peers.down
        if not view.ring.has_joined(view.name):
            silent = sorted(set(view.others) - reached)
            if silent:
                return f"its share of the ring, with no reply from {', '.join(silent)}"
            return "its share of the ring"

        # Last, it must reach enough members for the default quorums.
        members = set(view.ring.before)
        quorum = Keyspace(node).quorum()
        largest_quorum = max(quorum.r, quorum.w, quorum.pr, quorum.pw)
        needed = min(largest_quorum, len(members))
        lacking = needed - len(members & reached)
        missing = sorted(members - reached)
        return f"{lacking} more of the members {', '.join(missing)}" if lacking > 0 else ""

    async def stop(self) -> None:
        """Let the clients take their replies, and close everything in the reverse order."""
        await self._to_stop.aclose()

    def _lock(self) -> None:
        """Create the data folder, and lock it against a second node."""
        with self._using_folder() as folder:
            self._disk.mkdir(folder)
            self._to_stop.callback(self._disk.lock(f"{folder}/lock").close)

    def _load(self) -> None:
        """Build the node from its data folder."""
        with self._using_folder() as folder:
            self.node = self._make_node(self._location_of(folder))
        self._to_stop.push_async_callback(self.node.stop)
        logger.info("%s has %d keys in %s", self._settings.name, len(self.node.store), folder)

    @contextmanager
    def _using_folder(self) -> Iterator[str]:
        """Yield the path of the data folder, and turn its errors into StartError."""
        folder = self._settings.dir
        try:
            yield folder
        except BlockingIOError:
            advice = "give this one its own --name and --dir"
            raise StartError(f"Another node is using {folder}, perhaps under `mini up`: {advice}") from None
        except OSError as error:
            raise StartError(f"Cannot use {error.filename or folder}: {error.strerror}") from None
        except (UnusableFolder, Conflict) as error:
            raise StartError(str(error)) from None

    def _accept_peer(self) -> asyncio.Protocol:
        """Return the protocol for a new connection to the peer port.  A node that is still starting hangs up."""
        return ServerChannel(self.node.peers) if self._answers_peers else HangUp()

    async def _open_ports(self) -> None:
        """Find the cluster, and only then open the ports for clients."""
        settings = self._settings
        node = self.node

        # These imports are slow and block the loop, so they come before other nodes can forward a write.
        if settings.http or settings.admin_port:
            from .api import sites
        if settings.admin_port:
            import_module("serving.admin")

        await look_for_original(node.peers, settings.advertise or settings.peer)
        self._answers_peers = True
        node.view.membership.listen_at(settings.advertise or self.bound_addresses["peer"])
        await node.find_cluster()
        if node.view.refusal:  # the node is about to stop, and no client may write to it meanwhile
            return

        clients = OpenConnections(settings.max_connections, b"-ERR max number of clients reached\r\n")
        if settings.resp:
            keyspace = Keyspace(node)
            self._to_stop.push_async_callback(clients.stop, settings.drain_seconds)
            await self._listen("resp", settings.resp, lambda: RedisConnection(clients, keyspace))
        if settings.http:
            self.bound_addresses["http"] = await self._to_stop.enter_async_context(sites.riak_site(node))
        if settings.admin_port:
            await self._to_stop.enter_async_context(sites.admin_site(node, clients))

    async def _listen(self, name: str, address: Address, make_connection: Callable[[], asyncio.Protocol]) -> Listener:
        """Open one port, and remember its address under `name`."""
        listener = Listener(make_connection, for_peers=name == "peer")
        host, port = address
        await listener.start([Tcp(host, port)])
        self._to_stop.callback(listener.stop_accepting)
        self.bound_addresses[name] = (host, listener.port)  # for the port 0, the kernel has chosen one
        return listener
