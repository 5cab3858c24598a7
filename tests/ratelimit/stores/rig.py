"""A clock that the test sets, and a link to a scripted Redis."""

import asyncio
from functools import partial
from random import Random

import pytest

from ratelimit.stores.redis_link import RedisLink, StoreUnavailable
from simulation.network import NetworkOptions
from simulation.world import World
from tests.ratelimit.traces import START_MS

CALM = NetworkOptions(latency_min_s=0.001, latency_mean_s=0.00001, split=0.0)


class Time:
    def __init__(self) -> None:
        self.ms = START_MS

    def __call__(self) -> int:
        return self.ms


class Scripted(asyncio.Protocol):
    """PING is answered, INCR counted and answered, HANG hangs up, MUTE is the last command that is heard."""

    def __init__(self, seen):
        self.seen, self.count, self.mute = seen, 0, False
        seen.connections += 1

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.seen.chunks.append(data)
        words = data.split(b"\r\n")
        for word in words:
            if self.mute:
                return
            if word == b"PING":
                self.transport.write(b"+PONG\r\n")
            elif word == b"INCR":
                self.count += 1
                self.seen.incremented += 1
                self.transport.write(b":%d\r\n" % self.count)
            elif word == b"LATE":
                asyncio.get_running_loop().call_later(0.15, self.transport.write, b"+late\r\n")
            elif word == b"BABBLE":
                self.transport.write(b"+1\r\n+2\r\n+3\r\n")
            elif word == b"NONSENSE":
                self.transport.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
            elif word == b"HANG":
                self.transport.close()
            elif word == b"MUTE":
                self.mute = True


class Seen:
    """What a scripted server has seen, across its restarts."""

    def __init__(self):
        self.chunks, self.connections, self.incremented = [], 0, 0


def in_world(scenario, *, up=True):
    """Run `scenario(world, link, seen)` beside a scripted server, 1 ms away, under virtual time."""
    world, seen = World(1, network=CALM), Seen()

    async def software(_):
        server = await asyncio.get_running_loop().create_server(partial(Scripted, seen), None, 6379)
        await server.serve_forever()

    async def whole(world):
        world.start("server", software)
        if not up:
            world.kill("server")
        link = RedisLink("redis://server", timeout_ms=100, waiting_max=200, random=Random(1))
        try:
            await scenario(world, link, seen)
        finally:
            await link.close()

    world.run(whole, until=600)


async def failure(call):
    """Return how many seconds `call` took to fail, and its StoreUnavailable."""
    loop = asyncio.get_running_loop()
    asked = loop.time()
    with pytest.raises(StoreUnavailable) as caught:
        await call
    return round(loop.time() - asked, 6), caught.value
