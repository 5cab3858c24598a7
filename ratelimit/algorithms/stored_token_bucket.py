"""What a store needs of a token bucket besides its rule: when to forget a key, and how to correct a cost afterwards.

token_bucket.py has the rule, and explains credit and the packed state.
"""

from ..limit import REMEMBERED_MS, Limit
from .base import Algorithm
from .debt import Balance, overdrawn
from .token_bucket import TokenBucket


class StoredTokenBucket(TokenBucket, Algorithm):
    """A token bucket with the whole interface that the memory store uses."""

    keeps_denied = True  # save a new bucket even if its hit is denied, or an empty one would never fill

    def __init__(self, limit: Limit) -> None:
        super().__init__(limit)
        # If buckets start full, a full one is as good as new, and the store may forget it.  If they start empty, it must
        # be remembered.
        self.remembered_ms = 0 if limit.start_full else REMEMBERED_MS
        self.horizon_ms = self.expires_ms(state=0)  # no bucket is kept longer than an empty one

    def expires_ms(self, state: int) -> int:
        """Return the moment from which the store may forget `state`, if no further hit comes."""
        last_ms = state >> self.credit_bits
        credit = state & self.credit_mask
        missing = self.full_credit - credit
        fill_ms = (missing + self.credit_per_ms - 1) // self.credit_per_ms  # rounded up
        return last_ms + fill_ms + self.remembered_ms

    def give_back(self, state: int, cost: int) -> int:
        """Return the state with `cost` tokens put back, as far as they fit.  This undoes a hit whose work has failed."""
        credit = state & self.credit_mask
        new_credit = min(self.full_credit, credit + cost * self.credit_per_token)
        return state - credit + new_credit  # the time in the high bits stays

    def overdraw(self, state: int | None, now_ms: int, cost: int) -> int:
        """Return the state with `cost` tokens taken even if they are not there, for work that is done already."""
        stored = None if state is None else Balance(state >> self.credit_bits, state & self.credit_mask)
        after = overdrawn(self.limit, stored, now_ms, cost)
        return (after.at_ms << self.credit_bits) | after.credit
