"""Plays one trace to every algorithm, and finds the most requests that each admitted within one period."""

from collections.abc import Sequence
from typing import NamedTuple

from ratelimit.algorithms import algorithm
from ratelimit.limit import VARIANTS, Limit

NAMES = {
    "fixed_window": "fixed window",
    "sliding_window_log": "sliding log",
    "sliding_window_counter": "sliding counter",
    "token_bucket": "token bucket",
    "leaking_bucket": "leaking bucket",
    "leaking_queue": "leaking queue",
    "gcra": "GCRA",
}
"""The algorithms in textbook order: each fixes a fault of the one before.  The queue is a leaking bucket whose admitted
requests wait for their turn.  They are drawn at the time when they leave.
"""


class Played(NamedTuple):
    """What one algorithm did.

    admitted, denied   times in ms
    most               the most requests admitted within one period; that period begins at `most_from_ms`
    """

    name: str
    admitted: list[int]
    denied: list[int]
    most: int
    most_from_ms: int


def play(trace: Sequence[int], limit: Limit, algorithms: Sequence[str] = tuple(NAMES)) -> list[Played]:
    """Play `trace` to each algorithm.  The burst of `limit` applies only to algorithms that have one."""
    return [play_one(trace, limit, name) for name in algorithms]


def play_one(trace: Sequence[int], limit: Limit, name: str) -> Played:
    """Play `trace` to the algorithm `name`."""
    queue = name == "leaking_queue"
    row = "leaking_bucket" if queue else name
    burst = limit.burst if "burst" in VARIANTS[row] else None
    one = algorithm(Limit(limit.rate, limit.per_ms, burst, row, queue=queue))
    admitted: list[int] = []
    denied: list[int] = []
    state = None
    for time_ms in trace:
        state, decision = one.take(state, time_ms)
        if decision.allowed:
            admitted.append(time_ms + decision.delay_ms)
        else:
            denied.append(time_ms)
    return Played(NAMES[name], admitted, denied, *most_within(admitted, limit.per_ms))


def most_within(times: Sequence[int], period_ms: int) -> tuple[int, int]:
    """Return the largest number of the sorted `times` in one half-open period, and the start of the first such period."""
    most = 0
    begin = 0
    first = 0
    for last, time_ms in enumerate(times):
        while time_ms - times[first] >= period_ms:
            first += 1
        if last - first + 1 > most:
            most = last - first + 1
            begin = times[first]
    return most, begin
