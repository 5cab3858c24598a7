"""The report of `mini bench redis-commands`.

A cell's *speed* is redis-server's CPU time divided by ours: 1 is equally fast, and 0.1 takes ten times as long.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Sequence
from functools import partial
from statistics import geometric_mean
from typing import Any

from bench.machine import facts
from bench.printer import MINI, Aim, Line, heading, judged, paragraph, table
from bench.redis.commands.cells import FAMILIES, Cell
from bench.redis.commands.sweep import CHEAPEST, OTHER, Results
from bench.redis.replication import REAL
from bench.runner import Samples

WORST = 3  # cells in each table of the worst
BOUNDS = (0.05, 0.1, 0.25, 0.5, 1)  # of the distribution
DAILY_AIM = Aim("rates", 0.25, at_least=True, against=REAL)
AIM = Aim("rates", 0.1, at_least=True, against=REAL)


def speed(results: Results, cell: Cell, other: str = REAL) -> float:
    """Return the CPU time of `other` divided by ours."""
    return results.cpu_us[cell][other] / results.cpu_us[cell][MINI]


def speeds(results: Results, cells: Sequence[Cell]) -> Line:
    """Return the geometric mean of the cells' speeds, and the same beside the other mini if that took part."""
    titles = {REAL: "speed", OTHER: f"speed beside {OTHER}"}
    return {
        title: geometric_mean(speed(results, cell, other) for cell in cells)
        for other, title in titles.items()
        if other in results.cpu_us[cells[0]]
    }


def means(results: Results) -> list[str]:
    """Return the table of the geometric means and of the distribution, for all cells and for each family."""
    cells = list(results.cpu_us)
    groups = {"all": cells, "daily": [cell for cell in cells if cell.is_daily]}
    groups |= {family: [cell for cell in cells if cell.family == family] for family in FAMILIES}
    ranges = [f"below {BOUNDS[0]}", *(f"from {bound}" for bound in BOUNDS)]
    found: dict[str, Line] = {}
    for title, group in groups.items():
        if group:
            counts = Counter(bisect_right(BOUNDS, speed(results, cell)) for cell in group)
            found[title] = {"cells": len(group), **speeds(results, group)}
            found[title] |= {column: counts[index] for index, column in enumerate(ranges)}
    return table("The geometric mean of the speeds, and how many cells have which speed.", found)


def line_of(results: Results, cell: Cell) -> Line:
    cpu_us = results.cpu_us[cell]
    line: Line = {f"{name} µs": each for name, each in cpu_us.items()}
    line |= speeds(results, [cell])
    if cell.is_exception:
        return line | {"kind": "exception"}
    rates = {name: Samples(rates=[1e6 / each]) for name, each in cpu_us.items()}
    if cell.is_daily:
        return line | {"kind": "daily"} | judged(rates, DAILY_AIM)
    return line | {"kind": None} | judged(rates, AIM)


def cell_table(results: Results, caption: str, cells: Iterable[Cell]) -> list[str]:
    return table(caption, {cell.name: line_of(results, cell) for cell in cells})


def worst_cells(results: Results) -> list[str]:
    """Return the tables of the slowest cells.  Each cell is in at most one table of those beside redis-server."""
    ranked = sorted(results.cpu_us, key=partial(speed, results))
    groups = {
        "The worst daily cells.": [cell for cell in ranked if cell.is_daily],
        "The worst other cells.": [cell for cell in ranked if not cell.is_daily and not cell.is_exception],
        "The worst exceptions.": [cell for cell in ranked if cell.is_exception],
    }
    if ranked and OTHER in results.cpu_us[ranked[0]]:
        groups[f"The worst cells beside the {OTHER}."] = sorted(ranked, key=partial(speed, results, other=OTHER))
    return [line for caption, cells in groups.items() for line in cell_table(results, caption, cells[:WORST])]


def lines(results: Results, all_cells: bool = False) -> list[str]:
    """Return the report, with the worst cells or with all of them."""
    sizes = [
        f"A {name} value has {size.elements:,} elements or {size.text_bytes:,} bytes."
        for name, size in results.sizes.items()
    ]
    method = (
        f"CPU time for one request, in the cheapest {min(CHEAPEST, results.rounds)} of {results.rounds} interleaved rounds."
        f" The speed is the time of {REAL} {results.version} divided by ours. {' '.join(sizes)} Seed: {results.seed}."
    )
    out = heading(method, faults=results.faults)
    if results.lacking:
        lacking = set()
        for cell in results.lacking:
            lacking |= {f"some options of {name}" if cell.row.since else name for name in cell.commands}
        commands = ", ".join(sorted(lacking))
        out += paragraph(f"{len(results.lacking)} cells are left out, because this {REAL} lacks {commands}.")
    out += means(results)
    return out + (cell_table(results, "All cells.", results.cpu_us) if all_cells else worst_cells(results))


def as_json(results: Results) -> dict[str, Any]:
    """Return the figures of every cell, to be saved as JSON."""
    cells = {
        cell.name: {"family": cell.family, "daily": cell.is_daily, "exception": cell.is_exception, "cpu_us": cpu_us}
        for cell, cpu_us in results.cpu_us.items()
    }
    sizes = {name: size._asdict() for name, size in results.sizes.items()}
    run = {"rounds": results.rounds, "seed": results.seed, "sizes": sizes, "redis_version": results.version}
    return facts() | run | {"faults": results.faults, "cells": cells}
