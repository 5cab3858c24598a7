"""A wall clock that a test moves forward, so that the test need not wait for a time to live.

Only a server that a fixture has started has such a clock.  The fixture puts its `Jumps` into `jumps` before `main` runs
(mini_infra/testing/clock.py).  No setting and no request can do that, and any other server reads the machine's clock.

Data expires by the wall clock, which jumps.  Connections, leases and elections use the monotonic clock, which does not.
"""

from collections.abc import Awaitable, Callable
from typing import NamedTuple, Protocol

from serving.clock import Clock


class CaughtUp(NamedTuple):
    """What a server reports when it has done all that is due.

    due_in_ms  when the next thing is due that may have later effects, or None.  The next jump goes no further
    progress   changes whenever this node may have given work to another node of its cluster
    refusal    why this server cannot follow the clock, or ""
    """

    due_in_ms: int | None = None
    progress: int = 0
    refusal: str = ""


CatchUp = Callable[[], Awaitable[CaughtUp]]


class Jumps(Protocol):
    """The fixture's side of the clock."""

    def ahead_ms(self) -> int:
        """Return the sum of all jumps so far."""

    def follow(self, catch_up: CatchUp) -> None:
        """Call `catch_up` on the running event loop, before the first jump and after each one."""


jumps: list[Jumps] = []
"""Has one item in a fixture's server, and none otherwise."""


class AdvancedClock:
    """A clock whose wall time is ahead of that of `unmoved` by the sum of all jumps."""

    def __init__(self, unmoved: Clock, ahead_ms: Callable[[], int]) -> None:
        self.unmoved = unmoved
        self.ahead_ms = ahead_ms
        self.monotonic_us = unmoved.monotonic_us
        self.spent_us = unmoved.spent_us

    def now_ms(self) -> int:
        return self.unmoved.now_ms() + self.ahead_ms()

    def now_us(self) -> int:
        return self.unmoved.now_us() + 1000 * self.ahead_ms()


def with_jumps(clock: Clock) -> Clock:
    """Return the clock for this process's server.  That is `clock` itself, except in a fixture."""
    return AdvancedClock(clock, jumps[0].ahead_ms) if jumps else clock


def without_jumps(clock: Clock) -> Clock:
    """Return the clock that `with_jumps` was given."""
    return clock.unmoved if isinstance(clock, AdvancedClock) else clock
