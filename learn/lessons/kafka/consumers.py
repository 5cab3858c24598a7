"""`mini learn consumers`: a group gets faster with each consumer, but only up to one for each partition."""

import asyncio
from collections.abc import Iterator

from chaos.kafka.simulated_cluster import SimulatedCluster
from minikafka.client import admin
from minikafka.client.consumer import ConsumerSettings
from minikafka.client.group_consumer import GroupConsumer
from minikafka.client.offsets import EARLIEST
from minikafka.client.producer import Producer
from simulation.world import World

from ..picture import Part, Strips
from .small_cluster import client_of, run, start

TOPIC = "orders"
PARTITIONS = 4
RECORDS_EACH = 6
WORK_S = 0.1
MEMBERS = "ABCDE"
SIZES = (1, 2, 3, 5)
SETTINGS = {"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 100}

OPENING = f"""\
A topic has {PARTITIONS} partitions with {RECORDS_EACH} records each.  {len(SIZES)} groups of different sizes
read it, and each group gets all records.  A consumer works {WORK_S * 1000:g} ms on a record.

A row is one consumer, and time runs to the right.  Each digit is a record
that it works on, and says from which partition that record comes."""
CLOSING = f"""\
A partition belongs to one member of a group, which keeps its records in order.
So a group is done when its busiest member is: three consumers are no faster
than two here.  With more than {PARTITIONS} consumers, the others have nothing to do.
They only stand by, to take over when a member leaves or dies."""


async def consume(cluster: SimulatedCluster, group: str, name: str, worked: dict[str, str]) -> None:
    """Work as a member of a group until the group is done, and note the partition of each record in `worked[name]`."""
    async with (
        client_of(cluster, f"{name} of {group}") as client,
        GroupConsumer(client, group, [TOPIC], ConsumerSettings(reset=EARLIEST)) as consumer,
    ):
        while sum(map(len, worked.values())) < PARTITIONS * RECORDS_EACH:
            for record in await consumer.poll(WORK_S):
                await asyncio.sleep(WORK_S)
                worked[name] += str(record.partition)


async def play(world: World) -> dict[int, dict[str, str]]:
    """Fill the topic, and let the groups read it.  Return what each consumer has worked on, by the size of its group."""
    cluster = await start(world, settings=SETTINGS)
    async with client_of(cluster) as client:
        await admin.create_topic(client, TOPIC, partitions=PARTITIONS)
        async with Producer(client, world.host("client").clock) as producer:
            for number in range(PARTITIONS * RECORDS_EACH):
                await producer.send(TOPIC, b"an order", partition=number % PARTITIONS)
        # The first question about a group creates __consumer_offsets.  No member shall wait for that.
        await admin.committed_offsets(client, "nobody")
    groups = {size: dict.fromkeys(MEMBERS[:size], "") for size in SIZES}
    await asyncio.gather(
        *(consume(cluster, f"group {size}", name, worked) for size, worked in groups.items() for name in worked)
    )
    return groups


def lesson() -> Iterator[Part]:
    """Let groups of several sizes work through one topic."""
    yield OPENING
    rows: dict[str, str] = {}
    for size, group in run(play).items():
        busiest = max(map(len, group.values()))
        rows |= {f"group of {size}: {name}": worked.ljust(busiest, "-") for name, worked in group.items()}
    yield Strips(
        "The records that each consumer works on, by their partitions",
        rows,
        {"0": ("blue", ""), "1": ("orange", ""), "2": ("purple", ""), "3": ("sky", ""), "-": ("none", "idle")},
        axis=["0 s", f"{max(map(len, rows.values())) * WORK_S:.1f} s"],
    )
    yield CLOSING
