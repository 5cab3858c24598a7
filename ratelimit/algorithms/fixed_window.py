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
        self.horizon_ms = limit.per_ms  # the store keeps no state for longer

    def take(self, state: int | None, now_ms: int, cost: int = 1) -> tuple[int | None, Decision]:
        """Count a hit if its window has room for `cost`.  Return the new state and the decision."""
        capacity = self.capacity
        period_ms = self._period_ms
        if not 0 < cost <= capacity:
            raise CostTooHigh(cost, capacity)

        # Find the window.  A new one opens for a new key, and when the stored one is over.
        if state is not None:
            window_start = state >> self._count_bits
        if state is None or now_ms >= window_start + period_ms:
            window_start = now_ms - now_ms % period_ms if self._aligned else now_ms
            state = window_start << self._count_bits  # its count is 0
        elif now_ms < window_start:
            return self._take_before_window(state, window_start, now_ms, cost)
        count = state & self._count_mask
        remaining = capacity - count
        reset_ms = window_start + period_ms - now_ms

        # Count the hit if there is room.  A denied hit is not counted, and must wait for the next window.
        if cost <= remaining:
            allowed = True
            state += cost  # the count is in the low bits
            remaining -= cost
            retry_after_ms = 0
        else:
            allowed = False
            retry_after_ms = reset_ms
        delay_ms = 0  # an admitted hit need not wait
        return state, new_decision((allowed, remaining, retry_after_ms, reset_ms, delay_ms))

    def _take_before_window(self, state: int, window_start: int, now_ms: int, cost: int) -> tuple[int | None, Decision]:
        """Decide a hit after the clock was set back to before the stored window."""
        if window_start - now_ms > self._period_ms:  # so far back that the window is forgotten
            return self.take(None, now_ms, cost)
        return self.take(state, window_start, cost)  # as if the clock stood still at the window's start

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
