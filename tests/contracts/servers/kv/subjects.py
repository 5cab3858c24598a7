"""Nodes and small clusters of the key-value store.  An item is a key of a Redis client."""

import asyncio
from contextlib import suppress
from itertools import combinations

from chaos.frame import Violated
from chaos.kv.simulated_cluster import BUCKET
from chaos.redis.wire import Client, ReplyError
from kvstore.options import OPTIONS
from kvstore.server import Server
from kvstore.stats import stats_of
from serving.readers import read_arguments
from tests.contracts.subject import TIMEOUT_S, Refused, Subject
from tests.waiting import eventually

RESP, PEER, HTTP = 7001, 7101, 8098
QUICK = "--request-timeout 0.3 --hint-interval 0.3 --anti-entropy-interval 0.5"
SETTLE_S = 4.0


class OneNode(Subject):
    options = "--file-size 2kb"
    http = ""

    def build(self, host, request_stop):
        name, seeds = host.name, f"--join n1:{PEER}" if len(self.hosts) > 1 else ""
        words = f"--name {name} --resp {name}:{RESP} --peer {name}:{PEER} --dir data {seeds} {self.options}".split()
        settings = OPTIONS.load(read_arguments([*words, "--http", self.http]).given)
        return Server(settings, host.disk, host.clock, host.random, request_stop, lambda folder: name)

    def node(self, name="n1"):
        return self.servers[name].node

    def nodes(self):
        return [self.node(name) for name in self.hosts if self.runs(name)]

    async def on(self, name, action):
        """Call `action` with a Node, in that node's process.  Return its result, which is awaited if need be."""

        async def act():
            result = action(self.node(name))
            return await result if asyncio.iscoroutine(result) else result

        return await self.world.spawn(name, act())

    async def until(self, condition, seconds=TIMEOUT_S):
        await eventually(condition, seconds, poll_s=0.05)

    async def pipeline(self, commands, host=None):
        """Return the replies of a node, by default of the last one that runs.  Errors are among the replies."""
        client = Client(await asyncio.open_connection(host or self.nodes()[-1].view.name, RESP))
        replies = await client.pipeline(commands)
        await client.close()
        return replies

    async def all_succeed(self, commands, host=None):
        replies = await self.pipeline(commands, host)
        if errors := [reply for reply in replies if isinstance(reply, ReplyError)]:
            raise Refused(str(errors[0]))
        return replies

    async def write(self, items):
        await self.all_succeed((b"SET", b"%d" % number, item) for number, item in items.items())

    async def delete(self, numbers):
        """Delete the keys.  On a full disk, some deletes are refused until the merge has run, so they are repeated."""
        for _ in range(60):
            replies = await self.pipeline((b"DEL", b"%d" % number) for number in numbers)
            numbers = [number for number, reply in zip(numbers, replies, strict=True) if isinstance(reply, ReplyError)]
            if not numbers:
                return
            await asyncio.sleep(1)
        raise Refused(f"{len(numbers)} deletes are still refused")

    async def read(self):
        """Read the keys that are owed, and all that any node holds."""
        held = {key for node in self.nodes() for keys in node.store.keydir.values() for key in keys}
        names = {key.removeprefix(BUCKET) for key in held} | {b"%d" % int(item.split()[1]) for item in self.owed}
        return filter(None, await self.all_succeed((b"GET", name) for name in sorted(names)))

    async def prober(self):
        client = Client(await asyncio.open_connection("n1", RESP))
        return lambda: client.call("PING")


class OneFile(OneNode):
    """With the default size of files, all data is in the active one."""

    options = ""


class ThreeNodes(OneNode):
    hosts = ("n1", "n2", "n3")
    options = f"--file-size 4kb {QUICK}"

    async def start(self, *names):
        """Start nodes, and give them time to repair each other.  Corruption that spreads shows only then."""
        try:
            await super().start(*names)
        except Violated:  # a node on a foreign folder never gets ready, and must say why
            waiting = [name for name in names or self.hosts if not self.is_ready(name)]
            if waiting == ["n1"] and (reasons := self.said("is not in this cluster", "n1")):
                raise Refused(reasons[0]) from None
            raise
        finally:
            with suppress(TimeoutError):  # a node on a foreign folder stays apart
                await self.until(self.is_settled, SETTLE_S)

    def is_settled(self):
        """Return whether the running nodes are a stable ring, and have nothing left to hand over or to repair."""
        stats = {node.view.name: stats_of(node) for node in self.nodes()}
        wanted = {"ring_members": list(stats), "ring_stable": True, "hints": 0, "refilling": False}
        return (
            all(wanted.items() <= each.items() for each in stats.values())
            and not any(node.view.leaving or node.peers.down for node in self.nodes())
            and all(stats[a]["tree_roots"][b] == stats[b]["tree_roots"][a] for a, b in combinations(stats, 2))
        )


class TwoNodes(ThreeNodes):
    """Each key has one owner, so no other copy hides a loss."""

    hosts = ("n1", "n2")
    options = f"--n-val 1 {QUICK}"


class Joining(TwoNodes):
    """The first start leaves n2 out."""

    async def start(self, *names):
        await super().start(*(names or (self.hosts if self.world.host("n1").disk.exists("data") else ["n1"])))
