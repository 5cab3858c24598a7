"""What `mini bench rabbit` prints: a table in Markdown, medians side by side, with ratios and aims."""

from __future__ import annotations

import os
import platform
from dataclasses import asdict
from typing import Any

from lab.bench.rabbit.rows import FLOOR, OURS, REAL, ROWS, Results, Row

NAMES = (REAL.name, OURS.name, FLOOR.name)
START_MS_MAX, MEMORY_MB_MAX = 500.0, 50.0


def lines(results: Results) -> list[str]:
    """Return the whole report."""
    size = results.size
    out = [
        f"{platform.processor() or platform.machine()}, {os.cpu_count()} cores, Python {platform.python_version()}; "
        f"medians of {size.rounds} rounds of {size.seconds:g} s a row, after one that is not counted",
        *(f"{name} did not take part: {reason}" for name, reason in results.absent.items()),
        *(f"FAULT: {fault}" for fault in results.faults),
        "",
        f"| messages a second | {' | '.join(NAMES)} | mini / RabbitMQ | aim | CPU, µs each: {', '.join(NAMES)} |",
        "| --- | ---: | ---: | ---: | ---: | ---: | ---: |",
    ]
    for row in ROWS:
        if row.kind not in ("latency", "start", "restart") and measured(results, row):
            out.append(rate_line(results, row))
    out += ["", f"| | {' | '.join(NAMES)} | aim |", "| --- | ---: | ---: | ---: | --- |"]
    for row in ROWS:
        if row.kind in ("latency", "start", "restart") and measured(results, row):
            out += other_lines(results, row)
    return out


def measured(results: Results, row: Row) -> bool:
    return any((row.key, name) in results.figures for name in NAMES)


def value(results: Results, row: Row, name: str, figure: str) -> float | None:
    """Return the median of one broker's figure, or None if it was not measured."""
    figures = results.figures.get((row.key, name))
    return figures.median(figure) if figures else None


def rate_line(results: Results, row: Row) -> str:
    rates = [value(results, row, name, "rates") for name in NAMES]
    cpu = [value(results, row, name, "cpu_us") for name in NAMES]
    ratio = rates[1] / rates[0] if rates[0] and rates[1] else None
    verdict = f"{row.aim:g}" + ("" if ratio is None else " ok" if ratio >= row.aim else " SHORT")
    cells = [*(f"{rate:,.0f}" if rate else "–" for rate in rates), f"{ratio:.2f}" if ratio else "–", verdict]
    return f"| {row.text} | {' | '.join(cells)} | {', '.join(f'{each:.1f}' if each else '–' for each in cpu)} |"


def other_lines(results: Results, row: Row) -> list[str]:
    """Return the lines for times and memory.  The aim for latency is RabbitMQ's own figure."""
    if row.kind == "latency":
        theirs = value(results, row, REAL.name, "p50_ms")
        return [
            other_line(results, row, row.text, "p50_ms", "ms", theirs),
            other_line(results, row, "p99 of the same", "p99_ms", "ms", None),
        ]
    if row.kind == "restart":
        text = f"{row.text}, {results.size.restarted:,} messages"
        return [
            other_line(results, row, text, "start_ms", "ms", 3000.0 * results.size.restarted / 1_000_000 + START_MS_MAX)
        ]
    return [
        other_line(results, row, "start", "start_ms", "ms", START_MS_MAX),
        other_line(results, row, "idle memory", "memory_mb", "MB", MEMORY_MB_MAX),
    ]


def other_line(results: Results, row: Row, text: str, figure: str, unit: str, most: float | None) -> str:
    found = [value(results, row, name, figure) for name in NAMES]
    verdict = "" if most is None else f"{most:.3g} {unit} at most"
    if most is not None and found[1] is not None:
        verdict += " ok" if found[1] <= most else " OVER"
    return f"| {text} | {' | '.join(f'{each:.3g} {unit}' if each else '–' for each in found)} | {verdict} |"


def as_json(results: Results) -> dict[str, Any]:
    """Return every figure of every round, to be saved as JSON."""
    return {
        "size": asdict(results.size),
        "absent": results.absent,
        "faults": results.faults,
        "figures": [{"row": row, "server": name, **asdict(each)} for (row, name), each in results.figures.items()],
        "warm-up": [{"row": row, "server": name, **asdict(each)} for (row, name), each in results.warm_up.items()],
    }
