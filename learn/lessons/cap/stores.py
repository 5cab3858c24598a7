"""The four stores of `mini learn cap`, each with a client that adds a value to a collection and reads all of it.

The collection is a list in Redis, one key in kvstore, a quorum queue in RabbitMQ, and one partition in Kafka.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from functools import partial
from typing import Protocol

from chaos.frame import LOST, wait_until
from chaos.kafka import simulated_cluster as kafka
from chaos.kafka import wire as kafka_wire
from chaos.kv.simulated_cluster import SimulatedCluster
from chaos.rabbit import wire as amqp
from chaos.rabbit_cluster import simulated as rabbit
from chaos.rabbit_cluster.scenario import Plan as RabbitPlan
from chaos.redis.wire import ReplyError
from chaos.redis_ha import simulated as redis
from chaos.redis_ha.scenario import Plan as RedisPlan
from kvstore.keys import DEFAULT_TYPE, partition_of, prefix_of
from simulation.world import World

NAME = "values"  # of the list, the key, the queue and the topic
START_S = 4.0

Sides = tuple[list[str], list[str]]
"""The hosts of the minority, and those of the majority.  A client talks to the first host of its side."""
Versions = list[set[bytes]]
"""What a read returns.  Only kvstore can return more than one version of the collection."""


class Refused(Exception):
    """The store has answered with an error."""


FAILURES = (*LOST, Refused, ReplyError, amqp.Refused)


class Store(Protocol):
    """`write` and `read` begin at the given host, and raise one of FAILURES if they do not succeed."""

    async def start(self, world: World) -> Sides: ...
    async def write(self, host: str, value: bytes) -> None: ...
    async def read(self, host: str) -> Versions: ...


class Redis:
    """A master, two replicas, and a sentinel beside each of them.  A client asks its sentinel for the master."""

    async def start(self, world: World) -> Sides:
        harness = redis.SimulatedHarness(world, redis.Shape(RedisPlan(())))
        self.cluster = harness.cluster
        await asyncio.sleep(1)  # the servers start before their sentinels
        for name in self.cluster.sentinels:
            world.start(name, harness.sentinel)
        await asyncio.sleep(START_S)
        return ["sentinel-1", "redis-1"], ["sentinel-2", "redis-2", "sentinel-3", "redis-3"]

    async def write(self, host: str, value: bytes) -> None:
        await self.cluster.ask(await self.cluster.master(host), "RPUSH", NAME, value)

    async def read(self, host: str) -> Versions:
        return [set(await self.cluster.ask(await self.cluster.master(host), "LRANGE", NAME, 0, -1))]


class Dynamo:
    """Five nodes.  `read_quorum` and `write_quorum` are "R" and "W", or "PR" and "PW" if only owners shall count."""

    def __init__(self, read_quorum: str, write_quorum: str) -> None:
        self.get = ("KV.GET", NAME, read_quorum, 2)
        self.write_quorum = write_quorum

    async def start(self, world: World) -> Sides:
        self.cluster = SimulatedCluster(world, ["n1", "n2", "n3", "n4", "n5"])
        await self.cluster.formed(5)
        partition = partition_of(prefix_of(DEFAULT_TYPE, b"redis") + NAME.encode())
        owners, _, _, fallbacks = self.cluster.nodes["n1"].view.ring.preference(partition, 3)
        return [owners[0], fallbacks[0]], [*owners[1:], fallbacks[1]]

    async def write(self, host: str, value: bytes) -> None:
        context, siblings = await self.cluster.call(host, *self.get)
        merged = {value, *b" ".join(siblings).split()}
        await self.cluster.call(host, "KV.PUT", NAME, b" ".join(sorted(merged)), context, self.write_quorum, 2)

    async def read(self, host: str) -> Versions:
        _, siblings = await self.cluster.call(host, *self.get)
        return [set(sibling.split()) for sibling in siblings]


class Rabbit:
    """Three nodes with a quorum queue.  A read acknowledges nothing, so its messages return to the queue."""

    async def start(self, world: World) -> Sides:
        harness = rabbit.SimulatedHarness(world, rabbit.Shape(RabbitPlan()))
        for node in harness.nodes:
            harness.start(node)
        await asyncio.sleep(START_S)
        async with self._connected("n1") as client:
            await client.call("queue.declare", 0, NAME, False, True, False, False, False, {"x-queue-type": "quorum"})
        return sides_around(await harness.leader())

    async def write(self, host: str, value: bytes) -> None:
        async with self._connected(host) as client:
            await client.call("confirm.select", False)
            client.publish("", NAME, value, False, {"delivery-mode": 2})
            confirm = await client.receive()
            if confirm is None or confirm.method != "basic.ack":
                raise Refused(confirm)

    async def read(self, host: str) -> Versions:
        values = set()
        async with self._connected(host) as client:
            while (message := await client.call("basic.get", 0, NAME, False)).method == "basic.get-ok":
                values.add(message.body)
        return [values]

    @asynccontextmanager
    async def _connected(self, host: str) -> AsyncIterator[amqp.Client]:
        client = await amqp.Client.connected(partial(asyncio.open_connection, host, rabbit.SimulatedHarness.port))
        try:
            yield client
        finally:
            await client.hang_up()


class Kafka:
    """Three brokers with min.insync.replicas=2.  A client asks its broker for the leader."""

    def __init__(self, acks: int) -> None:
        self.acks = acks

    async def start(self, world: World) -> Sides:
        shape = kafka.Shape(world.random("shape"), flushed=False)
        shape.settings = {"min.insync.replicas": 2}
        cluster = kafka.SimulatedCluster(world, shape)
        for node in kafka.NODES:
            cluster.start(node)
        await wait_until("the brokers", cluster.all_in_sync, 30)
        await self._ask("n1", kafka_wire.CREATE_TOPICS, kafka_wire.create_topics_request(NAME, 1, 3, {}, 10_000))
        await asyncio.sleep(1)  # the brokers learn of the topic
        return sides_around(cluster.leader())

    async def write(self, host: str, value: bytes) -> None:
        request = kafka_wire.produce_request(NAME, 0, kafka_wire.batch_of([value], -1), 1000, self.acks)
        error, _ = kafka_wire.produce(await self._ask(await self._leader(host), kafka_wire.PRODUCE, request))
        if error:
            raise Refused(error)

    async def read(self, host: str) -> Versions:
        await asyncio.sleep(0.02)  # a record with acks=1 is shown only when the replicas have synced it
        request = kafka_wire.fetch_request(NAME, 0, epoch=-1, offset=0, wait_ms=0, max_bytes=1 << 20)
        fetched = kafka_wire.fetch(await self._ask(await self._leader(host), kafka_wire.FETCH, request))
        if fetched.error:
            raise Refused(fetched.error)
        return [{record.value for record in kafka_wire.records_of(fetched.records)}]

    async def _leader(self, host: str) -> str:
        _, leaders = kafka_wire.metadata(await self._ask(host, kafka_wire.METADATA, kafka_wire.metadata_request(NAME)))
        return kafka.name_of(leaders[0].leader)

    async def _ask(self, host: str, api_key: int, request: bytes) -> kafka_wire.Reader:
        with closing(kafka_wire.Connection(await asyncio.open_connection(host, kafka.CLIENTS), "cap")) as connection:
            return await connection.ask(api_key, request, 10)


def sides_around(leader: int | None) -> Sides:
    """Return the sides of the hosts n1 to n3, with the leader alone in the minority."""
    return [f"n{leader}"], [f"n{node}" for node in (1, 2, 3) if node != leader]
