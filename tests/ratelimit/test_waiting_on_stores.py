"""Callers of `acquire` meet each other in a line, over each kind of store, with and without a guard, in threads and in tasks.

The clock of the stores stands still until a test moves it.  So no result depends on the speed of the machine.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count

import pytest
from anyio.from_thread import start_blocking_portal

from mini_infra.testing import Redis, RedisCluster
from ratelimit import AsyncLimiter, Limit, Limiter, MemoryStore, RateLimited, RedisStore, SyncRedisStore
from ratelimit.lines import LINES
from ratelimit.stores.circuit_breaker import CircuitBreaker
from ratelimit.stores.failing import GuardedStore, SyncGuardedStore
from ratelimit.stores.redis_link import RedisLink
from tests.waiting import until

pytestmark = pytest.mark.processes

LIMIT = Limit(1, 50)
TIMEOUT_MS = 60_000
NOBODY_LISTENS = "redis://127.0.0.1:1"
KEYS = count()


class FailingStore:
    """A store that passes all calls to `healthy` until a test sets `is_down`, and then to `dead`."""

    def __init__(self, healthy, dead):
        self.is_down = False
        self.peeks = 0
        self._healthy = healthy
        self._dead = dead

    def __getattr__(self, name):
        if name == "peek":
            self.peeks += 1
        return getattr(self._dead if self.is_down else self._healthy, name)


class Callers:
    """The callers of one limiter, for one key.  A subclass makes them threads or tasks."""

    def __init__(self, stack):
        self.now_ms = 1_000_000
        self.key = f"key-{next(KEYS)}"
        self.stack = stack
        self._futures = []

    def clock(self):
        return self.now_ms

    def use(self, store, on_failure, **options):
        """Make the limiter, with a guard unless `on_failure` is None, and use up its key."""
        if on_failure:
            store = self.guard(store, on_failure=on_failure, now_ms=self.clock, **options)
        self.limiter = self.limiter_class(LIMIT, store)
        assert self.start().result().allowed

    def use_redis(self, server, on_failure, **options):
        """Make the limiter over a Redis that can fail, and return that store."""
        is_cluster = isinstance(server, RedisCluster)
        url = server.nodes[0].url if is_cluster else server.url
        healthy = self.redis_store(url, is_cluster, TIMEOUT_MS)
        dead = self.redis_store(NOBODY_LISTENS, is_cluster, timeout_ms=20)
        store = FailingStore(healthy, dead)
        self.use(store, on_failure, **options)
        return store

    def line_up(self, number):
        """Start callers, each when the one before it waits or has ended."""
        for _ in range(number):
            self._futures.append(self.start())
            until(lambda: waiters() == sum(not future.done() for future in self._futures))

    def results(self):
        """Move the clock until all callers have ended, and return "passed" or the error of each."""

        def have_ended():
            self.now_ms += LIMIT.per_ms
            return all(future.done() for future in self._futures)

        until(have_ended)
        return [future.exception() or "passed" for future in self._futures]


class Threads(Callers):
    limiter_class = Limiter
    guard = SyncGuardedStore

    def __init__(self, stack):
        super().__init__(stack)
        self._pool = stack.enter_context(ThreadPoolExecutor(4))

    def start(self, timeout_s=60):
        return self._pool.submit(self.limiter.acquire, self.key, 1, timeout_s)

    def redis_store(self, url, is_cluster, timeout_ms):
        store = SyncRedisStore.from_url(url, cluster=is_cluster, timeout_ms=timeout_ms, now_ms=self.clock)
        self.stack.callback(store.client.close)
        return store


class Tasks(Callers):
    limiter_class = AsyncLimiter

    def __init__(self, stack):
        super().__init__(stack)
        self._loop = stack.enter_context(start_blocking_portal())

    def guard(self, store, **options):
        return GuardedStore(store, timeout_ms=TIMEOUT_MS, **options)

    def start(self, timeout_s=60):
        return self._loop.start_task_soon(self.limiter.acquire, self.key, 1, timeout_s)

    def redis_store(self, url, is_cluster, timeout_ms):
        store = RedisStore(RedisLink(url, timeout_ms=timeout_ms), cluster=is_cluster, now_ms=self.clock)
        self.stack.callback(self._loop.call, store.close)
        return store


def waiters():
    return sum(len(line._with_turn) + len(line._behind) for line in list(LINES.values()))


@pytest.fixture(params=[Threads, Tasks])
def callers(request):
    with ExitStack() as stack:
        yield request.param(stack)
    assert LINES == {}


@pytest.fixture(scope="module", params=["redis", "cluster"])
def server(request):
    with Redis() if request.param == "redis" else RedisCluster(3) as server:
        yield server


def test_all_waiters_pass_over_memory(callers):
    callers.use(MemoryStore(now_ms=callers.clock), on_failure=None)
    callers.line_up(3)
    assert callers.results() == ["passed"] * 3


@pytest.mark.parametrize("on_failure", [None, "open", "closed", "local"])
def test_all_waiters_pass_over_a_healthy_redis(callers, server, on_failure):
    callers.use_redis(server, on_failure)
    callers.line_up(3)
    assert callers.results() == ["passed"] * 3


@pytest.mark.parametrize("on_failure", ["open", "local"])
def test_all_waiters_pass_while_redis_is_down_if_the_guard_lets_them(callers, server, on_failure):
    store = callers.use_redis(server, on_failure)
    callers.line_up(1)
    store.is_down = True
    callers.line_up(3)
    assert callers.results() == ["passed"] * 4


def test_behind_a_closed_guard_waiters_time_out_or_outlast_the_outage(callers, server):
    store = callers.use_redis(server, "closed")
    store.is_down = True
    callers.line_up(2)
    assert type(callers.start(timeout_s=0.5).exception()) is RateLimited
    store.is_down = False
    assert callers.results() == ["passed"] * 2


def test_without_a_guard_all_waiters_get_the_error_of_the_store(callers, server):
    store = callers.use_redis(server, on_failure=None)
    callers.line_up(2)
    store.is_down = True
    callers.line_up(1)
    assert [isinstance(result, OSError) for result in callers.results()] == [True] * 3


def test_no_waiter_asks_a_store_whose_circuit_breaker_has_tripped(callers, server):
    """A frozen store would hold each of them for a whole timeout."""
    breaker = CircuitBreaker(failures=1)
    store = callers.use_redis(server, "local", breaker=breaker)
    breaker.end(breaker.begin(callers.now_ms), False, callers.now_ms)
    callers.line_up(4)
    assert store.peeks == 0
    assert callers.results() == ["passed"] * 4
