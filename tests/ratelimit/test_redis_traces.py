"""Random traces, in memory, in miniredis and in Redis: decision for decision the same."""

import asyncio
from contextlib import asynccontextmanager
from random import Random

import pytest

from ratelimit import Ask
from ratelimit.algorithms import ALGORITHMS, algorithm
from ratelimit.limit import DAY_MS
from ratelimit.stores.redis import RedisStore
from ratelimit.stores.redis_link import RedisLink
from tests.effort import THOROUGH
from tests.ratelimit.traces import random_limit, random_trace

TRACES = 300 if THOROUGH else 30
AT_ONCE = 30


@asynccontextmanager
async def redis_store(port):
    """Yield a store with a long timeout, since whole traces are in flight."""
    link = RedisLink(f"redis://127.0.0.1:{port}", timeout_ms=30_000, waiting_max=1_000_000)
    try:
        yield RedisStore(link)
    finally:
        await link.close()


def wandering_trace(limit, dice):
    """Generate a random trace whose clock is sometimes set back: a little, about a period, or far."""
    for now, cost in random_trace(limit, dice):
        back = dice.choice((1, limit.per_ms - 1, limit.per_ms, limit.per_ms + 1, 4 * limit.per_ms, DAY_MS))
        yield now - (back if dice.random() < 0.1 else 0), cost


def decided_by(limit, trace):
    """Return the algorithm's own decisions, which every store must repeat."""
    rule, state, decisions = algorithm(limit), None, []
    for now, cost in trace:
        state, decision = rule.take(state, now, cost)
        decisions.append(decision)
    return decisions


@pytest.mark.heavy
@pytest.mark.parametrize("name", ALGORITHMS)
async def test_lua_decides_as_python_does(name, redis_port):
    async with redis_store(redis_port) as store:
        for first in range(0, TRACES, AT_ONCE):
            expected, batch = [], []
            for seed in range(first, min(first + AT_ONCE, TRACES)):
                dice = Random(f"{name}/{seed}")
                limit = random_limit(name, dice)
                trace = list(wandering_trace(limit, dice))
                expected.append((seed, limit, decided_by(limit, trace)))
                batch.append(asyncio.gather(*[store.hit([Ask(limit, f"{seed}", cost)], now) for now, cost in trace]))
            for (seed, limit, decisions), hits in zip(expected, batch, strict=True):
                answers = [decision for [decision] in await hits]
                assert (seed, limit, answers) == (seed, limit, decisions)
