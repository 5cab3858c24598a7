"""The checker's Kafka client.  Like a real one, it finds leaders, and retries while they change.

A `Partition` is also the model of a log.  It remembers what was sent, and what was acknowledged or shown to a consumer.
"""

import struct
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from chaos.kafka.wire import batch_of, records_of

from ..nano.nano_kafka import Message
from .cluster import SIZES, Cluster, together
from .failure import Failure, Retriable
from .kafka_wire import Response, ask, expect, part, show
from .node import HOST

BROKERS = (1, 2, 3)
EARLIEST = -2
LATEST = -1
BATCH_RECORDS_MAX = 1000


def bootstrap(cluster: Cluster) -> int:
    """Return the broker to ask first.  Without faults that is node 1, so a single broker can pass the early stages."""
    return next(filter(cluster.is_healthy, BROKERS), BROKERS[0])


def node_at(cluster: Cluster, address: Response) -> int:
    """Return the broker that has the host and port of a response.  The checker connects to no other address."""
    ports = [cluster.ports[broker] for broker in BROKERS]
    is_ours = address.value["host"] in (HOST, "localhost") and address.value["port"] in ports
    address.expect(is_ours, f"host={HOST} and the broker's own --port, one of {ports}; --peers has the ports of relays")
    return cluster.ports.index(address.value["port"])


class Batch:
    """New records.  `producer` is the id, the epoch and the first sequence number of an idempotent producer.

    Spaces fill each record up to `size`.  The model ignores them, because the batch's checksum covers them.
    """

    def __init__(
        self, cluster: Cluster, count: int = 2, producer: tuple[int, int, int] = (-1, -1, -1), size: int = 0
    ) -> None:
        self.values = [cluster.draw("v") for _ in range(count)]
        self.is_idempotent = producer[2] >= 0
        self.data = batch_of([value.encode().ljust(size) for value in self.values], int(1000 * time.time()), producer)
        self.about = show(self.values) if count < 10 else f"[{self.values[0]} and {count - 1} more]"
        if self.is_idempotent:
            self.about += f" from sequence {producer[2]}"


