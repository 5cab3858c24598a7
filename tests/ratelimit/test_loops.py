"""One limiter under several event loops: a second `asyncio.run`, test clients that make a loop each, threads."""

import asyncio
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from itertools import chain

import pytest
import uvloop
from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.responses import PlainTextResponse
from starlette.routing import Route
from starlette.testclient import TestClient

from ratelimit import AsyncLimiter, Limit
from ratelimit.asgi import RateLimitMiddleware
from ratelimit.config.rules_file import read_rules
from ratelimit.decision import Ask
from ratelimit.idempotency import IdempotencyMiddleware, MemoryStore, header
from ratelimit.idempotency import RedisStore as IdempotencyStore
from ratelimit.idempotency.backlog import Backlog
from ratelimit.idempotency.record import Claim, Verdict
from ratelimit.idempotency.store import StoreUnavailable as RecordsUnavailable
from ratelimit.stores.redis import RedisStore
from ratelimit.stores.redis_cluster import SLOTS, Nodes
from ratelimit.stores.redis_link import RedisLink, StoreUnavailable

TIMEOUT_MS = 10_000
THREADS = 4
ASKS = [Ask(Limit.parse("100 per hour"), "a")]

on_each_kind_of_loop = pytest.mark.parametrize(
    "new_loop", [asyncio.SelectorEventLoop, uvloop.new_event_loop], ids=["asyncio", "uvloop"]
)


def in_threads(work):
    """Return the results of `work` in THREADS threads, which switch so often that a race shows in most runs."""
    together = threading.Barrier(THREADS)

    def begin_together(number):
        together.wait()
        return work(number)

    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    try:
        with ThreadPoolExecutor(THREADS) as threads:
            return list(threads.map(begin_together, range(THREADS)))
    finally:
        sys.setswitchinterval(interval_s)


async def link_here(link):
    return link.here()


@pytest.fixture
def link(redis_port):
    return RedisLink(f"redis://127.0.0.1:{redis_port}", timeout_ms=TIMEOUT_MS)


def test_a_second_run_goes_on_counting(link):
    limiter = AsyncLimiter("2 per hour", RedisStore(link))
    assert [asyncio.run(limiter.hit("a")).allowed for _ in range(3)] == [True, True, False]


def test_a_loop_that_stands_still_in_between_is_used_again(link):
    limiter = AsyncLimiter("3 per hour", RedisStore(link))
    with asyncio.Runner() as one, asyncio.Runner() as other:
        decided = [runner.run(limiter.hit("a")).allowed for runner in (one, other, one, other)]
    assert decided == [True, True, True, False]


def test_threads_with_loops_of_their_own_share_the_limit(link):
    """All loops run at the same time."""
    limiter, together = AsyncLimiter("20 per hour", RedisStore(link)), threading.Barrier(4)

    async def hits():
        together.wait()
        return [(await limiter.hit("a")).allowed for _ in range(10)]

    with ThreadPoolExecutor(4) as threads:
        decided = list(threads.map(lambda _: asyncio.run(hits()), range(4)))
    assert sum(map(sum, decided)) == 20


@pytest.mark.heavy
@on_each_kind_of_loop
@pytest.mark.parametrize(
    ("loops", "runs"), [(30, 1), (1, 30)], ids=["a loop for each request", "a loop for each thread"]
)
def test_threads_whose_loops_start_and_stop_get_every_decision(link, new_loop, loops, runs):
    """A threaded server or a task queue runs an event loop only for the time of one request."""
    limiter = AsyncLimiter("100 per day", RedisStore(link))

    async def request():
        async with asyncio.timeout(TIMEOUT_MS / 1000):
            return await asyncio.gather(*[limiter.hit("a") for _ in range(3)])

    def serve(_):
        decisions = []
        for _ in range(loops):
            with asyncio.Runner(loop_factory=new_loop) as runner:
                for _ in range(runs):
                    decisions += runner.run(request())
        return [decision.remaining for decision in decisions if decision.allowed]

    assert sorted(chain(*in_threads(serve))) == list(range(100))


