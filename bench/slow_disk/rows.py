"""The rows, the aims and the report of `mini bench slow-disk`.

For each delay, all servers are started with tooling/processes/slow_disk.py, and take turns under two loads:

    closed loop   each client sends its next write as soon as the last one is acknowledged; the rate counts
    open loop     writes arrive at random, whatever the replies; their waits count

Clients of the first kind gain if a server postpones an fsync until more of them can share it.  The second load shows what
that costs the others.
"""

from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from statistics import mean

from bench.printer import MINI, RATIOS, Aim, Line, Measured, compared, heading, judged, table
from bench.runner import Note, Samples, collect, may_be_absent
from bench.slow_disk.arrivals import poisson_arrivals
from bench.slow_disk.servers import CONNECTIONS, SERVERS, Writes
from tooling.processes.slow_disk import slow_disk

ORIGINAL = "original"
AIMED_DELAY_MS = 4
ROUNDING = 1.05  # redis-benchmark counts whole milliseconds, so its rate can be a little too high


@dataclass(frozen=True)
class Store:
    """One of our servers.  `aims` has the least ratio to the rate of `original` at AIMED_DELAY_MS, by the clients."""

    name: str
    original: str
    aims: Mapping[int, float]


STORES = (
    Store("miniredis", "redis-server", {1: 0.9, 8: 1.5, 50: 1.1}),
    Store("kvstore", "redis-server", {1: 0.9, 8: 1.5, 50: 1.1}),
    Store("minikafka", "Apache Kafka", {8: 2, 50: 2}),
    Store("minirabbit", "RabbitMQ", {1: 0.9, 8: 1.5, 50: 1.5}),
)


@dataclass(frozen=True)
class ClosedLoop:
    """So many clients write, and each waits for its acknowledgement."""

    clients: int

    @property
    def title(self) -> str:
        return "one client" if self.clients == 1 else f"{self.clients} clients"

    def measure(self, server: Writes, plan: Plan) -> dict[str, float]:
        return {"rates": server.rate(self.clients, plan.value_bytes, plan.seconds)}


@dataclass(frozen=True)
class OpenLoop:
    """Writes arrive at random, on average `rate` in a second.  All servers and rounds get the same times."""

    rate: int

    @property
    def title(self) -> str:
        return f"{self.rate:,} a second"

    def measure(self, server: Writes, plan: Plan) -> dict[str, float]:
        waits = sorted(server.waits_s(poisson_arrivals(self.rate, plan.seconds, plan.seed), plan.value_bytes))
        return {"mean_ms": 1000 * mean(waits), "p99_ms": 1000 * waits[int(0.99 * len(waits))]}


@dataclass(frozen=True)
class Plan:
    """What is measured.  Each row runs for about `seconds` on each server, in each of the rounds."""

    stores: Sequence[Store]
    delays_ms: Sequence[float]
    clients: Sequence[int]
    arrival_rates: Sequence[int]
    value_bytes: int
    rounds: int
    seconds: float
    seed: int

    @property
    def closed_loops(self) -> list[ClosedLoop]:
        return [ClosedLoop(count) for count in self.clients]

    @property
    def open_loops(self) -> list[OpenLoop]:
        return [OpenLoop(rate) for rate in self.arrival_rates]


@dataclass
class Results:
    """The samples by delay, row and server; the versions of the originals; the absent servers; and the faults."""

    found: dict[float, dict[str, dict[str, Samples]]] = field(default_factory=dict)
    versions: dict[str, str] = field(default_factory=dict)
    absent: dict[str, str] = field(default_factory=dict)
    faults: list[str] = field(default_factory=list)

    def pair(self, delay_ms: float, title: str, store: Store) -> Measured:
        """Return the samples of a store and of its original in one row."""
        row = self.found[delay_ms][title]
        return {ORIGINAL: row.get(store.original, Samples()), MINI: row.get(store.name, Samples())}


