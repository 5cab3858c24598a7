"""What every store is asked, and what every algorithm decides.  Times are in milliseconds.

Both are named tuples, because they are created for every request and Python creates tuples fastest.
"""

from collections.abc import Callable
from types import MethodType
from typing import NamedTuple

from .limit import Limit


class Ask(NamedTuple):
    """May `key` spend `cost` of `limit`?"""

    limit: Limit
    key: str
    cost: int = 1


class Decision(NamedTuple):
    """Whether a hit may pass, and what is left of its limit.

    Durations count from now.  If the clock went back and is held at a later time, they count from that time.
    Only a bucket's denial adds the time until then.
    """

    allowed: bool
    remaining: int
    """Hits of cost 1 that would pass now."""
    retry_after_ms: int
    """The time until the same hit would pass if no other hit came.  It is 0 if the hit is allowed."""
    reset_ms: int
    """The time until everything that this key has spent is restored."""
    delay_ms: int = 0
    """How long an admitted hit must wait, if the limit is a leaking bucket used as a queue."""


new_decision: Callable[[tuple[bool, int, int, int, int]], Decision] = MethodType(tuple.__new__, Decision)
"""Makes a Decision from a tuple of all its fields.  It is faster than `Decision(...)`, which runs a function in Python."""


class CostTooHigh(ValueError):
    """A hit costs more than the limit can ever admit.  Waiting would not help, so this is an error and not a denial."""

    def __init__(self, cost: int, capacity: int | None = None) -> None:
        if capacity is None:
            super().__init__(cost)  # it is the message, from which another process rebuilds the exception
            return
        never = f"a cost of {cost} can never pass: the limit admits {capacity} at most"
        super().__init__(never if cost > 0 else f"a cost of {cost}: expected 1 or more")
        self.cost = cost
        self.capacity = capacity
