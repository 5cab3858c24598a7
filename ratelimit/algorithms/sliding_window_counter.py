"""The sliding window counter: two fixed windows, the older one fading away.

This is the fast twin of `SlidingWindowCounter` in plain.py.  Read the rule there; you may skip this file.

A part of the last P lies in the previous window.  The hits in that part are estimated as prev·(1 − f), as if they had
come evenly; f is the fraction of the current window that is over.  This needs two numbers per key instead of R
timestamps, and in practice it removes the burst at the edge.
It is an estimate: a burst at the end of one window followed by a trickle may admit up to 2·R − 1 in some P (Cloudflare
reports 0.003 % of requests decided wrong on its traffic).

`ceil` admits when prev·(1 − f) + cur + 1 ≤ R and never goes over R by its own estimate; `floor` rounds the fraction
away first, as many implementations do, and lets one more in.  Both are decided without a division:

    prev·(P − elapsed) + (cur + cost)·P  ≤  R·P
"""

from ..decision import CostTooHigh, Decision
from ..limit import Limit
from .base import Algorithm

make = tuple.__new__


class SlidingWindowCounter(Algorithm):
    """The state holds, from high bits to low: the window's start (ms), the previous count, and the current count."""

    def __init__(self, limit: Limit) -> None:
        self.limit = limit
        self.capacity = limit.rate
        self._per = limit.per_ms
        self._aligned = limit.aligned
        self._spare = 0 if limit.rounding == "ceil" else limit.per_ms - 1
        self._bits = limit.rate.bit_length()
        self._mask = (1 << self._bits) - 1
        self.horizon_ms = 2 * limit.per_ms

    def take(self, state: int | None, now_ms: int, cost: int = 1) -> tuple[int | None, Decision]:
        capacity = self.capacity
        per = self._per
        bits = self._bits
        if not 0 < cost <= capacity:
            raise CostTooHigh(cost, capacity)

        # Find the current window and both counts.  A clock that went back a little is held at the window's start.
        elapsed = 2 * per if state is None else now_ms - (state >> 2 * bits)
        if -per <= elapsed < 2 * per:
            assert state is not None
            current = state & self._mask
            previous = state >> bits & self._mask
            if elapsed >= per:
                current, previous, elapsed = 0, current, elapsed - per
            elif elapsed < 0:
                now_ms = now_ms - elapsed
                elapsed = 0
        else:
            current = previous = 0
            elapsed = now_ms % per if self._aligned else 0

        # The room that is left, in units of 1/`per` of a hit.  `_spare` is 0 unless the limit rounds down.
        room = (capacity - current) * per + self._spare - previous * (per - elapsed)
        left = room - cost * per
        if left >= 0:
            current += cost
            decision = make(Decision, (True, left // per, 0, 2 * per - elapsed, 0))
            return (now_ms - elapsed << bits | previous) << bits | current, decision
        reset = (2 * per if current else per) - elapsed
        return state, make(
            Decision, (False, max(0, room // per), self._wait(current, previous, elapsed, cost), reset, 0)
        )

    def _wait(self, current: int, previous: int, elapsed: int, cost: int) -> int:
        """Return the ms until `cost` fits: in this window as `previous` fades, or in the next one as `current` fades."""
        free = self.capacity - cost - current
        if free >= 0:
            return self._per - elapsed - (free * self._per + self._spare) // previous
        free += current
        return 2 * self._per - elapsed - (free * self._per + self._spare) // current

    def give_back(self, state: int, cost: int) -> int:
        return state - min(state & self._mask, cost)

    def expires_ms(self, state: int) -> int:
        return (state >> 2 * self._bits) + 2 * self._per
