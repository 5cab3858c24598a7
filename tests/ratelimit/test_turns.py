"""The waiters of `acquire` take turns.  Tasks run in virtual time, and threads wait until the test lets them go on."""

import asyncio
import math
import os
import signal
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import wraps
from random import Random

import pytest

from ratelimit import AsyncLimiter, CostTooHigh, Limit, Limiter, MemoryStore, RateLimited
from ratelimit import limiter as limiter_module
from ratelimit.lines import LINES
from simulation.world import World
from tests.waiting import until

ONE_A_SECOND = Limit(1, 1000)


@pytest.fixture(autouse=True)
def every_line_is_freed():
    yield
    assert LINES == {}


# Tasks


def virtual(test):
    """Run an async test in virtual time."""

    @wraps(test)
    def run(**parameters):
        World(1).run(lambda world: test(**parameters), until=10_000)

    return run


def now():
    return asyncio.get_running_loop().time()


class DistantStore:
    """A store whose calls take a round trip, and are counted.  Each way may take up to `jitter` more or less."""

    def __init__(self, round_trip_s=0.0, jitter=0.0):
        self.inner = MemoryStore(now_ms=lambda: round(now() * 1000))
        self.calls = 0
        self._one_way_s = round_trip_s / 2
        self._jitter = jitter
        self._random = Random(1)

    async def hit(self, asks, now_ms=None):
        return await self._call(self.inner.hit, asks)

    async def peek(self, asks, now_ms=None):
        return await self._call(self.inner.peek, asks)

    async def _call(self, function, asks):
        self.calls += 1
        await self._travel()
        decisions = function(asks)
        await self._travel()
        return decisions

    async def _travel(self):
        if self._one_way_s:
            await asyncio.sleep(self._one_way_s * self._random.uniform(1 - self._jitter, 1 + self._jitter))


async def admissions(acquire, tasks, seconds, work_s=0.02):
    """Let tasks call `acquire` in a loop, and return how often each was admitted."""
    random = Random(1)
    counts = Counter(dict.fromkeys(range(tasks), 0))

    async def work(number):
        while True:
            await acquire()
            counts[number] += 1
            await asyncio.sleep(random.uniform(0, work_s))

    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await asyncio.gather(*map(work, range(tasks)))
    return counts


async def with_waiters(count, limit=ONE_A_SECOND):
    """Return a limiter whose key "k" is used up, and tasks that wait for it.  Each returns when it was admitted."""
    limiter = AsyncLimiter(limit, DistantStore())
    await limiter.hit("k", limit.capacity)
    tasks = [asyncio.create_task(admitted_at(limiter)) for _ in range(count)]
    await asyncio.sleep(0)
    return limiter, tasks


async def admitted_at(limiter, key="k", **options):
    await limiter.acquire(key, **options)
    return round(now(), 3)


@pytest.mark.parametrize("timeout_s", [None, 2, math.inf])
@virtual
async def test_tasks_get_equal_shares_and_none_times_out(timeout_s):
    limiter = AsyncLimiter("10/s", DistantStore())
    counts = await admissions(lambda: limiter.acquire("k", timeout_s=timeout_s), tasks=10, seconds=10.05)
    assert list(counts.values()) == [11] * 10


@virtual
async def test_acquire_waiting_and_limited_share_one_line():
    limiter, _ = await with_waiters(0)

    async def in_block():
        async with limiter.waiting("k"):
            return now()

    decorated = limiter.limited("k", wait=True)(now)
    assert await asyncio.gather(decorated(), in_block(), admitted_at(limiter), decorated()) == [1, 2, 3, 4]


@virtual
async def test_waiters_do_not_lock_themselves_out_of_a_log_that_records_denied_hits():
    limiter = AsyncLimiter(Limit(10, 1000, algorithm="sliding_window_log", log_denied=True), DistantStore())
    counts = await admissions(lambda: limiter.acquire("k"), tasks=20, seconds=9.5)
    assert list(counts.values()) == [5] * 20


@virtual
async def test_a_waiter_asks_the_store_three_times_however_long_the_line_is():
    limiter, tasks = await with_waiters(100)
    assert await asyncio.gather(*tasks) == list(range(1, 101))
    assert limiter.store.calls == 3 * 100


@virtual
async def test_small_hits_do_not_starve_a_large_one():
    limiter, _ = await with_waiters(0, Limit(5, 5000))
    assert await asyncio.gather(admitted_at(limiter, cost=5), admitted_at(limiter), admitted_at(limiter)) == [5, 6, 7]


