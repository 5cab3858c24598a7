"""Two tests that pass: one with a fault by hand, and one with long network partitions by seed."""

import asyncio

from redis.asyncio import Redis

from mini_infra.testing import simulated


@simulated(seeds=1)
async def test_a_write_survives_a_crash(sim):
    url = await sim.redis(settings={"appendfsync": "always"})
    await Redis.from_url(url).set("greeting", "hello")
    sim.kill("redis")
    sim.start("redis")
    await asyncio.sleep(1)
    assert await Redis.from_url(url).get("greeting") == b"hello"


async def counter(url, counts):
    # After a timeout, the counter crashes, starts again, and reconnects.
    async with Redis.from_url(url, socket_timeout=2, socket_connect_timeout=2) as redis:
        while True:
            counts.append(await redis.incr("count"))
            await asyncio.sleep(1)


@simulated(seeds=10, long_outages=True)
async def test_the_counter_recovers_from_a_long_partition(sim):
    url, counts = await sim.redis(), []
    sim.start("counter", counter, url, counts)
    async with sim.faults(hosts=["redis"], kinds=["partition"]):
        await asyncio.sleep(60)
    counts.clear()
    await sim.eventually(lambda: counts, timeout_s=15)
