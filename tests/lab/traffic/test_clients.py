"""The check of each server's client, against that server in the simulator."""

import asyncio
from contextlib import asynccontextmanager, suppress
from itertools import count

import pytest

from chaos.frame import LOST
from lab.traffic.client import Failed, Response
from lab.traffic.kafka import Kafka
from lab.traffic.kv import KeyValueStore, cart_of
from lab.traffic.ledger import Ledger, Reading
from lab.traffic.rabbit import NOT_FOUND, PACKING_S, Rabbit
from lab.traffic.redis import Redis
from tests.contracts.servers import redis
from tests.contracts.servers.kafka import subject as kafka
from tests.contracts.servers.kv import subjects as kv
from tests.contracts.servers.rabbit import subjects as rabbit
from tests.contracts.subject import play


class RabbitWithItsVirtualHost(rabbit.Rabbit):
    options = "--default_vhost traffic"


class RabbitWithoutManagement(Rabbit):
    """The management API does not run in the simulator.  So this client declares each time, and asks the broker itself."""

    async def _manage(self, request, *allowed):
        return Response(NOT_FOUND, {}, b"")

    async def _unacknowledged(self):
        return self.node()["subject"].broker.virtual_hosts[self.name].queues["archive"].unacked


class KvWithHttp(kv.OneNode):
    http = f"n1:{kv.HTTP}"


SERVERS = {
    "redis": (Redis, redis.WithLog, redis.PORT),
    "kafka": (Kafka, kafka.OneNode, kafka.PORT),
    "rabbit": (RabbitWithoutManagement, RabbitWithItsVirtualHost, rabbit.PORT),
    "kv": (KeyValueStore, KvWithHttp, kv.HTTP),
}


class Traffic:
    """A ledger, and the steps that a flow would take with it."""

    def __init__(self, kind, subject, port):
        self.kind, self.ledger = kind, Ledger(0)
        self.node = {
            "name": "n1",
            "pid": 1,
            "state": "running",
            "port": port,
            "subject": subject,
        }

    @asynccontextmanager
    async def client(self, lane=0):
        client = self.kind("traffic", lambda: [self.node], self.ledger, lane)
        async with client.opened:
            await client.open()
            yield client

    async def store(self, number):
        lanes = self.kind("traffic", lambda: [self.node], self.ledger).lanes()
        async with self.client(number % lanes) as client:
            await client.send(number)

    async def send(self, orders):
        for _ in range(orders):
            await self.store(number := self.ledger.begin())
            self.ledger.pending.remove(number)
            self.ledger.acknowledged.add(number)

    async def read(self, reading):
        async with self.client() as client:
            await client.read_back(reading)
        return reading

    async def check(self, kept):
        self.ledger.enter(await self.read(self.ledger.reading()), kept)

    async def contents(self):
        """Return the copies of each order that a check finds if it expects all, and the orders that it calls lost."""
        reading = await self.read(Reading(frozenset(range(self.ledger.next))))
        return dict(reading.found), reading.lost


@pytest.fixture(params=SERVERS)
def run(request):
    """A function that runs `story(traffic, world)` on the machine of a server, and returns its result."""
    kind, subject_kind, port = SERVERS[request.param]

    class Dialling(kind):
        async def connect(self, node, port="", source=None):
            streams = await asyncio.open_connection("n1", node["port"])
            self.opened.callback(streams[1].transport.abort)
            return streams

    def run(story):
        async def scenario(subject):
            await subject.start()
            return await story(Traffic(Dialling, subject, port), subject.world)

        return play(subject_kind, scenario)

    return run


def test_a_client_deletes_only_below_the_floor_which_a_stalled_order_holds(run):
    async def story(traffic, world):
        await traffic.send(4)
        await traffic.store(traffic.ledger.begin())  # its acknowledgement does not come
        await traffic.send(3)
        await traffic.check(kept=1)
        await traffic.send(1)
        await traffic.check(kept=1)
        return await traffic.contents()

    assert run(story) == (dict.fromkeys(range(4, 9), 1), {0, 1, 2, 3})


def test_a_client_calls_an_acknowledged_order_lost_if_the_server_lacks_it_but_not_a_pending_one(run):
    async def story(traffic, world):
        await traffic.send(2)
        gone, _ = traffic.ledger.begin(), traffic.ledger.begin()
        traffic.ledger.pending.remove(gone)
        traffic.ledger.acknowledged.add(gone)
        await traffic.send(2)
        await traffic.check(kept=0)
        return traffic.ledger.lost_count, traffic.ledger.floor

    assert run(story) == (1, 3)


@pytest.mark.heavy
def test_a_check_whose_connections_break_at_any_moment_calls_nothing_lost_and_deletes_nothing_that_is_kept(run):
    async def story(traffic, world):
        await traffic.send(5)
        await traffic.check(kept=3)
        await traffic.send(1)
        for moment in count(1):
            reading = traffic.ledger.reading()
            breaking = asyncio.get_running_loop().call_later(moment * 0.0002, world.network.reset, "n1", "world")
            began = asyncio.get_running_loop().time()
            with suppress(Failed, *LOST):
                await traffic.read(reading)
            breaking.cancel()
            assert reading.lost == set()
            if asyncio.get_running_loop().time() < began + moment * 0.0002:
                return moment > 1, await traffic.contents()
            await asyncio.sleep(0.01)

    assert run(story) == (True, (dict.fromkeys(range(2, 6), 1), {0, 1}))


def test_the_first_cart_gets_an_order_every_second_from_each_of_five_lanes_in_turn():
    steady = [number for number in range(1000, 1055) if cart_of(number) == 0]
    assert sorted(number % 5 for number in steady) == [0, 1, 2, 3, 4]


@pytest.mark.parametrize("run", ["rabbit"], indirect=True)
def test_the_worker_counts_the_orders_that_a_dropped_worker_has_held(run):
    async def story(traffic, world):
        await traffic.send(4)  # the first one is an express order, which is packed as well
        counts = []
        for seconds in (PACKING_S / 2, 1):
            with suppress(TimeoutError):
                async with traffic.client() as worker, asyncio.timeout(seconds):
                    await worker.consume()
            counts.append(traffic.ledger.redelivered)
        return counts

    assert run(story) == [0, 4]
