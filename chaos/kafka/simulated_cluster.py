"""A simulated Kafka cluster: hosts that run minikafka.node.Node, unmodified, as brokers and controllers.

    shape = Shape(random, flushed=False)            the settings of all nodes
    cluster = SimulatedCluster(world, shape)        start, kill, cut, ... by the number of a node
    await watch(cluster)                            looks into all nodes while they run: invariants.py

Next: simulated.py adds random faults, learn/lessons/kafka/ plays the lessons, and folders/simulated.py changes data
folders.
"""

import asyncio
import signal
import sys
from collections.abc import Callable, Coroutine, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import replace
from random import Random
from typing import Any
from unittest.mock import patch

from chaos.clocks import WrongClocks
from chaos.frame import wait_until
from chaos.kafka.invariants import Invariants, InvariantViolated, newest_image
from chaos.kafka.invariants_of_logs import Indexes
from chaos.kafka.stops import stop_in_order
from chaos.lost_disk import lose_disk
from chaos.simulated import Nodes, stop_request
from chaos.slow_disks import stall_disks
from minikafka.node import Node
from minikafka.settings.options import OPTIONS
from serving.background import Background
from serving.clock import SystemClock
from serving.readers import read_arguments
from simulation.disk import DiskOptions
from simulation.world import Host, World

CLIENTS = 9092
CONTROLLERS = 9093
NODES = (1, 2, 3)
DATA = "data"
WATCH_S = 0.01
REFILL_S = 60.0
STALLS = ("stall of one disk", "stall of all disks")
FLUSH_SETTING = "log.flush.interval.messages"
NEVER = 2**63 - 1
MIN_ISR_SETTINGS = {"__transaction_state": ("transaction.state.log.min.isr", 2)}
"""The topics whose min.insync.replicas comes from a setting of their own, with its default."""


class Shape:
    """How this seed's brokers are set up; times in milliseconds.  layout.py changes it to other sizes and settings.

    voters             the nodes that are controllers as well as brokers
    spare              how many more brokers may be added
    slowness           how many times longer than the short timeouts here its timeouts are
    rebuilds_indexes   whether the checks of invariants_of_logs.py run too
    clocks, stops      how clocks go wrong (../clocks.py), and which brokers shut down gracefully (stops.py)
    stall              whose disks stall during the faults: "none", or one of STALLS
    changes_flushing   whether an operator changes how often the brokers sync (simulated_flushing.py)
    """

    nodes: tuple[int, ...] = NODES
    voters: tuple[int, ...] = NODES
    spare = 0
    slowness = 1
    rebuilds_indexes = loses_disk = False
    clocks = "right"
    stops = "none"
    stall = "none"
    changes_flushing = False

    def __init__(self, random: Random, flushed: bool, min_isr: int = 2) -> None:
        heartbeat = random.choice((100, 200))
        self.settings: dict[str, object] = {
            "broker.heartbeat.interval.ms": heartbeat,
            "broker.session.timeout.ms": heartbeat * random.choice((5, 8)),
            "controller.quorum.election.timeout.ms": random.choice((200, 400)),
            "replica.lag.time.max.ms": random.choice((400, 1000)),
            "replica.fetch.wait.max.ms": random.choice((50, 200)),
            "replica.fetch.backoff.ms": random.choice((50, 300)),
            "replica.fetch.max.bytes": random.choice((200, 1_048_576)),
            "replica.high.watermark.checkpoint.interval.ms": random.choice((300, 5000)),
            "log.flush.offset.checkpoint.interval.ms": random.choice((500, 5000)),
            "auto.create.topics.enable": "false",
            "num.partitions": 1,
            "default.replication.factor": 3,
            "min.insync.replicas": min_isr,
            "offsets.topic.num.partitions": 1,
            "leader.imbalance.check.interval.seconds": random.choice((2, 300)),
            FLUSH_SETTING: 1 if flushed else NEVER,
            "group.initial.rebalance.delay.ms": random.choice((0, 200)),
            "group.min.session.timeout.ms": 100,
        }

    def set_flush_interval(self, messages: int | None) -> None:
        """Put log.flush.interval.messages into the brokers' files.  With None, leave it to the default."""
        if messages is None:
            self.settings.pop(FLUSH_SETTING, None)
        else:
            self.settings[FLUSH_SETTING] = messages

    def of(self, node: int) -> Any:
        """Return the settings of one node."""
        name = name_of(node)
        given = {
            "node.id": node,
            "process.roles": "broker,controller" if node in self.voters else "broker",
            "listeners": f"PLAINTEXT://:{CLIENTS}" + (f",CONTROLLER://:{CONTROLLERS}" if node in self.voters else ""),
            "advertised.listeners": f"PLAINTEXT://{name}:{CLIENTS}",
            "controller.quorum.voters": ",".join(f"{each}@{name_of(each)}:{CONTROLLERS}" for each in self.voters),
            "log.dirs": DATA,
            **self.settings,
        }
        words = [word for key, value in given.items() for word in (f"--{key}", str(value))]
        return OPTIONS.load(read_arguments(words).given)