@pytest.mark.heavy
def test_loops_that_begin_at_the_same_time_never_get_the_same_link():
    links = [RedisLink("redis://127.0.0.1:1") for _ in range(2000)]
    together = threading.Barrier(THREADS)

    async def take_each():
        taken = []
        for link in links:
            together.wait(TIMEOUT_MS / 1000)
            taken.append(link.here())
        together.wait(TIMEOUT_MS / 1000)  # a loop that ended now would free the last link
        return taken

    taken = in_threads(lambda _: asyncio.run(take_each()))
    assert len(set(chain(*taken))) == THREADS * len(links)


def test_a_loop_that_another_thread_may_run_again_keeps_its_connection(link):
    with ThreadPoolExecutor(1) as thread, closing(asyncio.new_event_loop()) as loop:
        thread.submit(loop.run_until_complete, link.connect()).result()
        assert asyncio.run(link_here(link)) is not link
        assert link.connected
        thread.submit(loop.run_until_complete, link.close()).result()


async def test_loops_that_nobody_has_closed_do_not_keep_their_connections(link):
    """The test's own loop has the link itself, so the others get copies."""
    loops = [asyncio.new_event_loop() for _ in range(5)]

    def request(loop):
        loop.run_until_complete(link.connect())
        return loop.run_until_complete(link_here(link))

    await link.connect()
    with ThreadPoolExecutor(1) as thread:
        copies = [thread.submit(request, loop).result() for loop in loops]
        assert [copy.connected for copy in copies] == [False] * 4 + [True]
    await link.close()  # the thread has ended
    assert not copies[-1].connected
    for loop in loops:
        loop.close()


@on_each_kind_of_loop
@pytest.mark.parametrize("turns", range(4))
def test_hits_that_a_stopped_loop_leaves_behind_end_and_block_no_others(link, new_loop, turns):
    """The number of turns decides how far the hits have come: begun, gathered, sent or answered."""
    store = RedisStore(link)

    async def hits():
        async with asyncio.timeout(TIMEOUT_MS / 1000):
            return await asyncio.gather(*[store.hit(ASKS) for _ in range(3)], return_exceptions=True)

    with closing(new_loop()) as loop:
        loop.run_until_complete(link.connect())
        left_behind = loop.create_task(hits())
        for _ in range(turns):
            loop.stop()
            loop.run_forever()
        assert [type(result) for result in asyncio.run(hits())] == [list] * 3
        assert {type(result) for result in loop.run_until_complete(left_behind)} <= {list, StoreUnavailable}
        loop.run_until_complete(link.close())
    assert store.asking == 0


@on_each_kind_of_loop
def test_a_loop_that_stopped_while_it_connected_does_not_connect_later(link, new_loop):
    async def begin_to_connect():
        link.call("PING").cancel()

    with closing(new_loop()) as loop:
        loop.run_until_complete(begin_to_connect())
        dialling = asyncio.all_tasks(loop)
        asyncio.run(link.connect())
        loop.run_until_complete(asyncio.wait(dialling))
    assert link.dials == 1


def test_hits_that_time_out_in_short_runs_do_not_use_up_the_places_of_later_hits():
    async def give_up(store):
        with suppress(TimeoutError):
            await asyncio.wait_for(store.hit(ASKS), 0.001)

    with socket.create_server(("127.0.0.1", 0)) as silent:
        store = RedisStore(RedisLink(f"redis://127.0.0.1:{silent.getsockname()[1]}", timeout_ms=TIMEOUT_MS))
        for _ in range(5):
            asyncio.run(give_up(store))
        asyncio.run(store.close())
    assert store.asking == 0


def test_closing_ends_the_calls_of_every_loop(link):
    waits = threading.Barrier(3)

    async def block():
        await link.connect()
        reply = link.call("BLPOP", "nothing", 0)
        waits.wait(TIMEOUT_MS / 1000)
        await reply

    with ThreadPoolExecutor(2) as threads:
        calls = [threads.submit(asyncio.run, block()) for _ in range(2)]
        waits.wait(TIMEOUT_MS / 1000)
        asyncio.run(link.close())
        for call in calls:
            with pytest.raises(StoreUnavailable, match="the link was closed"):
                call.result()


