"""`mini bench kv`: one node beside miniredis, five beside a bare floor, the tail with a frozen node, and the start.

The rivals take turns within each round.  A ratio is taken within a round, and the median of the rounds is shown, so a
machine that gets slower meanwhile does not favour one of them.
"""

import asyncio
import csv
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from functools import partial
from math import inf
from pathlib import Path
from statistics import mean, median
from typing import NamedTuple

import uvloop

from lab.bench.kv.load import KEYS, VALUE, Load, versions_seen
from lab.bench.rabbit.rows import cpu_seconds, resident_mb
from lab.processes.child import Child, ChildError, free_port, our_program
from lab.processes.kv import START_S, Cluster
from lab.processes.lb import accepts, distinct_ports, program, running
from lab.processes.redis import mini_redis_command

NODES = 5
SHOPPERS = 10
Note = Callable[[str], None]


class Figure(NamedTuple):
    """Operations for each second on the clock, and for each CPU-second of the servers."""

    per_second: float
    per_cpu_second: float


def _cpu(children: Iterable[Child]) -> float:
    return sum(map(cpu_seconds, children))


def _redis_benchmark(port: int, child: Child, test: str, requests: int, keys: int = KEYS, pipeline: int = 1) -> Figure:
    options = f"-p {port} -t {test} -n {requests} -r {keys} -P {pipeline} -d {len(VALUE)} --csv".split()
    before = _cpu([child])
    ended = subprocess.run([program("redis-benchmark"), *options], capture_output=True, text=True)
    if ended.returncode:
        raise ChildError(f"redis-benchmark has failed: {ended.stderr}")
    return Figure(
        float(list(csv.reader(ended.stdout.splitlines()))[-1][1]), requests / max(_cpu([child]) - before, 0.01)
    )


def _flat_out(ports: list[int], children: Iterable[Child], connections: int, seconds: float) -> Figure:
    load, before = Load(ports, connections), _cpu(children)
    uvloop.run(load.flat_out(seconds))
    done = len(load.latencies) - load.latencies.count(inf)
    return Figure(done / seconds, done / max(_cpu(children) - before, 0.01))


def _row(name: str, rounds: list[tuple[Figure, Figure]]) -> str:
    """Return one line of the table from each round's figures of ours and of the rival."""
    line = f"{name:42}"
    for field in range(2):
        pairs = [(ours[field], theirs[field]) for ours, theirs in rounds]
        line += "".join(f"{median(column):>10,.0f}" for column in zip(*pairs, strict=True))
        line += f"{median(ours / theirs for ours, theirs in pairs):>7.2f}"
    return line


def one_node(folder: Path, rounds: int, seconds: float, note: Note) -> Iterator[str]:
    """Yield the rows of one node with N=1, beside miniredis with its append-only file."""
    port = free_port()
    command = mini_redis_command("--port", str(port), "--dir", str(folder), "--appendonly", "yes", "--save", "")
    with running("miniredis", command, folder, port) as redis, Cluster(folder / "one", 1, ["--n-val", "1"]) as cluster:
        for test in ("set", "get"):
            note(f"one node: {test}")
            measure = partial(_redis_benchmark, test=test, requests=int(30_000 * seconds))
            figures = [
                (measure(cluster.ports["n1"].resp, cluster.children["n1"]), measure(port, redis)) for _ in range(rounds)
            ]
            yield _row(f"1 node, {test.upper()}, beside miniredis", figures)


def _start_floor(stack: ExitStack, folder: Path, kind: str) -> tuple[list[int], list[Child]]:
    ports, children = distinct_ports(2 * NODES), []
    for index in range(NODES):
        arguments = map(str, (kind, index, folder / f"{kind}-{index}", ports[index], *ports[NODES:]))
        children.append(Child("floor", our_program("lab.bench.kv.floor", *arguments), folder / "floor.log"))
        children[-1].start()
        stack.callback(children[-1].kill)
    for child, port in zip(children, ports, strict=False):
        child.wait_ready(partial(accepts, port), START_S)
    return ports[:NODES], children


