"""An operator who uses Kafka's admin requests while the faults go on.

    delete_records    deletes records that have been read, up to an offset that may lie inside a batch
    alter_configs     changes the codec, the size of segments, the flushing or min.insync.replicas of a topic
    add_partitions    gives a topic one more partition
    recreate_topic    writes to a topic of its own, deletes it, and creates it again
    elect_preferred   asks for the preferred leaders of all partitions

The clients of the scenario must notice none of this, except that deleted records are gone.  If the brokers sync each
write, no fault may bring those back.  When the faults have ended, every partition of the operator's own topic must take a
record, and no replica may hold a record of a deleted topic.  At the very end it is created again around a kill, and each
replica must then begin at offset 0.

Source: kafka.apache.org/protocol; KIP-107, KIP-183, KIP-195, KIP-339.
"""

import asyncio
import struct
from collections.abc import Callable
from random import Random
from typing import Protocol

from chaos.frame import Violated, wait_until
from chaos.kafka import outage, wire
from chaos.kafka.clients import TIMESTAMP_MS, Client, Environment, Workload
from chaos.kafka.compression import CODECS
from chaos.kafka.nemesis import Nemesis

ACTIONS = ("delete_records", "alter_configs", "add_partitions", "recreate_topic", "elect_preferred")
OWN_TOPIC = "scratch"
TIMEOUT_MS = 500
ATTEMPTS = 3
HIGH_WATERMARK = -1
CHECKPOINT_S = 0.6  # in the seeds with the shortest interval, a broker has written its checkpoints by then
TOPIC_RESOURCE = 2
SET = 0
DELETE = 1
PREFERRED = 0
UNCLEAN = 1
CONFIGS = {
    "compression.type": ("producer", "uncompressed", *CODECS[1:]),
    "segment.index.bytes": ("72", "256", "10485760"),
    "index.interval.bytes": ("0", "150", "4096"),
    "flush.ms": ("100", "1000"),
}

Deletion = tuple[str, int, int]
"""A topic, a partition, and the offset below which its records are deleted."""


class Cluster(outage.Cluster, Protocol):
    """Brokers whose logs can be read."""

    def logs(self, topic: str, partition: int) -> dict[int, bytes]:
        """Return for each broker the concatenated segments of a partition."""

    def flushes_by_default(self) -> bool:
        """Return whether the brokers' files have no flush setting."""

    def demand_deleted(self, topic: str, partition: int, offset: int) -> None:
        """Demand from now on that no leader serves the records below `offset`."""


class SecondOperator(Protocol):
    """An operator who acts at the same time, such as `Mover` in moves.py."""

    async def act_during(self, nemesis: Nemesis, faults: asyncio.Task[None]) -> None: ...