async def beside_an_outsider(algorithm, share, cost, share_ends_s=math.inf, later_share=0):
    """Let a costly call wait ahead of three cheap callers, while another process takes `share` of ten hits a second.

    After `share_ends_s`, that process takes only `later_share`, at an even pace.
    Return the seconds that the costly call took, or None if 30 did not suffice, and the cheap admissions until then.
    """
    limit = Limit(10, 1000, algorithm=algorithm)
    store = DistantStore(0.002, jitter=0.9)  # without jitter, the same caller would win each race for a token
    limiter = AsyncLimiter(limit, store)
    outsider = AsyncLimiter(limit, store)
    cheap_admissions = 0

    # Use the key up, with hits that a log forgets one by one.
    for _ in range(9):
        await outsider.hit("k")
        await asyncio.sleep(0.1)
    while (await outsider.hit("k")).allowed:
        pass
    began = now()

    async def take_share():
        while now() - began < share_ends_s:
            await outsider.acquire("k")
            await asyncio.sleep(0.1 / share if share < 1 else 0)
        while later_share:
            await asyncio.gather(outsider.hit("k"), asyncio.sleep(0.1 / later_share))

    async def call_cheaply():
        nonlocal cheap_admissions
        while True:
            await limiter.acquire("k")
            cheap_admissions += 1

    tasks = [
        asyncio.create_task(each)
        for each in (admitted_at(limiter, cost=cost), take_share(), *(call_cheaply() for _ in range(3)))
    ]
    costly = tasks[0]
    await asyncio.wait([costly], timeout=30)
    seconds = costly.result() - began if costly.done() else None
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)
    return seconds, cheap_admissions


@pytest.mark.parametrize("cost", [2, 5, 10])
@pytest.mark.parametrize("algorithm", ["token_bucket", "sliding_window_log"])
@virtual
async def test_cheap_calls_go_on_while_a_busy_outsider_starves_a_costly_one(algorithm, cost):
    seconds, cheap_admissions = await beside_an_outsider(algorithm, share=1, cost=cost)
    assert seconds is None
    assert cheap_admissions >= 20


@pytest.mark.parametrize("share", [0.3, 0.5, 0.7])
@virtual
async def test_a_costly_call_passes_beside_an_outsider_who_leaves_it_a_part_of_the_rate(share):
    seconds, _ = await beside_an_outsider("token_bucket", share, cost=10)
    assert seconds == pytest.approx(1 / (1 - share), abs=0.5)


@pytest.mark.parametrize("cost", [2, 5, 10])
@pytest.mark.parametrize("algorithm", ["token_bucket", "sliding_window_log"])
@virtual
async def test_a_starving_call_passes_once_the_outsider_has_stopped(algorithm, cost):
    seconds, _ = await beside_an_outsider(algorithm, share=1, cost=cost, share_ends_s=10)
    assert seconds == pytest.approx(11.5, abs=1.5)


@pytest.mark.parametrize(
    ("algorithm", "cost", "later_share"),
    [("token_bucket", 10, 0.7), ("token_bucket", 10, 0.5), ("sliding_window_log", 5, 0.5)],
)
@virtual
async def test_a_starving_call_passes_once_the_outsider_has_eased_off(algorithm, cost, later_share):
    seconds, _ = await beside_an_outsider(algorithm, share=1, cost=cost, share_ends_s=8, later_share=later_share)
    assert seconds == pytest.approx(10.5, abs=2)


@virtual
async def test_a_line_holds_up_no_other_key_and_no_other_limiter():
    limiter, tasks = await with_waiters(2)
    other = AsyncLimiter(ONE_A_SECOND, DistantStore())
    assert (await admitted_at(limiter, "other key"), await admitted_at(other)) == (0, 0)
    assert await asyncio.gather(*tasks) == [1, 2]


@pytest.mark.parametrize(("options", "error"), [({"timeout_s": 0.9}, RateLimited), ({"cost": 2}, CostTooHigh)])
@virtual
async def test_a_task_behind_others_raises_at_once_if_peek_shows_that_waiting_is_useless(options, error):
    limiter, tasks = await with_waiters(2)
    with pytest.raises(error):
        await limiter.acquire("k", **options)
    assert (now(), await asyncio.gather(*tasks)) == (0, [1, 2])


@virtual
async def test_a_task_whose_turn_comes_too_late_raises_at_its_deadline():
    limiter, tasks = await with_waiters(3)
    with pytest.raises(RateLimited, match=r"try again in 0\.5 s"):
        await limiter.acquire("k", timeout_s=1.5)
    assert (now(), await asyncio.gather(*tasks)) == (1.5, [1, 2, 3])


@virtual
async def test_a_task_with_a_timeout_of_0_tries_ahead_of_the_line():
    limiter, _ = await with_waiters(0, Limit(5, 5000))
    large = asyncio.create_task(admitted_at(limiter, cost=5))
    await asyncio.sleep(1)
    assert await admitted_at(limiter, timeout_s=0) == 1
    with pytest.raises(RateLimited):
        await limiter.acquire("k", timeout_s=0)
    assert (now(), await large) == (1, 6)


