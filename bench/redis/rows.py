"""`mini bench redis`: ours beside redis-server, fakeredis and the baseline.

A run has four parts: the rates with and without a pipeline and the append-only file, whole jobs such as those of BullMQ
(jobs.py), a bulk load of a million keys, and the memory of a stream with a million entries.
"""

import os
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, field
from itertools import pairwise, product
from pathlib import Path
from typing import Any

from bench.machine import facts, memory_mb, resident_mb, with_cpu
from bench.printer import MINI, RATIOS, Aim, compared, heading, judged, medians, of_row, table
from bench.redis import jobs as redis_jobs
from bench.redis import streams as redis_streams
from bench.runner import Note, Samples, may_be_absent, turns
from chaos.redis.wire import Command, encode
from tooling.compiler import output_of
from tooling.processes import redis
from tooling.processes.child import ChildError, our_program
from tooling.processes.peer import Peer, running

CLIENTS = 50
OFF = ("--appendonly", "no")
EVERYSEC = ("--appendonly", "yes", "--appendfsync", "everysec")
ALLKEYS_LRU = ("--maxmemory-policy", "allkeys-lru")
BENCHMARK_DEADLINE_S = 300
LOAD_RATE_MIN, PRIVATE_MB_MAX = 250_000, 400  # the aims for loading a million keys


@dataclass(frozen=True)
class Contestant:
    """One of the servers.

    share       the part of the requests that it gets; a very slow server gets fewer
    pipelines   false if it sends each reply in its own packet, which would only measure TCP's delayed acknowledgements
    """

    name: str
    start: Callable[..., AbstractContextManager[Peer]]
    share: float = 1.0
    pipelines: bool = True
    takes_directives: bool = True
    streams: bool = False

    def started(self, directives: Iterable[str]) -> AbstractContextManager[Peer]:
        return self.start(*directives) if self.takes_directives else self.start()


def baseline_server() -> AbstractContextManager[Peer]:
    """Run baseline.py as a child process."""
    return running("floor", lambda port, _: our_program("bench.redis.baseline", str(port)), redis.redis_answers)


REAL = Contestant("redis-server", redis.redis_server, streams=True)
OURS = Contestant(MINI, redis.mini_redis, streams=True)
BASELINE = Contestant("floor", baseline_server, takes_directives=False)
FAKE = Contestant("fakeredis", redis.fakeredis_server, share=0.05, pipelines=False, takes_directives=False)


@dataclass(frozen=True)
class Test:
    """One test of redis-benchmark: a built-in one (-t), or a `command`.  `before` creates the data that it needs."""

    __test__ = False  # pytest must not collect this class

    name: str
    share: float = 1.0
    pipelined_only: bool = False
    keeps_data: bool = False  # RPOP takes what LPUSH has left
    command: tuple[str, ...] = ()
    before: tuple[Command, ...] = ()

    @property
    def arguments(self) -> list[str]:
        return list(self.command) if self.command else ["-t", self.name.lower()]


HUNDRED = (b"RPUSH", b"mylist", *[b"xxx"] * 450)  # redis-benchmark's LRANGE reads the start of a long list

TESTS = (
    Test("PING_MBULK"),
    Test("GET", before=((b"SET", b"key:__rand_int__", b"xxx"),)),
    Test("SET"),
    Test("INCR"),
    Test("LPUSH"),
    Test("RPOP", keeps_data=True),
    Test("SADD"),  # it repeats one member, so it changes nothing and adds nothing to the append-only file
    Test("HSET"),
    Test("ZADD"),  # it repeats one member too
    Test("MSET", share=0.3, pipelined_only=True),  # it sets one key ten times
    Test("LRANGE_100", share=0.2, pipelined_only=True, command=("LRANGE", "mylist", "0", "99"), before=(HUNDRED,)),
)

XADD = Test("XADD", command=("XADD", "events", "*", "sensor", "1234", "value", "19.8"))
# XRANGE always reads the same entries.  That is miniredis's best case, because it has their block in its cache.
XRANGE = Test("XRANGE_100", share=0.2, keeps_data=True, command=("XRANGE", "events", "-", "+", "COUNT", "100"))
CONSUME = Test("XREADGROUP+XACK")  # each of the two counts as a request
STREAM_TESTS = (XADD, XRANGE, CONSUME)

