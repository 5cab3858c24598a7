"""`mini bench kv`: one node beside miniredis, five beside two baselines, tail latency with a frozen node, and startup."""

import asyncio
import tempfile
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from math import inf
from pathlib import Path
from statistics import mean, median
from typing import NamedTuple

import uvloop

from bench.kv.load import KEYS, VALUE, Load, versions_seen
from bench.machine import resident_mb, with_cpu
from bench.printer import MINI, RATIOS, Line, Measured, compared, heading, paragraph, table
from bench.redis.rows import redis_benchmark
from bench.runner import Note, collect
from bench.with_and_without import cost_lines
from mini_infra.fast_settings import fast_arguments
from tooling.processes.child import Child, free_port, our_program
from tooling.processes.kv import START_S, Cluster
from tooling.processes.lb import accepts, distinct_ports, running
from tooling.processes.redis import mini_redis_command

NODES = 5
SHOPPERS = 10
REQUESTS_FOR_A_SECOND = 30_000
"""redis-benchmark runs for a number of requests, and not for a time."""
Servers = tuple[list[int], Collection[Child]]
"""The RESP ports and the processes of one contestant."""


class Figure(NamedTuple):
    """Operations for each second on the clock, and for each CPU-second of the servers."""

    per_second: float
    per_cpu_second: float


def _redis_benchmark(servers: Servers, test: str, requests: int, keys: int = KEYS, pipeline: int = 1) -> Figure:
    options = f"-t {test} -n {requests} -r {keys} -P {pipeline} -d {len(VALUE)}".split()
    rate, cpu_s = with_cpu(servers[1], lambda: redis_benchmark(servers[0][0], *options, deadline_s=None))
    return Figure(rate, requests / max(cpu_s, 0.01))


def _flat_out(servers: Servers, connections: int, seconds: float) -> Figure:
    load = Load(servers[0], connections)
    _, cpu_s = with_cpu(servers[1], lambda: uvloop.run(load.flat_out(seconds)))
    done = len(load.latencies) - load.latencies.count(inf)
    return Figure(done / seconds, done / max(cpu_s, 0.01))


def _lines(found: Mapping[str, Measured], *rivals: str) -> dict[str, Line]:
    """Return a line for each row and each field of Figure."""
    figures = {"per_second": "a second", "per_cpu_second": "a CPU-second"}
    return {
        f"{title}, {text}": compared(measured, figure, *rivals)
        for title, measured in found.items()
        for figure, text in figures.items()
    }


@contextmanager
def _node_and_miniredis(folder: Path, always_syncs: bool = False) -> Iterator[dict[str, Servers]]:
    """Run one node with N=1, and miniredis with its append-only file."""
    port = free_port()
    command = mini_redis_command("--port", str(port), "--dir", str(folder), "--appendonly", "yes", "--save", "")
    policy = "always" if always_syncs else "everysec"
    command += ["--appendfsync", policy]
    options = ["--n-val", "1", "--sync", policy]
    with running("miniredis", command, folder, port) as redis, Cluster(folder / "one", 1, options) as cluster:
        yield {MINI: ([cluster.ports["n1"].resp], [cluster.children["n1"]]), "miniredis": ([port], [redis])}


def one_node(folder: Path, rounds: int, seconds: float, note: Note) -> Iterator[str]:
    """Yield the table of one node with N=1, beside miniredis with its append-only file."""
    requests = int(REQUESTS_FOR_A_SECOND * seconds)
    with _node_and_miniredis(folder) as servers:
        rows = {"SET": "set", "GET": "get"}
        found = collect(rounds, rows, servers, lambda each, row: _redis_benchmark(each, row, requests)._asdict(), note)
    yield from table("Operations of one node with N=1, beside miniredis with its AOF.", _lines(found, "miniredis"))


def cost_of_syncing(rounds: int, seconds: float, note: Note) -> list[str]:
    """Return the report on what an fsync before each reply costs one node and miniredis.  Raises ChildError, PeerMissing."""
    requests = int(REQUESTS_FOR_A_SECOND * seconds)

    def measure(name: str, servers: dict[str, Servers]) -> dict[str, float]:
        figure = _redis_benchmark(servers[name], "set", requests)
        return {"rates": figure.per_second, "cpu_us": 1e6 / figure.per_cpu_second}

    with ExitStack() as stack:
        rows = {}
        for title, always_syncs in (("every second", False), ("always", True)):
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="mini-kv-")))
            rows[title] = stack.enter_context(_node_and_miniredis(folder, always_syncs))
        found = collect(rounds, rows, {name: name for name in (MINI, "miniredis")}, measure, note)
    method = f"Medians of {rounds} interleaved rounds of {requests:,} SETs of {len(VALUE)} bytes. {RATIOS}"
    lines = cost_lines(found, "cpu_us", "CPU µs") | cost_lines(found, "rates", "a second")
    return heading(method) + table("SETs of one node with N=1, by how often it syncs.", lines)


