"""The token bucket: it holds up to `burst` tokens, and gains `rate` tokens in each period.  A hit takes one or is denied.

So a burst passes at once, but over a long time no more than the rate does.  No timer refills the bucket.  Each hit adds
what has come in since the last one, so a million idle buckets cost no time.

This is the fast version of `TokenBucket` in plain.py, and the memory store runs it.  It differs in two ways:

- It uses integers.  Rounding each refill down to whole tokens would starve a steady caller, so it counts in a smaller
  unit, *credit*.  With 5 tokens in 1,000 ms, a token is 1,000 credit, and each millisecond adds 5.
- A key's state is one integer, which saves memory: `(time of the last hit << credit_bits) | credit`.

A bucket that starts empty (`start_full=False`) makes a new key wait, so that nobody gains by changing names.  It begins
to fill at its first hit, and is kept for a day after it is full.
"""

from ..decision import CostTooHigh, Decision
from ..limit import REMEMBERED_MS, Limit
from .base import Algorithm
from .debt import Balance, overdrawn

make = tuple.__new__  # a fast way to call Decision(allowed, remaining, retry_after_ms, reset_ms, delay_ms)


class TokenBucket(Algorithm):
    """One limit, for any number of keys.  The caller keeps their states, and passes None for a new key."""

    keeps_denied = True  # tells the store to keep a new key's state even if its first hit is denied

    def __init__(self, limit: Limit) -> None:
        rate, period_ms = limit.reduced_rate  # as configured, such as 5 and 1,000; only huge numbers are reduced
        self.limit = limit
        self.capacity = limit.capacity  # the burst, in tokens
        self._period_ms = period_ms
        self._credit_per_token = period_ms
        self._credit_per_ms = rate
        self._full_credit = limit.capacity * self._credit_per_token
        self._initial_credit = self._full_credit if limit.start_full else 0
        self._credit_bits = self._full_credit.bit_length()
        self._credit_mask = (1 << self._credit_bits) - 1
        self.remembered_ms = 0 if limit.start_full else REMEMBERED_MS  # how long a full bucket is kept
        fill_ms = self._ms_to_gain(self._full_credit)
        self.horizon_ms = fill_ms + self.remembered_ms  # the store sizes its expiry timer by this

    def take(self, state: int | None, now_ms: int, cost: int = 1) -> tuple[int | None, Decision]:
        """Refill the bucket, and take `cost` tokens if it has them.  Return the new state and the decision."""
        if not 0 < cost <= self.capacity:
            raise CostTooHigh(cost, self.capacity)
        credit_per_ms = self._credit_per_ms
        credit_per_token = self._credit_per_token
        full = self._full_credit

        if state is None:  # a new key's bucket begins now
            state = (now_ms << self._credit_bits) | self._initial_credit
        credit = state & self._credit_mask
        last_ms = state >> self._credit_bits

        # Refill.
        if now_ms > last_ms:
            credit += (now_ms - last_ms) * credit_per_ms
            if credit > full:
                credit = full
        elif now_ms < last_ms:  # this is rare
            return self._take_before_last_hit(state, last_ms, now_ms, cost)

        # Admit the hit if the credit suffices.  Each `-(-a // b)` is `_ms_to_gain`, without the cost of a call.
        credit_left = credit - cost * credit_per_token
        if credit_left >= 0:
            remaining = credit_left // credit_per_token
            missing = full - credit_left
            reset_ms = -(-missing // credit_per_ms)  # the wait until the bucket is full
            state = (now_ms << self._credit_bits) | credit_left
            return state, make(Decision, (True, remaining, 0, reset_ms, 0))  # the zeros: no retry, and no delay

        # Deny it, and take nothing.  The state keeps its old time, so the next hit computes the whole refill from there.
        remaining = credit // credit_per_token
        missing = full - credit
        reset_ms = -(-missing // credit_per_ms)
        shortfall = -credit_left
        retry_after_ms = -(-shortfall // credit_per_ms)  # the wait until the bucket has `cost` tokens
        return state, make(Decision, (False, remaining, retry_after_ms, reset_ms, 0))

    def _ms_to_gain(self, credit: int) -> int:
        """Return how long the bucket takes to gain `credit`, rounded up."""
        return -(-credit // self._credit_per_ms)  # `//` rounds down, so dividing the negative rounds up

    def expires_ms(self, state: int) -> int:
        """Return the moment from which the bucket is full and may be forgotten."""
        last_ms = state >> self._credit_bits
        missing = self._full_credit - (state & self._credit_mask)
        fill_ms = -(-missing // self._credit_per_ms)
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
        """Return the state with `cost` tokens put back, as far as they fit."""
        credit = state & self._credit_mask
        new_credit = min(self._full_credit, credit + cost * self._credit_per_token)
        return state - credit + new_credit  # the time in the high bits stays

    def overdraw(self, state: int | None, now_ms: int, cost: int) -> int:
        """Return the state with `cost` tokens taken even if they are not there.  debt.py has that rule."""
        stored = None if state is None else Balance(state >> self._credit_bits, state & self._credit_mask)
        after = overdrawn(self.limit, stored, now_ms, cost)
        return (after.at_ms << self._credit_bits) | after.credit
