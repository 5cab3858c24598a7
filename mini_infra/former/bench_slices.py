"""Released names of `cli.kafka_slices`, which print their results."""

from cli.bench import show
from lab.bench.kafka import slices as present
from lab.bench.printer import table


def report(title: str, slices: list[present.Slice]) -> None:
    show(table(title, {f"no. {number}": vars(each) for number, each in enumerate(slices, 1)}))


class Stage(present.Stage):
    def report(self, title: str, slices: list[present.Slice]) -> None:
        report(title, slices)


def run(wall: bool) -> None:
    show(present.measure(wall))
