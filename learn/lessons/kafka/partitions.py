"""`mini learn partitions`: a key keeps its records in order, until a partition is added."""

import asyncio
from collections.abc import Iterator, Sequence

from minikafka.client import admin
from minikafka.client.cluster import Cluster
from minikafka.client.consumer import Consumed
from minikafka.client.producer import Producer
from simulation.world import World

from ..picture import Cell, Part, Table, Tone
from .small_cluster import client_of, read_all, run, start

TOPIC = "orders"
PARTITIONS = 3
KEYS: dict[str, Tone] = {"a": "blue", "b": "orange", "c": "purple", "d": "sky", "e": "grey", "f": "green"}

OPENING = f"""\
A producer sends records with {len(KEYS)} keys to a topic with {PARTITIONS} partitions.  Think of a
key as a customer.  `a2` is the second record of the key `a`.

A row is the log of one partition, and a column is an offset."""
GROWING = """\
Now the topic gets one more partition, and each key gets a third record.
The partition of a key is its hash, modulo the number of partitions."""
CLOSING = """\
Kafka keeps the order within a partition, and not across partitions.  So the
records of one key stay in order, as long as the key stays in its partition.
Adding a partition moves keys, so choose their number with room to grow."""


async def send(world: World, client: Cluster, numbers: Sequence[int]) -> list[str]:
    """Send a record for each number and key, and return their names in that order."""
    names = [f"{key}{number}" for number in numbers for key in KEYS]
    async with Producer(client, world.host("client").clock) as producer:
        for name in names:
            await producer.send(TOPIC, name.encode(), key=name[0].encode())
    return names


def name_of(record: Consumed) -> str:
    return (record.value or b"").decode()


def logs(records: Sequence[Consumed], partitions: int) -> Table:
    """Return the records as a table, with a row for each partition."""
    cells = {(each.partition, each.offset): Cell(name_of(each), KEYS[name_of(each)[0]]) for each in records}
    offsets = range(max(each.offset for each in records) + 1)
    rows: list[list[Cell | str]] = [
        [f"partition {index}", *(cells.get((index, offset), "") for offset in offsets)] for index in range(partitions)
    ]
    return Table(f"The logs of {partitions} partitions", ["offset", *map(str, offsets)], rows)


def orders(sent: Sequence[str], records: Sequence[Consumed]) -> str:
    """Return a paragraph that compares the order of sending with the order of reading."""
    read = [name_of(each) for each in records]
    by_key = {key: [name for name in read if name[0] == key] for key in KEYS}
    disordered = [" ".join(names) for names in by_key.values() if names != sorted(names)]
    return (
        f"The producer has sent    {' '.join(sent)}\n"
        f"A new consumer reads     {' '.join(read)}\n"
        f"Keys out of order        {', '.join(disordered) or 'none'}"
    )


async def play(world: World) -> list[Part]:
    """Send and read, add a partition, and send and read again."""
    async with client_of(await start(world)) as client:
        await admin.create_topic(client, TOPIC, partitions=PARTITIONS)
        sent = await send(world, client, (1, 2))
        records = await read_all(client, TOPIC)
        parts: list[Part] = [logs(records, PARTITIONS), orders(sent, records), GROWING]

        await admin.add_partitions(client, TOPIC, PARTITIONS + 1)
        await asyncio.sleep(0.1)  # the broker learns of it from the metadata log
        await client.refresh([TOPIC])
        sent += await send(world, client, (3,))
        records = await read_all(client, TOPIC)
        return [*parts, logs(records, PARTITIONS + 1), orders(sent, records)]


def lesson() -> Iterator[Part]:
    """Show where keys go, and in which order a consumer reads them."""
    yield OPENING
    yield from run(play)
    yield CLOSING
