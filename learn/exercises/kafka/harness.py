"""What the scenes of Kafka's exercises share: simulated brokers with one partition, a producer and a consumer."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from chaos.frame import Violated
from chaos.kafka import wire
from chaos.kafka.cut_off_leader import ERRORS, PARTITION, TOPIC, ScriptedRun
from chaos.kafka.simulated_cluster import SimulatedCluster, name_of
from minikafka.client import admin
from simulation.disk import DiskOptions
from simulation.network import NetworkOptions
from simulation.world import World

from ...lessons.kafka.small_cluster import client_of, start
from ..exercise import Story

SETTINGS: dict[str, object] = {
    "broker.heartbeat.interval.ms": 250,
    "broker.session.timeout.ms": 1500,
    "replica.lag.time.max.ms": 3000,
    "replica.fetch.backoff.ms": 100,
}
"""Short timeouts, because the heartbeats of each simulated second cost real time."""
NODES = 4
PRODUCE_MS = 300
TIMEOUT_S = 8.0
LOOK_S = 0.05


@dataclass
class Harness:
    """The brokers, and what their clients were promised.  Its methods raise Violated."""

    run: ScriptedRun
    story: Story
    promised: dict[int, tuple[str, str]] = field(default_factory=dict)
    """For an offset, its record, and whether that was "acknowledged" or "read"."""

    @property
    def cluster(self) -> SimulatedCluster:
        return self.run.cluster

    async def until(self, reached: Callable[[], bool], otherwise: str) -> None:
        """Wait until `reached()` is true.  `otherwise` says what a client sees if that does not happen."""
        for _ in range(int(TIMEOUT_S / LOOK_S)):
            if reached():
                return
            await asyncio.sleep(LOOK_S)
        raise Violated(otherwise)

    async def send(self, broker: int, value: str) -> bool:
        """Send one record with acks=all, and return whether it is acknowledged."""
        batch = wire.batch_of([value.encode()], 1_700_000_000_000)
        request = wire.produce_request(TOPIC, PARTITION, batch, PRODUCE_MS)
        error, offset = wire.produce(await self.run.ask(broker, wire.PRODUCE, request))
        if not error:
            self.promised.setdefault(offset, (value, "acknowledged"))
        outcome = ERRORS.get(error, f"error {error}") if error else f"acknowledged at offset {offset}"
        self.story.say(f"A producer sends {value!r} to broker {broker}: {outcome}.")
        return not error

    async def must_send(self, broker: int, value: str, although: str) -> None:
        """Send one record that must be acknowledged."""
        if not await self.send(broker, value):
            raise Violated(f"A producer cannot write {value!r}, although {although}.")

    async def next_leader(self, former: int) -> int:
        """Wait until another broker leads, and return it."""
        await self.until(lambda: self.cluster.leader() not in (None, former), "The partition has no leader any more.")
        leader = self.cluster.leader()
        assert leader is not None
        await asyncio.sleep(0.5)  # its followers begin to fetch
        self.story.say(f"Broker {leader} becomes the leader.  Its log holds {self.log_of(leader)}.")
        return leader

    async def in_sync(self, broker: int, members: set[int], otherwise: str) -> None:
        """Wait until the leader on `broker` has these replicas in its in-sync set."""
        node = self.cluster.running_nodes[broker].broker
        assert node is not None
        await self.until(lambda: any(set(each.isr) == members for each in node.partitions.values()), otherwise)

    def log_of(self, broker: int) -> str:
        """Return the records in a broker's log, as a text."""
        records = wire.records_of(self.cluster.logs(TOPIC, PARTITION)[broker])
        return ", ".join(repr(record.value.decode()) for record in records) or "nothing"

    async def read_back(self, broker: int) -> None:
        """Let a consumer read all that a leader has.  Each record that was acknowledged or read must be there."""
        await asyncio.sleep(0.6)  # the high watermark rises only with the next fetch of the followers
        request = wire.fetch_request(TOPIC, PARTITION, -1, 0, 0, 65536)
        fetched = wire.fetch(await self.run.ask(broker, wire.FETCH, request))
        found = {record.offset: record.value.decode() for record in wire.records_of(fetched.records)}
        self.story.say(f"A consumer reads from broker {broker}: {', '.join(map(repr, found.values())) or 'nothing'}.")
        for offset, (value, how) in self.promised.items():
            if offset not in found and repr(value) in self.log_of(broker):
                raise Violated(f"The record {value!r} was {how}.  Broker {broker} has it, but shows it to no consumer.")
            if found.get(offset) != value:
                there = repr(found[offset]) if offset in found else "nothing"
                raise Violated(f"The record {value!r} was {how}, but a consumer finds {there} in its place.")
        self.promised = {offset: (value, "read") for offset, value in found.items()} | self.promised


async def begin(world: World, story: Story, followers: tuple[int, ...] = (2, 3), min_in_sync: int = 2) -> Harness:
    """Start four nodes on a good network, and create a partition that broker 1 leads.  Node 4 is the controller."""
    world.network.options = NetworkOptions()
    for node in range(1, NODES + 1):
        world.host(name_of(node)).disk.options = DiskOptions(stall=0.0)
    cluster = await start(world, NODES, SETTINGS)
    async with client_of(cluster) as client:
        configs = {"min.insync.replicas": str(min_in_sync)}
        await admin.create_topic(client, TOPIC, assignments=[(1, *followers)], configs=configs)
    await asyncio.sleep(0.5)  # the followers begin to fetch
    story.turning_point(f"Broker 1 leads.  In sync with it: {' and '.join(f'broker {each}' for each in followers)}.")
    return Harness(ScriptedRun(cluster), story)
