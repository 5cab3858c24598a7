"""The timeline of a chaos test: each fault, and what the system did about it, with the seconds since the test began.

      4.1 s  kill -9 kafka-1, the leader of partition 0        `fault`
      6.9 s    kafka-2 leads partition 0                       `reaction`
      9.0 s  kafka-1 is started again                          `repair`

These functions tell nothing outside a chaos test.  So a scenario may call them without changing the trace of its simulation.

Next: violations.py quotes the faults when it tells a failure.
"""

import asyncio
import time
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from itertools import count
from typing import NamedTuple, Self

_current: ContextVar[Timeline | None] = ContextVar("timeline", default=None)


class LoopFromZero(asyncio.SelectorEventLoop):
    """An event loop whose clock starts at 0.  So the times that clients and checkers note are those of the timeline."""

    def __init__(self) -> None:
        self._began = time.monotonic()
        super().__init__()

    def time(self) -> float:
        return time.monotonic() - self._began


class Moment(NamedTuple):
    """One line of a timeline.  `at` is a time of the event loop."""

    at: float
    text: str

    def __str__(self) -> str:
        return f"{self.at:5.1f} s  {self.text}"


class Timeline:
    """Passes the lines of its `with` block on to `note`, and remembers the faults and repairs of each round."""

    def __init__(self, note: Callable[[str], None], now: Callable[[], float]) -> None:
        self.note = note
        self.now = now
        self.faults_by_round: list[list[Moment]] = [[]]

    def __enter__(self) -> Self:
        self._token = _current.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        _current.reset(self._token)


def step(text: str) -> None:
    """Tell something that the test does and that is no fault, such as a check."""
    if timeline := _current.get():
        timeline.note(str(Moment(timeline.now(), text)))


def fault(text: str) -> None:
    """Tell a fault.  The text names the node as the lab does, and gives its role."""
    if timeline := _current.get():
        moment = Moment(timeline.now(), text)
        timeline.faults_by_round[-1].append(moment)
        timeline.note(str(moment))


def repair(text: str) -> None:
    """Tell the end of a fault.  It is remembered with that fault."""
    timeline = _current.get()
    if timeline and timeline.faults_by_round[-1]:
        fault(text)
    else:
        step(text)


def reaction(text: str) -> None:
    """Tell what the system was seen to do about a fault or its end."""
    step(f"  {text}")


def present(text: str) -> list[Moment]:
    """Return the present moment with this text, without telling it.  Where no clock runs, the list is empty."""
    if timeline := _current.get():
        return [Moment(timeline.now(), text)]
    try:
        return [Moment(asyncio.get_running_loop().time(), text)]
    except RuntimeError:
        return []


def rounds_of(default: int, rounds: int | None = None, seconds: float | None = None) -> Iterator[int]:
    """Yield the number of each round, from 0.  Each round is a paragraph of the timeline.

    There are at most `rounds`, and none begins later than `seconds` after the first.  With neither, there are `default`.
    """
    if rounds is None and seconds is None:
        rounds = default
    now = asyncio.get_running_loop().time
    began = now()
    numbers = count() if rounds is None else range(rounds)
    for number in numbers:
        paragraph()
        yield number
        if seconds is not None and now() - began >= seconds:
            return


def paragraph() -> None:
    """Begin a new paragraph of the timeline."""
    if timeline := _current.get():
        timeline.faults_by_round.append([])
        timeline.note("")