class SimulatedCluster(Nodes):
    """Implements `chaos.kafka.scenario.Cluster` on simulated hosts."""

    port = CLIENTS

    def __init__(self, world: World, shape: Shape) -> None:
        super().__init__(world)
        self.shape = shape
        if world.seed % 4 == 3:  # one seed in four runs only the plain path
            shape.settings["mini.fast.paths"] = "false"
        self.running_nodes: dict[int, Node] = {}  # the newest Node of each host, even if it is dead
        self.failed_nodes: list[int] = []  # those that have ended their own process because of an error
        self.invariants = Invariants()

    def nodes(self) -> list[int]:
        return list(self.shape.nodes)

    def voters(self) -> tuple[int, ...]:
        return self.shape.voters

    def replicas(self, topic: str) -> list[tuple[int, ...]]:
        image = newest_image(self.running_nodes)
        assert image is not None
        return [tuple(partition.replicas) for each, _, partition in image.partitions() if each.name == topic]

    def moving(self) -> list[tuple[str, int]]:
        image = newest_image(self.running_nodes)
        assert image is not None
        return [(topic.name, index) for topic, index, partition in image.partitions() if partition.is_reassigning]

    def add_broker(self) -> bool:
        if not self.shape.spare:
            return False
        self.shape.spare -= 1
        self.shape.nodes += (len(self.shape.nodes) + 1,)
        self.start(self.shape.nodes[-1])
        return True

    def min_isr(self, topic: str) -> int:
        name, default = MIN_ISR_SETTINGS.get(topic, ("min.insync.replicas", 1))
        return int(str(self.shape.settings.get(name, default)))

    def flushes_by_default(self) -> bool:
        return FLUSH_SETTING not in self.shape.settings

    def demand_deleted(self, topic: str, partition: int, offset: int) -> None:
        self.invariants.demand_deleted(self.live(), topic, partition, offset)

    def met(self, kind: str, name: str) -> None:
        self.world.note(f"{kind}: {name}")
        self.world.meet(kind, name)

    def settings_of(self, number: int) -> Any:
        return self.shape.of(number)

    async def software(self, number: int, host: Host) -> None:
        """Run one node.  Nothing in it knows that it is simulated."""
        loop = asyncio.get_running_loop()
        request_stop, ending = stop_request()
        loop.add_signal_handler(signal.SIGTERM, request_stop)
        background = Background(lambda error: request_stop(1))
        node = Node(
            self.settings_of(number), clock=SystemClock(), random=host.random, disk=host.disk, background=background
        )
        node.request_stop = request_stop
        self.running_nodes[number] = node
        starting = loop.create_task(node.start())
        either: list[asyncio.Future[Any]] = [starting, ending]
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        if starting.cancel():
            await asyncio.wait([starting])
        else:
            starting.result()
        exit_code = await ending
        if exit_code == 0:
            await node.stop()
        else:
            self.failed_nodes.append(number)
        sys.exit(exit_code)

    def strike(self, node: int, steps: int, only_kill: bool = False) -> None:
        self._strike(node, steps, self.kill if only_kill else self.power_loss, DATA)

    def terminate(self, node: int) -> None:
        self.world.signal(name_of(node), signal.SIGTERM)

    async def stop_in_order(self, promise: Callable[[bool], None] = lambda holds: None) -> None:
        """Run the drawn stops."""
        if self.shape.stops != "none":
            with self.good_network_and_disks():
                await stop_in_order(self, self.shape.stops, self.world.random("stops"), self.shape.slowness, promise)

    async def lose_disk(self) -> None:
        """If that was drawn, empty the disk of a node, and wait for its refill.  The only controller keeps its disk."""
        if not self.shape.loses_disk:
            return
        random = self.world.random("lost disk")
        node = random.choice([each for each in self.nodes() if (each,) != self.voters()])
        with self.good_network_and_disks():
            await wait_until("every replica to be in sync before the loss of a disk", self.all_in_sync, REFILL_S)
            await lose_disk(self, node, self.voters(), random, lag_s=2.5, election_s=random.choice((0.1, 2.5)))
            await wait_until(f"the refill of node {node}", self.all_in_sync, REFILL_S)

    async def stall_disks(self) -> None:
        """If that was drawn, wait a while, and then let one disk or all disks stall."""
        if self.shape.stall == "none":
            return
        random = self.world.random("stall")
        await asyncio.sleep(random.uniform(0.0, 3.0 * self.shape.slowness))
        nodes = self.nodes() if self.shape.stall == "stall of all disks" else [random.choice(self.nodes())]
        self.met("fault", self.shape.stall)
        await stall_disks(self.world, [name_of(node) for node in nodes])

    @contextmanager
    def good_network_and_disks(self) -> Iterator[None]:
        """Make the network and the disks quick during the block, so that followers can catch up under load."""
        network = self.world.network
        with ExitStack() as good:
            good.enter_context(
                patch.object(network, "options", replace(network.options, latency_mean_s=0.001, loss=0.0))
            )
            for node in self.nodes():
                quick = DiskOptions((0.0005, 0.002), stall=0.0)
                good.enter_context(patch.object(self.host(node).disk, "options", quick))
            yield

    def wrong_clocks(self) -> AbstractContextManager[None]:
        seconds = 0.3 * self.shape.slowness, 3.0 * self.shape.slowness
        return WrongClocks(self.world, self.shape.clocks, lambda: [*map(name_of, self.nodes())], seconds).going_wrong()

    def live(self) -> dict[int, Node]:
        return {number: node for number, node in self.running_nodes.items() if self.running(number)}

    def controller(self) -> int | None:
        active = [
            (node.quorum.term, number)
            for number, node in self.live().items()
            if node.quorum is not None and node.quorum.is_active()
        ]
        return max(active)[1] if active else None

    def leader(self) -> int | None:
        leading = [
            (partition.leader_epoch, number)
            for number, node in self.live().items()
            if node.broker is not None
            for partition in node.broker.partitions.values()
            if partition.leading
        ]
        return max(leading)[1] if leading else None

    def all_in_sync(self) -> bool:
        controller = self.controller()
        if controller is None or sum(node.ready for node in self.live().values()) < len(self.nodes()):
            return False
        if any(node.quorum is not None and node.quorum.waits_for() for node in self.live().values()):
            return False
        quorum = self.running_nodes[controller].quorum
        assert quorum is not None
        image = quorum.image
        fenced = [broker for broker in image.brokers.values() if broker.fenced]
        return not fenced and all(
            sorted(partition.isr) == sorted(partition.replicas) for _, _, partition in image.partitions()
        )

    def records_held(self) -> int:
        brokers = [node.broker for node in self.live().values() if node.broker is not None]
        return sum(partition.log.log_end_offset for broker in brokers for partition in broker.partitions.values())

    def logs(self, topic: str, partition: int) -> dict[int, bytes]:
        found = {}
        for node in self.nodes():
            disk = self.host(node).disk
            folder = f"{DATA}/{topic}-{partition}"
            if not disk.exists(folder):
                continue  # the partition has no replica there
            names = sorted(name for name in disk.listdir(folder) if name.endswith(".log"))
            files = [disk.open(f"{folder}/{name}", "r") for name in names]
            found[node] = b"".join(bytes(file.pread(file.size(), 0)) for file in files)
            for file in files:
                file.close()
        return found


