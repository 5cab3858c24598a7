"""GCRA, the generic cell rate algorithm: a whole bucket in one moment of time.

This is the fast version of `GCRA` in plain.py.  Read the rule there; you may skip this file.
R, P and B are its `rate`, `per_ms` and `burst`.

GCRA counts no tokens.  It remembers when the bucket would be full again if no more hits came.  That moment is the
*theoretical arrival time* (TAT): a caller who keeps exactly to the rate arrives just then.  Each hit moves it on by
T = P/R.  A hit is denied if it would move TAT more than B·T ahead of now.

        now          TAT                    now + B·T
    ─────┼────────────┼──────────────────────┼─────────▶ time
         │◀─ spent ──▶│◀───── remaining ────▶│

It comes from ATM networks (ITU-T I.371, where it polices cells); redis-cell and Stripe made it known on the web.
With the same R, P and B it admits the same hits as a token bucket, and needs one number instead of two.

TAT is kept in units of 1/R ms.  In these units T is exactly P, so there are no fractions and no drift.  With seconds as
floats, rounding can deny the last hit of a burst.

If the clock goes back, it cannot be held at the last hit, because only TAT is known.  So that time counts as spent.
A TAT beyond now + B·T is a debt, which `overdraw` can cause too.  If it is more than a period beyond, the state is forgotten.
"""

from ..decision import CostTooHigh, Decision, new_decision
from ..limit import REMEMBERED_MS, Limit
from .base import Algorithm


class GCRA(Algorithm):
    """The state is TAT, in units of 1/R ms since 1970."""

    keeps_denied = True

    def __init__(self, limit: Limit) -> None:
        self.limit = limit
        self.capacity = limit.capacity
        self._rate, self._per = limit.reduced_rate
        self._burst_span = limit.capacity * self._per  # B·T: how far TAT may be ahead of now
        self._forgotten_beyond = self._burst_span + self._per * self._rate  # one period more
        self._initially_spent = 0 if limit.start_full else self._burst_span
        self.remembered_ms = 0 if limit.start_full else REMEMBERED_MS
        self.horizon_ms = -(-self._burst_span // self._rate) + self.remembered_ms

    def take(self, state: int | None, now_ms: int, cost: int = 1) -> tuple[int | None, Decision]:
        """Admit a hit unless it would move TAT too far ahead.  Return the new state and the decision."""
        if not 0 < cost <= self.capacity:
            raise CostTooHigh(cost, self.capacity)
        rate = self._rate
        per = self._per
        now = now_ms * rate

        # `spent` is how far TAT is ahead of now.
        if state is None:
            spent = self._initially_spent
            state = now + spent
        else:
            spent = state - now
            if spent < 0:  # TAT has passed, so the bucket is full
                spent = 0
            elif spent > self._forgotten_beyond:  # the clock went far back
                spent = self._initially_spent
                state = now + spent

        # Dividing by `per` gives hits, and dividing by `rate` gives milliseconds.  `-(-a // b)` rounds up.
        spent_after = spent + cost * per
        left = self._burst_span - spent_after
        if left >= 0:
            remaining = left // per
            reset_ms = -(-spent_after // rate)
            return now + spent_after, new_decision((True, remaining, 0, reset_ms, 0))

        remaining = (self._burst_span - spent) // per if spent < self._burst_span else 0
        retry_after_ms = -(left // rate)  # `left` is negative, so this rounds up too
        reset_ms = -(-spent // rate)
        return state, new_decision((False, remaining, retry_after_ms, reset_ms, 0))

    def give_back(self, state: int, cost: int) -> int:
        return state - cost * self._per

    def overdraw(self, state: int | None, now_ms: int, cost: int) -> int:
        """Return TAT moved on by `cost`, but to no more than a period beyond an empty bucket."""
        now = now_ms * self._rate
        spent = self._initially_spent
        if state is not None and state - now <= self._forgotten_beyond:
            spent = max(0, state - now)
        return now + min(spent + cost * self._per, self._forgotten_beyond)

    def expires_ms(self, state: int) -> int:
        full_at_ms = -(-state // self._rate)
        return full_at_ms + self.remembered_ms
