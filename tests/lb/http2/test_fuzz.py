"""Random frames from a client, and random behaviour of a backend.  The rig fails on any exception in the balancer."""

import asyncio
from random import Random

import h11
import pytest
from hyperframe import frame as frames

from tests.effort import THOROUGH
from tests.lb.http2.client import ON, PING, connect, data, fields, headers, reset, settings, window
from tests.lb.rig import ok, simulated

ANSWERS = [
    ok(b"a"),
    ok(bytes(100_000)),
    ok(bytes(100_000), b"Cache-Control: max-age=2\r\n"),
    ok(b"broken off")[:-1],
    ok(status=503),
    b"HTTP/1.1 103 Hints\r\n\r\n" + ok(),
    b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nSum: 7\r\n\r\n",
]
INNER = b"GET /inner HTTP/1.1\r\nHost: shop\r\n\r\n"
MORE = [
    ("content-length", "0"),
    ("content-length", str(len(INNER))),
    ("idempotency-key", "k"),
    ("A", "b"),
    ("cookie", "c"),
]


def some_frames(random, client):
    """Return frames that are mostly in order, for a new stream or one of the last three."""
    if client.last_id < 0 or random.random() < 0.3:
        client.last_id += 2
        block = fields(random.choice(["GET", "POST", "PUT"]), random.choice(["/", "/", "/own"]))
        return headers(client.last_id, block + random.sample(MORE, random.randrange(2)), random.random() < 0.3)
    id = max(1, client.last_id - 2 * random.randrange(3))
    choices = {
        data(id, INNER, random.random() < 0.5): 30,
        data(id, bytes(random.choice([0, 16_000]))): 10,
        headers(id, random.sample(MORE, 1)): 4,
        reset(id): 6,
        window(random.choice([0, id]), random.choice([1, 20_000, 200_000])): 20,
        window(id, 2**31 - 1): 1,
        settings({random.choice([1, 4]): random.choice([0, 100, 100_000])}): 6,
        PING: 2,
        frames.GoAwayFrame().serialize(): 1,
        bytes([0, 0, size := random.randrange(9), random.randrange(12), random.randrange(64), 0, 0, 0, id])
        + random.randbytes(size): 2,
    }
    return random.choices(list(choices), list(choices.values()))[0]


def corrupted(random, sent):
    at = random.randrange(len(sent))
    return sent[:at] + random.randbytes(1) + sent[at + 1 :]


@pytest.mark.heavy
@pytest.mark.parametrize("seed", range(40 if THOROUGH else 2))
@simulated
async def test_whatever_a_client_sends_no_request_is_smuggled_and_nothing_is_left_behind(rig, seed):
    random, targets = Random(seed), set()

    async def converse(peer):
        while True:
            if random.random() < 0.8:  # otherwise the response comes early
                targets.add((await peer.read(h11.Connection(h11.SERVER))).head.target)
            await asyncio.sleep(random.choice([0, 0, 0.1, 1]))
            peer.write(answer := random.choice(ANSWERS))
            if b"broken" in answer or random.random() < 0.3:
                return

    await rig.origin(script=converse)
    listener = 'idempotency.who = "anyone"\nbody_timeout = "3s"\nroutes = [{ path = "/own", answer.body = "own" }]'
    await rig.start(ON + 'cache.size = "8MB"\n' + listener, "retry.status = [503]")
    for _ in range(40):
        client = await connect(rig, stream_window=random.choice([0, 1000, 2**20]))
        reading = asyncio.create_task(client.end())
        for _ in range(40):
            if not client.closed:
                sent = some_frames(random, client)
                client.write(corrupted(random, sent) if random.random() < 0.02 else sent)
                await asyncio.sleep(random.choice([0, 0, 0, 0.01, 0.5]))
        if random.random() < 0.3:
            client.writer.close()
        await reading  # the timeouts end every connection
    await asyncio.sleep(200)
    shared = rig.server.shared
    assert (len(shared.clients), shared.extra_streams) == (0, 0)
    assert b"/" in targets and b"/inner" not in targets
