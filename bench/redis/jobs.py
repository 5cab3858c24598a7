"""The rows of `mini bench redis` that are whole jobs: the scripts of real libraries.

Their clients are slower than a server.  So the rate says little, and the figure is the server's CPU time for each job.
"""

import os
import shutil
import subprocess
from collections.abc import Callable, Mapping
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

from redis import Redis

from bench.machine import with_cpu
from bench.printer import Aim, Measured, compared, judged, medians, table
from bench.runner import Note, Samples, collect
from tooling.compiler import output_of
from tooling.processes.child import ChildError
from tooling.processes.peer import Peer

REAL = "redis-server"
DEADLINE_S = 300
NODE_MODULES = Path(__file__).parents[2] / "tests/clients/redis/node_modules"  # `make test-redis-node` fills it
PUSH_NUMBERS = """
local numbers = {}
for index = 1, 1000 do numbers[index] = ARGV[1] + index / 1000 end
return redis.call('RPUSH', KEYS[1], unpack(numbers))
"""

Work = Callable[[], object]


class Job(NamedTuple):
    """One row."""

    prepare: Callable[[Redis, int, int], Work]  # takes a client, the server's port and a count; the result is measured
    repeats: int  # jobs in one measurement
    library: str = ""  # the client library, if it may be missing
    times_max: int = 0  # the aim: at most so many times the CPU time of redis-server


def node(*arguments: str) -> list[str]:
    """Return the command that runs Node.js.  It looks for libraries in NODE_PATH, and then among those of the tests."""
    folders = os.pathsep.join(filter(None, [os.environ.get("NODE_PATH"), str(NODE_MODULES)]))
    return ["env", f"NODE_PATH={folders}", "node", *arguments]


def is_installed(library: str) -> bool:
    if library != "bullmq":
        return find_spec(library) is not None
    probe = node("--eval", "require.resolve('bullmq')")
    return shutil.which("node") is not None and subprocess.run(probe, capture_output=True).returncode == 0


def bullmq(client: Redis, port: int, count: int, bulk: int = 1) -> Work:
    script = Path(__file__).with_name("bullmq.js")
    return partial(output_of, node(str(script), str(port), str(count), str(bulk)), DEADLINE_S)


def moving_window(client: Redis, port: int, count: int, cost: int) -> Work:
    """Prepare hits that are all allowed.  The script pushes the time of a hit once for each unit of its `cost`."""
    limits = import_module("limits")
    storage = limits.storage.RedisStorage("redis://", connection_pool=client.connection_pool)
    limiter = limits.strategies.MovingWindowRateLimiter(storage)
    limit = limits.RateLimitItemPerHour(count * cost)

    def work() -> None:
        if not all(limiter.hit(limit, "user", cost=cost) for _ in range(count)):
            raise ChildError("limits has denied a hit below its limit")

    return work


def fractions(client: Redis, port: int, count: int) -> Work:
    push = client.register_script(PUSH_NUMBERS)
    return lambda: [push(["numbers"], [1_700_000_000 + second]) for second in range(count)]


JOBS = {
    "BullMQ adds and completes a job": Job(bullmq, 2000, "bullmq", times_max=4),
    "the same with addBulk, 500 at once": Job(partial(bullmq, bulk=500), 2000, "bullmq"),
    "limits, a hit of the moving window": Job(partial(moving_window, cost=1), 3000, "limits"),
    "limits, a hit that costs 5,000": Job(partial(moving_window, cost=5000), 50, "limits", times_max=3),
    "a script pushes 1,000 different fractions": Job(fractions, 100, times_max=3),
}


def measure(peer: Peer, job: Job) -> dict[str, float]:
    """Run the jobs of one row on an empty server.  Return their number for each CPU-second, and the CPU time for each."""
    with Redis("127.0.0.1", peer.port, protocol=2, socket_timeout=DEADLINE_S) as client:
        client.flushall()
        client.eval("return 1", 0)  # miniredis starts Lua for its first script
        _, cpu_s = with_cpu([peer.child], job.prepare(client, peer.port, job.repeats))
    return {"rates": job.repeats / cpu_s, "cpu_us": 1e6 * cpu_s / job.repeats}


def run(rounds: int, peers: Mapping[str, Peer], absent: dict[str, str], note: Note) -> dict[str, dict[str, Samples]]:
    """Measure each row on each server.  A library that is not installed is named in `absent`, and its rows are left out."""
    for library in sorted({job.library for job in JOBS.values() if job.library}):
        if not is_installed(library):
            absent[library] = "it is not installed; `mini book bench/README.md` says how to get it"
    return collect(
        rounds, {title: job for title, job in JOBS.items() if job.library not in absent}, peers, measure, note
    )


def lines(figures: Mapping[str, Measured]) -> list[str]:
    """Return the table of the jobs."""
    found = {}
    for title, measured in figures.items():
        aims = [Aim("cpu_us", times, against=REAL)] if (times := JOBS[title].times_max) else []
        found[title] = compared(measured, "rates", REAL) | medians(measured, "cpu_us", "µs") | judged(measured, *aims)
    return table("Jobs for each CPU-second of the server, and its CPU time for each, with persistence off.", found)
