"""The shortcut beside the plain way: the same random traffic gives the same bytes, the same log and the same counters."""

import asyncio
from contextlib import suppress
from random import Random

import pytest

from lb.fast.shortcut import Shortcut
from lb.l7.backend_connection import BackendConnection
from tests.lb.fast.rig import ANSWERS, DATE, TIMEOUTS
from tests.lb.rig import ok, request, simulated

POOLS = [
    "",
    'retry.status = [503]\nalgorithm = "least_connections"',
    "max_requests = 1\nqueue = 1\nbreaker.failures = 2",
    'algorithm = "ring_hash"\nhash_by = "header:user"',
    'sticky.by = "cookie:s"',
]


@simulated
async def play(rig, pool, seen, fast_paths):
    async def backend(peer):
        while data := await peer.reader.readuntil(b"\r\n\r\n"):
            seen.append(data)
            await asyncio.sleep(random.choice([0.001, 0.02]))
            if (answer := random.choice(ANSWERS)) is None:
                return
            peer.write(answer)

    async def client():
        for _ in range(15):
            peer = await rig.connect()
            with suppress(OSError, TimeoutError):
                for _ in range(4):
                    fields = f"User: {random.randrange(9)}\r\n" + random.choice(["", "", "", "Connection: close\r\n"])
                    peer.write(
                        request(random.choice(["GET", "GET", "HEAD", "POST"]), fields=fields)
                        * random.choice([1, 1, 1, 2])
                    )
                    seen.append(await asyncio.wait_for(peer.reader.read(2**20), random.choice([0.01, 2, 2, 2])))
            random.choice([peer.writer.close, peer.writer.transport.abort])()

    random = Random(pool)
    for name in "ab":
        await rig.origin(name, backend)
    await rig.start(pool=TIMEOUTS + pool, fast_paths=fast_paths)
    frontend = rig.server.listeners[0].port.frontend
    await asyncio.gather(*(client() for _ in range(4)))
    await asyncio.sleep(5)
    backends = [(each.requests, each.failures, each.times.counts) for each in rig.pool.backends.values()]
    seen += [rig.log(), frontend.shared.statuses, rig.pool.requests, rig.pool.retries, backends]


@pytest.mark.heavy
@pytest.mark.parametrize("pool", POOLS)
def test_the_shortcut_changes_nothing(pool, monkeypatch):
    plain, short, taken = [], [], []
    monkeypatch.setattr(
        Shortcut,
        "choose_backend",
        lambda self, now, choose_backend=Shortcut.choose_backend: (taken.append(self), choose_backend(self, now)),
    )
    play(pool=pool, seen=plain, fast_paths=False)
    assert not taken
    play(pool=pool, seen=short, fast_paths=True)
    assert short == plain
    assert len(taken) > 30


@pytest.mark.parametrize("key", ['deny = ["10.0.0.0/8"]', 'limit = "9/s"', 'backend_host = "a"', 'cache.size = "1MB"'])
@simulated
async def test_a_listener_that_does_more_than_balance_takes_no_shortcut(rig, key):
    await rig.start(key, backends=[1])
    assert not rig.server.listeners[0].port.frontend.is_simple


async def warm_up(rig, taken, listener="", pool=""):
    """Start a balancer that has an unused connection to each of two backends, and return those."""
    origins = await rig.several("ab")
    await rig.start(listener, pool)
    assert await rig.who(2) == "ab"
    taken.clear()
    return origins


@pytest.fixture
def taken(monkeypatch):
    """The methods of the requests that were sent without an Exchange."""
    methods, send = [], BackendConnection.request_head

    def request_head(self, forward, head, *more):
        if isinstance(forward, Shortcut) and not forward._has_exchange:
            methods.append(head.method.decode())
        send(self, forward, head, *more)

    monkeypatch.setattr(BackendConnection, "request_head", request_head)
    return methods


def bodies(origin):
    return [each.body for each in origin.requests[1:]]


@pytest.mark.parametrize("answer", [None, ok(b"busy", DATE, status=503)], ids=["hangs up", "503"])
@pytest.mark.parametrize(("method", "is_repeated"), [("POST", False), ("PATCH", False), ("PUT", True)])
@simulated
async def test_a_request_with_a_body_is_repeated_only_if_it_is_idempotent(rig, taken, answer, method, is_repeated):
    a, b = await warm_up(rig, taken, pool="retry.status = [503]")
    a.answer = answer
    response = await rig.ask(method, body=b"pay")
    assert taken == [method]
    if is_repeated:
        assert (response.status, set(bodies(a)), bodies(b)) == (200, {b"pay"}, [b"pay"])
    else:
        assert (response.status, bodies(a), bodies(b)) == (503 if answer else 502, [b"pay"], [])


@pytest.mark.parametrize(("method", "connections"), [("POST", 2), ("PUT", 1)])
@simulated
async def test_a_post_does_not_risk_a_connection_that_the_backend_may_be_closing(rig, taken, method, connections):
    a, _ = await warm_up(rig, taken)
    await asyncio.sleep(2)
    assert (await rig.ask(method, body=b"pay")).status == 200
    assert (len(a.peers), bodies(a)) == (connections, [b"pay"])


@simulated
async def test_a_request_on_a_new_connection_takes_the_shortcut_too(rig, taken):
    a, b = await warm_up(rig, taken)
    for _ in range(4):
        await rig.ask("POST", body=b"pay")
    assert (taken, len(a.peers), len(b.peers)) == (["POST"] * 4, 2, 2)


@simulated
async def test_a_post_that_no_backend_has_seen_goes_to_another_one(rig, taken):
    a, b = await warm_up(rig, taken)
    a.stop()
    await asyncio.sleep(0.5)
    assert ((await rig.ask("POST", body=b"pay")).status, bodies(a), bodies(b)) == (200, [], [b"pay"])


@simulated
async def test_the_limit_of_a_target_is_not_one_of_the_body_and_the_reverse(rig, taken):
    await warm_up(rig, taken, "max_target = 1000\nmax_body = 1200")
    assert (await rig.ask("POST", body=b"x" * 1200)).status == 200
    assert (await rig.ask("POST", body=b"x" * 1201)).status == 413
    assert (await rig.ask("POST", "/" + "x" * 1000)).status == 414
    assert taken == ["POST"]