class Operator(Client):
    """Acts on the `topics` of a scenario, and on a topic of its own.

    give_up   chooses records that may be deleted; the scenario must not expect them from then on
    """

    def __init__(
        self,
        environment: Environment,
        workload: Workload,
        random: Random,
        cluster: Cluster,
        topics: list[str],
        give_up: Callable[[Random], Deletion],
    ) -> None:
        super().__init__("operator", environment, workload, random)
        self.cluster = cluster
        self.topics = topics
        self.give_up = give_up
        self.replicas = len(cluster.replicas(topics[0])[0])
        self._written: list[bytes] = []  # the acknowledged records of its own topic
        self._gone: set[bytes] = set()  # those after which the topic was deleted
        self._records = 0
        self._is_flushed = False  # whether the brokers guarantee that all they acknowledge is durable

    async def act_during(self, nemesis: Nemesis, timeout_s: float, mover: SecondOperator | None = None) -> None:
        """Run the nemesis, and act until it has ended.  An action may fail because of the faults.  Raises Violated.

        mover   acts beside this operator
        """
        self._is_flushed = nemesis.fault_profile.flushed
        faults = asyncio.create_task(nemesis.run())
        moves = asyncio.create_task(mover.act_during(nemesis, faults)) if mover else faults
        try:
            while not faults.done():
                await asyncio.sleep(self.random.uniform(0, nemesis.fault_profile.between_s[1]))
                action = self.random.choice(("delete_records", *ACTIONS))
                if await getattr(self, action)():
                    self.cluster.met("operator", action)
            await faults
            await moves
            await self._verify(timeout_s)
        finally:
            faults.cancel()
            moves.cancel()
            self.close()

    async def _verify(self, timeout_s: float) -> None:
        """Check the operator's own topic after the faults.  Raises Violated."""
        try:
            async with asyncio.timeout(timeout_s):
                while not await self._write_everywhere():
                    await self._create()
                    await self.pause()
        except TimeoutError:
            raise Violated(f"the topic {OWN_TOPIC} takes no records after it was created again") from None

        def is_clean() -> bool:
            logs = self.cluster.logs(OWN_TOPIC, 0).values()
            return not any(record.value in self._gone for log in logs for record in wire.records_of(log))

        await wait_until("the records of a deleted topic to be gone", is_clean, timeout_s)

    async def recreate_around_kill(self, timeout_s: float) -> None:
        """Delete the records of its own topic, and then the topic.  Kill a broker, and use the name again.  Raises Violated.

        No deletion is repeated, because one that had no response could still arrive, and hit the new topic.
        """
        if not await self._delete_below(OWN_TOPIC, 0, HIGH_WATERMARK):
            return
        await asyncio.sleep(CHECKPOINT_S)
        replicas = self.cluster.replicas(OWN_TOPIC)
        if not replicas or not await self._delete():
            return
        node = self.random.choice(replicas[0])
        await self.pause()
        self.cluster.kill(node)
        self.cluster.start(node)
        await self._verify(timeout_s)

        def begins_at_zero() -> bool:
            logs = self.cluster.logs(OWN_TOPIC, 0)
            firsts = [next(wire.records_of(logs.get(each, b"")), None) for each in self.cluster.replicas(OWN_TOPIC)[0]]
            return all(record is not None and record.offset == 0 for record in firsts)

        await wait_until("each replica of a new topic to have its first record", begins_at_zero, timeout_s)

    # Each action returns whether it was carried out.

    async def delete_records(self) -> bool:
        topic, partition, offset = self.give_up(self.random)
        for _ in range(ATTEMPTS if offset else 0):
            if await self._delete_below(topic, partition, offset):
                if self._is_flushed:
                    self.cluster.demand_deleted(topic, partition, offset)
                return True
            await self.pause()
        return False

    async def alter_configs(self) -> bool:
        topic = self.random.choice(self.topics)
        # The nemesis relies on the first min.insync.replicas, so the value never goes below that.
        min_isrs = tuple(map(str, range(min(self.cluster.min_isr(topic), self.replicas), self.replicas + 1)))
        configs = {**CONFIGS, "min.insync.replicas": min_isrs}
        if self._is_flushed and self.cluster.flushes_by_default():
            del configs["flush.ms"]  # it would end the default, on which the nemesis relies
        name, values = self.random.choice(list(configs.items()))
        return await configure(self, TOPIC_RESOURCE, topic, name, self.random.choice(values))

    async def add_partitions(self) -> bool:
        topic = self.random.choice([OWN_TOPIC, *self.topics])
        body = one(topic) + struct.pack(">iiib", len(await self._leaders(topic)) + 1, -1, TIMEOUT_MS, 0)
        response = await self.ask_anyone(wire.CREATE_PARTITIONS, body)
        return response is not None and not wire.create_topics(response)[0]  # both responses have the same fields

    async def recreate_topic(self) -> bool:
        if await self._create():
            await self.pause()
        await self._write_everywhere()
        return await self._delete() and await self._create()

    async def elect_preferred(self) -> bool:
        response = await self.ask_anyone(wire.ELECT_LEADERS, preferred_election_request())
        if response is None:
            return False
        response.take("i"), response.take("h")
        errors = []
        for _ in response.times():
            response.string()
            errors += [(response.take("i"), response.take("h"), response.string())[1] for _ in response.times()]
        return 0 in errors

    # Steps

    async def _leaders(self, topic: str) -> dict[int, wire.LeaderAndIsr]:
        response = await self.ask_anyone(wire.METADATA, wire.metadata_request(topic))
        return wire.metadata(response)[1] if response is not None else {}

    async def _create(self) -> bool:
        body = wire.create_topics_request(OWN_TOPIC, 1, self.replicas, {}, TIMEOUT_MS)
        response = await self.ask_anyone(wire.CREATE_TOPICS, body)
        return response is not None and not wire.create_topics(response)[0]

    async def _delete(self) -> bool:
        written = list(self._written)
        response = await self.ask_anyone(wire.DELETE_TOPICS, wire.delete_topics_request(OWN_TOPIC, TIMEOUT_MS))
        if response is None or wire.delete_topics(response):
            return False
        self._gone.update(written)
        return True

    async def _delete_below(self, topic: str, partition: int, offset: int) -> bool:
        body = delete_records_request(topic, partition, offset)
        state = (await self._leaders(topic)).get(partition)
        response = await self.ask(state.leader, wire.DELETE_RECORDS, body) if state and state.leader >= 0 else None
        return response is not None and has_deleted(response)

    async def _write_everywhere(self) -> bool:
        """Send a new record to each partition of the operator's topic.  Return whether all were acknowledged."""
        leaders = await self._leaders(OWN_TOPIC)
        for partition, state in leaders.items():
            self._records += 1
            value = b"operator:%d" % self._records
            batch = wire.batch_of([value], TIMESTAMP_MS)
            body = wire.produce_request(OWN_TOPIC, partition, batch, self.workload.produce_timeout_ms)
            response = await self.ask(state.leader, wire.PRODUCE, body) if state.leader >= 0 else None
            if response is None or wire.produce(response)[0]:
                return False
            self._written.append(value)
        return bool(leaders)


async def configure(client: Client, kind: int, resource: str, name: str, value: str | None) -> bool:
    """Set one setting of a topic or a broker, or delete it if `value` is None.  Return whether that was acknowledged."""
    change = one(name) + bytes([DELETE if value is None else SET]) + wire.string(value)
    body = struct.pack(">ib", 1, kind) + wire.string(resource) + change + b"\0"
    response = await client.ask_anyone(wire.INCREMENTAL_ALTER_CONFIGS, body)
    return response is not None and response.raw(10)[8:] == b"\0\0"  # the error follows a time and a count


def delete_records_request(topic: str, partition: int, offset: int) -> bytes:
    return one(topic) + struct.pack(">iiqi", 1, partition, offset, TIMEOUT_MS)


def has_deleted(response: wire.Reader) -> bool:
    """Return whether a DeleteRecords for one partition has succeeded.  Its response ends with the error."""
    return response.data[-2:] == b"\0\0"


def preferred_election_request() -> bytes:
    return struct.pack(">bii", PREFERRED, -1, TIMEOUT_MS)


def unclean_election_request(topic: str, partition: int) -> bytes:
    return bytes([UNCLEAN]) + one(topic) + struct.pack(">iii", 1, partition, TIMEOUT_MS)


def one(name: str) -> bytes:
    """Return the beginning of a list whose only item begins with `name`."""
    return struct.pack(">i", 1) + wire.string(name)
