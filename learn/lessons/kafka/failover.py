"""`mini learn kafka`: a leader dies, another takes over, and the first comes back and truncates its uncommitted record.

Three nodes of minikafka run on simulated hosts, each as broker and controller.  The seed decides the timing.  A watcher
looks at them every few virtual milliseconds and prints what has changed: the leader and its epoch, the ISR, and each
log with its committed part.
"""

import asyncio
from collections.abc import Callable, Iterator
from typing import Any

from chaos.kafka import wire
from chaos.kafka.simulated_cluster import CLIENTS, NODES, Shape, SimulatedCluster, name_of
from simulation.network import NetworkOptions
from simulation.world import World

from ..picture import Cell, Line, Part, Table

TOPIC = "orders"
LOOK_S = 0.002
TIMEOUT_S = 30.0
UNTIL_S = 120.0
LEADER_ALONE = 1
EVERYBODY = -1
PAUSE_S = 0.3  # between two lines in the terminal

OPENING = """\
Three brokers hold the replicas of one partition.  Each line is a change, with
its virtual time.  In a log, [a] is a record that this broker knows to be
committed: it is below the high watermark.  A record without brackets is
written, but not known to be committed.  The epoch counts the elections."""
CLOSING = """\
Only committed records are sure to survive their leader.  "x" was acknowledged
with acks=1 and is lost, but no consumer could have seen it."""


class Settings(Shape):
    """Fixed settings; the seed draws none of them."""

    def __init__(self) -> None:
        self.settings = {
            "broker.session.timeout.ms": 2500,
            "broker.heartbeat.interval.ms": 500,
            "replica.lag.time.max.ms": 30000,
            "default.replication.factor": 3,
            "min.insync.replicas": 2,
            "auto.create.topics.enable": "false",
        }


class Harness:
    """The cluster, and what was seen of it so far."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.cluster = SimulatedCluster(world, Settings())
        self.lines: list[str] = []
        self.began = 0.0
        self.moments: list[list[Cell]] = []  # the rows of the picture
        self._seen: dict[str, Any] = {}

    def tell(self, *lines: str) -> None:
        """Add narration between the events."""
        self.lines += ["", *lines, ""]

    def event(self, text: str) -> None:
        ms = (self.world.loop.time() - self.began) * 1000
        self.lines.append(f"{ms:7.0f} ms   {text}")

    def remember(self, moment: str) -> None:
        """Add the logs of all brokers to the picture.  Green is the leader's, and grey is that of a dead broker."""
        running = self.partitions()
        leader = self.leader()
        logs = []
        for node in NODES:
            if node in running:
                logs.append(Cell(shown(running[node]).strip(), "green" if node == leader else "none"))
            else:
                logs.append(Cell("dead", "grey"))
        self.moments.append([Cell(moment), Cell(f"{leader}, epoch {running[leader or 0].leader_epoch}"), *logs])

    def partitions(self) -> dict[int, Any]:
        """Return each running broker's replica of the one partition."""
        found = {}
        for number, node in self.cluster.live().items():
            if node.broker is not None:
                for partition in node.broker.partitions.values():
                    if partition.topic == TOPIC:
                        found[number] = partition
        return found

    async def watch(self) -> None:
        """Add a line for every change, forever."""
        while True:
            self._look()
            await asyncio.sleep(LOOK_S)

    def _look(self) -> None:
        partitions = self.partitions()
        leading = [(each.leader_epoch, number) for number, each in partitions.items() if each.leading]
        if leading:
            epoch, number = max(leading)
            leader = partitions[number]
            self._changed("leader", (number, epoch), f"broker {number} leads, epoch {epoch}")
            isr = ", ".join(map(str, sorted(leader.isr)))
            self._changed("isr", isr, f"in sync: {isr}")
        for number, each in sorted(partitions.items()):
            log = each.log
            self._changed(f"log {number}", (log.log_end_offset, log.high_watermark), picture(number, each))

    def _changed(self, what: str, now: Any, text: str) -> None:
        if self._seen.get(what) != now:
            self._seen[what] = now
            self.event(text)

    async def until(self, reached: Callable[[], bool]) -> None:
        """Wait until `reached()` is true."""
        async with asyncio.timeout(TIMEOUT_S):
            while not reached():  # noqa: ASYNC110 — the brokers set no event
                await asyncio.sleep(LOOK_S)

    def leader(self) -> int | None:
        leading = [(each.leader_epoch, number) for number, each in self.partitions().items() if each.leading]
        return max(leading)[1] if leading else None

    async def ask(self, node: int, key: int, body: bytes) -> wire.Reader:
        connection = wire.Connection(await asyncio.open_connection(name_of(node), CLIENTS), "harness")
        try:
            return await connection.ask(key, body, TIMEOUT_S)
        finally:
            connection.close()

    async def produce(self, value: str, acks: int = EVERYBODY) -> None:
        """Send one record to the leader, and add a line for the request and one for the response."""
        leader = self.leader()
        assert leader is not None
        batch = wire.batch_of([value.encode()], 0)
        body = wire.produce_request(TOPIC, 0, batch, 10_000, acks)
        said = "all" if acks == EVERYBODY else str(acks)
        self.event(f'a producer sends "{value}" with acks={said} to broker {leader}')
        error, offset = wire.produce(await self.ask(leader, wire.PRODUCE, body))
        self.event(f'"{value}" is acknowledged: offset {offset}' if not error else f'"{value}" is refused: {error}')