@dataclass(eq=False)
class Partition:
    cluster: Cluster
    topic: str
    index: int = 0
    committed: set[tuple[int, str]] = field(default_factory=set)  # offsets and values that were acknowledged or fetched
    allowed: Counter[str] = field(default_factory=Counter)  # how often the log may have each value; a retry may add one

    def __str__(self) -> str:
        return f"{self.topic}-{self.index}"

    @property
    def end(self) -> int:
        """The offset after the last record that is known to be committed."""
        return max(self.committed, default=(-1, ""))[0] + 1

    def within(self, reply: Response) -> Response:
        """Return the part of a response that is about this partition."""
        return part(part(reply, "topics", name=self.topic), "partitions", index=self.index)

    # -- Metadata

    async def describe(self, broker: int, in_sync: int | None = None) -> tuple[int, Response]:
        """Return the healthy node that leads according to one broker, and the partition's part of that Metadata."""
        reply = await ask(self.cluster, broker, "Metadata", topics=[{"name": self.topic}], auto_create=1)
        expect(part(reply, "topics", name=self.topic))
        state = expect(self.within(reply))
        listed = [each["node_id"] for each in reply.value["brokers"]]
        reply.received = state.received
        state.expect(state.value["leader"] in listed, f"a leader that is among the brokers {listed}", Retriable)
        node = node_at(self.cluster, part(reply, "brokers", node_id=state.value["leader"]))
        state.expect(self.cluster.is_healthy(node), f"another leader than node {node}", Retriable)
        state.expect(in_sync in (None, len(state.value["isr"])), f"{in_sync} brokers in the isr", Retriable)
        return node, state

    async def leader(self, in_sync: int | None = None) -> int:
        """Wait until a healthy node leads, with so many replicas in the ISR if that is given."""
        node, _ = await self.cluster.eventually(
            lambda: self.describe(bootstrap(self.cluster), in_sync), despite=Retriable
        )
        return node

    async def leader_of_full_isr(self) -> int:
        """Wait until all brokers name the same leader and a full ISR.  One broker alone may be out of date."""

        async def attempt() -> int:
            leaders = []
            for broker in BROKERS:
                node, state = await self.describe(broker, in_sync=3)
                leaders.append(node)
                state.expect(len(state.value["replicas"]) == 3, "three replicas")
                state.expect(node == leaders[0], f"node {leaders[0]} as the leader, as node 1 says", Retriable)
            return leaders[0]

        return await self.cluster.eventually(attempt, despite=Retriable)

    # -- one request to one node

    async def send(self, batch: Batch, node: int, timeout_ms: int = 0) -> Response:
        return (await send({self: batch}, node, timeout_ms))[self]

    async def fetch(self, offset: int, node: int, wait_ms: int = 0) -> Response:
        return (await fetch({self: offset}, node, wait_ms))[self]

    async def list_offset(self, timestamp: int, node: int) -> Response:
        return (await list_offsets({self: timestamp}, node))[self]

    # -- requests to the leader, with retries

    async def at_leader(self, request: partial[Any], **expected: Any) -> Response:
        """Call `request` with the leader's node, until its response has no retriable error."""

        async def attempt() -> Response:
            return expect(await request(await self.leader()), **expected)

        return await self.cluster.eventually(attempt, despite=Retriable)

    async def produce(self, batch: Batch | None = None, **expected: Any) -> int:
        """Write a batch with acks=all, and return its offset."""
        reply = await self.at_leader(partial(self.send, batch or Batch(self.cluster)), **expected)
        offset: int = reply.value["offset"]
        return offset

    async def produce_each_size(self) -> None:
        """Write records of each size, and the longest batch.  Together they are more than one fetch asks for."""
        for size in SIZES:
            await self.produce(Batch(self.cluster, 1, size=size))
        await self.produce(Batch(self.cluster, BATCH_RECORDS_MAX))

    async def read(self, start: int, end: int) -> list[str]:
        """Return the values from the offset `start` up to `end` or further."""
        values: list[str] = []
        while (offset := start + len(values)) < end:
            values += values_from(offset, await self.at_leader(partial(self.fetch, offset)))
        return values

    async def verify(self) -> None:
        """Write a record.  Expect that the log up to it has every committed record, and nothing that is not allowed."""
        committed = set(self.committed)
        log = await self.read(0, await self.produce(Batch(self.cluster, 1)) + 1)
        leader = await self.leader()
        sent = f"to node {leader}: Fetch, for all of {self}"
        if lost := sorted(committed - set(enumerate(log))):
            offset, value = lost[0]
            raise Failure(
                leader,
                write=value,
                lost=f"{len(lost)} of {len(committed)} records that were acknowledged or fetched",
                sent=sent,
                expected=f"{value} at offset {offset}",
                received=f"{dict(enumerate(log)).get(offset, 'nothing')} at offset {offset}",
            )
        for value in Counter(log) - self.allowed:
            expected = "each record once" if self.allowed[value] else "only records that were sent to this partition"
            offsets = [offset for offset, each in enumerate(log) if each == value]
            raise Failure(leader, sent=sent, expected=expected, received=f"{value} at the offsets {offsets}")


def values_from(offset: int, reply: Response) -> list[str]:
    """Return the values of a fetch from an offset that is committed."""
    expected = f"the records from offset {offset} on, without a gap, as Produce has acknowledged them"
    reply.expect(reply.value["records"], expected)
    for due, (found, value) in enumerate(reply.value["records"], offset):
        if found != due:
            problem = f"offset {found} comes twice" if found < due else f"offset {due} is missing"
            reply.notes["differs"] = f"{problem}: {found}:{value} stands where offset {due} is due"
            reply.expect(False, expected)
    return [value for _, value in reply.value["records"]]


# ---- Several partitions in one request

Responses = dict[Partition, Response]


def about(partitions: Iterable[Partition]) -> str:
    """Return the words by which the story of a partition finds a request."""
    return f" for {' and '.join(map(str, partitions))}"


def nested(requests: Mapping[Partition, Message]) -> list[Message]:
    """Return the `topics` of a request that has these fields for each partition."""
    topics: dict[str, list[Message]] = {}
    for partition, fields in requests.items():
        topics.setdefault(partition.topic, []).append({"index": partition.index, **fields})
    return [{"name": name, "partitions": partitions} for name, partitions in topics.items()]


