"""Released names of `lab.benchmarks.rabbit` and `lab.benchmarks.rabbit_tables`."""

from contextlib import AbstractContextManager

from lab.bench import printer
from lab.bench.rabbit.rows import NAMES, Contestant, Results, Row, lines
from lab.bench.runner import may_be_absent


def absence_noted(results: Results, contestant: Contestant) -> AbstractContextManager[None]:
    return may_be_absent(contestant.name, results.absent)


def measured(results: Results, row: Row) -> bool:
    return any((row.key, name) in results.figures for name in NAMES)


def value(results: Results, row: Row, name: str, figure: str) -> float | None:
    return printer.of_row(results.figures, [name], row.key)[name].median(figure)


def other_lines(results: Results, row: Row) -> list[str]:
    alone = Results(results.size, {key: each for key, each in results.figures.items() if key[0] == row.key})
    return [line for line in lines(alone) if line.startswith("|")][2:]


def rate_line(results: Results, row: Row) -> str:
    return "".join(other_lines(results, row))


def other_line(results: Results, row: Row, text: str, figure: str, unit: str, most: float | None) -> str:
    found = printer.of_row(results.figures, NAMES, row.key)
    aims = [] if most is None else [printer.Aim(figure, most)]
    line = printer.medians(found, figure) | printer.judged(found, *aims)
    return "".join(printer.table("", {f"{text}, in {unit}": line})[-1:])
