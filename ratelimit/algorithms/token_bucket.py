"""The token bucket: it holds up to `burst` tokens, and gains `rate` tokens in each period.  A hit takes one or is denied.

So a burst passes at once, but over a long time no more than the rate does.  No timer refills the bucket.  Each hit adds
what has come in since the last one, so a million idle buckets cost no time.

This is the fast version of `TokenBucket` in plain.py, and the memory store runs it.  It uses only integers.  Rounding each
refill down to whole tokens would starve a steady caller, so it counts in fractions of a token, called *credit*.  With
3 tokens in 1,000 ms, a token is 1,000 credit, and each millisecond adds 3.

Next: stored_token_bucket.py adds expiry, refunds and debt.
"""

from ..decision import CostTooHigh, Decision, new_decision
from ..limit import Limit


class TokenBucket:
    """One limit, for any number of keys.  The caller keeps each key's state, and passes None for a new key."""

    def __init__(self, limit: Limit) -> None:
        self.limit = limit
        self.capacity = limit.capacity  # the burst, in tokens

        rate, period_ms = limit.reduced_rate  # such as 3 and 1,000
        self._period_ms = period_ms
        self.credit_per_ms = rate
        self.credit_per_token = period_ms
        self.full_credit = self.capacity * self.credit_per_token

        # To save memory, a key's state is one integer:  [ time of the last hit | credit at that time ]
        self.credit_bits = self.full_credit.bit_length()
        self.credit_mask = (1 << self.credit_bits) - 1

    def take(self, state: int | None, now_ms: int, cost: int = 1) -> tuple[int | None, Decision]:
        """Refill the bucket, and take `cost` tokens if it has them.  Return the new state and the decision."""
        if not 0 < cost <= self.capacity:
            raise CostTooHigh(cost, self.capacity)
        credit_per_ms = self.credit_per_ms
        credit_per_token = self.credit_per_token
        full = self.full_credit

        # A new key's bucket begins now.  A limit may let it start empty, so that nobody gains by changing names.
        if state is None:
            initial_credit = full if self.limit.start_full else 0
            state = (now_ms << self.credit_bits) | initial_credit

        # Unpack the state.
        last_ms = state >> self.credit_bits
        credit = state & self.credit_mask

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
            state = (now_ms << self.credit_bits) | credit
            retry_after_ms = 0
        else:
            allowed = False
            shortfall = -credit_left
            retry_after_ms = (shortfall + credit_per_ms - 1) // credit_per_ms  # rounded up

        # Report the tokens that remain, and the time until the bucket is full.
        remaining = credit // credit_per_token
        missing = full - credit
        reset_ms = (missing + credit_per_ms - 1) // credit_per_ms  # rounded up
        delay_ms = 0  # an admitted hit need not wait
        return state, new_decision((allowed, remaining, retry_after_ms, reset_ms, delay_ms))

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
