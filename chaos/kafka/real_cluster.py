"""Three of our brokers as real processes, with a relay in every link between them, so that a nemesis can cut it.

    clients ──────────────────────────────► node 1 ── relay ──► node 2         each ordered pair of nodes has two relays:
                                            node 1 ◄── relay ── node 2         one to the broker, one to the controller

A node is told its relays by `mini.dial.<id>` for brokers and by its own `controller.quorum.voters` for controllers.
So a node can be isolated from the others while clients still reach it.  Clients are not relayed.

nemesis.py defines the interface of a cluster.  Next: real_observer.py observes the cluster.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, closing, suppress
from itertools import cycle, permutations
from pathlib import Path

from chaos.frame import LOST, Violated, wait_until
from chaos.kafka import wire
from chaos.kafka.real_observer import Watch
from chaos.real import RealNodes
from tooling.processes import kafka_nodes
from tooling.processes.child import Child, ChildError, free_port
from tooling.processes.kafka import brokers_alive
from tooling.processes.relays import Relay

NODES = (1, 2, 3)
READY_S = 60.0
STOP_S = 15.0
ANSWER_S = 3.0
TOPIC_ALREADY_EXISTS = 36


class RealCluster(RealNodes[int]):
    """The brokers, by their node ids.  `async with` starts them, waits until each sees all, and kills them at the end.

    say        where the timeline goes, line by line
    settings   more properties for every node
    """

    def __init__(
        self, folder: Path, watched: tuple[str, int], say: Callable[[str], None], settings: dict[str, str] | None = None
    ) -> None:
        super().__init__({})
        self.settings = settings or {}
        self.folder = folder
        self.say = say
        self.ports = {node: free_port() for node in NODES}
        self._controller_ports = {node: free_port() for node in NODES}
        self._admin_ports = {node: free_port() for node in NODES}
        self._stack = AsyncExitStack()
        self._turn = 0
        self._down: set[int] = set()  # the nodes that were ended on purpose
        self.watch = Watch(*watched, self.ports, self._admin_ports, say)

    @property
    def bootstrap(self) -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self.ports.values())

    async def __aenter__(self) -> RealCluster:
        try:
            await self._start_relays()
            for node in NODES:
                self.data(node).mkdir(parents=True)
                self.children[node] = self.child(node)
                self.children[node].start()
            for node in NODES:
                port = self.ports[node]
                await self.children[node].until_ready(lambda port=port: brokers_alive(port) == len(NODES), READY_S)  # type: ignore[misc]
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        for node, child in self.children.items():
            self._down.add(node)
            child.kill()
        await self._stack.aclose()

    async def stop(self, seconds: float = STOP_S) -> None:
        """Stop the nodes one after the other.  Each has `seconds` to hand over its partitions, and is then killed."""
        self.heal()
        self.watch.stop()
        for node, child in self.children.items():
            self._down.add(node)
            await child.stopped(seconds)

    async def create_topic(self, topic: str, partitions: int) -> None:
        """Create a topic with a replica on each node.  It tries for READY_S, and then raises ChildError."""
        request = wire.create_topics_request(topic, partitions, len(NODES), {}, timeout_ms=2000)
        reason = "no broker has answered"
        async for response in self._responses(wire.CREATE_TOPICS, request):
            error, message = wire.create_topics(response)
            if error in (0, TOPIC_ALREADY_EXISTS):  # an attempt without a response may have created it
                return
            reason = message or f"error {error}"
        raise ChildError(f"the topic was not created within {READY_S:g} s: {reason}")

    async def _responses(self, key: int, request: bytes) -> AsyncIterator[wire.Reader]:
        """Send a request to one broker after the other for READY_S, and yield the responses.  Raises ChildError."""
        now = asyncio.get_running_loop().time
        deadline = now() + READY_S
        ports = cycle(self.ports.values())
        while now() < deadline:
            self.check_alive()
            with suppress(*LOST):
                streams = await asyncio.open_connection("127.0.0.1", next(ports))
                with closing(wire.Connection(streams, "admin")) as connection:
                    response = await connection.ask(key, request, ANSWER_S)
                yield response
            await asyncio.sleep(0.1)

    def add_broker(self, node: int) -> None:
        """Start a further broker.  It is no controller, and its links have no relays."""
        self.ports[node], self._admin_ports[node] = free_port(), free_port()
        self.children[node] = self.child(node)
        self.say(f"kafka-{node} joins the cluster")
        self.start(node)
        self.watch.add(node)

    def child(self, node: int) -> Child:
        """Return the process of a node, not yet started."""
        return Child(f"kafka-{node}", kafka_nodes.command_of(self._properties(node)), self.folder / f"kafka-{node}.log")

    def data(self, node: int) -> Path:
        return self.folder / str(node)

    async def _start_relays(self) -> None:
        for source, target in permutations(NODES, 2):
            ports = self.ports[target], self._controller_ports[target]
            self.links[source, target] = [await self._stack.enter_async_context(Relay(port)) for port in ports]

    def _properties(self, node: int) -> dict[str, str]:
        """Return the properties that `mini kafka cluster` would set, except that other nodes are dialled through relays."""

        def dial(other: int, port_name: str) -> int:
            relayed = [relay.port for relay in self.links.get((node, other), ())]
            broker_port, controller_port = relayed or [self.ports[other], self._controller_ports[other]]
            return controller_port if port_name == kafka_nodes.CONTROLLER else broker_port

        controller = f",CONTROLLER://127.0.0.1:{self._controller_ports[node]}" if node in NODES else ""
        return {
            **kafka_nodes.properties_of(0, node, len(NODES), self.data(node)),
            **kafka_nodes.dialling(node, len(NODES), dial),
            "listeners": f"PLAINTEXT://127.0.0.1:{self.ports[node]}{controller}",
            "admin-port": str(self._admin_ports[node]),
            **self.settings,
        }

    # -- what a nemesis does; each step is a line of the timeline -----------------------------------------------------

    def nodes(self) -> list[int]:
        return list(self.ports)

    def start(self, node: int) -> None:
        self._down.discard(node)
        super().start(node)

    def kill(self, node: int) -> None:
        self._ending(node)
        super().kill(node)

    def terminate(self, node: int) -> None:
        self._ending(node)
        super().terminate(node)

    def _ending(self, node: int) -> None:
        if self.running(node):
            self._down.add(node)

    def resume(self, node: int) -> None:
        if self.children[node].state == "paused":
            super().resume(node)

    def slow_disk(self, node: int, factor: float) -> None:
        """Do nothing.  Only the simulator has slow disks, but `Nemesis.end_faults` calls this."""

    def clock_rate(self, node: int, rate: float) -> None:
        """Do nothing.  Only the simulator can change clocks."""

    def strike(self, node: int, steps: int, only_kill: bool = False) -> None:
        self.power_loss(node)

    # -- what it knows ------------------------------------------------------------------------------------------------

    def role_of(self, node: int) -> str:
        return self.watch.role_of(node)

    async def state_of(self, topic: str, partition: int) -> wire.LeaderAndIsr:
        """Return the leader and the replicas of a partition, as soon as it has a leader.  Raises Violated, ChildError."""
        async for response in self._responses(wire.METADATA, wire.metadata_request(topic)):
            _, states = wire.metadata(response)
            if partition in states and states[partition].leader >= 0:
                return states[partition]
        raise Violated(f"partition {partition} of {topic} has had no leader for {READY_S:g} s")

    def controller(self) -> int | None:
        return self.watch.controller()

    def leader(self) -> int | None:
        """Return the leader of a partition.  Each call takes the next partition."""
        self._turn += 1
        return self.watch.leader(self._turn)

    def all_in_sync(self) -> bool:
        return not self.missing()

    def missing(self) -> list[str]:
        """Return the reasons why the cluster is not healthy, if there are any."""
        down = [f"kafka-{node} does not run" for node, child in self.children.items() if not child.running]
        return down or self.watch.missing()

    def check_alive(self) -> None:
        """Raise ChildError if a node has exited by itself."""
        for node, child in self.children.items():
            if not child.running and node not in self._down:
                raise ChildError(f"kafka-{node} ended by itself, exit code {child.exit_code}\n{child.last_lines()}")

    def logs(self, topic: str, partition: int, nodes: Sequence[int] = NODES) -> dict[int, bytes]:
        """Return for each of `nodes` the concatenated segments of a partition."""
        return {
            node: b"".join(
                path.read_bytes() for path in sorted((self.data(node) / f"{topic}-{partition}").glob("*.log"))
            )
            for node in nodes
        }

    async def until_in_sync(self, seconds: float, unless: Callable[[], bool] = lambda: False) -> None:
        """Wait until all replicas are in sync, or `unless()` is true.  Raises Violated after `seconds`, and ChildError."""
        if not await self.until(lambda: unless() or self.all_in_sync(), seconds):
            raise Violated(f"the brokers are not in sync after {seconds:g} s: {'; '.join(self.missing())}")

    async def until(self, reached: Callable[[], bool], seconds: float, look_s: float = 0.05) -> bool:
        """Wait until `reached()` is true, and return False after `seconds`.  Raises ChildError if a node exits by itself."""
        try:
            await self.wait_until("", reached, seconds, look_s)
        except Violated:
            return False
        return True

    async def wait_until(self, what: str, reached: Callable[[], bool], seconds: float, poll_s: float = 0.05) -> None:
        """Wait until `reached()` is true.  Raises Violated after `seconds`, and ChildError if a node exits by itself."""

        def reached_or_raise() -> bool:
            if reached():
                return True
            self.check_alive()
            return False

        await wait_until(what, reached_or_raise, seconds, poll_s)
