"""The sliding window counter: two fixed windows, the older one fading away.

This is the fast version of `SlidingWindowCounter` in plain.py.  Read the rule there; you may skip this file.
R and P are its `rate` and `per_ms`.

A part of the last P lies in the previous window.  The hits in that part are estimated as prev·(1 − f), as if they had
come evenly; f is the fraction of the current window that is over.  This needs two numbers per key instead of R
timestamps, and in practice it removes the burst at the edge.
It is an estimate: a burst at the end of one window followed by a trickle may admit up to 2·R − 1 in some P (Cloudflare
reports 0.003 % of requests decided wrong on its traffic).

With `rounding="ceil"`, a hit is admitted if prev·(1 − f) + cur + 1 ≤ R, so the estimate never exceeds R.  But a steady
caller then gets only R − 1 hits in each window, and every second hit if R is 1.  "floor" drops the fraction first, as many
implementations do, and lets one more in.  Multiplied by P, the rule needs no fractions:

    prev·(P − elapsed) + (cur + cost)·P  ≤  R·P
"""

from ..decision import CostTooHigh, Decision, new_decision
from ..limit import Limit
from .base import Algorithm


class SlidingWindowCounter(Algorithm):
    """The state holds, from high bits to low: the window's start (ms), the previous count, and the current count."""

    def __init__(self, limit: Limit) -> None:
        self.limit = limit
        self.capacity = limit.rate
        self._per = limit.per_ms
        self._aligned = limit.aligned
        # Rounding the estimate down is the same as tolerating an excess of just under one hit.
        self._tolerance = 0 if limit.rounding == "ceil" else limit.per_ms - 1
        self._count_bits = limit.rate.bit_length()
        self._count_mask = (1 << self._count_bits) - 1
        self._start_shift = 2 * self._count_bits
        self.horizon_ms = 2 * limit.per_ms

    def take(self, state: int | None, now_ms: int, cost: int = 1) -> tuple[int | None, Decision]:
        """Count a hit if the estimate for the last period leaves room for it.  Return the new state and the decision."""
        capacity = self.capacity
        per = self._per
        if not 0 < cost <= capacity:
            raise CostTooHigh(cost, capacity)

        if state is None:
            elapsed = 2 * per  # a new key is like one whose counts have expired
        else:
            window_start = state >> self._start_shift
            elapsed = now_ms - window_start

        # Stored counts matter for two periods.  They are also forgotten if the clock went back by more than one.
        if -per <= elapsed < 2 * per:
            assert state is not None
            previous = (state >> self._count_bits) & self._count_mask
            current = state & self._count_mask
            if elapsed >= per:  # the next window has begun
                previous = current
                current = 0
                window_start += per
                elapsed -= per
            elif elapsed < 0:  # the clock went back a little, and is held at the window's start
                elapsed = 0
        else:
            previous = current = 0
            elapsed = now_ms % per if self._aligned else 0
            window_start = now_ms - elapsed

        # Apply the formula above.  One hit is `per` units of room.
        weighted_previous = previous * (per - elapsed)
        room = (capacity - current) * per + self._tolerance - weighted_previous
        left = room - cost * per
        if left >= 0:
            current += cost
            state = (window_start << self._start_shift) | (previous << self._count_bits) | current
            remaining = left // per
            reset_ms = 2 * per - elapsed  # this hit counts until the end of the next window
            return state, new_decision((True, remaining, 0, reset_ms, 0))

        remaining = max(0, room // per)
        retry_after_ms = self._retry_after_ms(current, previous, elapsed, cost)
        reset_ms = (2 * per - elapsed) if current else (per - elapsed)  # the end of the next window, or of this one
        return state, new_decision((False, remaining, retry_after_ms, reset_ms, 0))

    def _retry_after_ms(self, current: int, previous: int, elapsed: int, cost: int) -> int:
        """Return the time until `cost` fits.  This solves the formula above for the overlap with the older window."""
        per = self._per
        free = self.capacity - cost - current
        if free >= 0:  # it fits in this window, once `previous` has faded enough
            overlap_ms = (free * per + self._tolerance) // previous
            return per - elapsed - overlap_ms

        # It fits only in the next window, where `current` is the count that fades.
        free = self.capacity - cost
        overlap_ms = (free * per + self._tolerance) // current
        return 2 * per - elapsed - overlap_ms

    def give_back(self, state: int, cost: int) -> int:
        current = state & self._count_mask
        return state - min(current, cost)

    def overdraw(self, state: int | None, now_ms: int, cost: int) -> int | None:
        """Return the state with `cost` added to the current count, up to R, however little the previous count has faded."""
        per = self._per
        window_start = now_ms - now_ms % per if self._aligned else now_ms
        previous = current = 0
        if state is not None:
            stored_start = state >> self._start_shift
            elapsed = now_ms - stored_start
            if -per <= elapsed < per:
                window_start = stored_start
                previous = (state >> self._count_bits) & self._count_mask
                current = state & self._count_mask
            elif per <= elapsed < 2 * per:  # the next window has begun
                window_start = stored_start + per
                previous = state & self._count_mask
        current = min(current + cost, self.capacity)
        return (window_start << self._start_shift) | (previous << self._count_bits) | current

    def expires_ms(self, state: int) -> int:
        window_start = state >> self._start_shift
        return window_start + 2 * self._per
