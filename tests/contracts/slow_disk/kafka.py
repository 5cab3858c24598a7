"""minikafka on a slow disk."""

import asyncio
from functools import partial

from chaos.kafka import wire
from tests.contracts.servers.kafka.subject import PORT, TOPIC, OneNode, ThreeNodes
from tests.contracts.slow_disk.cases import CHUNK, Flood, Store

REQUEST_TIMEOUT_MS = 30_000  # the default of Kafka's clients


class Alone(OneNode):
    common_settings = {}  # noqa: RUF012
    retry_timeout_s = REQUEST_TIMEOUT_MS / 1000


class Cluster(Alone):
    hosts = ThreeNodes.hosts
    settings = "min.insync.replicas=2"


async def produces(subject):
    connection = wire.Connection(await asyncio.open_connection("n1", PORT), "flood")
    batch = wire.batch_of([CHUNK], subject.world.host("n1").clock.now_ms())
    request = wire.produce_request(TOPIC, 0, batch, REQUEST_TIMEOUT_MS)
    error, _ = wire.produce(await connection.ask(wire.PRODUCE, request, 10))
    assert not error
    return connection.writer, partial(connection.send, wire.PRODUCE, request)


STORES = {"alone": Store(Alone), "cluster": Store(Cluster, "(?i)fenced|of sync|now leads|of term")}
FLOODS = {"produces": Flood(Alone, produces), "produces to a cluster": Flood(Cluster, produces)}
