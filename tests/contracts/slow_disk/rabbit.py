"""minirabbit on a slow disk."""

import asyncio
from functools import partial

from chaos.rabbit.wire import Client
from minirabbit.store.message_log import SEGMENT_BYTES
from tests.contracts.servers.rabbit.cluster import MEMBERS, ThreeNodes
from tests.contracts.servers.rabbit.subjects import PERSISTENT, PORT, Rabbit
from tests.contracts.slow_disk.cases import CHUNK, Flood, Store

WATERMARK = "--vm_memory_high_watermark.absolute 16MB"
"""The broker's own limit for the messages in its memory.  The default is larger than a flood."""


class Alone(Rabbit):
    options = WATERMARK
    segment_bytes = SEGMENT_BYTES


class Cluster(ThreeNodes):
    options = f"{MEMBERS} {WATERMARK}"
    segment_bytes = SEGMENT_BYTES


async def publishes(subject):
    streams = await asyncio.open_connection(subject.dialled, PORT)
    client = await Client.connected(lambda: asyncio.sleep(0, streams))
    await client.call("confirm.select", False)
    _, writer = streams
    return writer, partial(client.publish, "", "items", CHUNK, False, PERSISTENT)


STORES = {"alone": Store(Alone), "cluster": Store(Cluster, "of term|declares|and pauses")}
FLOODS = {"publishes": Flood(Alone, publishes), "publishes to a quorum queue": Flood(Cluster, publishes)}
