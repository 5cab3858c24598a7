"""The sliding window log: remember the moment of every hit, admit while fewer than R lie in the last P.

This is the fast version of `SlidingWindowLog` in plain.py, and the memory store runs it.  Read the rule there first.
The limit is R hits in a period of P milliseconds.

Only this algorithm is exact: it never admits more than R in any window of P, wherever that begins.  The price is R
timestamps per key, 8 bytes each, and some old ones that are not cut off yet.

The algorithm has two variants.  By default a denied hit is not logged, so the guarantee is R per P, and a
caller who waits gets through.  With `log_denied=True` it is logged, and a caller who keeps trying is locked out until
it pauses.  Only the last R entries are kept then, since no older one can matter.

An entry that is exactly P old no longer counts.  A hit of cost c is c entries.  Old entries are cut off when they make
up half of the array.  So each entry is moved at most once on average, instead of R entries with every hit.
"""

from array import array
from bisect import bisect_right

from ..decision import CostTooHigh, Decision, new_decision
from ..limit import Limit
from .base import Algorithm

EXPIRED_KEPT_MAX = 16
"""Up to this many expired entries are not worth cutting off."""


class SlidingWindowLog(Algorithm):
    """The state is an array with the times of the hits (ms), the oldest first.  It is changed in place."""

    def __init__(self, limit: Limit) -> None:
        self.limit = limit
        self.capacity = limit.rate
        self._period_ms = limit.per_ms
        self._log_denied = limit.log_denied
        self.keeps_denied = limit.log_denied
        self.horizon_ms = limit.per_ms  # the store keeps no state for longer

    def take(self, state: array[int] | None, now_ms: int, cost: int = 1) -> tuple[array[int] | None, Decision]:
        """Log a hit if the last period has room for `cost`.  Return the log and the decision."""
        capacity = self.capacity
        period_ms = self._period_ms
        if not 0 < cost <= capacity:
            raise CostTooHigh(cost, capacity)
        log = array("q") if state is None else state  # "q" means integers of 8 bytes
        if log and now_ms < log[-1]:
            return self._take_before_last_hit(log, now_ms, cost)

        # Entries that have left the window no longer count.
        remaining = capacity - len(log)
        window_start = now_ms - period_ms
        if log and log[0] <= window_start:
            expired = bisect_right(log, window_start)
            remaining += expired
            if expired > EXPIRED_KEPT_MAX and 2 * expired > len(log):  # cutting moves the other entries, so it is rare
                del log[:expired]

        # Log the hit if there is room.
        if cost <= remaining:
            allowed = True
            log.append(now_ms)
            if cost > 1:
                log.extend([now_ms] * (cost - 1))
            remaining -= cost
            retry_after_ms = 0
        else:
            allowed = False
            if self._log_denied:
                log.extend([now_ms] * cost)
                del log[:-capacity]
                remaining = 0
            # The hit can pass when only `may_stay` entries are left in the window.
            may_stay = capacity - cost
            last_to_leave = log[-1 - may_stay]  # in [10, 20, 30], where one may stay, this is 20
            retry_after_ms = last_to_leave - window_start

        reset_ms = log[-1] - window_start  # until the newest entry has left too
        delay_ms = 0  # an admitted hit need not wait
        return log, new_decision((allowed, remaining, retry_after_ms, reset_ms, delay_ms))

    def _take_before_last_hit(self, log: array[int], now_ms: int, cost: int) -> tuple[array[int] | None, Decision]:
        """Decide a hit after the clock was set back to before the newest entry."""
        last_hit_ms = log[-1]
        if last_hit_ms - now_ms > self._period_ms:  # so far back that the log is forgotten
            del log[:]
            return self.take(log, now_ms, cost)
        return self.take(log, last_hit_ms, cost)  # as if the clock stood still

    def give_back(self, state: array[int], cost: int) -> array[int] | None:
        """Return the log without its newest `cost` entries, or None if that leaves it empty."""
        del state[-cost:]
        return state or None

    def overdraw(self, state: array[int] | None, now_ms: int, cost: int) -> array[int]:
        """Return the log with `cost` entries added even if there is no room, for work that is done already."""
        log = array("q")
        if state and state[-1] - now_ms <= self._period_ms:
            log = state
            now_ms = max(now_ms, log[-1])  # a clock that went back is held, as in `take`
        log.extend([now_ms] * min(cost, self.capacity))
        del log[: -self.capacity]  # no entry before the newest R can matter
        return log

    def peek(self, state: array[int] | None, now_ms: int, cost: int = 1) -> Decision:
        """Decide on a copy of the log, because `take` changes it."""
        copy = state[:] if state else state
        return super().peek(copy, now_ms, cost)

    def expires_ms(self, state: array[int]) -> int:
        """Return the moment at which the newest entry leaves the window, and the log may be forgotten."""
        return state[-1] + self._period_ms
