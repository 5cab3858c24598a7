"""The printer of all benchmarks: a heading with the method and the machine, and tables in Markdown.

A line of a table is a dict from the title of a column to a cell.  So the parts of a line are joined with `|`:

    table("Requests a second.", {"GET": compared(measured, "rates", "redis-server") | judged(measured, aim)})
"""

import textwrap
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import groupby
from typing import Any

from bench.machine import facts
from bench.runner import Samples

MINI = "mini"
RATIOS = "A ratio is the quotient of two medians."
WORDS = {"rates": "rate", "cpu": "CPU", "us": "µs", "mb": "MB"}
"""How a report spells the words in the name of a figure, such as `cpu_us`."""

Measured = Mapping[str, Samples]
"""One row's samples, by the name of the server."""
Line = dict[str, str | float | None]


@dataclass(frozen=True)
class Aim:
    """A lower or upper `bound` for one of our figures.  With `against`, it bounds our ratio to that server."""

    figure: str
    bound: float
    at_least: bool = False
    against: str = ""

    def verdict(self, measured: Measured) -> tuple[str, bool] | None:
        """Return the text for the table and whether the aim is reached, or None if a figure is missing."""
        reached = ratio(measured, self.figure, self.against) if self.against else value(measured, MINI, self.figure)
        if reached is None:
            return None
        good = reached >= self.bound if self.at_least else reached <= self.bound
        sign, missed = (">=", "SHORT") if self.at_least else ("<=", "OVER")
        name, *unit = words_for(self.figure)
        unit = ["of", self.against] if self.against else unit
        return " ".join([name, f"{sign}{self.bound:g}", *unit, "ok" if good else missed]), good


def words_for(figure: str) -> list[str]:
    """Return what a report calls a figure, followed by its unit if it has one."""
    return [WORDS.get(word, word) for word in figure.split("_")]


def of_row(figures: Mapping[Any, Samples], names: Iterable[str], *row: object) -> dict[str, Samples]:
    """Return the samples of one row.  A key of `figures` names the row and ends with the name of a server."""
    return {name: figures.get((*row, name), Samples()) for name in names}


def value(measured: Measured, name: str, figure: str) -> float | None:
    """Return the median of one server's figure, or None if it was not measured."""
    return measured[name].median(figure) if name in measured else None


def quotient(dividend: float | None, divisor: float | None) -> float | None:
    """Return the ratio of two medians, or None if one is missing or the divisor is zero.

    A table shows both medians, so a reader can check the ratio.  The median of each round's own ratio would not match them.
    """
    if dividend is None or not divisor:
        return None
    return dividend / divisor


def ratio(measured: Measured, figure: str, other: str) -> float | None:
    """Return our median divided by that of `other`, or None if one is missing."""
    return quotient(value(measured, MINI, figure), value(measured, other, figure))


def medians(measured: Measured, figure: str, label: str = "") -> Line:
    """Return a cell for each server.  The title of its column is the server's name and `label`."""
    return {f"{name} {label}".strip(): samples.median(figure) for name, samples in measured.items()}


def compared(measured: Measured, figure: str, *others: str) -> Line:
    """Return a cell for each server, and one for our ratio to each of `others`."""
    ratios = {other: ratio(measured, figure, other) for other in others}
    return medians(measured, figure) | {f"{MINI} / {other}": each and f"{each:.2f}" for other, each in ratios.items()}


def judged(measured: Measured, *aims: Aim) -> Line:
    """Return the cell that says which aims were reached."""
    return {"aim": ", ".join(verdict[0] for aim in aims if (verdict := aim.verdict(measured))) or None}


def by_figure(title: str, measured: Measured, figures: Iterable[str], aims: Collection[Aim] = ()) -> dict[str, Line]:
    """Return a line for each figure of one row, with the aims for that figure."""
    return {
        f"{title}: {' in '.join(words_for(figure))}": medians(measured, figure)
        | judged(measured, *(aim for aim in aims if aim.figure == figure))
        for figure in figures
    }


def by_server(measured: Measured) -> dict[str, Line]:
    """Return a line for each server of one row, with a column for each figure."""
    return {name: {figure: each.median(figure) for figure in vars(each)} for name, each in measured.items()}


def listed(figures: Mapping[tuple[str, str], Samples]) -> list[dict[str, Any]]:
    """Return all samples in a form for JSON.  A key of `figures` names the row and the server."""
    return [{"row": row, "server": name, **vars(each)} for (row, name), each in figures.items()]


def paragraph(text: str) -> list[str]:
    """Return an empty line, and `text` in lines of moderate length."""
    return ["", *textwrap.wrap(text, 120, break_on_hyphens=False)]


def heading(method: str, absent: Mapping[str, str] | None = None, faults: Iterable[str] = ()) -> list[str]:
    """Return the beginning of a report: the method, the machine, the absent servers and the faults."""
    machine = facts()
    build = "optimised" if machine["optimised"] else "not optimised"
    text = f"{method} Machine: {machine['cpu']}, {machine['cores']} cores, Python {machine['python']} ({build} build)."
    out = paragraph(text)[1:]
    out += [f"- {name} did not take part: {reason}" for name, reason in (absent or {}).items()]
    return out + [f"- FAULT: {fault}" for fault in faults]


def cell(content: str | float | None) -> str:
    """Return the text of a cell.  A fraction gets three significant digits, and a gap gets a dash."""
    if content is None or isinstance(content, str):
        return content or "-"
    if isinstance(content, int) or content >= 100 or not content:
        decimals = 0
    elif content >= 10:
        decimals = 1
    elif content >= 1:
        decimals = 2
    else:
        decimals = 3
    return f"{content:,.{decimals}f}"


def table(caption: str, lines: Mapping[str, Line]) -> list[str]:
    """Return a caption and a table, without the lines and columns that are empty.  An empty table is left out."""
    columns = list(dict.fromkeys(column for line in lines.values() for column in line))
    columns = [column for column in columns if any(line.get(column) is not None for line in lines.values())]
    body = [
        [title, *(cell(line.get(column)) for column in columns)]
        for title, line in lines.items()
        if any(content is not None for content in line.values())
    ]
    return [*paragraph(caption), "", *aligned(["", *columns], *body)] if body else []


def aligned(head: list[str], *body: list[str]) -> list[str]:
    """Return the lines of a table in Markdown.  The first column is aligned to the left, and the others to the right."""
    first, *widths = (max(3, *map(len, column)) for column in zip(head, *body, strict=True))
    rule = ["-" * first, *(":".rjust(width, "-") for width in widths)]
    padded = (
        [title.ljust(first), *map(str.rjust, cells, widths, strict=False)] for title, *cells in (head, rule, *body)
    )
    return [f"| {' | '.join(cells)} |" for cells in padded]


def without_aims(report: Iterable[str]) -> list[str]:
    """Return a report as it is published: without the column of our aims."""
    out: list[str] = []
    for is_table, lines in groupby(report, lambda line: line.startswith("| ")):
        if not is_table:
            out += lines
            continue
        head, _, *body = ([text.strip() for text in line[2:-2].split(" | ")] for line in lines)
        out += aligned(
            *([text for title, text in zip(head, row, strict=True) if title != "aim"] for row in (head, *body))
        )
    return out
