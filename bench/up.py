"""`mini bench up`: what a whole lab costs, with relays and without.

The lab is measured from the outside, as a user meets it.  CPU and memory are those of `mini up` and all its descendants.
Memory is the proportional set size (PSS), which divides each shared page among the processes that use it.
"""

import json
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from math import inf
from pathlib import Path

import uvloop

from bench.kv.load import Load
from bench.machine import family_of, memory_mb, with_cpu
from bench.printer import heading, medians, table
from bench.runner import Note, collect
from mini_infra.fast_settings import FAST_SETTINGS, variable_of
from mini_infra.servers import TABLE
from tooling.processes.child import Child, environment, our_program

WAYS = {"with relays": (), "--no-relays": ("--no-relays",)}
REST_S = 2.0
KAFKA_MB = 50
FAST = {variable_of(server, name): value for server, fast in FAST_SETTINGS.items() for name, value in fast.items()}
"""The variables that keep the stores from waiting for the disk.  That wait would hide what the relays cost."""


def mini(data: Path, *words: str, lines: bytes = b"") -> bytes:
    """Run a command beside the lab in `data`, and return its output.  Raises CalledProcessError."""
    command = our_program("cli.main", *words)
    variables = environment() | {"MINI_DATA": str(data)}
    return subprocess.run(command, input=lines, env=variables, capture_output=True, check=True).stdout


@contextmanager
def timed(figures: dict[str, float], name: str) -> Iterator[None]:
    since = time.perf_counter()
    yield
    figures[name] = time.perf_counter() - since


@contextmanager
def lab(data: Path, flags: Sequence[str], figures: dict[str, float], kind: str) -> Iterator[Child]:
    """Run `mini up` for the length of a block, and note how long it takes to start and to stop."""
    ports = [f"--port={row.name}=0" for row in TABLE]
    command = our_program("cli.main", "up", f"--data={data}", *ports, *flags)
    up = Child("mini up", command, data.parent / "up.log", FAST)
    try:
        with timed(figures, f"start on a {kind} folder, s"):
            up.start()
            up.wait_ready(lambda: "Ctrl-C" in up.last_lines(), 120)
        yield up
    finally:
        with timed(figures, "stop, s"):
            up.stop(60)


def under_load(data: Path, up: Child, seconds: float) -> dict[str, float]:
    """Return the figures of the two clusters whose traffic passes the relays."""
    family = family_of(up)
    ports = [row["other_ports"]["resp"] for row in json.loads(mini(data, "ps", "--json")) if row["server"] == "kv"]
    alone = Load(ports, 1)
    crowd = Load(ports, 50)
    uvloop.run(alone.flat_out(seconds))
    _, kv_s = with_cpu(family, lambda: uvloop.run(crowd.flat_out(seconds)))
    done = len(crowd.latencies) - crowd.latencies.count(inf)
    mini(data, "kafka", "topics", "create", "bench", "--partitions=3")
    records = (b"x" * 9999 + b"\n") * 100 * KAFKA_MB
    _, kafka_s = with_cpu(family, lambda: mini(data, "kafka", "produce", "bench", lines=records))
    return {
        "kv, one client: ms a request": 1000 * statistics.median(alone.latencies),
        "kv, 50 clients: requests a second": done / seconds,
        "kv, 50 clients: CPU µs a request": 1e6 * kv_s / max(done, 1),
        "Kafka, three replicas: CPU ms a MB": 1000 * kafka_s / KAFKA_MB,
    }


def measure(flags: Sequence[str], seconds: float) -> dict[str, float]:
    """Return all figures of one lab."""
    figures: dict[str, float] = {}
    with tempfile.TemporaryDirectory(prefix="mini-up-") as folder:
        data = Path(folder) / "data"
        with lab(data, flags, figures, "new") as up:
            time.sleep(REST_S)
            figures["idle, cores"] = with_cpu(family_of(up), lambda: time.sleep(2 * seconds))[1] / (2 * seconds)
            figures["idle, MB of PSS"] = sum(memory_mb(each, "Pss") for each in family_of(up))
            figures |= under_load(data, up, seconds)
        with lab(data, flags, figures, "used"):
            return figures


def run(rounds: int, seconds: float, note: Note = lambda _: None) -> Iterator[str]:
    """Measure, and yield the lines of the report.  Raises ChildError."""
    [measured] = collect(rounds, {"mini up": seconds}, WAYS, measure, note).values()
    yield from heading(f"Medians of {rounds} interleaved rounds.")
    figures = vars(measured["with relays"])
    yield from table("`mini up` with the fast settings.", {figure: medians(measured, figure) for figure in figures})
