"""GCRA, the generic cell rate algorithm: a whole bucket in one moment of time.

This is the fast twin of `GCRA` in plain.py.  Read the rule there; you may skip this file.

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

If the clock goes back, it cannot be held at the last hit, because only TAT is known.  So TAT is pulled back to now +
B·T, which is an empty bucket.  If TAT is more than a period beyond that, the state is forgotten.
"""

from ..decision import CostTooHigh, Decision
from ..limit import REMEMBERED_MS, Limit
from .base import Algorithm

make = tuple.__new__


class GCRA(Algorithm):
    """State: TAT in units of 1/R ms since 1970."""

    keeps_denied = True

    def __init__(self, limit: Limit) -> None:
        self.limit = limit
        self.capacity = limit.capacity
        self._rate, self._per = limit.pace
        self._full = limit.capacity * self._per
        self._forgotten = self._full + self._per * self._rate
        self._at_first = 0 if limit.start_full else self._full
        self.remembered_ms = 0 if limit.start_full else REMEMBERED_MS
        self.horizon_ms = -(-self._full // self._rate) + self.remembered_ms

    def take(self, state: int | None, now_ms: int, cost: int = 1) -> tuple[int | None, Decision]:
        if not 0 < cost <= self.capacity:
            raise CostTooHigh(cost, self.capacity)
        rate = self._rate
        per = self._per
        now = now_ms * rate
        if state is None:
            spent = self._at_first
            state = now + spent
        else:
            spent = state - now
            if spent < 0:
                spent = 0
            elif spent > self._full:
                spent = self._full if spent <= self._forgotten else self._at_first
                state = now + spent
        after = spent + cost * per
        left = self._full - after
        if left >= 0:
            return now + after, make(Decision, (True, left // per, 0, -(-after // rate), 0))
        return state, make(Decision, (False, (self._full - spent) // per, -(left // rate), -(-spent // rate), 0))

    def give_back(self, state: int, cost: int) -> int:
        return state - cost * self._per

    def expires_ms(self, state: int) -> int:
        return -(-state // self._rate) + self.remembered_ms
