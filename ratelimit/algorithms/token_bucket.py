"""The token bucket: R tokens per P pour in, the bucket holds B, a hit takes one or is denied.

This is the fast twin of `TokenBucket` in plain.py.  Read the rule there; you may skip this file.
R, P and B are its `rate`, `per_ms` and `burst`.

This is the best-known algorithm.  Bursts up to B pass at once, and over a long time no more than R per P.  A single
window of P admits at most B + R: a full bucket, plus the refill.

No timer refills the bucket.  Each hit adds what has come in since the last one, so a million idle buckets cost no time.

Rounding the refill down to whole tokens at each hit would starve a steady caller.  The plain rule uses fractions for that
reason, and this twin counts *credit* in units of 1/P of a token:

    plain.py                       here
    tokens                         credit / P
    gained                         elapsed * R
    tokens -= 1                    credit - P
    last_ms and tokens             one integer: last_ms << bits | credit

A bucket that starts empty (`start_full=False`) makes a new key wait, so that nobody gains by changing names.  It begins
to fill when it is first asked for, and is kept for a day after it is full.
"""

from ..decision import CostTooHigh, Decision
from ..limit import REMEMBERED_MS, Limit
from .base import Algorithm

make = tuple.__new__  # makes a Decision from its fields in their order, without a call in Python


class TokenBucket(Algorithm):
    """The state has the time of the last hit (ms) in its high bits, and the credit (at most B·P) in its low bits."""

    keeps_denied = True  # a bucket that starts empty begins to fill at its first hit, which is denied

    def __init__(self, limit: Limit) -> None:
        self.limit = limit
        self.capacity = limit.capacity
        self._rate, self._per = limit.pace
        self._full = limit.capacity * self._per
        self._at_first = self._full if limit.start_full else 0
        self._bits = self._full.bit_length()
        self._mask = (1 << self._bits) - 1
        self.remembered_ms = 0 if limit.start_full else REMEMBERED_MS
        self.horizon_ms = -(-self._full // self._rate) + self.remembered_ms  # the longest life of a state

    def take(self, state: int | None, now_ms: int, cost: int = 1) -> tuple[int | None, Decision]:
        if not 0 < cost <= self.capacity:
            raise CostTooHigh(cost, self.capacity)
        rate = self._rate
        per = self._per
        full = self._full
        if state is None:
            credit = self._at_first
            state = None if credit else now_ms << self._bits
        else:
            # Refill for the time since the last hit.  One token is `per` units of credit.
            credit = state & self._mask
            elapsed = now_ms - (state >> self._bits)
            if elapsed > 0:
                credit += elapsed * rate
                if credit > full:
                    credit = full
            elif elapsed < 0:  # the clock went back: forget the state if that was far, or else hold the clock
                if elapsed < -per:
                    credit = self._at_first
                    state = None if credit else now_ms << self._bits
                else:
                    now_ms -= elapsed

        # Take the cost if there is enough credit.  `-(-a // b)` divides and rounds up.
        left = credit - cost * per
        if left >= 0:
            remaining = left // per
            reset_ms = -((left - full) // rate)
            return now_ms << self._bits | left, make(Decision, (True, remaining, 0, reset_ms, 0))
        remaining = credit // per
        retry_after_ms = -(left // rate)
        reset_ms = -((credit - full) // rate)
        return state, make(Decision, (False, remaining, retry_after_ms, reset_ms, 0))

    def give_back(self, state: int, cost: int) -> int:
        credit = state & self._mask
        return state - credit + min(self._full, credit + cost * self._per)

    def expires_ms(self, state: int) -> int:
        return (state >> self._bits) - ((state & self._mask) - self._full) // self._rate + self.remembered_ms
