"""The leaking bucket: hits pour in, R per P leak out, and what would spill over is denied.

This is the fast version of `LeakingBucket` in plain.py.  Read the rule there; you may skip this file.
R, P and B are its `rate`, `per_ms` and `burst`, and T = P/R is the time in which one hit leaks out.

Two algorithms share the name:

- a **meter** (Turner 1986): the level only says whether a hit may pass, and it passes at once.  It is the token bucket
  turned upside down, level = B − tokens, and admits the same hits.
- a **queue** with a constant outflow: an admitted hit waits until what came before it has leaked out, and so leaves
  T after its predecessor.  nginx's `limit_req` is this (its `burst` counts what waits beside the one in service, so
  B = burst + 1, and `nodelay` turns it into the meter).  The same hits are admitted; `Decision.delay_ms` says how long
  each waits: the level before it, times T.

The level is counted in units of 1/P of a hit: R units leak every millisecond, a hit pours in P.
"""

from ..decision import CostTooHigh, Decision, new_decision
from ..limit import REMEMBERED_MS, Limit
from .base import Algorithm
from .debt import Balance, overdrawn


class LeakingBucket(Algorithm):
    """The state has the time of the last hit (ms) in its high bits, and the level (at most B·P) in its low bits."""

    keeps_denied = True  # a denied hit may change the state

    def __init__(self, limit: Limit) -> None:
        self.limit = limit
        self.capacity = limit.capacity
        self._rate, self._per = limit.reduced_rate
        self._full = limit.capacity * self._per
        self._initial_level = 0 if limit.start_full else self._full  # a full allowance is an empty bucket
        self._queue = limit.queue
        self._level_bits = self._full.bit_length()
        self._level_mask = (1 << self._level_bits) - 1
        self.remembered_ms = 0 if limit.start_full else REMEMBERED_MS
        self.horizon_ms = -(-self._full // self._rate) + self.remembered_ms

    def take(self, state: int | None, now_ms: int, cost: int = 1) -> tuple[int | None, Decision]:
        """Let the bucket leak, and pour the hit in if it fits.  Return the new state and the decision."""
        if not 0 < cost <= self.capacity:
            raise CostTooHigh(cost, self.capacity)
        rate = self._rate
        per = self._per
        full = self._full

        held_ms = 0
        if state is None:
            level = self._initial_level
            # A bucket that starts with a level is stored even after a denial, so that it begins to leak.
            state = ((now_ms << self._level_bits) | level) if level else None
        else:
            level = state & self._level_mask
            last_ms = state >> self._level_bits
            elapsed = now_ms - last_ms
            if elapsed > 0:
                level -= elapsed * rate
                if level < 0:
                    level = 0
            elif elapsed < 0:  # the clock went back, or the bucket is in debt (`overdraw`)
                if elapsed < -per:  # by more than a period: treat the key as new
                    level = self._initial_level
                    state = ((now_ms << self._level_bits) | level) if level else None
                else:  # hold the clock, so that no time leaks twice
                    now_ms = last_ms
                    held_ms = -elapsed

        # Dividing by `per` gives hits, and dividing by `rate` gives milliseconds.  `-(-a // b)` rounds up.
        new_level = level + cost * per
        if new_level <= full:
            remaining = (full - new_level) // per
            reset_ms = -(-new_level // rate)
            delay_ms = -(-level // rate) if self._queue else 0
            return (now_ms << self._level_bits) | new_level, new_decision((True, remaining, 0, reset_ms, delay_ms))

        remaining = (full - level) // per
        retry_after_ms = held_ms - ((full - new_level) // rate)  # until the excess has leaked out, rounded up
        reset_ms = held_ms - (-level // rate)
        return state, new_decision((False, remaining, retry_after_ms, reset_ms, 0))

    def give_back(self, state: int, cost: int) -> int:
        level = state & self._level_mask
        return state - min(level, cost * self._per)

    def overdraw(self, state: int | None, now_ms: int, cost: int) -> int:
        """Return the state with `cost` poured in.  A debt is stored as a full bucket that begins to leak later."""
        stored = None
        if state is not None:
            room = self._full - (state & self._level_mask)  # a token bucket would have so much credit
            stored = Balance(state >> self._level_bits, room)
        after = overdrawn(self.limit, stored, now_ms, cost)
        return (after.at_ms << self._level_bits) | (self._full - after.credit)

    def expires_ms(self, state: int) -> int:
        last_ms = state >> self._level_bits
        level = state & self._level_mask
        empty_at_ms = last_ms - (-level // self._rate)  # rounded up
        return empty_at_ms + self.remembered_ms
