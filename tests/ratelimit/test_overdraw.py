"""Costs that are counted although they do not fit, in memory and in Redis."""

from random import Random

import pytest

from ratelimit import Ask, Limit, MemoryStore
from ratelimit.algorithms import ALGORITHMS
from ratelimit.limit import BUCKETS
from ratelimit.stores.failing import GuardedStore
from ratelimit.stores.redis import RedisStore
from ratelimit.stores.redis_link import RedisLink
from tests.ratelimit.rig import Dead
from tests.ratelimit.traces import START_MS

VARIANTS = [
    *(Limit(7, 1000, algorithm=name) for name in ALGORITHMS),
    *(Limit(5000, 1000, burst=3, algorithm=name, start_full=False) for name in BUCKETS),
    *(Limit(7, 1000, algorithm=name, aligned=False) for name in ("fixed_window", "sliding_window_counter")),
]


class Store(MemoryStore):
    """A MemoryStore whose clock is advanced by hand."""

    def __init__(self):
        self.time = START_MS
        super().__init__(now_ms=lambda: self.time)


@pytest.mark.parametrize("name", BUCKETS)
@pytest.mark.parametrize(("cost", "wait_ms"), [(10, 100), (15, 600), (10**18, 1100)])
def test_a_bucket_repays_its_debt_before_it_admits_again_and_owes_at_most_a_period(name, cost, wait_ms):
    limit = Limit(10, 1000, algorithm=name)
    store = Store()
    store.overdraw([Ask(limit, "a", cost)])
    [denied] = store.hit([Ask(limit, "a")])
    assert (denied.allowed, denied.remaining, denied.retry_after_ms) == (False, 0, wait_ms)
    store.time += wait_ms - 1
    assert not store.hit([Ask(limit, "a")])[0].allowed
    store.time += 1
    assert store.hit([Ask(limit, "a")])[0].allowed


@pytest.mark.parametrize("name", ALGORITHMS)
def test_a_caller_that_peeks_and_pays_afterwards_keeps_near_its_rate(name):
    """Each period may be exceeded by the one cost that does not fit."""
    limit = Limit(1000, 60_000, algorithm=name)
    store = Store()
    random = Random(1)
    spent = 0
    while store.time < START_MS + 30 * 60_000:
        [outlook] = store.peek([Ask(limit, "a")])
        if outlook.allowed:
            cost = random.randint(50, 300)
            store.overdraw([Ask(limit, "a", cost)])
            spent += cost
        store.time += outlook.retry_after_ms
    assert 29_000 <= spent <= 31 * 1300


@pytest.mark.heavy
@pytest.mark.parametrize("limit", VARIANTS, ids=lambda limit: limit.fingerprint)
async def test_redis_overdraws_as_memory_does(redis_port, limit):
    memory = Store()
    redis = RedisStore(RedisLink(f"redis://127.0.0.1:{redis_port}", timeout_ms=10_000), now_ms=lambda: memory.time)
    random = Random(1)
    for step in range(60):
        memory.time += random.choice((0, 1, 90, 400, 1000, 1700))
        if random.random() < 0.6:
            asks = [Ask(limit, "a", random.choice((1, 2, 5, 9, 3000, 2**64)))]
            memory.overdraw(asks)
            await redis.overdraw(asks)
        asks = [Ask(limit, "a", random.choice((1, 3)))]
        assert await redis.hit(asks) == memory.hit(asks), step
    await redis.close()


async def test_without_the_store_the_debt_is_counted_locally():
    limit = Limit.parse("10 per hour")
    store = GuardedStore(Dead())
    await store.overdraw([Ask(limit, "a", 15)])
    [decision] = await store.hit([Ask(limit, "a")])
    assert not decision.allowed


def test_a_rate_of_0_stores_no_debt():
    limit = Limit(0, 1000)
    store = Store()
    store.overdraw([Ask(limit, "a", 5)])
    assert len(store.table(limit)) == 0
