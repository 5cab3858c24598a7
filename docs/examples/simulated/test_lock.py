"""Only the holder of a Redis lock may number invoices.  Two variants are wrong; `--runxfail` shows how they fail."""

import asyncio
from contextlib import suppress

import pytest
from redis.asyncio import RedisError, Sentinel

from mini_infra.testing import simulated

WRONG = pytest.mark.xfail(strict=True, raises=AssertionError)


class Database:
    """Survives kills.  It refuses a write if it has seen a newer fencing token."""

    def __init__(self):
        self.invoices, self.token = [], 0

    def next_number(self, token):
        self.token = max(self.token, token)
        return len(self.invoices)

    def add(self, number, token):
        if is_accepted := token >= self.token:
            self.invoices.append(number)
        return is_accepted


async def no_fence(redis, database):
    return 0


async def fence_from_incr(redis, database):
    return await redis.incr("fence")


async def fence_from_database(redis, database):
    return database.token + 1


async def biller(sentinels, database, new_token):
    # A paused master or sentinel holds a request up for `socket_timeout` seconds.
    redis = Sentinel(sentinels, socket_timeout=1).master_for("mymaster")
    while True:
        with suppress(RedisError):
            # Without `timeout`, a killed holder would keep the lock forever.  A waiter tries again every `sleep` seconds.
            async with redis.lock("invoices", timeout=2, sleep=0.5) as lock:
                token = await new_token(redis, database)
                number = database.next_number(token)
                while await lock.reacquire() and database.add(number, token):
                    number += 1
                    await asyncio.sleep(0.5)  # two invoices a second
        await asyncio.sleep(0.5)


@pytest.mark.parametrize(
    "new_token", [pytest.param(no_fence, marks=WRONG), pytest.param(fence_from_incr, marks=WRONG), fence_from_database]
)
@simulated(seeds=30)
async def test_no_number_is_used_twice(sim, new_token):
    sentinels, database = await sim.redis_ha(), Database()
    for name in ("biller-1", "biller-2"):
        sim.start(name, biller, sentinels, database, new_token)
    async with sim.faults():
        await asyncio.sleep(60)
    await sim.eventually(lambda: len(database.invoices) > 60)
    assert len(set(database.invoices)) == len(database.invoices)
