"""Our cluster of a story: three whole nodes in the simulator, whose time passes only while the story waits.

n1 leads at the start, and clients connect to the follower n2.  A story about a cluster has further orders:

    broker dial(node='n3')       later connections go to this node
    broker kill(node='n1')       and so on, for each method of `Operator`
"""

import asyncio
from collections.abc import Awaitable, Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch

from minirabbit.cluster.changes import encode_change, hashed
from minirabbit.cluster.hosts import ClusterHost
from simulation.disk import DiskOptions, SimulatedDisk
from simulation.network import NetworkOptions
from simulation.world import World
from tests.contracts.servers.rabbit.cluster import MEMBERS, ThreeNodes
from tests.contracts.servers.rabbit.subjects import PORT
from tests.contracts.subject import recorded
from tests.golden.rabbit.client import Client, Link

MOMENT_MS = 5
NETWORK = NetworkOptions(latency_min_s=0.00001, latency_mean_s=0.00001, split=0.0)
DISK = DiskOptions(fsync_s=(0.00005, 0.0001), stall=0.0)


class SimulatedLink(asyncio.Protocol):
    """A client's connection to a node."""

    def __init__(self, world: ClusterWorld) -> None:
        self.world, self.data, self.ended = world, b"", False
        try:
            self.transport, _ = world.run(world.simulated.loop.create_connection(lambda: self, world.dialled, PORT))
        except ConnectionRefusedError:
            self.ended = True

    def data_received(self, data: bytes) -> None:
        self.data += data

    def connection_lost(self, error: Exception | None) -> None:
        self.ended = True

    def send(self, data: bytes) -> None:
        if not self.ended:
            self.transport.write(data)

    def heard(self, timeout_s: float = 0.0) -> bytes:
        loop, step_ms = self.world.simulated.loop, 0.1
        over = loop.now + timeout_s
        while not (self.data or self.ended) and loop.now < over:
            self.world.wait(step_ms := min(2 * step_ms, 50))
        data, self.data = self.data, b""
        return data

    def close(self) -> None:
        if not self.ended:
            self.transport.close()


class Nodes(ThreeNodes):
    options = f"{MEMBERS} --cluster_name rabbit@localhost"
    segment_bytes, look_every_s = 16 * 1024 * 1024, 10.0

    def clock_of(self, host):
        """A story runs the loop by itself, so the module `time` is not simulated."""
        return host.clock


class Operator:
    """What a story can do to one node."""

    def __init__(self, nodes: Nodes) -> None:
        self.nodes, self.world, self.backup = nodes, nodes.world, {}
        self.start, self.stop, self.elect = nodes.start, nodes.stop, nodes.elect

    async def kill(self, node: str) -> None:
        self.world.kill(node)

    async def freeze(self, node: str) -> None:
        self.world.pause(node)

    async def thaw(self, node: str) -> None:
        self.world.resume(node)

    async def cut(self, node: str, only_from: str = "") -> None:
        self.world.network.partition([node], [only_from] if only_from else sorted({*self.nodes.hosts} - {node}))

    async def heal(self, node: str) -> None:
        self.world.network.heal()

    async def back_up(self, node: str) -> None:
        self.backup = self.nodes.images()[node]

    async def restore(self, node: str) -> None:
        await self.empty(node)
        self.world.host(node).disk.restore(self.backup)

    async def empty(self, node: str) -> None:
        self.world.host(node).disk = SimulatedDisk(self.world.random(node), DISK)


class ClusterWorld:
    """A cluster whose virtual host is made anew for each story.

    far_home  each classic queue that is not exclusive gets n3 as its home, as if it had been declared there
    """

    def __init__(self) -> None:
        self.simulated = World(1, network=NETWORK, disk=DISK)
        self.nodes, self.dialled, self.far_home = Nodes(self.simulated), "n2", False
        self.operator = Operator(self.nodes)

    def run(self, steps: Awaitable[Any]) -> Any:
        """Let the simulation run until `steps` is done.  Raises AssertionError if a node has met an error of its own."""
        new_queue = ClusterHost._new_queue

        def on_n3(host: ClusterHost, name: str, **declared: Any) -> Any:
            if declared["arguments"].get("x-queue-type") != "quorum" and declared.get("owner") is None:
                declared.setdefault("home", 3)
            return new_queue(host, name, **declared)

        with recorded(log := []), patch.object(ClusterHost, "_new_queue", on_n3 if self.far_home else new_queue):
            result = self.simulated.loop.run_until_complete(steps)
        assert [*self.simulated.errors, *(record.getMessage() for record in log if record.exc_info)] == []
        return result

    def start(self) -> None:
        self.run(self.nodes.start())
        self.run(self.nodes.elect("n1"))

    def begin(self) -> str:
        self.change("delete_vhost", "/")
        self.change("put_vhost", "/", None, "guest")
        return "/"

    def connect(self) -> Link:
        return SimulatedLink(self)

    def settle(self, clients: list[Client]) -> None:
        self.wait(MOMENT_MS)

    def wait(self, milliseconds: float) -> None:
        self.run(asyncio.sleep(milliseconds / 1000))

    def order(self, name: str, given: dict[str, Any]) -> None:
        if name == "restart":
            self.run(self.nodes.stop())
            self.start()
        elif name == "dial":
            self.dialled = given["node"]
        elif "node" in given:
            del given["vhost"]
            self.run(getattr(self.operator, name)(given.pop("node"), **given))
        else:
            self.change(*change_for(self.nodes.member(self.dialled).broker, name, **given))

    def change(self, *change: Any) -> None:
        member = self.nodes.member(self.dialled)
        answer = self.run(self.nodes.on(self.dialled, lambda: member.change(encode_change(*change))))
        while not answer.done:
            self.wait(1)
        answer.result()


def change_for(broker: Any, order: str, /, vhost: str, **given: Any) -> tuple[Any, ...]:
    """Return the name and the arguments of the change that the management API makes for an operator's order."""
    rights = [given.get(right, "") for right in ("configure", "write", "read")]
    match order:
        case "policy":
            rest = given.get("priority", 0), given.get("apply_to", "all")
            return "put_policy", vhost, given["name"], given["pattern"], given["definition"], *rest
        case "drop_policy":
            return "delete_policy", vhost, given["name"]
        case "user":
            user = hashed(broker, given["name"], given["password"], "", "")
            return "put_user", user.name, [], user.password_hash, user.hashing
        case "permission":
            return "put_permission", given["user"], vhost, *rights
        case "topic_permission":
            return "put_topic_permission", given["user"], vhost, given["exchange"], *rights[1:]
    raise AssertionError(f"no operator does {order}")


@contextmanager
def cluster_world(options: str = "") -> Iterator[ClusterWorld]:
    world = ClusterWorld()
    world.nodes.options += f" {options}"
    try:
        world.start()
        yield world
    finally:
        world.simulated.run(until=world.simulated.loop.now + 0.01)  # this ends all processes
