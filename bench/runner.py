"""The runner of all benchmarks: the servers take turns, for several rounds.

The speed of a shared machine drifts by a fifth within an hour, so a rate alone says little.  Therefore each row is measured
on one server directly after the other, and the order of the servers rotates with each round.  Some benchmarks begin with a
warm-up round that does not count, because a JVM doubles its rate in its first minute.
"""

import statistics
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager

from tooling.processes.child import ChildError
from tooling.processes.peer import PeerMissing

Note = Callable[[str], None]
"""Shows one line about the progress of a run."""


class Samples:
    """What one server did in one row.  Each attribute is a figure, such as `rates`, with a number for each round."""

    def __init__(self, **figures: list[float]) -> None:
        vars(self).update(figures)

    def add(self, **figures: float) -> None:
        """Append the numbers of one round."""
        for name, number in figures.items():
            vars(self).setdefault(name, []).append(number)

    def of(self, name: str) -> list[float]:
        """Return the numbers of the figure `name`."""
        return getattr(self, name, [])

    def median(self, name: str) -> float | None:
        """Return the median of the figure `name`, or None if it was not measured."""
        return statistics.median(self.of(name)) if self.of(name) else None


def turns[Row, Server](
    rounds: int, rows: Mapping[str, Row], servers: Iterable[Server], note: Note, warm_up: bool = False
) -> Iterator[tuple[int, Row, Server]]:
    """Yield the round, the row and the server of each measurement.  The warm-up is round 0.  `rows` has titles as keys."""
    order = deque(servers)
    for number in range(0 if warm_up else 1, rounds + 1):
        for title, row in rows.items():
            note(f"{title}, {f'round {number} of {rounds}' if number else 'warm-up'}")
            yield from ((number, row, server) for server in order)
        order.rotate(-1)


def collect[Row, Server](
    rounds: int,
    rows: Mapping[str, Row],
    servers: Mapping[str, Server],
    measure: Callable[[Server, Row], Mapping[str, float]],
    note: Note,
    warm_up: bool = False,
) -> dict[str, dict[str, Samples]]:
    """Call `measure` for each turn.  Return its figures by the title of the row, and then by the name of the server."""
    found = {title: {name: Samples() for name in servers} for title in rows}
    for number, title, name in turns(rounds, {title: title for title in rows}, servers, note, warm_up):
        figures = measure(servers[name], rows[title])
        if number:
            found[title][name].add(**figures)
    return found


@contextmanager
def may_be_absent(name: str, absent: dict[str, str]) -> Iterator[None]:
    """If the block fails because a server is missing or does not start, keep the reason in `absent` and go on."""
    try:
        yield
    except (ChildError, PeerMissing) as error:
        absent[name] = str(error)
