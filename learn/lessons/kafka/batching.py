"""`mini learn batching`: what the size of a batch does to the number of requests, the bytes, and the throughput."""

from collections.abc import Iterator
from typing import NamedTuple

from minikafka.client import admin
from minikafka.client.producer import RECORD_OVERHEAD, Producer, ProducerSettings
from minikafka.records.batch import HEADER_SIZE, walk
from simulation.world import World

from ..picture import Bars, Part, Table
from .small_cluster import LATENCY_S, client_of, run, start

RECORDS = 1000
VALUE = b"x" * 20
RECORDS_PER_BATCH = (1, 10, 100, 1000)

OPENING = f"""\
A producer sends {RECORDS:,} records of {len(VALUE)} bytes to one partition, as fast as it can.
It has one request under way at a time, and a round trip takes {2 * LATENCY_S * 1000:g} ms.
The time is virtual: only the network takes time here, and the CPU does not.

A row is one batch size.  The bytes are those in the log, which are also sent to
each follower and consumer.  Each batch has a header of {HEADER_SIZE} bytes."""
CLOSING = """\
A request costs a round trip and a header, however many records it carries.
So the throughput grows with the batch, until a real machine runs out of CPU or
bandwidth.  A producer with few records must wait to fill a batch (linger.ms):
it trades latency for throughput."""


class Cost(NamedTuple):
    """What it took to send all records."""

    requests: int
    size: int
    seconds: float


async def play(world: World) -> dict[int, Cost]:
    """Send the records with each batch size, to a topic of its own."""
    cluster = await start(world)
    costs = {}
    async with client_of(cluster) as client:
        for count in RECORDS_PER_BATCH:
            topic = f"batches-of-{count}"
            await admin.create_topic(client, topic, partitions=1)
            await client.topic(topic)
            settings = ProducerSettings(idempotent=False, batch_bytes=count * (RECORD_OVERHEAD + len(VALUE)))
            began = world.loop.time()
            async with Producer(client, world.host("client").clock, settings) as producer:
                for _ in range(RECORDS):
                    await producer.send(topic, VALUE)
            (log,) = cluster.logs(topic, 0).values()
            costs[count] = Cost(len(list(walk(log))), len(log), world.loop.time() - began)  # a request has one batch
    return costs


def lesson() -> Iterator[Part]:
    """Compare the batch sizes."""
    yield OPENING
    costs = run(play)
    rows: list[list[str | int]] = [
        [f"{count:,}", cost.requests, cost.size, round(cost.seconds * 1000)] for count, cost in costs.items()
    ]
    yield Table(f"The cost of {RECORDS:,} records", ["records in a batch", "requests", "bytes", "ms"], rows)
    yield Bars("Records per second", {f"batches of {count:,}": RECORDS / each.seconds for count, each in costs.items()})
    yield CLOSING
