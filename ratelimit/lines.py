"""The lines in which the callers of `acquire` wait: first come, first served.

Without a line, all waiters for a key would sleep until the next token and wake together.  One would win by chance, and all
would have asked the store (a *thundering herd*).  In a line, only a waiter that has its *turn* asks.  It keeps the turn until
it leaves.

The first waiter always has its turn.  If it were the only one, a key would get at most one admission for each round trip to
the store.  So those behind it get their turn too, as long as the costs of all turns fit into the larger of two amounts:

    what the store has last called remaining        these hits would pass now
    what the limit admits during ROUND_TRIPS        these hits must be on their way, or the rate would drop

Two events make a line stand aside.  If the store fails, all waiters get their turn, so that they learn of it together.
And if a key gets room while its first waiter still sleeps, as after `reset`, a new caller does not wait for that sleeper.

The line saves tokens for its first waiter, but callers outside it, such as other processes, may take each one.  A costly
waiter then *starves*, and all behind it would starve too.  So it lets a cheaper waiter pass before each of its pauses.

A line never waits itself.  It calls a function when a waiter gets its turn, and so it serves both threads and tasks.
"""

import os
import threading
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from math import inf

from .decision import Decision
from .limit import Limit

ROUND_TRIPS = 16
"""Hits reach the store at uneven times, and a small bucket cannot save a token that nobody asks for.  With a burst of 1, half
as many round trips lose up to 4 % of the rate."""
STARVING_DENIALS = 3
STARVING_REFILLS = 5
"""A waiter starves once it has had so many denials, and the limit has refilled its cost so many times without bringing it
closer.  Until then it saves tokens."""
_WAKING_S = 0.01
"""A sleeper that wakes within this time is on time for its token, and must not be overtaken."""


@dataclass(eq=False, slots=True)
class Waiter:
    """One call of `acquire`.  `on_turn` wakes it, and must not block."""

    cost: int
    on_turn: Callable[[], None]
    denials: int = 0
    most_saved: int = -1  # the most tokens that a denial has called remaining
    gained_at: float = inf  # when that number last grew


class Line:
    """The waiters for one key of one limiter.  `round_trip_s` is how long its latest hit in a line has taken."""

    def __init__(self, limit: Limit, round_trip_s: float) -> None:
        self._hits_per_s = 1000 * limit.rate / limit.per_ms
        self._remaining: float = 0
        self._denied_cost = 0  # of the waiter that went to sleep last
        self._wakes_at = -inf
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

    @contextmanager
    def asking(self) -> Iterator[None]:
        """Give all waiters their turn if the block fails.  Otherwise each would wait for its own timeout of the store."""
        try:
            yield
        except Exception:
            with _lock:
                self._remaining = inf
                self._give_turns()
            raise

    def begin_pause(self, waiter: Waiter, denial: Decision, now: float) -> float:
        """Note that `waiter` goes to sleep after `denial`, and return for how many seconds."""
        waiter.denials += 1
        if denial.remaining > waiter.most_saved:
            waiter.most_saved = denial.remaining
            waiter.gained_at = now
        if self._starves(waiter, now):
            self._let_cheaper_pass(waiter, denial)

        pause_s = denial.retry_after_ms / 1000
        if pause_s > self._round_trip_s:  # with still shorter pauses, waiters would meet at the same tokens
            pause_s -= self._round_trip_s / 2  # so much has passed while the reply was on its way
        self._denied_cost = waiter.cost
        self._wakes_at = now + pause_s
        return pause_s

    def oversleeps(self, outlook: Decision, cost: int, now: float) -> bool:
        """Return whether a waiter sleeps on, although the `outlook` for a hit of `cost` shows that its own would pass."""
        return outlook.allowed and cost >= self._denied_cost and now + _WAKING_S < self._wakes_at

    def _starves(self, waiter: Waiter, now: float) -> bool:
        """Return whether callers outside the line keep taking the tokens that `waiter` waits for."""
        refilled = (now - waiter.gained_at) * self._hits_per_s
        return waiter.denials >= STARVING_DENIALS and refilled > STARVING_REFILLS * waiter.cost

    def _let_cheaper_pass(self, starving: Waiter, denial: Decision) -> None:
        """Give a turn to the oldest waiter that costs less than `starving` still lacks.

        A waiter that costs as much as that would take the last missing tokens each time.  Then `starving` could not pass
        even after the callers outside the line had stopped.
        """
        lacking = starving.cost - denial.remaining
        if lacking <= 1:  # nothing is cheaper, so a long line need not be searched
            return
        with _lock:
            cheaper = next((waiter for waiter in self._behind if waiter.cost < lacking), None)
            if cheaper is not None:
                self._give_turn(cheaper)

    def _give_turns(self) -> None:
        """Give the oldest waiters their turns, as far as there is room.  The caller holds the lock."""
        room = max(self._remaining, self._hits_per_s * self._round_trip_s * ROUND_TRIPS)
        while self._behind:
            oldest = next(iter(self._behind))
            if self._with_turn and self._cost_of_turns + oldest.cost > room:
                return
            self._give_turn(oldest)

    def _give_turn(self, waiter: Waiter) -> None:
        """Let `waiter` ask the store from now on.  The caller holds the lock."""
        del self._behind[waiter]
        self._with_turn.add(waiter)
        self._cost_of_turns += waiter.cost
        waiter.on_turn()


LINES: dict[Hashable, Line] = {}
"""The lines of this process that have waiters.  Each name says whose line it is, and for which key."""

# The lock is reentrant, because the garbage collector may end an abandoned task while this thread holds it.
_lock = threading.RLock()


@contextmanager
def in_line(name: Hashable, limit: Limit, round_trip_s: float, waiter: Waiter) -> Iterator[Line]:
    """Keep `waiter` in the line `name` until the `with` block ends in any way.  It may get its turn at once."""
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
