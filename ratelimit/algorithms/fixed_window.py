"""The fixed window: count the hits of this minute, begin again at the next.

This is the fast twin of `FixedWindow` in plain.py.  Read the rule there; you may skip this file.
R and P are its `rate` and `per_ms`.

This is the simplest algorithm, with a well-known flaw: a caller who spends R at the end of one window and R at the
beginning of the next has sent 2·R within moments (`mini ratelimit plot` shows it).

Windows begin at multiples of P since 1970, the same for everybody: all denied callers come back at once, on the minute.
With `aligned=False` a key's first hit opens its window, which spreads them.
"""

from ..decision import CostTooHigh, Decision
from ..limit import Limit
from .base import Algorithm

make = tuple.__new__  # a fast way to call Decision(allowed, remaining, retry_after_ms, reset_ms, delay_ms)


class FixedWindow(Algorithm):
    """The state has the window's start (ms) in its high bits, and the count (at most R) in its low bits."""

    def __init__(self, limit: Limit) -> None:
        self.limit = limit
        self.capacity = limit.rate
        self._per = limit.per_ms
        self._aligned = limit.aligned
        self._count_bits = limit.rate.bit_length()
        self._count_mask = (1 << self._count_bits) - 1
        self.horizon_ms = limit.per_ms

    def take(self, state: int | None, now_ms: int, cost: int = 1) -> tuple[int | None, Decision]:
        """Count a hit if its window has room for `cost`.  Return the new state and the decision."""
        capacity = self.capacity
        per = self._per
        if not 0 < cost <= capacity:
            raise CostTooHigh(cost, capacity)

        if state is not None:
            window_start = state >> self._count_bits
            ends_in = window_start + per - now_ms
            if 0 < ends_in <= 2 * per:  # the window is open, or the clock went back to at most a period before it
                count = state & self._count_mask
                left = capacity - count - cost
                if ends_in > per:  # the clock was set back: hold it
                    ends_in = per
                if left >= 0:
                    # The count is in the low bits, so adding to the state adds to the count.
                    return state + cost, make(Decision, (True, left, 0, ends_in, 0))
                remaining = capacity - count
                retry_after_ms = ends_in
                return state, make(Decision, (False, remaining, retry_after_ms, ends_in, 0))

        # Open a new window, whose count is only this hit's cost.  The old count is forgotten.
        elapsed = now_ms % per if self._aligned else 0
        window_start = now_ms - elapsed
        state = (window_start << self._count_bits) | cost
        return state, make(Decision, (True, capacity - cost, 0, per - elapsed, 0))

    def give_back(self, state: int, cost: int) -> int:
        count = state & self._count_mask
        return state - min(count, cost)

    def expires_ms(self, state: int) -> int:
        window_start = state >> self._count_bits
        return window_start + self._per
