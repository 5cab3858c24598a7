"""What TLS costs a broker: the method and the report of `mini bench kafka --tls` and `mini bench rabbit --tls`.

Each broker has a plain listener and one with TLS, so the same process serves both loads.  The load is a client in Python,
which limits the rate.  So the figure is the broker's CPU time, and not the rate.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from bench.machine import facts
from bench.printer import RATIOS, Line, heading, listed, quotient, table
from bench.runner import Note, Samples, turns


@dataclass
class Results:
    """The figures of a run, and the brokers and rows that did not take part."""

    method: str = ""
    figures: dict[tuple[str, str], Samples] = field(default_factory=dict)  # the title of a row, a broker
    absent: dict[str, str] = field(default_factory=dict)


def measure_in_turns[Row, Server](
    rounds: int,
    rows: Mapping[str, Row],
    brokers: Mapping[str, Server],
    cpu_us: Callable[[Server, Row, bool], float],
    note: Note,
) -> dict[tuple[str, str], Samples]:
    """Call `cpu_us` for each row and broker, without TLS and with it.  Return the figures by title and broker."""
    figures = {(title, name): Samples() for title in rows for name in brokers}
    listeners = [(name, has_tls) for name in brokers for has_tls in (False, True)]
    titles = {title: title for title in rows}
    for number, title, (name, has_tls) in turns(rounds, titles, listeners, note, warm_up=True):
        spent_us = cpu_us(brokers[name], rows[title], has_tls)
        if number:
            figures[title, name].add(**{"tls_us" if has_tls else "plain_us": spent_us})
    return figures


def lines(results: Results) -> list[str]:
    """Return the whole report."""
    rows: dict[str, Line] = {}
    for (title, name), samples in results.figures.items():
        multiple = quotient(samples.median("tls_us"), samples.median("plain_us"))
        line = rows.setdefault(title, {})
        line[f"{name} plain"] = samples.median("plain_us")
        line[f"{name} TLS"] = samples.median("tls_us")
        line[f"{name} TLS / plain"] = multiple and f"{multiple:.2f}"
    caption = f"The broker's CPU µs for a message, without TLS and with it. {RATIOS}"
    return [*heading(results.method, results.absent), *table(caption, rows)]


def as_json(results: Results) -> dict[str, Any]:
    """Return every figure of every round, to be saved as JSON."""
    return facts() | {"absent": results.absent, "figures": listed(results.figures)}
