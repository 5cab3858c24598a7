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
        self.horizon_ms = limit.per_ms

    def take(self, state: array[int] | None, now_ms: int, cost: int = 1) -> tuple[array[int] | None, Decision]:
        """Log a hit if the last period has room for `cost`.  Return the log and the decision."""
        capacity = self.capacity
        period_ms = self._period_ms
        if not 0 < cost <= capacity:
            raise CostTooHigh(cost, capacity)
        log = array("q") if state is None else state  # "q" means integers of 8 bytes

        # A clock that went back is held at the newest entry.  After a jump of more than a period, the log is forgotten.
        if log and now_ms < log[-1]:
            if log[-1] - now_ms > period_ms:
                del log[:]
            else:
                now_ms = log[-1]

        # Entries that have left the window no longer count.
        free = capacity - len(log)
        window_start = now_ms - period_ms
        if log and log[0] <= window_start:
            expired = bisect_right(log, window_start)
            free += expired
            # Cutting moves the other entries, so it is done rarely.
            if expired > EXPIRED_KEPT_MAX and 2 * expired > len(log):
                del log[:expired]

        if cost <= free:
            log.append(now_ms)
            if cost > 1:
                log.extend([now_ms] * (cost - 1))
            remaining = free - cost
            return log, new_decision((True, remaining, 0, period_ms, 0))

        # The hit is denied.
        if self._log_denied:
            log.extend([now_ms] * cost)
            del log[:-capacity]
            free = 0

        # It can pass when only the newest `capacity - cost` entries are in the window.  The one before those must leave.
        last_to_leave = log[-(capacity - cost) - 1]
        retry_after_ms = last_to_leave - window_start
        reset_ms = log[-1] - window_start
        return log, new_decision((False, free, retry_after_ms, reset_ms, 0))

    def give_back(self, state: array[int], cost: int) -> array[int] | None:
        """Return the log without its newest `cost` entries, or None if that leaves it empty."""
        del state[-cost:]
        return state or None

    def overdraw(self, state: array[int] | None, now_ms: int, cost: int) -> array[int]:
        """Return the log with `cost` entries added.  Only the newest R are kept, since no older one can matter."""
        log = array("q")
        if state and state[-1] - now_ms <= self._period_ms:
            log = state
            now_ms = max(now_ms, log[-1])  # a clock that went back is held, as in `take`
        log.extend([now_ms] * min(cost, self.capacity))
        del log[: -self.capacity]
        return log

    def peek(self, state: array[int] | None, now_ms: int, cost: int = 1) -> Decision:
        """Decide on a copy of the log, because `take` changes it."""
        copy = state[:] if state else state
        return super().peek(copy, now_ms, cost)

    def expires_ms(self, state: array[int]) -> int:
        """Return the moment at which the newest entry leaves the window, and the log may be forgotten."""
        return state[-1] + self._period_ms