def test_threads_learn_and_forget_the_slots_of_a_cluster_at_the_same_time():
    nodes = Nodes(RedisLink("redis://127.0.0.1:1"))

    def learn(number):
        links = set()
        for slot in range(number, SLOTS, 2 * THREADS):
            links.add(nodes.redirected(f"MOVED {slot} 127.0.0.1:{1 + slot // 100}"))
            if slot % 100 == 0:
                nodes.forget(nodes.first)
        return links

    assert len(set().union(*in_threads(learn))) == SLOTS // 100 + 1


@pytest.mark.heavy
def test_of_threads_with_the_same_idempotency_key_one_executes():
    store = MemoryStore(lambda: 1000)
    together = threading.Barrier(THREADS)

    async def begin_each(number):
        claim = Claim(holder=b"%d" % number, fingerprint=b"same", lease_ms=1000)
        acquired = 0
        for key in range(2000):
            together.wait(TIMEOUT_MS / 1000)
            outcome = await store.begin(str(key), claim, takeover=True)
            acquired += outcome.verdict == Verdict.TO_EXECUTE
        return acquired

    assert sum(in_threads(lambda number: asyncio.run(begin_each(number)))) == 2000


def test_a_backlog_that_two_loops_work_on_skips_no_operation(monkeypatch):
    monkeypatch.setattr("ratelimit.idempotency.backlog.PAUSE_S", 0)
    backlog = Backlog()
    done = set()
    failing_once = {"b"}

    async def add(name):
        async def operation():
            for _ in range(10):
                await asyncio.sleep(0)
            if name in failing_once:
                failing_once.remove(name)
                raise RecordsUnavailable("down")
            done.add(name)

        backlog.add(operation, until=float("inf"))

    with closing(asyncio.new_event_loop()) as one, closing(asyncio.new_event_loop()) as other:
        one.run_until_complete(add("a"))
        other.run_until_complete(add("b"))
        while working := [loop for loop in (one, other) if asyncio.all_tasks(loop)]:
            for loop in working:
                loop.run_until_complete(asyncio.sleep(0))
    assert (done, len(backlog)) == ({"a", "b"}, 0)


def test_starlettes_test_client_makes_a_loop_for_each_request(link):
    async def order(request):
        return PlainTextResponse("done", 201)

    app = Starlette(
        routes=[Route("/", order, methods=["POST"])],
        middleware=[
            Middleware(
                RateLimitMiddleware,
                rules=read_rules('[[rules]]\nname = "a"\nlimit = "2 per hour"\non_failure = "closed"\n'),
                store=RedisStore(link),
            ),
            Middleware(IdempotencyMiddleware, store=IdempotencyStore(link), who=header("authorization")),
        ],
    )
    client = TestClient(app)
    answers = [client.post("/", headers={"idempotency-key": "k", "authorization": "anna"}) for _ in range(3)]
    assert [answer.status_code for answer in answers] == [201, 201, 429]
    assert "idempotent-replayed" in answers[1].headers


@on_each_kind_of_loop
def test_a_connection_that_ends_before_its_greeting_is_dialled_again_at_once(new_loop, redis_port):
    """If a name has several addresses, our resolver returns a connection some turns of the loop after it was made."""
    transports = []

    async def dial(*arguments, **options):
        transport, protocol = await asyncio.get_running_loop().create_connection(*arguments, **options)
        transports.append(transport)
        if len(transports) == 1:
            transport.abort()
            await asyncio.sleep(0)
        return transport, protocol

    link = RedisLink(f"redis://127.0.0.1:{redis_port}", timeout_ms=TIMEOUT_MS, dial=dial)
    with asyncio.Runner(loop_factory=new_loop) as runner:
        try:
            runner.run(link.connect())
            assert (len(transports), link.last_error) == (2, "the server hung up")
        finally:
            runner.run(link.close())