def picture(number: int, partition: Any) -> str:
    """Return the line that shows the log of one broker."""
    return f"   log of broker {number}  {shown(partition)}".rstrip()


def shown(partition: Any) -> str:
    """Return the records of a log, with the committed ones in brackets."""
    log = partition.log
    data = bytes(log.read(log.log_start_offset, 1 << 20, log.log_end_offset).records) if log.log_end_offset else b""
    cells = [
        f"[{record.value.decode()}]" if record.offset < log.high_watermark else f" {record.value.decode()} "
        for record in wire.records_of(data)
    ]
    return "".join(cells)


async def play(world: World) -> list[str]:
    """Play the three scenes, and return their lines."""
    return (await played(world)).lines


async def played(world: World) -> Harness:
    """Play the three scenes, and return the harness with all that was seen."""
    harness = Harness(world)
    for node in NODES:
        harness.cluster.start(node)
    await harness.until(
        lambda: len(live := harness.cluster.live()) == len(NODES) and all(n.ready for n in live.values())
    )
    harness.began = world.loop.time()
    watching = asyncio.create_task(harness.watch())
    try:
        await committed(harness)
        dead = await killed(harness)
        await returned(harness, dead)
    finally:
        watching.cancel()
    return harness


async def committed(harness: Harness) -> None:
    harness.tell(
        "1  Three replicas are in sync.  A record is committed when all of them have it.",
        "   A follower learns the high watermark from the response to its next fetch.",
    )
    await harness.ask(1, wire.CREATE_TOPICS, wire.create_topics_request(TOPIC, 1, 3, {}, 10_000))
    await harness.until(lambda: harness.leader() is not None and len(harness.partitions()) == len(NODES))
    for value in "ab":
        await harness.produce(value)
    await harness.until(lambda: all(each.log.high_watermark == 2 for each in harness.partitions().values()))


async def killed(harness: Harness) -> int:
    leader = harness.leader()
    assert leader is not None
    harness.tell(
        '2  The leader is isolated from the others, accepts "x" with acks=1, and dies.',
        "   The controller misses its heartbeats, and elects a replica that is in sync.",
    )
    for node in NODES:
        if node != leader:
            harness.cluster.cut(leader, node)
            harness.cluster.cut(node, leader)
    await harness.produce("x", LEADER_ALONE)
    harness.remember("the leader takes x alone")
    harness.event(f"broker {leader} is killed")
    harness.cluster.kill(leader)
    await harness.until(lambda: harness.leader() not in (None, leader))
    await harness.produce("c")
    harness.remember("its successor takes c")
    return leader


async def returned(harness: Harness, dead: int) -> None:
    harness.tell(
        "3  The old leader returns, and asks where its leader epoch ended.  The record",
        '   "x" was never committed, so the broker truncates it and fetches "c".',
    )
    harness.cluster.heal()
    harness.event(f"broker {dead} is started again")
    harness.cluster.start(dead)

    def one() -> bool:
        found = harness.partitions()
        return len(found) == len(NODES) and all(
            each.log.high_watermark == 3 and len(each.isr) == len(NODES) for each in found.values()
        )

    await harness.until(one)
    await asyncio.sleep(2 * LOOK_S)  # let the watcher see the last change
    harness.remember("the old leader is back")
    harness.tell("The three logs are equal, and no committed record was lost.")


def _run(seed: int) -> Harness:
    quiet = NetworkOptions(latency_min_s=0.0005, latency_mean_s=0.001)
    harness = World(seed, network=quiet).run(played, until=UNTIL_S)
    assert harness is not None
    return harness


def perform(seed: int) -> Iterator[str]:
    """Yield the lines of the three scenes for one seed."""
    yield from _run(seed).lines


def lesson(seed: int = 1) -> Iterator[Part]:
    """Play the failover line by line, and then show the logs at three moments."""
    yield OPENING
    harness = _run(seed)
    yield from (Line(PAUSE_S, line) for line in harness.lines[1:-1])
    yield Table("The logs at three moments", ["", "leader", *(f"broker {node}" for node in NODES)], harness.moments)
    yield CLOSING