Row = tuple[int, Test]
"""The depth of the pipeline, and a test."""
ROWS: dict[str, Row] = {
    **{test.name.lower(): (1, test) for test in TESTS + STREAM_TESTS if not test.pipelined_only},
    **{f"{test.name.lower()}-16": (16, test) for test in TESTS},
}
"""The rows by their names for --rows."""
ALL_ROWS = tuple(ROWS.values())
PERSISTENCE = ("off", "everysec")


@dataclass
class Figures(Samples):
    """What one server did in one test, a number per round."""

    rates: list[float] = field(default_factory=list)  # requests per second
    cpu_us: list[float] = field(default_factory=list)  # server CPU per request

    @property
    def rate(self) -> float:
        return statistics.median(self.rates)

    @property
    def cpu(self) -> float:
        return statistics.median(self.cpu_us)


@dataclass
class Load(Samples):
    """What loading a million keys cost."""

    rates: list[float] = field(default_factory=list)  # SETs per second through redis-cli --pipe
    private_mb: list[float] = field(default_factory=list)  # the memory of the process alone, after loading
    resident_mb: list[float] = field(default_factory=list)


Key = tuple[str, int, str, str]  # persistence ("off", "everysec"), pipeline depth, test, contestant


@dataclass
class Results:
    """All figures of a run, and the servers that could not start."""

    rounds: int
    keys_loaded: int
    figures: dict[Key, Figures] = field(default_factory=dict)
    loads: dict[str, Load] = field(default_factory=dict)
    absent: dict[str, str] = field(default_factory=dict)
    # MB for the entries of a stream, and MB more when all of them are pending.
    stream_mb: dict[str, tuple[float, float]] = field(default_factory=dict)
    jobs: dict[str, dict[str, Samples]] = field(default_factory=dict)  # by title and server


@dataclass(frozen=True)
class Size:
    """How long to measure."""

    rounds: int = 3
    requests: int = 100_000  # with -P 1; pipelined tests send five times as many, since they are that much faster
    keys: int = 1_000_000
    load_rounds: int = 3


QUICK = Size(rounds=3, requests=20_000, load_rounds=1)
FULL = Size()


def with_their_data(chosen: Collection[Row]) -> list[Row]:
    """Return the chosen rows in their usual order.  If a row reads the data of the row before it, that one is added."""
    needed = {before for before, (depth, test) in pairwise(ALL_ROWS) if test.keeps_data and (depth, test) in chosen}
    return [row for row in ALL_ROWS if row in chosen or row in needed]


def run(
    size: Size,
    note: Note = lambda _: None,
    only_jobs: bool = False,
    rows: Collection[Row] = ALL_ROWS,
    persistence: Collection[str] = PERSISTENCE,
) -> Results:
    """Measure everything, or only the jobs.  Raises PeerMissing when redis-benchmark is not installed.

    `rows` and `persistence` choose among the rates.
    """
    redis.tool("redis-benchmark"), redis.tool("redis-cli")
    results = Results(size.rounds, size.keys)
    measure_jobs(results, (REAL, OURS), size, note)
    if only_jobs:
        return results
    rows = with_their_data(rows)
    if "off" in persistence:
        measure_rates(results, "off", OFF, (REAL, OURS, BASELINE, FAKE), size, note, rows)
    if "everysec" in persistence:
        measure_rates(results, "everysec", EVERYSEC, (REAL, OURS), size, note, rows)
    measure_loads(results, (REAL, OURS, BASELINE), size, note)
    measure_stream_memory(results, (REAL, OURS), size, note)
    return results


def measure_jobs(results: Results, contestants: tuple[Contestant, ...], size: Size, note: Note) -> None:
    """Measure the rows of jobs.py on each server in turn, in all rounds."""
    with ExitStack() as running:
        peers = {}
        for contestant in contestants:
            with may_be_absent(contestant.name, results.absent):
                peers[contestant.name] = running.enter_context(contestant.started(OFF))
        results.jobs = redis_jobs.run(size.rounds, peers, results.absent, note)


