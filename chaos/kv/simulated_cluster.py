"""Nodes of the key-value store on simulated hosts: the harness of `mini simulate kv`, of `mini learn`, and of tests."""

import asyncio
import logging
import signal
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from chaos.frame import Violated, wait_until
from chaos.midway import crash_midway
from chaos.redis.wire import Client
from chaos.simulated import Harness
from chaos.slow_disks import stall_disks
from kvstore.cluster.buckets import Quorum
from kvstore.errors import KvError, PreconditionFailed
from kvstore.keys import DEFAULT_TYPE, partition_of, prefix_of
from kvstore.node import Node
from kvstore.options import OPTIONS
from kvstore.replica import Change
from kvstore.server import Server
from kvstore.stats import stats_of
from kvstore.wire.conditions import Condition
from serving.readers import read_arguments
from simulation.disk import SimulatedDisk
from simulation.world import Host, World

logging.getLogger("kvstore").addHandler(logging.NullHandler())  # simulated errors are not for the terminal

RESP_PORT = 7001
PEER_PORT = 7101
STOP_S = 30.0
FSYNC_WITHIN_S = 3.0
DAY_MS = 86_400_000
BUCKET = prefix_of(DEFAULT_TYPE, b"redis")


class SimulatedCluster(Harness):
    """A node on each host of `names`, and on every host that is started later.  `on_start` gets each new Node."""

    port = RESP_PORT

    def __init__(
        self,
        world: World,
        names: Sequence[str],
        options: Sequence[str] = (),
        on_start: Callable[[Node], None] = lambda node: None,
    ) -> None:
        super().__init__(world)
        self.seeds = list(names)
        self.options = options
        self._on_start = on_start
        self._random = world.random("stage")  # another name would give every seed another run
        self.nodes: dict[str, Node] = {}  # the newest Node of each host, even if it is dead
        self.exit_codes: dict[str, int] = {}
        self._serving: set[str] = set()

        # By default a node's name and its folder's location (`locations`) are the host's name, and it joins `seeds`.
        self.member_names: dict[str, str] = {}
        self.locations: dict[str, str] = {}
        self.own_seeds: dict[str, list[str]] = {}
        for name in names:
            world.start(name, self._serve)

    async def _serve(self, host: Host) -> None:
        name = host.name
        host.disk.options.fails_reads = False  # the node could not start, and a supervisor would try until it can
        ended = asyncio.Queue[int]()
        addresses = ["--http", "", "--resp", f"{name}:{RESP_PORT}", "--peer", f"{name}:{PEER_PORT}"]
        identity = ["--name", self.member_names.get(name, name), *addresses]
        joins = ["--join", ",".join(f"{seed}:{PEER_PORT}" for seed in self.own_seeds.get(name, self.seeds))]
        settings = OPTIONS.load(read_arguments([*identity, *joins, "--dir", "data", *self.options]).given)
        location = self.locations.get(name, name)
        server = Server(settings, host.disk, host.clock, host.random, ended.put_nowait, lambda folder: location)
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, ended.put_nowait, 0)
        starting = asyncio.create_task(server.start())
        await asyncio.sleep(0)  # the folder is loaded now, and no other node has been heard yet
        if not starting.done():
            self.nodes[name] = server.node
            self._on_start(server.node)
        await starting
        self._serving.add(name)
        self.exit_codes[name] = await ended.get()
        self._serving.discard(name)
        await server.stop()

    def address_of(self, name: str) -> tuple[str, int]:
        return name, RESP_PORT

    def owners_of(self, name: str, key: str) -> Sequence[str]:
        """Return the owners of a Redis client's key, as the node `name` knows them."""
        view = self.nodes[name].view
        return view.preference(partition_of(BUCKET + key.encode()), view.properties(BUCKET)["n_val"]).owners

    def cut(self, source: str, target: str) -> None:
        self.world.network.cut(source, target)

    def heal(self, source: str, target: str) -> None:
        self.world.network.heal((source, target))

    async def stats(self, name: str) -> dict[str, Any] | None:
        if name not in self._serving:
            return None
        node = self.nodes[name]
        unpublished = {"properties": node.view.catalog.own(BUCKET), "operations": len(node.coordinator.operations)}
        return stats_of(node) | unpublished

    async def act(self, action: str, name: str) -> None:
        if action == "change_n_val":
            return await self._set_properties({"n_val": int(name)})
        # One property changes how reads count, and the other shows whether the change is kept.
        if action == "set_properties":
            mark = f"changed at {self.world.loop.now}"
            return await self._set_properties({"notfound_ok": self._random.random() < 0.5, mark: True})
        world = self.world
        host = self.world.host(name)
        if " during " in action:
            crash, step = action.split(" during ")
            await crash_midway(world, name, step, getattr(world, crash), self._random)
            self._serving.discard(name)
            return None
        if action in ("kill", "power_loss", "wipe"):
            self._serving.discard(name)
        match action:
            case "start" if name in self.nodes and self.nodes[name].view.is_dismissed:
                pass  # it has left for good
            case "start":
                self.seeds += [name] if self.seeds and name not in self.seeds else []
                world.start(name, self._serve)
            case "stop":
                world.signal(name, signal.SIGTERM)
                await wait_until(f"the stop of {name}", lambda: not host.running, STOP_S)
                world.power_loss(name)  # what the stop has not made durable is lost
            case "stall_disk":
                await stall_disks(world, [name])
            case "fail_fsync":
                await self._fail_fsync(name)
            case "wipe":
                world.kill(name)
                host.disk = SimulatedDisk(world.random(f"disk {host.lives} of {name}"), world.disk_options(name))
                host.disk.on_blocking = partial(world.block, host)
                self.nodes.pop(name, None)
            case "fill_disk" | "free_disk":
                host.disk.options.capacity = host.disk.used() + 100 if action == "fill_disk" else None
            case "fail_reads" | "allow_reads":
                host.disk.options.fails_reads = action == "fail_reads" and name in self._serving
            case "jump_clock":
                host.clock.offset_ms += self._random.randint(-30 * DAY_MS, 30 * DAY_MS)
                world.clock_rate(name, self._random.uniform(0.999, 1.001))
            case "leave":
                await self.until(lambda: name in self._serving and not host.process.paused)
                await world.spawn(name, self._leave(name))
            case "remove":
                while not self._is_known_as_gone(name):
                    await self.until(lambda: self._serving)
                    other = self._random.choice(sorted(self._serving))
                    world.spawn(other, self._remove(other, name))
                    await asyncio.sleep(2)
            case _:
                self.apply(action, name)

    async def _fail_fsync(self, name: str) -> None:
        """Let the fsyncs of a node fail until it has ended.  If it syncs nothing for a while, kill it."""
        host = self.world.host(name)
        host.disk.options.fsync_error = 1.0
        with suppress(Violated):
            await wait_until("a failed fsync", lambda: not host.running, FSYNC_WITHIN_S)
        await self.act("kill", name)
        host.disk.options.fsync_error = 0.0
        self.exit_codes.pop(name, None)  # it was right to end with an error

    async def _set_properties(self, changes: dict[str, Any]) -> None:
        """Ask one node after another to change the clients' bucket, until one has acknowledged that."""

        async def is_taken(node: Node) -> bool:
            with suppress(KvError):
                await node.set_properties(BUCKET, changes, node.view.properties(BUCKET)["n_val"])
                return not node.view.leaving
            return False

        while True:
            await self.until(lambda: self._serving)
            name = self._random.choice(sorted(self._serving))
            done, _ = await asyncio.wait([self.world.spawn(name, is_taken(self.nodes[name]))], timeout=3)
            if done and done.pop().result():
                return
            await asyncio.sleep(0.1)

    def _is_known_as_gone(self, name: str) -> bool:
        return bool(self._serving) and all(name in dict(self.nodes[other].view.ring.gone) for other in self._serving)

    async def _leave(self, name: str) -> None:
        self.nodes[name].changes.leave()

    async def _remove(self, coordinator: str, name: str) -> None:
        with suppress(KvError):
            await self.nodes[coordinator].changes.remove((name,))

    # For lessons and tests

    async def until(self, condition: Callable[[], object]) -> None:
        """Return when `condition()` is true.  The world's end time is the deadline."""
        while not condition():  # noqa: ASYNC110  the nodes are watched from outside, and set no event
            await asyncio.sleep(0.05)

    async def formed(self, count: int) -> None:
        """Return when `count` nodes serve, and each sees all of them up in a stable ring."""

        def is_formed(node: Node) -> bool:
            ring = node.view.ring
            return ring.is_stable and len(node.view.up) == len(ring.members) == count and not node.peers.down

        await self.until(lambda: len(self._serving) == count and all(is_formed(self.nodes[n]) for n in self._serving))

    async def create(self, name: str, key: bytes, value: bytes) -> bool:
        """Write a key through one node with `If-None-Match: *`, and return whether that was acknowledged."""
        change = Change(value, context={}, overwrite=True)
        writes = self.nodes[name].conditional_writes
        put = writes.put(BUCKET + key, change, Condition(none_match="*"), Quorum(n=3, r=2, w=2), wants_copy=False)
        try:
            await self.world.spawn(name, put)
        except PreconditionFailed:
            return False
        return True

    async def call(self, name: str, *command: bytes | str | int) -> Any:
        """Return the reply of one node to one command.  Raises ReplyError."""
        client = Client(await self.open_connection(name))
        try:
            return await client.call(*command)
        finally:
            await client.close()