def name_of(node: int) -> str:
    """Return the host name of a node."""
    return f"n{node}"


async def watch(cluster: SimulatedCluster, every_s: float = WATCH_S) -> None:
    """Check the invariants every `every_s` seconds, forever.  Raises InvariantViolated.

    No fault may make a node end its own process.  The nemesis would start it again, and so hide that from the clients.
    """
    indexes = Indexes()
    while True:
        if cluster.failed_nodes:
            raise InvariantViolated(f"node {cluster.failed_nodes[0]} has ended by itself, because of an error")
        cluster.invariants.look(cluster.live())
        if cluster.shape.rebuilds_indexes:
            indexes.look(cluster.live())
        await asyncio.sleep(every_s * cluster.shape.slowness**2)  # such a cluster has many more partitions, too


async def watched[T](cluster: SimulatedCluster, scenario: Coroutine[Any, Any, T]) -> T:
    """Run `scenario` while the invariants are checked, and return its report.  Raises Violated, InvariantViolated."""
    running = asyncio.create_task(scenario)
    watching = asyncio.create_task(watch(cluster))
    ends: list[asyncio.Task[Any]] = [watching, running]
    try:
        await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        if watching.done():
            watching.result()
        report = await running
    finally:
        for task in ends:
            task.cancel()
        await asyncio.gather(*ends, return_exceptions=True)
    cluster.world.note(f"report {report}")
    return report