def measure_rates(
    results: Results,
    persistence: str,
    directives: tuple[str, ...],
    contestants: tuple[Contestant, ...],
    size: Size,
    note: Note,
    rows: Sequence[Row] = ALL_ROWS,
) -> None:
    """Measure each row on each server in turn, in all rounds.  The other servers stay up and wait."""
    titles = {f"persistence {persistence}, -P {depth}, {test.name}": (depth, test) for depth, test in rows}
    with ExitStack() as running:
        fleet = []
        for contestant in contestants:
            with may_be_absent(contestant.name, results.absent):
                fleet.append((contestant, running.enter_context(contestant.started(directives))))
        for _, (depth, test), (contestant, peer) in turns(size.rounds, titles, fleet, note):
            if (depth == 1 or contestant.pipelines) and (test not in STREAM_TESTS or contestant.streams):
                requests = int(size.requests * (5 if depth > 1 else 1) * test.share * contestant.share)
                rate, cpu_us = measure(peer, test, depth, max(requests, CLIENTS * depth))
                key = (persistence, depth, test.name, contestant.name)
                results.figures.setdefault(key, Figures()).add(rates=rate, cpu_us=cpu_us)


def measure(peer: Peer, test: Test, depth: int, requests: int) -> tuple[float, float]:
    """Run one test once.  Return the requests per second, and the server's CPU in µs per request."""
    say(peer.port, *([] if test.keeps_data else [(b"FLUSHALL",)]), *test.before)
    if test is CONSUME:
        redis_streams.fill(peer.port, requests // 2)
        rate, cpu_s = with_cpu([peer.child], lambda: redis_streams.consume(peer.port, CLIENTS, requests // 2))
    else:
        options = ["-c", str(CLIENTS), "-n", str(requests), "-P", str(depth), *test.arguments]
        rate, cpu_s = with_cpu([peer.child], lambda: redis_benchmark(peer.port, *options))
    return rate, 1e6 * cpu_s / requests


def redis_benchmark(port: int, *options: str, deadline_s: float | None = BENCHMARK_DEADLINE_S) -> float:
    """Run one test of redis-benchmark, and return its requests a second.  Raises ChildError, PeerMissing."""
    output = output_of([redis.tool("redis-benchmark"), "-p", str(port), "--csv", *options], deadline_s)
    if len(lines := [line for line in output.splitlines() if line.startswith('"')]) < 2:
        raise ChildError(f"redis-benchmark {' '.join(options)} has printed no result: {output}")
    return float(lines[-1].split('","')[1])


def say(port: int, *commands: Command) -> None:
    """Send commands and wait until each has a reply, whatever that says."""
    with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
        replies = connection.makefile("rb")
        for command in commands:
            connection.sendall(encode(command))
            replies.readline()


def measure_loads(results: Results, contestants: tuple[Contestant, ...], size: Size, note: Note) -> None:
    """Measure the rate of a million SETs through `redis-cli --pipe` into an empty server, and their memory."""
    with tempfile.NamedTemporaryFile(prefix="mini-sets-") as requests:
        write_sets(requests.name, size.keys)
        rows = {f"bulk load of {size.keys:,} SETs": requests.name}
        for _, path, contestant in turns(size.load_rounds, rows, contestants, note):
            with may_be_absent(contestant.name, results.absent):
                load_once(results.loads.setdefault(contestant.name, Load()), contestant, path, size.keys)
    results.loads = {name: load for name, load in results.loads.items() if load.rates}


def load_once(load: Load, contestant: Contestant, requests: str, keys: int) -> None:
    """Pipe the file `requests` into a new server, and add the figures to `load`."""
    with contestant.started((*OFF, *ALLKEYS_LRU)) as peer, Path(requests).open("rb") as source:
        command = [redis.tool("redis-cli"), "-p", str(peer.port), "--pipe"]
        since = time.perf_counter()
        finished = subprocess.run(command, stdin=source, capture_output=True, text=True, timeout=BENCHMARK_DEADLINE_S)
        seconds = time.perf_counter() - since
        if f"errors: 0, replies: {keys}" not in finished.stdout:
            raise AssertionError(f"redis-cli --pipe into {contestant.name}: {finished.stdout}{finished.stderr}")
        load.add(rates=keys / seconds, private_mb=memory_mb(peer.child, "Private"), resident_mb=resident_mb(peer.child))


def measure_stream_memory(results: Results, contestants: tuple[Contestant, ...], size: Size, note: Note) -> None:
    """Measure how much the private memory of a new server grows for one long stream, and then for its pending entries."""
    note(f"a stream of {size.keys:,} entries")
    for contestant in contestants:
        if contestant.name not in results.absent:
            with contestant.started(OFF) as peer:
                empty = memory_mb(peer.child, "Private")
                redis_streams.fill(peer.port, size.keys)
                filled = memory_mb(peer.child, "Private")
                redis_streams.make_pending(peer.port, size.keys)
                pending = memory_mb(peer.child, "Private")
            results.stream_mb[contestant.name] = filled - empty, pending - filled


def write_sets(path: str, keys: int) -> None:
    """Write the encoded SET requests to a file: key:%012d -> value:%d."""
    with Path(path).open("wb") as file:
        for start in range(0, keys, 10_000):
            numbers = range(start, min(start + 10_000, keys))
            file.writelines(encode((b"SET", b"key:%012d" % number, b"value:%d" % number)) for number in numbers)


def aim(depth: int, test: str) -> tuple[str, float]:
    """Return the server that a test is compared with, and the share of its rate that ours should reach."""
    if any(test == each.name for each in STREAM_TESTS):
        return REAL.name, 0.6
    if depth == 1:
        return REAL.name, 0.95
    return REAL.name, 0.35


def lines(results: Results) -> list[str]:
    """Return the whole report."""
    load = f" of redis-benchmark with {CLIENTS} clients. With -P 1, redis-benchmark itself can be the limit"
    method = f"Medians of {results.rounds} interleaved rounds{load if results.figures else ''}. {RATIOS}"
    out = heading(method, results.absent)
    for persistence, depth in product(PERSISTENCE, (1, 16)):
        out += rates(results, persistence, depth)
    return out + redis_jobs.lines(results.jobs) + loads(results) + stream_memory(results)


def rates(results: Results, persistence: str, depth: int) -> list[str]:
    """Return the table of all tests with one kind of persistence and one depth of the pipeline."""
    found = {}
    for test in TESTS + STREAM_TESTS:
        measured = of_row(results.figures, (REAL.name, MINI, BASELINE.name, FAKE.name), persistence, depth, test.name)
        other, share = aim(depth, test.name)
        found[test.name] = compared(measured, "rates", REAL.name, BASELINE.name) | medians(measured, "cpu_us", "µs")
        found[test.name] |= judged(measured, Aim("rates", share, True, other))
    return table(f"-P {depth}, persistence {persistence}: requests a second, and the CPU time for each.", found)


def loads(results: Results) -> list[str]:
    """Return the table of the bulk load."""
    aims = {"rates": [Aim("rates", LOAD_RATE_MIN, True)], "private_mb": [Aim("private_mb", PRIVATE_MB_MAX)]}
    titles = {"rates": "SETs a second", "private_mb": "private memory, MB", "resident_mb": "resident memory, MB"}
    found = {
        title: compared(results.loads, figure, REAL.name) | judged(results.loads, *aims.get(figure, ()))
        for figure, title in titles.items()
    }
    rounds = max((len(load.rates) for load in results.loads.values()), default=0)
    return table(
        f"{results.keys_loaded:,} SETs by `redis-cli --pipe`, with allkeys-lru but no limit. Rounds: {rounds}.", found
    )


def stream_memory(results: Results) -> list[str]:
    """Return the table of a stream's memory."""
    found = {}
    for index, title in enumerate(("for the entries", "more when all are pending")):
        measured = {name: Samples(memory_mb=[sizes[index]]) for name, sizes in results.stream_mb.items()}
        found[title] = compared(measured, "memory_mb", REAL.name)
        found[title] |= judged(measured, Aim("memory_mb", 2, against=REAL.name))
    return table(f"MB of private memory for a stream of {results.keys_loaded:,} entries, measured once.", found)


def interpreter() -> str:
    """Return the version and the path of the Python that runs our server."""
    return f"Python {facts()['python']} ({os.path.realpath(sys.executable)})"


def as_json(results: Results) -> dict[str, Any]:
    """Return every figure of every round, to be saved as JSON."""
    rates = [
        dict(zip(("persistence", "pipeline", "test", "server"), key, strict=True))
        | {"requests_per_s": each.rates, "cpu_us_per_request": each.cpu_us}
        for key, each in results.figures.items()
    ]
    loads = {
        name: {"keys": results.keys_loaded, "sets_per_s": each.rates}
        | {"private_mb": each.private_mb, "resident_mb": each.resident_mb}
        for name, each in results.loads.items()
    }
    run = {"rounds": results.rounds, "interpreter": interpreter(), "absent": results.absent}
    jobs = {title: {name: vars(each) for name, each in row.items()} for title, row in results.jobs.items()}
    return facts() | run | {"stream_mb": results.stream_mb, "rates": rates, "loads": loads, "jobs": jobs}
