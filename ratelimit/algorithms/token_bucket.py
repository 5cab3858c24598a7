"""The token bucket: R tokens per P pour in, the bucket holds B, a hit takes one or is denied.

This is the fast twin of `TokenBucket` in plain.py, and the memory store runs it.  Read the rule there first.
R, P and B are its `rate`, `per_ms` and `burst`.

This is the best-known algorithm.  Bursts up to B pass at once, and over a long time no more than R per P.  A single
window of P admits at most B + R: a full bucket, plus the refill.

No timer refills the bucket.  Each hit adds what has come in since the last one, so a million idle buckets cost no time.

Rounding the refill down to whole tokens at each hit would starve a steady caller.  The plain rule uses fractions for that
reason, and this twin counts *credit* in units of 1/P of a token:

    plain.py                       here
    tokens                         credit / P
    elapsed_ms * tokens_per_ms     elapsed_ms * R
    tokens - 1                     credit - P
    last_ms and tokens             one integer: (last_ms << bits) | credit

A bucket that starts empty (`start_full=False`) makes a new key wait, so that nobody gains by changing names.  It begins
to fill when it is first asked for, and is kept for a day after it is full.
"""

from ..decision import CostTooHigh, Decision
from ..limit import REMEMBERED_MS, Limit
from .base import Algorithm

make = tuple.__new__  # a fast way to call Decision(allowed, remaining, retry_after_ms, reset_ms, delay_ms)


class TokenBucket(Algorithm):
    """The state has the time of the last hit (ms) in its high bits, and the credit (at most B·P) in its low bits."""

    keeps_denied = True  # a bucket that starts empty begins to fill at its first hit, which is denied

    def __init__(self, limit: Limit) -> None:
        self.limit = limit
        self.capacity = limit.capacity
        self._rate, self._per = limit.reduced_rate  # R and P: a millisecond adds R credit, and a token is P credit
        self._full = limit.capacity * self._per  # the credit of a full bucket
        self._initial_credit = self._full if limit.start_full else 0
        self._credit_bits = self._full.bit_length()
        self._credit_mask = (1 << self._credit_bits) - 1
        self.remembered_ms = 0 if limit.start_full else REMEMBERED_MS
        fill_ms = -(-self._full // self._rate)  # rounded up
        self.horizon_ms = fill_ms + self.remembered_ms  # the longest life of a state

    def take(self, state: int | None, now_ms: int, cost: int = 1) -> tuple[int | None, Decision]:
        """Refill the bucket, and take `cost` tokens if it has them.  Return the new state and the decision."""
        if not 0 < cost <= self.capacity:
            raise CostTooHigh(cost, self.capacity)
        rate = self._rate
        per = self._per
        full = self._full

        # Find the credit at this moment.  A denied hit leaves `state` as it is, unless the key is new and starts empty.
        held_ms = 0
        if state is None:
            credit = self._initial_credit
            if not credit:
                state = now_ms << self._credit_bits  # the empty bucket begins to fill now
        else:
            credit = state & self._credit_mask
            last_ms = state >> self._credit_bits
            elapsed_ms = now_ms - last_ms
            if elapsed_ms > 0:
                credit += elapsed_ms * rate
                if credit > full:
                    credit = full
            elif elapsed_ms < 0:  # the clock went back, or the bucket is in debt (`overdraw`)
                if elapsed_ms < -per:  # by more than a period: treat the key as new
                    credit = self._initial_credit
                    state = None
                    if not credit:
                        state = now_ms << self._credit_bits  # the empty bucket begins to fill now
                else:  # hold the clock, so that no time refills the bucket twice
                    now_ms = last_ms
                    held_ms = -elapsed_ms

        # Missing credit divided by `rate` is a wait in ms, which must be rounded up.  `//` rounds down, so each wait is
        # written as `-((have - need) // rate)`.
        credit_left = credit - cost * per
        if credit_left >= 0:
            remaining = credit_left // per  # in whole tokens
            reset_ms = -((credit_left - full) // rate)  # the wait until the bucket is full
            state = (now_ms << self._credit_bits) | credit_left
            return state, make(Decision, (True, remaining, 0, reset_ms, 0))

        remaining = credit // per
        retry_after_ms = held_ms - (credit_left // rate)  # the wait until the bucket has `cost` tokens
        reset_ms = held_ms - ((credit - full) // rate)
        return state, make(Decision, (False, remaining, retry_after_ms, reset_ms, 0))

    def give_back(self, state: int, cost: int) -> int:
        """Return the state with `cost` tokens put back, as far as they fit."""
        credit = state & self._credit_mask
        new_credit = min(self._full, credit + cost * self._per)
        return state - credit + new_credit  # the time in the high bits stays

    def overdraw(self, state: int | None, now_ms: int, cost: int) -> int:
        """Return the state with `cost` tokens taken.  A debt is stored as an empty bucket that begins to fill later."""
        credit = self._initial_credit
        if state is not None:
            elapsed_ms = now_ms - (state >> self._credit_bits)  # negative during a debt
            if elapsed_ms >= -self._per:
                credit = min(self._full, (state & self._credit_mask) + elapsed_ms * self._rate)
        credit -= cost * self._per
        if credit >= 0:
            return (now_ms << self._credit_bits) | credit
        debt_ms = min(-(credit // self._rate), self._per)
        return (now_ms + debt_ms) << self._credit_bits

    def expires_ms(self, state: int) -> int:
        """Return the moment from which the bucket is full and may be forgotten."""
        last_ms = state >> self._credit_bits
        credit = state & self._credit_mask
        full_at_ms = last_ms - ((credit - self._full) // self._rate)  # adds the wait, in the same form as `take`
        return full_at_ms + self.remembered_ms