@pytest.mark.parametrize("cancelled", [0, 1, 2])
@virtual
async def test_a_cancelled_task_leaves_the_line(cancelled):
    _, tasks = await with_waiters(3)
    tasks.pop(cancelled).cancel()
    assert await asyncio.gather(*tasks) == [1, 2]


@virtual
async def test_a_task_that_is_cancelled_as_it_gets_its_turn_passes_the_turn_on():
    _, (first, second, third) = await with_waiters(3)
    first.cancel()
    asyncio.get_running_loop().call_soon(second.cancel)
    assert await third == 1


@virtual
async def test_a_task_whose_store_fails_passes_the_turn_on():
    limiter, (first, second) = await with_waiters(2)
    store = limiter.store

    async def fail_once(asks, now_ms):
        del store.hit
        raise ConnectionError

    store.hit = fail_once
    failure, admitted = await asyncio.gather(first, second, return_exceptions=True)
    assert (type(failure), admitted) == (ConnectionError, 1)


@virtual
async def test_all_waiters_learn_of_a_frozen_store_after_two_of_its_timeouts():
    limiter, waiters = await with_waiters(20)

    async def time_out(asks, now_ms):
        await asyncio.sleep(0.5)
        raise TimeoutError

    limiter.store.hit = time_out
    failures = await asyncio.gather(*waiters, return_exceptions=True)
    assert ({type(each) for each in failures}, round(now(), 1)) == ({TimeoutError}, 2)


@virtual
async def test_a_new_caller_does_not_wait_for_a_sleeper_after_a_reset():
    limiter, (sleeper,) = await with_waiters(1)
    limiter.store.inner.reset(ONE_A_SECOND, "k")
    assert (await admitted_at(limiter), await sleeper) == (0, 1)


@virtual
async def test_what_was_given_back_is_used_although_the_first_waiter_still_sleeps():
    limiter, (first,) = await with_waiters(1, Limit(5, 5000))
    limiter.store.inner.reset(limiter.limit, "k")
    assert (await admitted_at(limiter), await first) == (0, 1)


@virtual
async def test_all_waiters_that_a_new_window_admits_ask_at_once():
    limiter = AsyncLimiter(Limit(50, 60_000, algorithm="fixed_window"), DistantStore(0.005))
    await limiter.hit("k", 50)
    times = await asyncio.gather(*(admitted_at(limiter) for _ in range(50)))
    assert len(set(times)) == 2


async def acquire_without_line(limiter):
    """Retry as the waiters would if none knew of the others."""
    while not (decision := await limiter.hit("k")).allowed:  # noqa: ASYNC110
        await asyncio.sleep(decision.retry_after_ms / 1000)


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("limit", "tasks", "seconds"),
    [
        (Limit(100_000, 1000), 40, 0.2),  # it is never reached
        (Limit(100, 100), 40, 0.5),
        (Limit(100, 100, algorithm="fixed_window"), 40, 0.45),
        (Limit(1000, 1000, burst=1), 40, 1),
        (Limit(300, 1000, burst=1), 100, 1),
        (Limit(100, 1000, burst=1), 40, 1),
    ],
    ids=str,
)
def test_with_a_store_that_is_5_ms_away_the_line_costs_no_rate(limit, tasks, seconds):
    async def total(acquire):
        limiter = AsyncLimiter(limit, DistantStore(0.005, jitter=0.3))
        counts = await admissions(lambda: acquire(limiter), tasks=tasks, seconds=seconds)
        return counts.total()

    with_line = World(1).run(lambda world: total(lambda limiter: limiter.acquire("k")))
    without_line = World(1).run(lambda world: total(acquire_without_line))
    assert with_line >= 0.99 * without_line  # the jitter decides about the last few hits


@virtual
async def test_below_the_limit_acquire_is_one_call_of_the_store():
    limiter = AsyncLimiter("100/s", DistantStore(0.005))
    times = await asyncio.gather(*(admitted_at(limiter) for _ in range(100)))
    assert (set(times), limiter.store.calls) == ({0.005}, 100)


def test_a_waiter_on_a_stopped_loop_holds_up_no_other_loop():
    clock = Clock()
    limiter = AsyncLimiter("1/hour", MemoryStore(now_ms=lambda: clock.ms))
    with asyncio.Runner() as stopped, asyncio.Runner() as other:
        stopped.run(limiter.hit("k"))
        waiter = stopped.get_loop().create_task(limiter.acquire("k"))
        stopped.run(asyncio.sleep(0))
        clock.ms += 3_600_000
        assert (other.run(limiter.acquire("k")).allowed, waiter.done()) == (True, False)


# Threads


