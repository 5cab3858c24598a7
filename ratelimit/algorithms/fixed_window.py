"""The fixed window: count the hits of this minute, begin again at the next.

This is the fast version of `FixedWindow` in plain.py, and the memory store runs it.  Read the rule there first.
The limit is R hits in a period of P milliseconds.

This is the simplest algorithm, with a well-known flaw: a caller who spends R at the end of one window and R at the
beginning of the next has sent 2·R within moments (`mini ratelimit plot` shows it).

Windows begin at multiples of P since 1970, the same for everybody: all denied callers come back at once, on the minute.
With `aligned=False` a key's first hit opens its window, which spreads them.

A key's state is one integer, `(window_start << bits) | count`, because that needs a third of the memory of a tuple.
"""

from ..decision import CostTooHigh, Decision, new_decision
from ..limit import Limit
from .base import Algorithm


class FixedWindow(Algorithm):
    """The state has the window's start (ms) in its high bits, and the count (at most R) in its low bits."""

    def __init__(self, limit: Limit) -> None:
        self.limit = limit
        self.capacity = limit.rate
        self._period_ms = limit.per_ms
        self._aligned = limit.aligned
        self._count_bits = limit.rate.bit_length()
        self._count_mask = (1 << self._count_bits) - 1
        self.horizon_ms = limit.per_ms

    def take(self, state: int | None, now_ms: int, cost: int = 1) -> tuple[int | None, Decision]:
        """Count a hit if its window has room for `cost`.  Return the new state and the decision."""
        capacity = self.capacity
        period_ms = self._period_ms
        if not 0 < cost <= capacity:
            raise CostTooHigh(cost, capacity)

        if state is not None:
            window_start = state >> self._count_bits
            ends_in_ms = window_start + period_ms - now_ms

            # The window is open until its end.  If that is more than a period away, the clock was set back.  After a step
            # back of up to a period, the clock is held at the window's start.  After a larger one, a new window opens.
            if 0 < ends_in_ms <= 2 * period_ms:
                if ends_in_ms > period_ms:
                    ends_in_ms = period_ms
                count = state & self._count_mask
                remaining = capacity - count - cost
                if remaining >= 0:
                    # The count is in the low bits, so adding to the state adds to the count.
                    return state + cost, new_decision((True, remaining, 0, ends_in_ms, 0))
                remaining = capacity - count  # a denied hit is not counted
                retry_after_ms = ends_in_ms
                return state, new_decision((False, remaining, retry_after_ms, ends_in_ms, 0))

        # Open a new window, whose count is only this hit's cost.  The old count is forgotten.
        elapsed_ms = now_ms % period_ms if self._aligned else 0  # since the window's start
        window_start = now_ms - elapsed_ms
        state = (window_start << self._count_bits) | cost
        return state, new_decision((True, capacity - cost, 0, period_ms - elapsed_ms, 0))

    def give_back(self, state: int, cost: int) -> int:
        """Return the state with `cost` taken off the count, but not below 0."""
        count = state & self._count_mask
        return state - min(count, cost)

    def overdraw(self, state: int | None, now_ms: int, cost: int) -> int | None:
        """Return the state with as much of `cost` counted as the window has room for."""
        fitting = min(cost, self.peek(state, now_ms).remaining)
        if fitting:
            state, _ = self.take(state, now_ms, fitting)
        return state

    def expires_ms(self, state: int) -> int:
        """Return the moment at which the window ends, and the state may be forgotten."""
        window_start = state >> self._count_bits
        return window_start + self._period_ms
