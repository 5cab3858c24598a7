"""The time as an argument: no server code reads the machine's clock by itself.

A server gets a `Clock` and passes it on.  The simulator's clock reads virtual time, and a test advances its clock by
hand.  A clock has four methods:

    now_ms         wall clock, ms since 1970, as in EXPIREAT.  It may jump; never order events by it.
    now_us         the wall clock in microseconds.  TIME returns it, and scripts build unique names from it.
    monotonic_us   microseconds since some start: durations, deadlines.
    spent_us       CPU microseconds of this process: for work that adapts to its own cost.  0 in simulation, where
                   computing takes no time, so such work is bounded by a count as well.
"""

import time
from typing import Protocol


class Clock(Protocol):
    """What a server may know of the time."""

    def now_ms(self) -> int: ...
    def now_us(self) -> int: ...
    def monotonic_us(self) -> int: ...
    def spent_us(self) -> int: ...


class SystemClock:
    """The machine's own clocks."""

    def now_ms(self) -> int:
        return time.time_ns() // 1_000_000

    def now_us(self) -> int:
        return time.time_ns() // 1000

    def monotonic_us(self) -> int:
        return time.monotonic_ns() // 1000

    def spent_us(self) -> int:
        return time.process_time_ns() // 1000


def steady_ms() -> int:
    """Return milliseconds since 1970 that never go back: the wall clock at import, plus the monotonic time since then."""
    return (STARTED + time.monotonic_ns()) // 1_000_000


STARTED = time.time_ns() - time.monotonic_ns()