def five_nodes(folder: Path, rounds: int, seconds: float, note: Note) -> Iterator[str]:
    """Yield the rows of five nodes beside the floor, and then their balance, their siblings and their tail latency."""
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(folder / "five", NODES))
        floors = {kind: _start_floor(stack, folder, kind) for kind in ("plain", "batching")}
        ports = [each.resp for each in cluster.ports.values()]
        note(f"five nodes: writing {KEYS:,} keys")
        for each in (ports, *(floor[0] for floor in floors.values())):
            uvloop.run(Load(each, 250).fill())
        held = [(cluster.stats(name) or {})["keys"] for name in cluster.children]

        note("five nodes: read, change, write")
        seen = uvloop.run(versions_seen(ports, SHOPPERS, 8 * seconds))
        for connections in (50, 250):
            note(f"five nodes: {connections} connections")
            measure = partial(_flat_out, connections=connections, seconds=seconds)
            turns = [(ports, cluster.children.values()), *floors.values()]
            figures = [[measure(*turn) for turn in turns] for _ in range(rounds)]
            for column, kind in enumerate(floors, 1):
                yield _row(
                    f"5 nodes, {connections} connections, {kind} floor", [(each[0], each[column]) for each in figures]
                )
        yield f"\nThe fullest node holds {max(held) / mean(held):.3f} of the mean."
        yield f"{seen.count(1) / len(seen):.2%} of {len(seen):,} reads by {SHOPPERS} clients saw one version; Dynamo: 99.94%."

        tails = []
        for number in range(1, rounds + 1):
            note(f"five nodes: one is frozen, round {number} of {rounds}")
            tails.append(_with_a_frozen_node(cluster, ports, seconds))
        yield from _tail_lines(tails)


def _with_a_frozen_node(cluster: Cluster, ports: list[int], seconds: float) -> list[float]:
    """Return the sorted latencies at four nodes, at 80% of the rate that all five have just reached.

    The fifth node gets SIGSTOP after a tenth of the time.  Afterwards it is resumed, and receives its hints.
    """
    rate = 0.8 * _flat_out(ports, cluster.children.values(), 250, seconds).per_second
    load, frozen = Load(ports[:-1], 500), cluster.children[f"n{NODES}"]

    async def freeze_under_load() -> None:
        asyncio.get_running_loop().call_later(seconds / 2, frozen.pause)
        await load.at_rate(rate, 5 * seconds)

    def has_recovered() -> bool:
        all_stats = [cluster.stats(name) for name in cluster.children]
        return all(stats and len(stats["up"]) == NODES and not stats["hints"] for stats in all_stats)

    uvloop.run(freeze_under_load())
    frozen.resume()
    frozen.wait_ready(has_recovered, START_S)
    return sorted(load.latencies)


def _tail_lines(tails: list[list[float]]) -> Iterator[str]:
    """Yield the percentiles of each round's sorted latencies, and how many requests have failed."""
    failed, total = sum(tail.count(inf) for tail in tails), sum(map(len, tails))
    yield f"At 80% load with a node frozen, {failed} of {total:,} requests failed."
    for part in (0.5, 0.99, 0.999):
        figures = [1000 * tail[int(part * len(tail))] for tail in tails]
        yield f"  p{100 * part:g}: {median(figures):.0f} ms; the rounds had {', '.join(f'{each:.0f}' for each in figures)}"


def start(folder: Path, keys: int, note: Note) -> Iterator[str]:
    """Yield how long a node with `keys` keys takes from its start after kill -9 to its first answer."""
    with Cluster(folder / "large", 1) as cluster:
        child = cluster.children["n1"]
        while (held := (cluster.stats("n1") or {})["keys"]) < keys:
            note(f"the start: {held:,} of {keys:,} keys are written")
            _redis_benchmark(cluster.ports["n1"].resp, child, "set", min(250_000, keys - held + 1000), 2**31 - 1, 16)
        child.kill()
        began = time.monotonic()
        child.start()
        cluster.wait_formed()
        took = time.monotonic() - began
        yield f"A node with {held:,} keys starts in {took:.1f} s and takes {resident_mb(child):.0f} MB."


def run(rounds: int, seconds: float, keys: int, note: Note) -> list[str]:
    """Measure everything, and return the lines to print.  Raises ChildError or PeerMissing."""
    with tempfile.TemporaryDirectory(prefix="mini-kv-") as name:
        folder = Path(name)
        return [
            f"Python {sys.version.split()[0]}; values of {len(VALUE)} bytes; five nodes: N=3, R=W=2, half GET and half SET",
            f"{'':42}{'operations a second':>27}{'for each CPU-second':>27}",
            f"{'':42}" + 2 * f"{'ours':>10}{'rival':>10}{'ratio':>7}",
            *one_node(folder, rounds, seconds, note),
            *five_nodes(folder, rounds, seconds, note),
            *start(folder, keys, note),
        ]