def _start_baseline(stack: ExitStack, folder: Path, kind: str) -> Servers:
    ports = distinct_ports(2 * NODES)
    children = []
    for index in range(NODES):
        arguments = map(str, (kind, index, folder / f"{kind}-{index}", ports[index], *ports[NODES:]))
        children.append(Child("floor", our_program("bench.kv.baseline", *arguments), folder / "floor.log"))
        children[-1].start()
        stack.callback(children[-1].kill)
    for child, port in zip(children, ports, strict=False):
        child.wait_ready(partial(accepts, port), START_S)
    return ports[:NODES], children


def five_nodes(folder: Path, rounds: int, seconds: float, note: Note) -> Iterator[str]:
    """Yield the table of five nodes beside the baselines, and then their balance, their siblings and their tail latency."""
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(folder / "five", NODES, fast_arguments("kv")))
        baselines = {f"{kind} floor": _start_baseline(stack, folder, kind) for kind in ("plain", "batching")}
        ports = [each.resp for each in cluster.ports.values()]
        servers = {MINI: (ports, cluster.children.values()), **baselines}
        note(f"five nodes: writing {KEYS:,} keys")
        for each, _ in servers.values():
            uvloop.run(Load(each, 250).fill())
        held = [(cluster.stats(name) or {})["keys"] for name in cluster.children]

        note("five nodes: read, change, write")
        seen = uvloop.run(versions_seen(ports, SHOPPERS, 8 * seconds))
        rows = {f"{connections} connections": connections for connections in (50, 250)}
        found = collect(rounds, rows, servers, lambda each, count: _flat_out(each, count, seconds)._asdict(), note)
        yield from table(
            "Operations of five nodes with N=3 and R=W=2; half are GET, half SET.", _lines(found, *baselines)
        )
        yield from paragraph(
            f"The fullest node holds {max(held) / mean(held):.3f} of the mean. {seen.count(1) / len(seen):.2%} of "
            f"{len(seen):,} reads by {SHOPPERS} clients saw one version; the Dynamo paper reports 99.94%."
        )
        note("five nodes: one is frozen")
        yield from _tail_lines([_with_a_frozen_node(cluster, ports, seconds) for _ in range(rounds)])


def _with_a_frozen_node(cluster: Cluster, ports: list[int], seconds: float) -> list[float]:
    """Return the sorted latencies at four nodes, at 80% of the rate that all five have just reached.

    The fifth node gets SIGSTOP after a tenth of the time.  Afterwards it is resumed, and receives its hints.
    """
    rate = 0.8 * _flat_out((ports, cluster.children.values()), 250, seconds).per_second
    load = Load(ports[:-1], 500)
    frozen = cluster.children[f"n{NODES}"]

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


def _tail_lines(tails: list[list[float]]) -> list[str]:
    """Return the percentiles of each round's sorted latencies, and how many requests have failed."""
    failed = sum(tail.count(inf) for tail in tails)
    total = sum(map(len, tails))
    found: dict[str, Line] = {}
    for part in (0.5, 0.99, 0.999):
        times = [1000 * tail[int(part * len(tail))] for tail in tails]
        found[f"p{100 * part:g}"] = {"median": median(times), "each round": ", ".join(f"{each:.0f}" for each in times)}
    return table(f"Latency in ms at 80% load while a node freezes. {failed:,} of {total:,} requests failed.", found)


def start(folder: Path, keys: int, note: Note, rounds: int = 1) -> Iterator[str]:
    """Yield how long a node with `keys` keys takes from its start after kill -9 to its first reply."""
    with Cluster(folder / "large", 1, fast_arguments("kv")) as cluster:
        child = cluster.children["n1"]
        while (held := (cluster.stats("n1") or {})["keys"]) < keys:
            note(f"the start: {held:,} of {keys:,} keys are written")
            missing = min(250_000, keys - held + 1000)
            _redis_benchmark(([cluster.ports["n1"].resp], [child]), "set", missing, 2**31 - 1, 16)
        times = []
        for _ in range(rounds):
            child.kill()
            began = time.monotonic()
            child.start()
            cluster.wait_formed()
            times.append(time.monotonic() - began)
        took = median(times)
        yield from paragraph(f"A node with {held:,} keys starts in {took:.1f} s and takes {resident_mb(child):.0f} MB.")


def run(rounds: int, seconds: float, keys: int, note: Note) -> list[str]:
    """Measure everything, and return the lines to print.  Raises ChildError or PeerMissing."""
    out = heading(f"Medians of {rounds} interleaved rounds of {seconds:g} s; values have {len(VALUE)} bytes. {RATIOS}")
    with tempfile.TemporaryDirectory(prefix="mini-kv-") as name:
        folder = Path(name)
        out += [*one_node(folder, rounds, seconds, note), *five_nodes(folder, rounds, seconds, note)]
        return [*out, *start(folder, keys, note, rounds)]
