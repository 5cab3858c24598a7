"""The sliding window log: remember the moment of every hit, admit while fewer than R lie in the last P.

This is the fast twin of `SlidingWindowLog` in plain.py.  Read the rule there; you may skip this file.

Only this algorithm is exact: it never admits more than R in any window of P, wherever that begins.  The price is R
timestamps per key, 8 bytes each.

The textbook's picture can be read in two ways.  By default a denied hit is not logged, so the guarantee is R per P, and a
caller who waits gets through.  With `log_denied=True` it is logged, and a caller who keeps trying is locked out until
it pauses.  Only the last R entries are kept then, since no older one can matter.

An entry that is exactly P old no longer counts.  A hit of cost c is c entries.  Old entries are cut off when they make
up half of the array.  So each entry is moved at most once on average, instead of R entries with every hit.
"""

from array import array
from bisect import bisect_right

from ..decision import CostTooHigh, Decision
from ..limit import Limit
from .base import Algorithm

make = tuple.__new__
SMALL = 16


class SlidingWindowLog(Algorithm):
    """State: the moments (ms) in order, in an array that is changed in place."""

    def __init__(self, limit: Limit) -> None:
        self.limit = limit
        self.capacity = limit.rate
        self._per = limit.per_ms
        self._log_denied = self.keeps_denied = limit.log_denied
        self.horizon_ms = limit.per_ms

    def take(self, state: "array[int] | None", now_ms: int, cost: int = 1) -> "tuple[array[int] | None, Decision]":
        capacity = self.capacity
        per = self._per
        if not 0 < cost <= capacity:
            raise CostTooHigh(cost, capacity)
        log = array("q") if state is None else state

        # A clock that went back is held at the newest entry, or the log is forgotten.
        if log and now_ms < log[-1]:
            if log[-1] - now_ms > per:
                del log[:]
            else:
                now_ms = log[-1]

        # Entries that have left the window no longer count.
        free = capacity - len(log)
        since = now_ms - per
        if log and log[0] <= since:
            old = bisect_right(log, since)
            free += old
            if old > SMALL and 2 * old > len(log):
                del log[:old]
        if cost <= free:
            log.append(now_ms)
            if cost > 1:
                log.extend([now_ms] * (cost - 1))
            return log, make(Decision, (True, free - cost, 0, per, 0))

        # The hit is denied.  It can pass once the entry `in_the_way` has left the window.
        if self._log_denied:
            log.extend([now_ms] * cost)
            del log[: max(0, len(log) - capacity)]
            free = 0
        in_the_way = log[len(log) - capacity + cost - 1]
        return log, make(Decision, (False, free, in_the_way - since, log[-1] - since, 0))

    def give_back(self, state: "array[int]", cost: int) -> "array[int] | None":
        del state[-cost:]
        return state or None

    def peek(self, state: "array[int] | None", now_ms: int, cost: int = 1) -> Decision:
        return super().peek(state and state[:], now_ms, cost)

    def expires_ms(self, state: "array[int]") -> int:
        return state[-1] + self._per
