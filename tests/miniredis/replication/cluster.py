"""Servers in the simulator, where waiting costs nothing, and a few words for telling stories about them."""

import asyncio
from functools import partial, wraps
from inspect import signature

from chaos.redis.host import PORT, configured_miniredis
from chaos.redis.wire import Client, ReplyError, as_bytes
from durable.replace_file import replace_file
from simulation.disk import DiskOptions
from simulation.network import NetworkOptions
from simulation.world import World
from tests.waiting import eventually

USUAL = ['save ""', "repl-diskless-sync-delay 0", "enable-debug-command yes"]


class Node:
    """One server.  `await node("SET k v")` is the reply that a new client gets; an error is returned as its text."""

    def __init__(self, world, name):
        self.world, self.name = world, name
        self.disk = world.host(name).disk
        self.disk.options = DiskOptions()  # its own, so that a test can fill one disk
        self.server = None

    async def start(self):
        self.world.start(self.name, partial(configured_miniredis, started=partial(setattr, self, "server")))
        self.server = None
        await eventually(lambda: self.server is not None and self.server.engine.replication.dial is not None)

    async def client(self):
        return Client(await asyncio.open_connection(self.name, PORT))

    async def __call__(self, *lines):
        """Send commands on one connection, and return the last reply.  A command is a line or a tuple of words."""
        client = await self.client()
        replies = await client.pipeline(as_bytes(line.split() if isinstance(line, str) else line) for line in lines)
        await client.close()
        return str(replies[-1]) if isinstance(replies[-1], ReplyError) else replies[-1]

    async def info(self, *fields):
        text = (await self("INFO")).decode()
        found = dict(line.split(":", 1) for line in text.splitlines() if ":" in line)
        return found.get(fields[0]) if len(fields) == 1 else [found.get(field) for field in fields]

    async def copies(self):
        """Return how many full and how many partial resyncs this server has given."""
        return tuple(map(int, await self.info("sync_full", "sync_partial_ok")))

    @property
    def replication(self):
        return self.server.engine.replication

    @property
    def is_linked(self):
        return self.replication.replica is not None and self.replication.replica.state == "connected"

    async def catches_up_with(self, master):
        mine, theirs = self.replication.history, master.replication.history
        await eventually(lambda: self.is_linked and (mine.id, mine.offset) == (theirs.id, theirs.offset))
        assert await self("DEBUG DIGEST") == await master("DEBUG DIGEST")


class Cluster:
    def __init__(self, world):
        self.world, self.network = world, world.network

    async def node(self, name, *lines):
        node = Node(self.world, name)
        replace_file(node.disk, "redis.conf", "\n".join([*USUAL, *lines, ""]).encode())
        await node.start()
        return node

    async def replica(self, name, master, *lines):
        node = await self.node(name, f"replicaof {master.name} {PORT}", *lines)
        await node.catches_up_with(master)
        return node

    async def pair(self, *lines):
        """Return a master and its replica, both with these lines in their files."""
        master = await self.node("a", *lines)
        return master, await self.replica("b", master, *lines)

    async def stand_in(self, name, converse):
        """Let `converse(reader, writer)` answer the connections to the host `name`."""

        async def software(host):
            await (await asyncio.start_server(converse, None, PORT)).serve_forever()

        self.world.start(name, software)


def simulated(story):
    """Make a test of `async def story(cluster, ...)`."""

    @wraps(story)
    def test(**fixtures):
        async def scenario(world):
            await world.spawn("client", story(Cluster(world), **fixtures))

        World(1, network=NetworkOptions()).run(scenario)

    test.__signature__ = signature(partial(story, None))
    return test
