"""`mini bench ratelimit --settings`: what it costs each library to count in Redis, and not in its own process.

The caller blocks.  The limit is so high that no hit is denied, so both stores do the same work.
"""

from bench.printer import RATIOS, Line, heading, table
from bench.ratelimit.rows import IN_PROCESS, OVER_REDIS_SYNC, Size, measure
from bench.runner import Note, collect
from bench.with_and_without import cost_lines
from serving.installing import install_command
from tooling.processes.redis import redis_server

ALGORITHMS = ("fixed_window", "sliding_window_counter")
"""The algorithms that all three libraries have in both stores."""
STORES = {"in the process": IN_PROCESS, "in Redis": OVER_REDIS_SYNC}
NEVER_REACHED = (1_000_000, 1)
"""The limit as (hits, seconds)."""


def _lines(algorithm: str, url: str, size: Size, note: Note) -> dict[str, Line]:
    """Measure one algorithm in each installed library and each store."""
    rows = {
        store: {each.library: each for each in contestants if each.algorithm == algorithm}
        for store, contestants in STORES.items()
    }
    libraries = {each.library: each.library for each in IN_PROCESS if each.algorithm == algorithm and each.there}
    job = {"redis": url, "hits": size.redis_hits, "limit": NEVER_REACHED}
    found = collect(size.rounds, rows, libraries, lambda name, row: measure("in_turn", row[name], **job), note)
    return cost_lines(found, "cpu_us", "CPU µs")


def run(size: Size, note: Note) -> list[str]:
    """Measure, and return the report.  Raises PeerMissing, ChildError, and RuntimeError if a library fails."""
    missing = [each.library for each in IN_PROCESS if each.algorithm in ALGORITHMS and not each.there]
    absent = {library: f"not installed: {install_command(library)}" for library in missing}
    out = heading(f"Medians of {size.rounds} interleaved rounds of {size.redis_hits:,} hits. {RATIOS}", absent)
    with redis_server("--appendonly", "no") as server:
        for algorithm in ALGORITHMS:
            lines = _lines(algorithm, f"redis://127.0.0.1:{server.port}", size, note)
            out += table(f"The caller's CPU time for a decision by {algorithm}, without Redis and with it.", lines)
    return out
