"""`mini bench start`: how long a test waits for an empty server, ours beside the real ones.

Each time runs from the request for a server until it accepts clients.  One round warms up the caches, and the median of
the others is printed.  A real server that is not installed is left out.
"""

import asyncio
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from functools import partial
from importlib.util import find_spec

from lab.processes import kafka as kafka_peers
from lab.processes import rabbit as rabbit_peers
from lab.processes import redis as peers
from mini_infra.testing import Kafka, KeyValueStore, Rabbit, RateLimiter, Redis, Server

Start = Callable[[], AbstractContextManager[object]]

COMMANDS: dict[str, Start] = {
    "mini redis start": peers.mini_redis,
    "redis-server": peers.redis_server,
    "fakeredis, as a TCP server": peers.fakeredis_server,
    "mini kafka start": kafka_peers.mini_kafka_cluster,
    "Apache Kafka, with formatting": kafka_peers.kafka_broker,
    "mini rabbit start": rabbit_peers.mini_rabbit,
    "RabbitMQ": rabbit_peers.rabbitmq_server,
}


def time_to_enter(start: Start) -> float:
    since = time.perf_counter()
    with start():
        return time.perf_counter() - since


def time_to_call(function: Callable[[], object]) -> float:
    since = time.perf_counter()
    function()
    return time.perf_counter() - since


def time_in_process(server: Server) -> float:
    async def enter() -> float:
        since = time.perf_counter()
        async with server.in_process():
            return time.perf_counter() - since

    return asyncio.run(enter())


def run(rounds: int) -> Iterator[str]:
    """Measure, and yield each line of the table as soon as it is known.  Raises ChildError, ServerError."""

    def median_ms(measure: Callable[[], float]) -> str:
        return f"{statistics.median([measure() for _ in range(rounds + 1)][1:]) * 1000:12,.0f}"

    yield f"{'fixtures, in ms':30}{'first test':>12}{'next test':>12}{'in process':>12}"
    for kind in (Redis, Kafka, Rabbit, KeyValueStore, RateLimiter):
        with kind() as server:
            again = median_ms(partial(time_to_call, server.reset))
        first, embedded = median_ms(partial(time_to_enter, kind)), median_ms(partial(time_in_process, kind()))
        yield f"{kind.package:30}{first}{again}{embedded}"
    if has_fakeredis := find_spec("fakeredis"):
        from fakeredis import FakeRedis, FakeServer

        yield f"{'fakeredis':54}{median_ms(partial(time_to_call, lambda: FakeRedis(server=FakeServer()).ping()))}"

    yield "\ncommands, in ms"
    for name, start in COMMANDS.items():
        try:
            if has_fakeredis or start is not peers.fakeredis_server:
                yield f"{name:30}{median_ms(partial(time_to_enter, start))}"
        except peers.PeerMissing as error:
            yield f"{name:30}{error}"