class Clock:
    """The time of a store.  A thread that sleeps advances it, once the test has set `may_wake`."""

    def __init__(self):
        self.ms = 0
        self.may_wake = threading.Event()
        self.sleeps = []

    def sleep(self, seconds):
        self.sleeps.append(seconds)
        self.may_wake.wait()
        self.ms += math.ceil(seconds * 1000)


class Threads:
    """A limiter of one hit an hour whose key "k" is used up, and threads that wait for it."""

    def __init__(self, pool, clock):
        self.clock = clock
        self.limiter = Limiter("1/hour", MemoryStore(now_ms=lambda: clock.ms), sleep=clock.sleep)
        self.limiter.hit("k")
        self.hits = []
        self._pool = pool
        self._real_hit = self.limiter.hit
        self.limiter.hit = self._hit

    def _hit(self, key, cost):
        decision = self._real_hit(key, cost)
        self.hits.append((threading.current_thread().name, decision.allowed))
        return decision

    def join(self, name, **options):
        """Start a thread that calls `acquire`, and return its future when it is in the line."""

        def acquire():
            threading.current_thread().name = name
            return self.limiter.acquire("k", **options)

        def waiters():
            return len(self.clock.sleeps) + sum(len(line._behind) for line in list(LINES.values()))

        before = waiters()
        future = self._pool.submit(acquire)
        until(lambda: waiters() > before)
        return future


@pytest.fixture
def threads(monkeypatch):
    """Threads whose limiter takes the clock's `sleep` for the real one."""
    clock = Clock()
    clock.sleep = clock.sleep  # a bound method is a new object each time
    monkeypatch.setattr(limiter_module, "_REAL_SLEEP", clock.sleep)
    with ThreadPoolExecutor(5) as pool:
        yield Threads(pool, clock)
        clock.may_wake.set()


@pytest.mark.parametrize("timeout_s", [None, 100_000, math.inf])
def test_threads_are_admitted_in_their_order_and_only_the_first_asks(threads, timeout_s):
    futures = [threads.join(name, timeout_s=timeout_s) for name in "abcd"]
    threads.clock.may_wake.set()
    assert [future.result().allowed for future in futures] == [True] * 4
    assert threads.hits == [(name, allowed) for name in "abcd" for allowed in (False, True)]


@pytest.mark.parametrize(("options", "error"), [({"timeout_s": 3599}, RateLimited), ({"cost": 2}, CostTooHigh)])
def test_a_thread_behind_others_raises_at_once_if_peek_shows_that_waiting_is_useless(threads, options, error):
    threads.join("a")
    with pytest.raises(error):
        threads.limiter.acquire("k", **options)
    assert threads.hits == [("a", False)]


@pytest.mark.parametrize("timeout_s", [0, 0.001])
def test_a_thread_whose_time_is_up_tries_ahead_of_the_line(threads, timeout_s):
    threads.join("a")
    threads.clock.ms += 3_600_000
    assert threads.limiter.acquire("k", timeout_s=timeout_s).allowed
    with pytest.raises(RateLimited):
        threads.limiter.acquire("k", timeout_s=timeout_s)


def test_a_timeout_that_just_suffices_is_enough(threads):
    threads.clock.may_wake.set()
    assert threads.limiter.acquire("k", timeout_s=3600).allowed


def test_an_interrupted_thread_passes_the_turn_on(threads):
    first = threads.join("a")
    second = threads.join("b")

    def interrupt_once(key, cost):
        del threads.limiter.hit
        raise KeyboardInterrupt

    threads.limiter.hit = interrupt_once
    threads.clock.may_wake.set()
    assert (type(first.exception()), second.result().allowed) == (KeyboardInterrupt, True)


def test_with_an_injected_sleep_every_waiter_sleeps_for_itself(threads, monkeypatch):
    monkeypatch.undo()
    threads.join("a")
    threads.join("b")
    assert (threads.clock.sleeps, LINES) == ([3600, 3600], {})


def test_the_default_sleep_has_a_line():
    limiter = Limiter("1 per 1 ms", MemoryStore(now_ms=lambda: clock.ms))
    clock = Clock()
    limiter.hit("k")
    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(limiter.acquire, "k")
        try:
            until(lambda: LINES)
        finally:
            clock.ms += 1
    assert future.result().allowed


@pytest.mark.processes
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_does_not_wait_behind_the_threads_of_its_parent(threads):
    threads.join("a")
    child = os.fork()
    if not child:
        try:
            signal.signal(signal.SIGALRM, signal.SIG_DFL)
            signal.alarm(30)  # a child that hangs must not stay
            threads.clock.ms += 3_600_000
            threads.limiter.acquire("k")
            os._exit(0)
        finally:
            os._exit(1)
    _, status = os.waitpid(child, 0)
    assert status == 0
