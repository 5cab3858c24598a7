"""The load of the store's benchmark: half GET and half SET, on random keys, spread evenly over the nodes."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Sequence
from functools import cache
from math import inf
from random import Random
from typing import cast

from chaos.redis.wire import Client, encode

KEYS = 20_000
VALUE = b"x" * 100
DRAIN_S = 10.0


@cache
def _requests() -> list[bytes]:
    keys = [b"key:%012d" % number for number in range(KEYS)]
    return [encode((b"SET", key, VALUE)) for key in keys] + [encode((b"GET", key)) for key in keys]


class Connection(asyncio.Protocol):
    """Has one request under way at a time.  A reply is so small that it arrives in one read."""

    def __init__(self, load: Load) -> None:
        self._load = load
        self._due = 0.0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def send(self, due: float) -> None:
        self._due = due
        self.transport.write(self._load.next_request())

    def data_received(self, data: bytes) -> None:
        load = self._load
        now = time.monotonic()
        load.latencies.append(inf if data[:1] == b"-" else now - self._due)
        if load.backlog:
            self.send(load.backlog.popleft())
        elif now < load.busy_until:
            self.send(now)
        else:
            load.idle.append(self)


class Load:
    """One measurement.  In `latencies`, a request that failed or got no reply is infinite."""

    def __init__(self, ports: Sequence[int], connections: int) -> None:
        self._ports = ports
        self._count = connections
        requests = _requests()
        random = Random().random
        self.next_request: Callable[[], bytes] = lambda: requests[int(random() * len(requests))]
        self.latencies: list[float] = []
        self.idle: deque[Connection] = deque()
        self.backlog: deque[float] = deque()  # the due times of the requests that wait for a connection
        self.busy_until = 0.0

    async def fill(self) -> None:
        """Write every key once, so that each GET finds a value."""
        self.next_request = iter(_requests()).__next__
        await self._connect()
        self.backlog.extend([time.monotonic()] * KEYS)
        self._send_backlog()
        await self._finish(timeout_s=120)

    async def flat_out(self, seconds: float) -> None:
        """Let every connection send its next request as soon as it has a reply."""
        await self._connect()
        self.busy_until = time.monotonic() + seconds
        while self.idle:
            self.idle.pop().send(time.monotonic())
        await asyncio.sleep(seconds)
        await self._finish(DRAIN_S)

    async def at_rate(self, rate: float, seconds: float) -> None:
        """Send `rate` requests a second, whatever the replies.  A latency counts from when its request was due."""
        await self._connect()
        began = time.monotonic()
        sent = 0
        while (elapsed := time.monotonic() - began) < seconds:
            self.backlog.extend(began + number / rate for number in range(sent, int(elapsed * rate)))
            sent = int(elapsed * rate)
            self._send_backlog()
            await asyncio.sleep(0.002)
        await self._finish(DRAIN_S)

    async def _connect(self) -> None:
        loop = asyncio.get_running_loop()
        for number in range(self._count):
            port = self._ports[number % len(self._ports)]
            self.idle.append((await loop.create_connection(lambda: Connection(self), "127.0.0.1", port))[1])
        self._all = list(self.idle)

    def _send_backlog(self) -> None:
        while self.backlog and self.idle:
            self.idle.popleft().send(self.backlog.popleft())

    async def _finish(self, timeout_s: float) -> None:
        deadline = time.monotonic() + timeout_s
        while len(self.idle) < self._count and time.monotonic() < deadline:  # noqa: ASYNC110  an event would cost each reply
            await asyncio.sleep(0.005)
        self.latencies += [inf] * (self._count - len(self.idle) + len(self.backlog))
        for connection in self._all:
            connection.transport.abort()


async def versions_seen(ports: Sequence[int], clients: int, seconds: float) -> list[int]:
    """Let clients read random keys and write them back with the context.  Return how many siblings each read saw."""
    seen = list[int]()
    random = Random()
    until = time.monotonic() + seconds

    async def shop(port: int) -> None:
        client = Client(await asyncio.open_connection("127.0.0.1", port))
        try:
            while time.monotonic() < until:
                key = b"key:%012d" % random.randrange(KEYS)
                context, values = cast(tuple[bytes, list[bytes]], await client.call("KV.GET", key))
                seen.append(len(values))
                await client.call("KV.PUT", key, VALUE, context)
        finally:
            await client.close()

    await asyncio.gather(*(shop(ports[number % len(ports)]) for number in range(clients)))
    return seen
