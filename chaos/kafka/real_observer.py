"""What a cluster of real brokers does, seen from outside, several times a second.

    Metadata    of every broker: the leader, leader epoch and ISR of each partition        wire.py
    /metrics    of every node: the active controller and its term; the under-replicated partitions

After a change, the responses differ for a moment.  The one with the highest leader epoch counts, and within an epoch the
leader's own ISR.  Each change becomes a line of the timeline, beside the fault that caused it.
"""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from chaos.kafka import wire
from chaos.kafka.checker import Election
from chaos.kafka.wire import LOST, Connection, LeaderAndIsr
from tooling.plurals import count_of, listed, words_for

LOOK_S = 0.1
ANSWER_S = 0.5
REPLICAS = 3
FRESH_S = 1.0
"""A node whose last response is older than this counts as silent."""


@dataclass
class NodeState:
    """What one node said last, and when."""

    at: float = -FRESH_S
    leaders: dict[int, LeaderAndIsr] = field(default_factory=dict)
    figures: dict[str, float] = field(default_factory=dict)


class Watch:
    """Watches one topic until `stop` is called."""

    def __init__(
        self,
        topic: str,
        partitions: int,
        ports: Mapping[int, int],
        admin_ports: Mapping[int, int],
        say: Callable[[str], None],
    ) -> None:
        self.topic = topic
        self.partitions = partitions
        self.say = say
        self.node_states = {node: NodeState() for node in ports}
        self.leaders: dict[int, LeaderAndIsr] = {}
        self.elections = 0  # how often a partition was seen with a new leader epoch
        self.elected: list[Election] = []  # each time that a partition was seen with a new leader
        self.active: tuple[int, int] = (-1, -1)  # term, node
        self.takeovers = 0
        self.coordinator: int | None = None  # of the group, while a fault aims at it
        self._out_of_sync: set[int] = set()
        self._ports = ports
        self._admin_ports = admin_ports
        self._tasks: list[asyncio.Task[None]] = []

    def start(self) -> None:
        self._tasks = [asyncio.create_task(self._poll(node)) for node in self._ports]

    def add(self, node: int) -> None:
        """Watch a further node, whose ports are known by now."""
        self.node_states[node] = NodeState()
        self._tasks.append(asyncio.create_task(self._poll(node)))

    def stop(self) -> None:
        for task in self._tasks:
            task.cancel()

    # -- what is known ------------------------------------------------------------------------------------------------

    def controller(self) -> int | None:
        return self.active[1] if self.active[1] >= 0 else None

    def leader(self, turn: int) -> int | None:
        """Return the leader of partition `turn`, modulo the number of partitions."""
        state = self.leaders.get(turn % self.partitions)
        return state.leader if state is not None and state.leader >= 0 else None

    def missing(self) -> list[str]:
        """Return what is wrong: nodes that are silent or fenced, and partitions that are under-replicated."""
        now = asyncio.get_running_loop().time()
        found = []
        for node, seen in self.node_states.items():
            if now - seen.at > FRESH_S:
                found.append(f"kafka-{node} does not answer")
            elif seen.figures.get("fenced") != 0:
                found.append(f"kafka-{node} is fenced")
            elif count := seen.figures.get("under_replicated_partitions"):
                found.append(f"kafka-{node} leads {count_of(int(count), 'under-replicated partitions')}")
        for partition in range(self.partitions):
            state = self.leaders.get(partition)
            if state is None or len(state.isr) < REPLICAS:
                found.append(f"partition {partition} has in sync {members(state.isr if state else ())}")
        return found

    def role_of(self, node: int) -> str:
        """Describe the roles of a node, for the timeline."""
        leads = [partition for partition, state in sorted(self.leaders.items()) if state.leader == node]
        roles = []
        if self.coordinator == node:
            roles.append("the group coordinator")
        if self.controller() == node:
            roles.append("the active controller")
        if leads:
            roles.append(f"the leader of {words_for(len(leads), 'partitions')} {listed(leads)}")
        return listed(roles) if roles else "a follower"

    def roles_of(self, node: int) -> str:
        """Return the roles of a node in parentheses, for the middle of a sentence."""
        return f" ({self.role_of(node)})"

    # -- polling ------------------------------------------------------------------------------------------------------

    async def _poll(self, node: int) -> None:
        connection: Connection | None = None
        seen = self.node_states[node]
        try:
            while True:
                try:
                    if connection is None:
                        async with asyncio.timeout(ANSWER_S):
                            connection = Connection(
                                await asyncio.open_connection("127.0.0.1", self._ports[node]), "watch"
                            )
                    response = await connection.ask(wire.METADATA, wire.metadata_request(self.topic), ANSWER_S)
                    figures = await self._metrics(node)
                except LOST:
                    if connection is not None:
                        connection.close()
                    connection = None
                else:
                    seen.at = asyncio.get_running_loop().time()
                    seen.leaders = wire.metadata(response)[1]
                    seen.figures = figures
                    self._compare(node, seen)
                await asyncio.sleep(LOOK_S)
        finally:
            if connection is not None:
                connection.close()

    async def _metrics(self, node: int) -> dict[str, float]:
        """Return the metrics that have no labels, without their prefix.  Raises OSError, EOFError, TimeoutError."""
        async with asyncio.timeout(ANSWER_S):
            reader, writer = await asyncio.open_connection("127.0.0.1", self._admin_ports[node])
            try:
                writer.write(b"GET /metrics HTTP/1.0\r\n\r\n")
                return figures_of((await reader.read(-1)).decode())
            finally:
                writer.transport.abort()

    def _compare(self, node: int, seen: NodeState) -> None:
        """Compare a node's response with what is known, and add the changes to the timeline."""
        if seen.figures.get("active_controller"):
            active = int(seen.figures.get("quorum_term", -1)), node
            if active[0] > self.active[0]:
                if self.active[1] >= 0:
                    self.takeovers += 1
                    self.say(f"  kafka-{node} is elected as the active controller")
                self.active = active
        for partition, state in seen.leaders.items():
            known = self.leaders.get(partition)
            if known is None:
                self.leaders[partition] = state
            elif state.epoch > known.epoch:
                self.leaders[partition] = state
                self.elections += 1
                if state.leader != known.leader:
                    self.say(f"  partition {partition} is {leadership(state)}")
                    if state.leader >= 0:
                        now = asyncio.get_running_loop().time()
                        self.elected.append(Election(now, partition, state.leader, state.epoch, known.isr))
            elif state.epoch == known.epoch and node == state.leader and set(state.isr) != set(known.isr):
                self.leaders[partition] = state
        self._compare_in_sync()

    def _compare_in_sync(self) -> None:
        """Tell when a broker is first missing from an ISR, and when it is back in all."""
        out = {node for state in self.leaders.values() for node in state.replicas if node not in state.isr}
        for node in sorted(out - self._out_of_sync):
            self.say(f"  kafka-{node} is out of the in-sync replicas (ISR)")
        for node in sorted(self._out_of_sync - out):
            if any(node in state.isr for state in self.leaders.values()):  # or else its replicas have moved away
                self.say(f"  kafka-{node} has caught up, and is in sync")
        self._out_of_sync = out


def figures_of(text: str) -> dict[str, float]:
    """Parse the lines of Prometheus' text format that have no labels, such as `minikafka_leaders 3.0`."""
    figures = {}
    for line in text.splitlines():
        name, _, value = line.partition(" ")
        if name.startswith("minikafka_") and "{" not in name:
            figures[name.removeprefix("minikafka_").removesuffix("_total")] = float(value)
    return figures


def leadership(leader_and_isr: LeaderAndIsr) -> str:
    return (
        f"led by kafka-{leader_and_isr.leader} in epoch {leader_and_isr.epoch}"
        if leader_and_isr.leader >= 0
        else f"without a leader in epoch {leader_and_isr.epoch}"
    )


def members(isr: tuple[int, ...]) -> str:
    return " ".join(map(str, sorted(isr))) or "nobody"
