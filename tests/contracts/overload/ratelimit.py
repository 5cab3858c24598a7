"""The rate limiter's service, its stores and the idempotency handler under overload."""

import asyncio
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from unittest.mock import patch

import redis
from anyio.from_thread import start_blocking_portal

from chaos.planted import Change
from ratelimit import Ask, Limit, MemoryStore, RedisStore, SyncRedisStore, idempotency
from ratelimit.stores import sync_redis
from ratelimit.stores.call_queue import CallQueue
from ratelimit.stores.failing import Guard, guarded
from ratelimit.stores.outage import Outage
from ratelimit.stores.redis import Evaluation
from ratelimit.stores.redis_link import RedisLink
from ratelimit.stores.redis_script import ALONE, script
from tests.contracts.cases import Scenario
from tests.contracts.overload.bursts import BLAMES, BURST, burst
from tests.contracts.servers.lb.lifecycle import post
from tests.contracts.servers.ratelimit.fairness import PORT
from tests.contracts.servers.ratelimit.lifecycle import InMemory, Shared
from tests.miniredis.live_server import live_server

FIVE = [Ask(Limit.parse("5 per hour"), "ann")]
DEADLINE_S = 60
OVERLOADED = "Too many calls wait for the store"


# The service.  Its rule allows one request in a day, and fails closed.


async def status(_=None):
    return (await post(PORT, "/check", b'{"path": "/day", "user": "ann"}'))[0]


async def the_service_admits_exactly_the_limit(subject):
    for name in reversed(subject.hosts):
        await subject.start(name)
    assert await burst(status) == {200: 1, 429: BURST - 1}
    assert not subject.said(BLAMES)


# The library on an event loop


async def link_to_a_store(subject, narrow=False, **options):
    """Start Redis, connect, and load the scripts.  A `narrow` network carries only a part of a burst in time."""
    network = subject.world.network
    network.options = replace(network.options, window_bytes=1000)
    await subject.start("store")
    link = RedisLink("redis://store", **options)
    for text in idempotency.redis_store.SCRIPT, *(script(ALONE["gcra"], mode, False).text for mode in ("hit", "each")):
        await link.call("SCRIPT", "LOAD", text)
    if narrow:
        network.options = replace(network.options, latency_min_s=0.025)
    return link


async def hits(subject, asks, **options):
    """Return how many hits of a burst have passed.  The store must be asked about the next hit."""

    async def is_allowed(_=None):
        return all(decision.allowed for decision in await store.hit(asks))

    store = guarded(RedisStore(await link_to_a_store(subject, **options)), on_failure="open")
    passed = (await burst(is_allowed))[True]
    await asyncio.sleep(0.5)
    assert (await is_allowed(), subject.said(BLAMES)) == (False, [])
    await store.close()
    return passed


async def a_store_admits_exactly_the_limit(subject):
    assert await hits(subject, FIVE) == 5


async def on_failure_decides_beyond_waiting_max(subject, asks):
    assert await hits(subject, asks, waiting_max=100) == 5 + BURST - 100
    assert len(subject.said(OVERLOADED)) == 1


async def on_failure_decides_about_hits_that_wait_too_long(subject):
    assert 5 < await hits(subject, FIVE, narrow=True) < BURST


async def orders(subject, store, key_of):
    """Return the statuses of a burst of orders, with None for an execution."""

    async def order(number):
        request = idempotency.Request("POST", b"/", [(b"idempotency-key", b"%d" % key_of(number))], b"")
        return getattr(await handler.begin(request), "status", None)

    handler = idempotency.Handler(store, idempotency.anyone)
    statuses = await burst(order)
    assert not subject.said(BLAMES)
    return statuses


async def duplicates(subject, **options):
    link = await link_to_a_store(subject, **options)
    store = idempotency.RedisStore(link)
    statuses = await orders(subject, store, lambda _: 1)
    await link.close()
    return statuses


async def one_duplicate_is_executed(subject):
    assert await duplicates(subject) == {None: 1, 409: BURST - 1}


async def duplicates_beyond_waiting_max_are_refused(subject):
    assert await duplicates(subject, waiting_max=100) == {None: 1, 409: 99, 503: BURST - 100}


async def duplicates_that_wait_too_long_are_refused(subject):
    assert set(await duplicates(subject, narrow=True)) == {None, 409, 503}


