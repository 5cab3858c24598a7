"""The lines in which the callers of `acquire` wait: first come, first served.

Without a line, all waiters for a key would sleep until the next token and wake together.  One would win by chance, and all
would have asked the store (a *thundering herd*).  In a line, only a waiter that has its *turn* asks.  It keeps the turn until
it leaves.

The first waiter always has its turn.  If it were the only one, a key would get at most one admission for each round trip to
the store.  So those behind it get their turn too, as long as the costs of all turns fit into the larger of two amounts:

    what the store has last called remaining        these hits would pass now
    what the limit admits during ROUND_TRIPS        these hits must be on their way, or the rate would drop

A line never waits itself.  It calls a function when a waiter gets its turn, and so it serves both threads and tasks.
"""

import os
import threading
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from .decision import Decision
from .limit import Limit

ROUND_TRIPS = 8
"""Hits reach the store at uneven times, and a small bucket cannot save a token that nobody asks for.  With a burst of 1, half
as many round trips lose about 5 % of the rate."""


@dataclass(eq=False, slots=True)
class Waiter:
    """One call of `acquire`.  `on_turn` wakes it, and must not block."""

    cost: int
    on_turn: Callable[[], None]


class Line:
    """The waiters for one key of one limiter.  `round_trip_s` is how long its latest hit in a line has taken."""

    def __init__(self, limit: Limit, round_trip_s: float) -> None:
        self._hits_per_s = 1000 * limit.rate / limit.per_ms
        self._remaining = 0
        self._round_trip_s = round_trip_s
        self._with_turn: set[Waiter] = set()
        self._cost_of_turns = 0
        self._behind: OrderedDict[Waiter, None] = OrderedDict()  # a queue that a waiter can also leave in the middle

    def join(self, waiter: Waiter) -> None:
        """Put `waiter` at the end.  The caller holds the lock."""
        self._behind[waiter] = None
        self._give_turns()

    def leave(self, waiter: Waiter) -> None:
        """Remove `waiter`, and pass its turn on.  The caller holds the lock."""
        if waiter in self._with_turn:
            self._with_turn.remove(waiter)
            self._cost_of_turns -= waiter.cost
        else:
            del self._behind[waiter]
        self._give_turns()

    @property
    def is_empty(self) -> bool:
        return not self._with_turn and not self._behind

    def note(self, decision: Decision, round_trip_s: float) -> None:
        """Learn from a reply of the store how many waiters may ask at once."""
        with _lock:
            self._remaining = decision.remaining
            self._round_trip_s = round_trip_s
            self._give_turns()

    def pause_s(self, denial: Decision) -> float:
        """Return how long to sleep after `denial`."""
        retry_after_s = denial.retry_after_ms / 1000
        if retry_after_s <= self._round_trip_s:  # with still shorter pauses, waiters would meet at the same tokens
            return retry_after_s
        return retry_after_s - self._round_trip_s / 2  # so much has passed while the reply was on its way

    def _give_turns(self) -> None:
        """Give the oldest waiters their turns, as far as there is room.  The caller holds the lock."""
        room = max(self._remaining, self._hits_per_s * self._round_trip_s * ROUND_TRIPS)
        while self._behind:
            oldest = next(iter(self._behind))
            if self._with_turn and self._cost_of_turns + oldest.cost > room:
                return
            del self._behind[oldest]
            self._with_turn.add(oldest)
            self._cost_of_turns += oldest.cost
            oldest.on_turn()


LINES: dict[Hashable, Line] = {}
"""The lines of this process that have waiters.  Each name says whose line it is, and for which key."""

# The lock is reentrant, because the garbage collector may end an abandoned task while this thread holds it.
_lock = threading.RLock()


@contextmanager
def in_line(
    name: Hashable, limit: Limit, round_trip_s: float, cost: int, on_turn: Callable[[], None]
) -> Iterator[Line]:
    """Keep a place in the line `name` until the `with` block ends in any way.  `on_turn` may be called at once."""
    waiter = Waiter(cost, on_turn)
    with _lock:
        if name not in LINES:
            LINES[name] = Line(limit, round_trip_s)
        line = LINES[name]
        line.join(waiter)
    try:
        yield line
    finally:
        with _lock:
            line.leave(waiter)
            if line.is_empty and LINES.get(name) is line:  # after a fork, the name may belong to a new line
                del LINES[name]


def _forget_lines() -> None:
    """Start a forked child without lines.  The threads that waited in them, or held the lock, do not exist in it."""
    global _lock
    _lock = threading.RLock()
    LINES.clear()


if hasattr(os, "register_at_fork"):  # Windows cannot fork
    os.register_at_fork(after_in_child=_forget_lines)
