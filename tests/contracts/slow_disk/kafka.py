"""minikafka on a slow disk."""

import asyncio
from functools import partial

from chaos.kafka import wire
from minikafka.client import admin
from tests.contracts.servers.kafka.subject import PORT, TOPIC, OneNode, ThreeNodes
from tests.contracts.slow_disk.cases import CHUNK, Flood, Store

REQUEST_TIMEOUT_MS = 30_000  # the default of Kafka's clients


class Alone(OneNode):
    common_settings = {}  # noqa: RUF012
    retry_timeout_s = REQUEST_TIMEOUT_MS / 1000


class Cluster(Alone):
    hosts = ThreeNodes.hosts
    settings = "min.insync.replicas=2"


class SmallFiles(Cluster):
    topic_settings = "segment.ms=1"


async def create_a_topic(subject):
    async with subject.client() as client:
        await admin.create_topic(client, "new", assignments=[[1, 2, 3]])


async def produces(subject):
    connection = wire.Connection(await asyncio.open_connection("n1", PORT), "flood")
    batch = wire.batch_of([CHUNK], subject.world.host("n1").clock.now_ms())
    request = wire.produce_request(TOPIC, 0, batch, REQUEST_TIMEOUT_MS)
    error, _ = wire.produce(await connection.ask(wire.PRODUCE, request, 10))
    assert not error
    return connection.writer, partial(connection.send, wire.PRODUCE, request)


FAILOVER = "(?i)fenced|of sync|now leads items|of term"
STORES = {
    "alone": Store(Alone),
    "cluster with a new topic": Store(Cluster, FAILOVER, create_a_topic),
    "cluster that begins new files": Store(SmallFiles, FAILOVER, also_one_stalls=True),
}
FLOODS = {"produces": Flood(Alone, produces), "produces to a cluster": Flood(Cluster, produces)}
