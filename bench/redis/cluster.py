"""`mini bench redis-cluster`: what cluster mode costs a server, and `redis-benchmark --cluster` beside a real cluster."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from bench.machine import with_cpu
from bench.printer import compared, heading, medians, table
from bench.redis.replication import REAL, SERVERS, TURNS, Start
from bench.redis.rows import CLIENTS, redis_benchmark
from bench.runner import Note, collect
from bench.with_and_without import kept_line
from tooling.processes.child import free_port
from tooling.processes.peer import Peer
from tooling.processes.redis_cluster import HOST, form, until_agreed

KEPT_MIN = 0.85
MASTERS = 3
KEYS = 10_000
ROWS = {f"{name}, -P {depth}": (name, depth) for depth in (1, 16) for name in ("GET", "SET")}
KEY = "key:{06S}:__rand_int__"  # as `redis-benchmark --cluster` names its keys

Row = tuple[str, int]


@contextmanager
def cluster_of(start: Start, masters: int) -> Iterator[list[Peer]]:
    with ExitStack() as running:
        peers = []
        ports = []
        for _ in range(masters):
            bus = free_port()
            directives = ("--cluster-enabled", "yes", "--cluster-announce-ip", HOST, "--cluster-port", str(bus))
            peers.append(running.enter_context(start("--bind", HOST, *directives)))
            ports.append({"port": peers[-1].port, "bus": bus})
        form(ports, replicas=0)
        until_agreed([f"{HOST}:{peer.port}" for peer in peers])
        yield peers


def measure(peers: list[Peer], row: Row, requests: int) -> dict[str, float]:
    """Return the requests a second, and the CPU time of all `peers` for each request."""
    name, depth = row
    requests = max(requests * (5 if depth > 1 else 1), CLIENTS * depth)
    if len(peers) > 1:
        test = ["--cluster", "-t", name]
    elif name == "SET":
        test = [name, KEY, "xxx"]
    else:
        test = [name, KEY]
    options = ["-c", str(CLIENTS), "-n", str(requests), "-P", str(depth), "-r", str(KEYS), *test]
    rate, cpu_s = with_cpu([peer.child for peer in peers], lambda: redis_benchmark(peers[0].port, *options))
    return {"rate": rate, "cpu_us": 1e6 * cpu_s / requests}


def cost_of_cluster_mode(start: Start, row: Row, requests: int) -> dict[str, float]:
    """Measure a single server and a node that owns all slots.  They take many short turns, as the machine's speed drifts."""
    with start("--bind", HOST) as single, cluster_of(start, 1) as node:
        for peers in ([single], node):
            measure(peers, ("SET", 16), KEYS)
        turns = [[measure(peers, row, requests // TURNS)["cpu_us"] for peers in ([single], node)] for _ in range(TURNS)]
    single_us, node_us = map(sum, zip(*turns, strict=True))
    return {"without_us": single_us / TURNS, "with_us": node_us / TURNS}


def run(rounds: int, requests: int, note: Note) -> list[str]:
    """Measure both servers, and return the report."""
    costs = collect(rounds, ROWS, SERVERS, partial(cost_of_cluster_mode, requests=requests), note)
    with ExitStack() as running:
        clusters = {name: running.enter_context(cluster_of(start, MASTERS)) for name, start in SERVERS.items()}
        for peers in clusters.values():
            measure(peers, ("SET", 16), KEYS)
        rates = collect(rounds, ROWS, clusters, partial(measure, requests=requests), note)
    kept = {title: kept_line(measured, KEPT_MIN) for title, measured in costs.items()}
    beside = {
        title: compared(measured, "rate", REAL) | {f"{name} µs": us for name, us in medians(measured, "cpu_us").items()}
        for title, measured in rates.items()
    }
    out = heading(f"Medians of {rounds} interleaved rounds of redis-benchmark with {CLIENTS} clients.")
    out += table(
        "One server's CPU time without cluster mode and with it, and the share of its rate that it keeps.", kept
    )
    out += table(
        f"--cluster with {MASTERS} masters: requests a second, and the CPU time of all masters for each.", beside
    )
    return out