async def send(batches: Mapping[Partition, Batch], node: int, timeout_ms: int = 0) -> Responses:
    """Send one Produce with acks=all."""
    for partition, batch in batches.items():
        partition.allowed.update(
            value for value in batch.values if not (batch.is_idempotent and partition.allowed[value])
        )
    cluster = partition.cluster
    topics = nested({each: {"records": batch.data} for each, batch in batches.items()})
    timeout_ms = timeout_ms or int(500 * cluster.reply_s)  # half of the time that the checker waits
    values = " and ".join(batch.about for batch in batches.values())
    reply = await ask(
        cluster, node, "Produce", f"{about(batches)} with {values}", acks=-1, timeout_ms=timeout_ms, topics=topics
    )
    replies = {partition: partition.within(reply) for partition in batches}
    for partition, each in replies.items():
        if not each.value["error"]:
            partition.committed.update(enumerate(batches[partition].values, each.value["offset"]))
    return replies


async def fetch(offsets: Mapping[Partition, int], node: int, wait_ms: int = 0) -> Responses:
    """Send one Fetch.  In each result, `records` are the offsets and values from the wanted offset on."""
    limits: Message = {"replica_id": -1, "max_wait_ms": wait_ms, "min_bytes": 1, "max_bytes": 1 << 20}
    topics = nested({partition: {"offset": offset, "max_bytes": 1 << 20} for partition, offset in offsets.items()})
    reply = await ask(next(iter(offsets)).cluster, node, "Fetch", about(offsets), **limits, topics=topics)
    replies = {partition: partition.within(reply) for partition in offsets}
    for partition, each in replies.items():
        try:
            records = [(record.offset, record.value.decode().rstrip()) for record in records_of(each.value["records"])]
        except (ValueError, IndexError, struct.error) as error:
            expected = "the producer's batches, in which only base_offset and leader_epoch have changed"
            raise Failure(node, sent=reply.sent, expected=expected, received=str(error)) from None
        each.received = show(each.value | {"records": records})
        each.value["records"] = [record for record in records if record[0] >= offsets[partition]]
        partition.committed.update(records)
    reply.received = show(reply.value)
    return replies


async def list_offsets(timestamps: Mapping[Partition, int], node: int) -> Responses:
    topics = nested({partition: {"timestamp": timestamp} for partition, timestamp in timestamps.items()})
    reply = await ask(
        next(iter(timestamps)).cluster, node, "ListOffsets", about(timestamps), replica_id=-1, topics=topics
    )
    return {partition: partition.within(reply) for partition in timestamps}


async def at_leaders[T](
    request: Callable[[Mapping[Partition, T], int], Awaitable[Responses]], arguments: Mapping[Partition, T]
) -> Responses:
    """Send a request for all partitions to the leader of the first.  Go on likewise with those that it has refused."""

    async def attempt() -> None:
        rest = {partition: argument for partition, argument in arguments.items() if partition not in done}
        replies = await request(rest, await next(iter(rest)).leader())
        done.update({partition: reply for partition, reply in replies.items() if not reply.value["error"]})
        for reply in replies.values():
            expect(reply)

    done: Responses = {}
    await next(iter(arguments)).cluster.eventually(attempt, despite=Retriable)
    return done


# ---- The partitions of a stage


async def new_partitions(cluster: Cluster) -> list[Partition]:
    """Create two topics, and return all partitions of one, and the first of the other."""
    topic = cluster.draw("topic")
    partitions = [*(Partition(cluster, topic, index) for index in range(3)), Partition(cluster, cluster.draw("topic"))]
    for partition in partitions:
        await partition.leader()
    return partitions


async def new_partitions_of_one_leader(cluster: Cluster, count: int) -> list[Partition]:
    """Create topics until one broker leads `count` of their partitions, and return those."""
    led_by: dict[int, list[Partition]] = {broker: [] for broker in BROKERS}
    while len(most := max(led_by.values(), key=len)) < count:
        topic = cluster.draw("topic")
        for partition in (Partition(cluster, topic, index) for index in range(3)):
            led_by[await partition.leader()].append(partition)
    return most[:count]


async def verify(partitions: Sequence[Partition]) -> str:
    """Verify each partition, and return the result of a stage that ends with this."""
    await together(partition.verify() for partition in partitions)
    return f"0 of {sum(len(partition.committed) for partition in partitions)} records lost"


async def in_sync(partitions: Sequence[Partition]) -> int:
    """Wait until each partition has a full ISR, and return the leader of the first."""
    leaders = await together(partition.leader_of_full_isr() for partition in partitions)
    return leaders[0]
