"""The debt of a token bucket or a leaking bucket.

A cost that is known only after the work may take more tokens than there are.  The bucket's state has no room for a negative
number, so a debt is stored as time.  With a token every 200 ms, a debt of 2 tokens is "empty at now + 400 ms".
To the bucket, this looks like a clock that has gone back: it gains nothing until that moment.

A debt lasts for at most one period.  Tokens that are given back meanwhile can be used at once, and do not shorten it.
"""

from typing import NamedTuple

from ..limit import Limit


class Balance(NamedTuple):
    """What a bucket holds at a moment.  A token is `period_ms` credit, and each millisecond adds `rate`."""

    at_ms: int
    credit: int


def overdrawn(limit: Limit, stored: Balance | None, now_ms: int, cost: int) -> Balance:
    """Return the balance after `cost` tokens are taken, whether they are there or not.  `stored` is None for a new key."""
    rate, period_ms = limit.reduced_rate
    full_credit = limit.capacity * period_ms

    if stored is None or stored.at_ms > now_ms + period_ms:  # no debt is that long, so the clock has jumped
        credit = full_credit if limit.start_full else 0
    else:
        refill = (now_ms - stored.at_ms) * rate  # during a debt this is negative: the credit owed
        credit = min(full_credit, stored.credit + refill)

    credit -= cost * period_ms
    if credit >= 0:
        return Balance(now_ms, credit)
    debt_ms = -(credit // rate)  # rounded up
    return Balance(now_ms + min(debt_ms, period_ms), credit=0)
