"""The shortcut beside the plain way: the same random traffic gives the same bytes, the same log and the same counters."""

import asyncio
from contextlib import suppress
from random import Random

import pytest

from lb.l7.client_connection import ClientConnection
from lb.l7.shortcut import Shortcut
from tests.lb.rig import ok, request, simulated

DATE = b"Date: today\r\n"
ANSWERS = [
    *[ok(b"usual", DATE)] * 6,
    ok(b"no date"),
    ok(b"busy", DATE, status=503),
    ok(b"broken", DATE, status=500),
    ok(b"x" * 100_000, DATE),
    ok(b"last", DATE + b"Connection: close\r\n"),
    ok(b"cut off", DATE)[:-2],
    b"HTTP/1.1 103 Early Hints\r\n\r\n" + ok(b"late", DATE),
    b"HTTP/1.1 200 OK\r\n%bTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n" % DATE,
    b"garbage\r\n\r\n",
    b"",
    None,  # the backend hangs up
]
TIMEOUTS = 'timeouts = { first_byte = "300ms", idle = "300ms" }\n'
POOLS = [
    "",
    'retry.status = [503]\nalgorithm = "least_connections"',
    "max_requests = 1\nqueue = 1\nbreaker.failures = 2",
    'algorithm = "ring_hash"\nhash_by = "header:user"',
    'sticky.by = "cookie:s"',
]


@simulated
async def play(rig, pool, seen):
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
    await rig.start(pool=TIMEOUTS + pool)
    frontend = rig.server.listeners[0].port.frontend
    await asyncio.gather(*(client() for _ in range(4)))
    await asyncio.sleep(5)
    backends = [(each.requests, each.failures, each.times.counts) for each in rig.pool.backends.values()]
    seen += [rig.log(), frontend.shared.statuses, rig.pool.requests, rig.pool.retries, backends]


@pytest.mark.parametrize("pool", POOLS)
def test_the_shortcut_changes_nothing(pool, monkeypatch):
    plain, short, taken = [], [], []
    monkeypatch.setattr(Shortcut, "seek", lambda self, now, seek=Shortcut.seek: (taken.append(self), seek(self, now)))
    play(pool=pool, seen=short)
    monkeypatch.setattr(ClientConnection, "_begin_usual", lambda self, data: False)
    monkeypatch.setattr("lb.l7.backend_connection.usual_answer", lambda data: None)
    play(pool=pool, seen=plain)
    assert short == plain
    assert len(taken) > 30


@pytest.mark.parametrize("key", ['deny = ["10.0.0.0/8"]', 'limit = "9/s"', 'backend_host = "a"', 'cache.size = "1MB"'])
@simulated
async def test_a_listener_that_does_more_than_balance_takes_no_shortcut(rig, key):
    await rig.start(key, backends=[1])
    assert not rig.server.listeners[0].port.frontend.is_simple