async def keys_beyond_the_memory_are_refused(subject):
    store = idempotency.MemoryStore(lambda: 0, keys=100)
    assert await orders(subject, store, lambda number: number) == {None: 100, 503: BURST - 100}


# The library in threads


def hits_in_threads(store):
    with ThreadPoolExecutor(BURST, initializer=threading.Barrier(BURST).wait) as threads:
        return Counter(threads.map(lambda _: store.hit(FIVE)[0].allowed, range(BURST)))


def threads_on_a_memory_store():
    assert hits_in_threads(MemoryStore()) == {True: 5, False: BURST - 5}


def threads_on_our_own_client():
    """Few calls are sent at once, so none times out behind the others.  The timeout is longer only for a busy machine."""
    with start_blocking_portal() as thread, thread.wrap_async_context_manager(live_server()) as live:
        store = guarded(SyncRedisStore.from_url(f"redis://127.0.0.1:{live.port}", timeout_ms=DEADLINE_S * 1000))
        with store.client:
            assert (hits_in_threads(store), store.failures) == ({True: 5, False: BURST - 5}, 0)
            assert store.client.info("stats")["total_connections_received"] <= sync_redis.IN_FLIGHT_MAX


def threads_on_the_users_pool():
    """Redis stands still until the pool is exhausted.  The application has taken some of its connections."""
    exhausted = threading.Event()

    def get_connection(*arguments, **options):
        try:
            return redis.ConnectionPool.get_connection(pool, *arguments, **options)
        except redis.ConnectionError:
            exhausted.set()
            raise

    with start_blocking_portal() as thread, thread.wrap_async_context_manager(live_server()) as live:
        store = guarded(
            SyncRedisStore(redis.Redis.from_url(f"redis://127.0.0.1:{live.port}", socket_timeout=DEADLINE_S))
        )
        pool = store.client.connection_pool
        for _ in range(10):
            pool.get_connection()
        with store.client, patch.object(pool, "get_connection", get_connection):
            if pool.max_connections < BURST:  # before version 8, the pool has no limit
                thread.start_task_soon(exhausted.wait, DEADLINE_S)
            assert (hits_in_threads(store), store.failures) == ({True: 5, False: BURST - 5}, 0)


TWO_ASKS = [*FIVE, Ask(Limit.parse("9 per day"), "ann")]
OVERLOAD = {
    "the service in memory": Scenario(InMemory, the_service_admits_exactly_the_limit),
    "the service with a store": Scenario(Shared, the_service_admits_exactly_the_limit),
    "RedisStore": Scenario(Shared, a_store_admits_exactly_the_limit),
    "waiting_max": Scenario(Shared, partial(on_failure_decides_beyond_waiting_max, asks=FIVE)),
    "waiting_max, two limits": Scenario(Shared, partial(on_failure_decides_beyond_waiting_max, asks=TWO_ASKS)),
    "a narrow network": Scenario(Shared, on_failure_decides_about_hits_that_wait_too_long),
    "idempotency": Scenario(Shared, one_duplicate_is_executed),
    "idempotency, waiting_max": Scenario(Shared, duplicates_beyond_waiting_max_are_refused),
    "idempotency, a narrow network": Scenario(Shared, duplicates_that_wait_too_long_are_refused),
    "idempotency, a full memory": Scenario(Shared, keys_beyond_the_memory_are_refused),
    "MemoryStore": threads_on_a_memory_store,
    "SyncRedisStore": threads_on_our_own_client,
    "SyncRedisStore, the user's client": threads_on_the_users_pool,
}
PLANTED_BUGS = [
    ("SyncRedisStore", Change(CallQueue.enter, "self._running < self.limit", "True")),
    ("SyncRedisStore, the user's client", Change(sync_redis._lacks_connection, '"Too many connections"', '""')),
    ("waiting_max", Change(RedisStore._gather, '"own limit"', '"store"')),
    ("waiting_max", Change(Guard._failed, "self.breaker and is_outage", "self.breaker")),
    ("waiting_max, two limits", Change(Evaluation.set_exception, ", cause=cause", "")),
    ("idempotency, waiting_max", Change(RedisLink.send_for, '"own limit"', '"store"')),
    ("a narrow network", Change(Outage.blames_store, "self.answers == answers_before", "True")),
    ("idempotency, a narrow network", Change(RedisLink._check_deadlines, ', "timeout"', "")),
    ("idempotency, a full memory", Change(idempotency.MemoryStore._refuse_when_full, '"own limit"', '"store"')),
]
