"""minirabbit on a slow disk."""

import asyncio
from functools import partial

from chaos.rabbit.wire import Client
from minirabbit.store.message_log import SEGMENT_BYTES
from tests.contracts.servers.rabbit.cluster import MEMBERS, ThreeNodes
from tests.contracts.servers.rabbit.subjects import PERSISTENT, PORT, Rabbit, declare
from tests.contracts.slow_disk.cases import CHUNK, FILE_BYTES, Flood, Store

WATERMARK = "--vm_memory_high_watermark.absolute 16MB"
"""The broker's own limit for the messages in its memory.  The default is larger than a flood."""


class Alone(Rabbit):
    options = WATERMARK
    segment_bytes = SEGMENT_BYTES


class Cluster(ThreeNodes):
    options = f"{MEMBERS} {WATERMARK}"
    segment_bytes = SEGMENT_BYTES


class SmallFiles(Cluster):
    """Its items are in a classic queue, because the size of Raft's segments is fixed."""

    queues = Rabbit.queues
    segment_bytes = FILE_BYTES
    item_bytes = FILE_BYTES


async def declare_a_queue(subject):
    async with subject.client() as client:
        await declare(client, "new")


async def publishes(subject):
    streams = await asyncio.open_connection(subject.dialled, PORT)
    client = await Client.connected(lambda: asyncio.sleep(0, streams))
    await client.call("confirm.select", False)
    _, writer = streams
    return writer, partial(client.publish, "", "items", CHUNK, False, PERSISTENT)


FAILOVER = "of term|declares|and pauses"
STORES = {
    "alone": Store(Alone, change=declare_a_queue),
    "cluster with a new queue": Store(Cluster, FAILOVER, declare_a_queue),
    "cluster that begins new files": Store(SmallFiles, FAILOVER, also_one_stalls=True),
}
FLOODS = {"publishes": Flood(Alone, publishes), "publishes to a quorum queue": Flood(Cluster, publishes)}
