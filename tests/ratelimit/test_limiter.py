"""Limiters in Python code: waiting, decorators, context managers."""

import pytest

from ratelimit import AsyncLimiter, Limit, Limiter, MemoryStore, RateLimited
from ratelimit.stores.redis import RedisStore
from tests.ratelimit.stores.rig import Time


class Sleeper(Time):
    """A clock that advances by sleeping."""

    def sleep(self, seconds: float) -> None:
        self.ms += round(seconds * 1000)


@pytest.fixture
def time():
    return Sleeper()


def limiter(limit, time):
    return Limiter(limit, MemoryStore(now_ms=time), sleep=time.sleep)


def test_acquire_waits_until_its_turn(time):
    bucket = limiter(Limit(10, 1000, 1), time)
    began = time.ms
    for _ in range(5):
        assert bucket.acquire("mails").allowed
    assert time.ms - began == 400


def test_a_queue_sends_out_one_after_the_other(time):
    queue = limiter(Limit(10, 1000, 5, "leaking_bucket", queue=True), time)
    began = time.ms
    for expected in (0, 100, 200):
        time.ms = began
        queue.acquire("mails")
        assert time.ms - began == expected


def test_acquire_gives_up_at_once_when_it_cannot_be_in_time(time):
    bucket = limiter("1 per minute", time)
    bucket.acquire("a")
    began = time.ms
    with pytest.raises(RateLimited, match="'a' may not pass: 1 per minute, try again in 60 s"):
        bucket.acquire("a", timeout_s=59)
    assert time.ms == began


def test_a_decorated_function_raises_or_waits(time):
    bucket = limiter("2 per second", time)

    @bucket.limited(key=lambda user, text: user)
    def send(user: str, text: str) -> str:
        """Send a text."""
        return f"{user}: {text}"

    assert send("ann", "hi") == "ann: hi"
    assert send.__doc__ == "Send a text."
    send("ann", "again")
    with pytest.raises(RateLimited) as denied:
        send("ann", "and again")
    assert denied.value.decision.retry_after_ms == 500
    assert send("bob", "hi") == "bob: hi"

    waiting = bucket.limited(key="all", wait=True)(lambda: time.ms)
    assert [waiting() - time.ms for _ in range(3)] == [0, 0, 0]
    began = time.ms
    assert waiting() - began == 500


def test_the_body_of_a_context_manager_runs_only_when_it_may(time):
    bucket = limiter("1 per second", time)
    with bucket.at_once("a") as decision:
        assert decision.remaining == 0
    with pytest.raises(RateLimited), bucket.at_once("a"):
        pytest.fail("the body ran")
    with bucket.waiting("a"):
        pass


def test_a_coroutine_function_wants_the_other_limiter(time):
    async def send() -> None: ...

    with pytest.raises(TypeError, match="AsyncLimiter"):
        limiter("1/s", time).limited(key="a")(send)


async def test_the_async_limiter_has_the_same_methods():
    bucket = AsyncLimiter("2 per 20 ms")

    @bucket.limited(key="all", wait=True)
    async def work(number: int) -> int:
        return number

    assert [await work(number) for number in range(5)] == list(range(5))
    hourly = AsyncLimiter("1 per hour")
    async with hourly.waiting("a"):
        pass
    with pytest.raises(RateLimited):
        await hourly.acquire("a", timeout_s=5)
    with pytest.raises(RateLimited):
        async with hourly.at_once("a"):
            pytest.fail("the body ran")
    assert (await hourly.peek("a")).remaining == 0
    assert await hourly.reset("a") is True
    assert (await hourly.hit("a")).allowed


def test_a_key_is_made_from_those_arguments_that_its_function_names():
    """Frameworks call an endpoint with all path parameters as keyword arguments."""
    limiter = Limiter("1 per minute")

    @limiter.limited(key=lambda request: request)
    def page(request, number=1, *, flag=False):
        return number

    assert (page(request="ann", number=7), page("ben", 8)) == (7, 8)
    with pytest.raises(RateLimited, match="'ann' may not pass"):
        page("ann", flag=True)


async def test_a_plain_function_becomes_a_coroutine_function():
    limiter = AsyncLimiter("1 per minute")

    @limiter.limited("a")
    def page():
        return "page"

    assert await page() == "page"
    with pytest.raises(RateLimited):
        await page()


@pytest.mark.parametrize(
    "make",
    [
        lambda: Limiter(3),
        lambda: Limiter("3/s", store="redis://127.0.0.1"),
        lambda: Limiter("3/s", RedisStore("redis://127.0.0.1")),
        lambda: AsyncLimiter("3/s", object()),
        lambda: Limiter("3/s").limited(key=7)(print),
    ],
)
def test_what_could_never_work_is_refused_when_it_is_made(make):
    with pytest.raises(TypeError):
        make()


async def test_an_async_generator_stays_one_and_counts_as_one_hit():
    @AsyncLimiter("1 per hour").limited(key="feed")
    async def numbers(count):
        for number in range(count):
            yield number

    assert [number async for number in numbers(3)] == [0, 1, 2]
    with pytest.raises(RateLimited):
        await anext(numbers(3))
