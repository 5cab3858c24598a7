"""Runs each dimension at n and at 10 n, and prints how its cost has grown."""

from collections.abc import Mapping, Sequence
from importlib import import_module

from bench.printer import Line, heading, table
from bench.runner import Note
from bench.scaling.meter import LINEAR, PROBE_SECONDS, Dimension, Meter
from serving.open_files import allow_many_files

LEAST_CPU_MS, LEAST_MEMORY_MB = 5, 1
"""A smaller figure is mostly noise."""
BUSY_MS_MAX = 100
METHOD = (
    "Each job runs once at n and once at 10 n, on a new server. CPU is the server's time, and MB is the rise of its memory."
    f" A growth is unknown (?) if it starts below {LEAST_CPU_MS} ms or {LEAST_MEMORY_MB} MB."
    f" Another client sends a request every {1000 * PROBE_SECONDS:g} ms, so it can miss that much of a stall."
    " Wait is its longest wait at 10 n. Busy counts only the server's CPU time during a wait."
)


def dimensions_of(server: str) -> Sequence[Dimension]:
    return list(import_module(f"bench.scaling.{server}").DIMENSIONS)


def growth(small: float, large: float, least: float) -> float | str:
    return large / small if small >= least else "?"


def line(dimension: Dimension, small: Meter, large: Meter) -> Line:
    """Return the cells of a dimension.  The aim is "ok" only if the growth of the CPU time is known."""
    missed = {
        f"CPU OVER {dimension.bound:g}x": large.cpu_ms > dimension.bound * max(small.cpu_ms, LEAST_CPU_MS),
        f"MB OVER {LINEAR}x": large.memory_mb > LINEAR * max(small.memory_mb, LEAST_MEMORY_MB),
        f"busy OVER {BUSY_MS_MAX} ms": (large.busy_ms or 0) > BUSY_MS_MAX,
        "too small to measure": small.cpu_ms < LEAST_CPU_MS,
    }
    return {
        "n": dimension.n,
        "CPU ms at n": small.cpu_ms,
        "at 10 n": large.cpu_ms,
        "CPU growth": growth(small.cpu_ms, large.cpu_ms, LEAST_CPU_MS),
        "MB at 10 n": large.memory_mb,
        "MB growth": growth(small.memory_mb, large.memory_mb, LEAST_MEMORY_MB),
        "wait ms": large.wait_ms,
        "busy ms": large.busy_ms,
        "aim": ", ".join(text for text, is_missed in missed.items() if is_missed) or "ok",
    }


def run(chosen: Mapping[str, Sequence[Dimension]], note: Note) -> tuple[list[str], list[str]]:
    """Measure the dimensions of each server.  Return the report, and the faults of the jobs that have failed."""
    allow_many_files()
    tables = []
    faults = []
    for server, dimensions in chosen.items():
        lines: dict[str, Line] = {}
        for number, dimension in enumerate(dimensions, 1):
            note(f"{server} {number}/{len(dimensions)}: {dimension.key}")
            small = Meter()
            large = Meter()
            try:
                dimension.run(dimension.n, small)
                dimension.run(10 * dimension.n, large)
            except Exception as error:  # each client library has its own errors, and the other rows are still wanted
                faults.append(f"{server} {dimension.key}: {type(error).__name__}: {error}")
                note(f"  FAULT: {error}")
            else:
                note(f"  CPU: {small.cpu_ms:,.0f} ms at n, and {large.cpu_ms:,.0f} ms at 10 n")
                lines[f"{dimension.key}: {dimension.text}"] = line(dimension, small, large)
        tables += table(f"The dimensions of {server}.", lines)
    return heading(METHOD, faults=faults) + tables, faults
