"""What the clients, the replicas and the databases of a Redis share."""

import asyncio
from collections import Counter
from functools import partial
from unittest.mock import patch

from chaos.planted import Change
from miniredis.clients.blocking import BlockedClients
from miniredis.keyspace import expiry
from tests.contracts.cases import Exempt, Scenario
from tests.contracts.scenarios import within
from tests.contracts.servers.redis import WithLazyLog, WithReplicas

LARGE = b"x" * 200_000


async def workers_take_turns(take, give, subject):
    """Each worker asks for the next job as soon as it has one."""

    async def work(name):
        client = await subject.connect()
        while True:
            await client.call(*take.replace("NAME", name).split())
            jobs[name] += 1

    jobs = Counter()
    await subject.start()
    await subject.send("XGROUP CREATE stream group $ MKSTREAM")
    workers = [asyncio.create_task(work(name)) for name in "abc"]
    for _ in range(9):
        await subject.send(give)
        await asyncio.sleep(0.01)
    for worker in workers:
        worker.cancel()
    assert jobs == {"a": 3, "b": 3, "c": 3}


async def a_subscriber_that_never_reads_delays_no_other(subject):
    await subject.start()
    stalled = await subject.connect()
    reading = await subject.connect()
    for client in stalled, reading:
        await client.call("SUBSCRIBE", "news")
    async with within(1, "the delivery"):
        for _ in range(10):
            await subject.send(("PUBLISH", "news", LARGE))
            assert await reading.receive() == [b"message", b"news", LARGE]


async def a_frozen_replica_delays_no_other(subject):
    await subject.start()
    await subject.send("SET first 1", "WAIT 2 0", to="n2")
    subject.world.pause("n1")
    for number in range(10):
        _, replicas = await subject.send(("SET", number, LARGE), "WAIT 1 1000", to="n2")
        assert replicas == 1


async def each_database_gets_its_turn_to_expire_keys(subject):
    await subject.start()
    with patch.object(expiry, "KEYS_MAX", 20):
        await subject.send(*(f"SET {number} x PX 100" for number in range(500)), "SELECT 1", "SET only x PX 100")
        await asyncio.sleep(0.6)
        left_in_0, _, left_in_1 = await subject.send("DBSIZE", "SELECT 1", "DBSIZE")
    assert left_in_0 > 0
    assert left_in_1 == 0


SHARED = {
    "a list": Scenario(WithLazyLog, partial(workers_take_turns, "BLPOP jobs 0", "RPUSH jobs x")),
    "a sorted set": Scenario(WithLazyLog, partial(workers_take_turns, "BZPOPMIN jobs 0", "ZADD jobs 1 x")),
    "a consumer group": Scenario(
        WithLazyLog,
        partial(workers_take_turns, "XREADGROUP GROUP group NAME BLOCK 0 STREAMS stream >", "XADD stream * job x"),
    ),
    "a channel": Scenario(WithLazyLog, a_subscriber_that_never_reads_delays_no_other),
    "the replication stream": Scenario(WithReplicas, a_frozen_replica_delays_no_other),
    "the budget of active expiry": Scenario(WithLazyLog, each_database_gets_its_turn_to_expire_keys),
    "the keys of one BLPOP": Exempt("Redis too takes from the first key that has an element; that makes priorities"),
    "maxmemory and maxclients": Exempt("Redis too lets one application use them up, and then refuses all"),
}
PLANTED_BUGS = [
    (
        "a list",
        Change(BlockedClients._serve, "_in_order(database.blocked.get(key, {}))", "[*database.blocked[key]][::-1]"),
    ),
]
