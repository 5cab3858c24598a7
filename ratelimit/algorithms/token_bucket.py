"""The token bucket: it holds up to `burst` tokens, and gains `rate` tokens in each period.  A hit takes one or is denied.

So a burst passes at once, but over a long time no more than the rate does.  No timer refills the bucket.  Each hit adds
what has come in since the last one, so a million idle buckets cost no time.

This is the fast version of `TokenBucket` in plain.py, and the memory store runs it.  It differs in two ways:

- It uses integers.  Rounding each refill down to whole tokens would starve a steady caller, so it counts in a smaller
  unit, *credit*.  With 5 tokens in 1,000 ms, a token is 1,000 credit, and each millisecond adds 5.
- A key's state is the time of its last hit and its credit then.  To save memory, both are packed into one integer, with
  the time in the high bits and the credit in the low bits.
"""

from ..decision import CostTooHigh, Decision, new_decision
from ..limit import REMEMBERED_MS, Limit
from .base import Algorithm
from .debt import Balance, overdrawn


class TokenBucket(Algorithm):
    """One limit, for any number of keys.  The store keeps each key's state, and passes None for a new key."""

    def __init__(self, limit: Limit) -> None:
        rate, period_ms = limit.reduced_rate  # such as 5 and 1,000
        self.limit = limit
        self.capacity = limit.capacity  # the burst, in tokens
        self._period_ms = period_ms
        self._credit_per_token = period_ms
        self._credit_per_ms = rate
        self._round_up = rate - 1  # add this before dividing by the rate, so that a wait is rounded up
        self._full_credit = limit.capacity * self._credit_per_token

        # The low bits of a state, which hold the credit.
        self._credit_bits = self._full_credit.bit_length()
        self._credit_mask = (1 << self._credit_bits) - 1

        # A bucket usually starts full, so a full one is as good as new, and the store may forget it.  A bucket that starts
        # empty makes a new key wait, so that nobody gains by changing names.  It must be remembered even when it is full.
        self._initial_credit = self._full_credit if limit.start_full else 0
        self.remembered_ms = 0 if limit.start_full else REMEMBERED_MS
        self.keeps_denied = True  # save a new bucket even if its hit is denied, or an empty one would never fill
        self.horizon_ms = self.expires_ms(state=0)  # no bucket is kept longer than an empty one

    def take(self, state: int | None, now_ms: int, cost: int = 1) -> tuple[int | None, Decision]:
        """Refill the bucket, and take `cost` tokens if it has them.  Return the new state and the decision."""
        if not 0 < cost <= self.capacity:
            raise CostTooHigh(cost, self.capacity)
        credit_per_ms = self._credit_per_ms
        credit_per_token = self._credit_per_token
        full = self._full_credit

        # Unpack the state.
        if state is None:  # a new key's bucket begins now
            state = (now_ms << self._credit_bits) | self._initial_credit
        last_ms = state >> self._credit_bits
        credit = state & self._credit_mask

        # Refill.
        if now_ms > last_ms:
            credit += (now_ms - last_ms) * credit_per_ms
            if credit > full:
                credit = full
        elif now_ms < last_ms:  # this is rare
            return self._take_before_last_hit(state, last_ms, now_ms, cost)

        # Take the tokens if they are there.  A denied hit leaves the state as it is, and loses no refill by that.
        credit_left = credit - cost * credit_per_token
        if credit_left >= 0:
            allowed = True
            credit = credit_left
            state = (now_ms << self._credit_bits) | credit
            retry_after_ms = 0
        else:
            allowed = False
            shortfall = -credit_left
            retry_after_ms = (shortfall + self._round_up) // credit_per_ms

        # Report the tokens that remain, and the time until the bucket is full.
        remaining = credit // credit_per_token
        missing = full - credit
        reset_ms = (missing + self._round_up) // credit_per_ms
        delay_ms = 0  # an admitted hit need not wait
        return state, new_decision((allowed, remaining, retry_after_ms, reset_ms, delay_ms))

    def expires_ms(self, state: int) -> int:
        """Return the moment from which the store may forget `state`, if no further hit comes."""
        last_ms = state >> self._credit_bits
        credit = state & self._credit_mask
        missing = self._full_credit - credit
        fill_ms = (missing + self._round_up) // self._credit_per_ms
        return last_ms + fill_ms + self.remembered_ms

    # Rare cases

    def _take_before_last_hit(self, state: int, last_ms: int, now_ms: int, cost: int) -> tuple[int | None, Decision]:
        """Decide a hit on a state whose time lies ahead, as after the clock has gone back.  The bucket does not refill."""
        ahead_ms = last_ms - now_ms
        if ahead_ms > self._period_ms:  # the clock has jumped far, so treat the key as new
            return self.take(None, now_ms, cost)

        # Decide at the state's own time, so that no millisecond refills the bucket twice.
        new_state, decision = self.take(state, last_ms, cost)
        if decision.allowed:
            return new_state, decision
        retry_after_ms = ahead_ms + decision.retry_after_ms
        reset_ms = ahead_ms + decision.reset_ms
        return new_state, Decision(False, decision.remaining, retry_after_ms, reset_ms)

    def give_back(self, state: int, cost: int) -> int:
        """Return the state with `cost` tokens put back, as far as they fit.  This undoes a hit whose work has failed."""
        credit = state & self._credit_mask
        new_credit = min(self._full_credit, credit + cost * self._credit_per_token)
        return state - credit + new_credit  # the time in the high bits stays

    def overdraw(self, state: int | None, now_ms: int, cost: int) -> int:
        """Return the state with `cost` tokens taken even if they are not there, for work that is done already."""
        stored = None if state is None else Balance(state >> self._credit_bits, state & self._credit_mask)
        after = overdrawn(self.limit, stored, now_ms, cost)
        return (after.at_ms << self._credit_bits) | after.credit