def run(plan: Plan, note: Note) -> tuple[list[str], list[str]]:
    """Measure the servers.  Return the report, and the faults that it names.  Raises ChildError, PeerMissing."""
    results = Results()
    for delay_ms in plan.delays_ms:
        measure_disk(results, plan, delay_ms, note)
    return report(results, plan), results.faults


def measure_disk(results: Results, plan: Plan, delay_ms: float, note: Note) -> None:
    """Start the servers with this delay, and measure all rows on them."""
    ours = {store.name for store in plan.stores}
    originals = {store.original for store in plan.stores}
    with ExitStack() as running:
        note(f"{disk_name(delay_ms)}: starting the servers")
        servers = {}
        with slow_disk(delay_ms):
            for name, start in SERVERS.items():
                if name in ours:
                    servers[name] = running.enter_context(start())
                elif name in originals:
                    with may_be_absent(name, results.absent):
                        servers[name] = running.enter_context(start())
                        results.versions[name] = servers[name].version()

        # A lone client warms each server up.  If it is too fast, the server has missed the delay, or does not sync.
        for name, server in list(servers.items()):
            wait_ms = 1000 / server.rate(1, plan.value_bytes, plan.seconds)
            if ROUNDING * wait_ms < delay_ms:
                results.faults.append(f"{name} answers a lone client in {wait_ms:.2f} ms, with {disk_name(delay_ms)}")
                del servers[name]

        loads: list[ClosedLoop | OpenLoop] = [*plan.closed_loops, *plan.open_loops]
        rows = {load.title: load for load in loads}
        results.found[delay_ms] = collect(plan.rounds, rows, servers, lambda each, row: row.measure(each, plan), note)


def disk_name(delay_ms: float) -> str:
    """Return what the report calls the disk with this delay."""
    return f"fsyncs delayed by {delay_ms:g} ms" if delay_ms else "the machine's own disk"


def rate_lines(results: Results, plan: Plan, delay_ms: float) -> dict[str, Line]:
    """Return a line for each store and each number of clients."""
    lines = {}
    for store in plan.stores:
        for row in plan.closed_loops:
            measured = results.pair(delay_ms, row.title, store)
            line = compared(measured, "rates", ORIGINAL)
            if delay_ms == AIMED_DELAY_MS and row.clients in store.aims:
                line |= judged(measured, Aim("rates", store.aims[row.clients], at_least=True, against=ORIGINAL))
            lines[f"{store.name}, {row.title}"] = line
    return lines


def wait_lines(results: Results, plan: Plan, delay_ms: float) -> dict[str, Line]:
    """Return a line for the mean wait and one for the 99th percentile, for each store and each rate of arrivals."""
    return {
        f"{store.name}, {row.title}: {label}": compared(results.pair(delay_ms, row.title, store), figure, ORIGINAL)
        for store in plan.stores
        for row in plan.open_loops
        for figure, label in (("mean_ms", "mean"), ("p99_ms", "p99"))
    }


def report(results: Results, plan: Plan) -> list[str]:
    """Return the heading, and two tables for each delay."""
    pairs = ", ".join(f"{store.name} beside {store.original}" for store in plan.stores)
    method = (
        f"Medians of {plan.rounds} interleaved rounds of about {plan.seconds:g} s, with values of {plan.value_bytes:,} "
        f"bytes: {pairs}.{''.join(results.versions.values())} Each server has one node, and syncs a write before it "
        f"acknowledges it. The slow disk is a delay before each fsync, and not a real device. {RATIOS}"
    )
    lines = heading(method, results.absent, results.faults)
    for delay_ms in plan.delays_ms:
        rates = f"With {disk_name(delay_ms)}: writes a second. Each client waits for its acknowledgement."
        waits = (
            f"With {disk_name(delay_ms)}: the wait in ms, if writes arrive at random on {CONNECTIONS} connections "
            f"(seed {plan.seed}). Lower is better."
        )
        lines += table(rates, rate_lines(results, plan, delay_ms))
        lines += table(waits, wait_lines(results, plan, delay_ms))
    return lines
