"""A scripted run that random seeds reach too rarely: a leader loses a record, and then leads again.

    one broker     leads, and r0 is committed.  Then it is isolated and accepts r1, which no other broker gets
    another        takes over, and accepts the record of another producer at the offset that r1 had
    the first      copies that record.  It truncates r1 from its log, and must drop it from its producer state as well
    the first      leads again, as the preferred leader.  r1 is sent again, and must count as new, not as a duplicate

Source: KIP-98, "Idempotent Producer Guarantees"; KIP-101.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from chaos.frame import Violated
from chaos.kafka import wire
from chaos.kafka.checker import History, Sent
from chaos.kafka.scenario import TOPIC_EXISTS
from chaos.kafka.simulated_cluster import NODES, Shape, SimulatedCluster
from simulation.world import World

TOPIC = "chaos"
PARTITION = 0
SETTINGS = {
    "broker.heartbeat.interval.ms": 100,
    "broker.session.timeout.ms": 500,
    "controller.quorum.election.timeout.ms": 200,
    "replica.lag.time.max.ms": 400,
    "leader.imbalance.check.interval.seconds": 2,
}
PRODUCE_MS = 300
RESPONSE_S = 10.0
STEP_S = 30.0
LOOK_S = 0.05
ERRORS = {6: "NOT_LEADER_OR_FOLLOWER", 7: "REQUEST_TIMED_OUT", 19: "NOT_ENOUGH_REPLICAS"}


class Producer(NamedTuple):
    """An idempotent producer that sends each record in a batch of its own."""

    sent: Sent
    identity: tuple[int, int]  # its id and its epoch


@dataclass
class ScriptedRun:
    """The cluster, and what was done to it."""

    cluster: SimulatedCluster
    history: History = field(default_factory=History)

    async def until(self, what: str, reached: Callable[[], bool]) -> None:
        loop = asyncio.get_running_loop()
        end = loop.time() + STEP_S
        while not reached():
            if loop.time() > end:
                raise Violated(f"timed out after {STEP_S:g} s of waiting for {what}")
            await asyncio.sleep(LOOK_S)

    async def in_sync(self) -> None:
        await self.until("every replica to be in sync", self.cluster.all_in_sync)

    async def ask(self, node: int, key: int, body: bytes) -> wire.Reader:
        connection = wire.Connection(await self.cluster.connect(node), "story")
        try:
            return await connection.ask(key, body, RESPONSE_S)
        finally:
            connection.close()

    async def create_topic(self) -> None:
        body = wire.create_topics_request(TOPIC, 1, len(NODES), {"min.insync.replicas": "2"}, 1000)
        error, message = wire.create_topics(await self.ask(NODES[0], wire.CREATE_TOPICS, body))
        if error not in (0, TOPIC_EXISTS):  # the topic exists already if a response was lost between the brokers
            raise Violated(f"the topic could not be created: {error} {message}")
        await self.in_sync()

    async def producer(self, name: str) -> Producer:
        """Return a new producer with an id."""
        for _ in range(int(STEP_S / LOOK_S)):
            error, producer_id, epoch = wire.init_producer_id(
                await self.ask(NODES[0], wire.INIT_PRODUCER_ID, wire.init_producer_id_request())
            )
            if not error:
                return Producer(self.history.producer(name, PARTITION, idempotent=True), (producer_id, epoch))
            await asyncio.sleep(LOOK_S)
        raise Violated(f"producer {name} is not given an id")

    async def produce(self, node: int, producer: Producer, number: int) -> int:
        """Send record `number` to broker `node`, creating it if it is new.  Return the error of the response."""
        sent = producer.sent
        if number == len(sent.values):
            sent.values.append(f"{sent.name}:{number}".encode())
        batch = wire.batch_of([sent.values[number]], 1_700_000_000_000, (*producer.identity, number))
        response = await self.ask(node, wire.PRODUCE, wire.produce_request(TOPIC, PARTITION, batch, PRODUCE_MS))
        error, offset = wire.produce(response)
        if not error:
            sent.offsets[number] = offset
        outcome = f"gets {ERRORS.get(error, error)}" if error else f"is acknowledged at offset {offset}"
        self.cluster.world.note(f"record {sent.name}:{number}, sent to broker {node} with acks=all, {outcome}")
        return error

    async def served(self, producer: Producer, number: int) -> None:
        """Send record `number` to the current leader until it is acknowledged."""
        for _ in range(int(STEP_S / LOOK_S)):
            leader = self.cluster.leader()
            if leader is not None and not await self.produce(leader, producer, number):
                return
            await asyncio.sleep(LOOK_S)
        raise Violated(f"record {number} of {producer.sent.name} is not taken")


async def begin(world: World, shape: Shape) -> ScriptedRun:
    """Start three brokers, create the topic, and wait for its leader."""
    cluster = SimulatedCluster(world, shape)
    run = ScriptedRun(cluster)
    for node in NODES:
        cluster.start(node)
    await run.in_sync()
    await run.create_topic()
    await run.until("a leader", lambda: cluster.leader() is not None)
    return run


async def judge_course(world: World) -> None:
    """Run the steps, and check the logs.  Raises Violated."""
    shape = Shape(world.random("shape"), flushed=False)
    shape.settings |= SETTINGS
    run = await begin(world, shape)
    cluster = run.cluster
    first = cluster.leader()
    assert first is not None
    one = await run.producer("one")
    other = await run.producer("other")
    await run.served(one, 0)
    await run.in_sync()
    for node in NODES:
        if node != first:
            cluster.cut(first, node)
            cluster.cut(node, first)
    assert await run.produce(first, one, 1) != 0, "a leader that is cut off commits nothing"
    await run.until("another leader", lambda: cluster.leader() != first)
    await run.served(other, 0)
    cluster.heal()
    await run.in_sync()
    await run.until("the preferred leader to lead again", lambda: cluster.leader() == first)
    await run.served(one, 1)
    await run.in_sync()
    await run.until("the replicas to become the same", lambda: len({*cluster.logs(TOPIC, PARTITION).values()}) == 1)
    run.history.verify({PARTITION: cluster.logs(TOPIC, PARTITION)})
