"""`mini bench start`: how long a test waits for an empty server, ours beside the real ones.

Each time runs from the request for a server until it accepts clients.  A real server that is not installed is left out.
"""

import asyncio
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from functools import partial
from importlib.util import find_spec

from bench.printer import by_server, heading, table
from bench.runner import Note, collect, may_be_absent
from mini_infra.testing import Kafka, KeyValueStore, Rabbit, RateLimiter, Redis, Server
from tooling.processes import kafka, rabbit, redis
from tooling.processes.peer import Peer

Start = Callable[[], AbstractContextManager[object]]

COMMANDS: dict[str, Start] = {
    "mini redis start": redis.mini_redis,
    "redis-server": redis.redis_server,
    "fakeredis, as a TCP server": redis.fakeredis_server,
    "mini kafka start": kafka.mini_kafka_cluster,
    "Apache Kafka, with formatting": kafka.kafka_broker,
    "mini rabbit start": rabbit.mini_rabbit,
    "RabbitMQ": rabbit.newest_rabbitmq,
}


def time_to_enter(start: Start) -> float:
    since = time.perf_counter()
    with start():
        return time.perf_counter() - since


def time_to_call(function: Callable[[], object]) -> float:
    since = time.perf_counter()
    function()
    return time.perf_counter() - since


def time_of_command(start: Start) -> float:
    """Return the seconds until a command, started on an empty folder, gives its first reply."""
    since = time.perf_counter()
    with start() as server:
        if not isinstance(server, Peer):
            return time.perf_counter() - since
        # After a peer's first reply, tooling/processes checks which process has the port.  That adds much to the start of
        # redis-server, so a second start is timed, which has no such check.
        server.child.stop()
        shutil.rmtree(server.directory)
        server.directory.mkdir()
        return time_to_call(server.restart)


def time_in_process(server: Server) -> float:
    async def enter() -> float:
        since = time.perf_counter()
        async with server.in_process():
            return time.perf_counter() - since

    return asyncio.run(enter())


def time_to_reset(kind: type[Server]) -> float:
    with kind() as server:
        server.reset()  # the first reset also warms up
        return time_to_call(server.reset)


def run(rounds: int, note: Note = lambda _: None) -> Iterator[str]:
    """Measure, and yield the lines of the report.  Raises ServerError."""
    timers: dict[str, dict[str, Callable[[], float]]] = {
        kind.package: {
            "first test": partial(time_to_enter, kind),
            "next test": partial(time_to_reset, kind),
            "in process": partial(time_in_process, kind()),
        }
        for kind in (Redis, Kafka, Rabbit, KeyValueStore, RateLimiter)
    }
    if find_spec("fakeredis"):
        from fakeredis import FakeRedis, FakeServer

        timers["fakeredis"] = {"in process": partial(time_to_call, lambda: FakeRedis(server=FakeServer()).ping())}
    timers |= {name: {"as a command": partial(time_of_command, start)} for name, start in COMMANDS.items()}
    absent: dict[str, str] = {}

    def measure(name: str, _: None) -> dict[str, float]:
        with may_be_absent(name, absent):
            return {figure: 1000 * timer() for figure, timer in timers[name].items()}
        return {}

    [measured] = collect(
        rounds, {"starts": None}, {name: name for name in timers}, measure, note, warm_up=True
    ).values()
    yield from heading(f"Medians of {rounds} interleaved rounds after a warm-up.", absent)
    yield from table("Milliseconds until an empty server accepts clients.", by_server(measured))
