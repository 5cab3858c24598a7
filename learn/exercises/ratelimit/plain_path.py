"""Lets the memory store run the rules of ratelimit/algorithms/plain.py, in the place of their fast versions.

A state is kept for a day after its last hit.  The twins drop it as soon as it means the same as none, and that would hide
a rule that goes wrong after a long pause.  The figures for the headers are computed here, and not by the rule.
"""

from abc import abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from math import ceil
from typing import Any

from ratelimit import CostTooHigh, Decision, Limit
from ratelimit.algorithms import ALGORITHMS, plain
from ratelimit.algorithms.base import Algorithm

State = tuple[Any, ...]
"""The time of the last hit, and then what the rule has returned for it."""


class Plain(Algorithm):
    """An algorithm that asks a plain rule.  A hit with a cost counts as that many hits, of which all or none pass."""

    horizon_ms = 24 * 3600 * 1000

    def __init__(self, limit: Limit) -> None:
        self.limit = limit
        self.capacity = limit.capacity

    @abstractmethod
    def hit(self, state: State | None, now_ms: int) -> tuple[State, Decision]:
        """Decide a hit that costs 1."""

    def take(self, state: State | None, now_ms: int, cost: int = 1) -> tuple[State | None, Decision]:
        if not 0 < cost <= self.capacity:
            raise CostTooHigh(cost, self.capacity)
        after, decision = self.hit(state, now_ms)
        for _ in range(cost - 1):
            if decision.allowed:
                after, decision = self.hit(after, now_ms)
        return after if decision.allowed or cost == 1 else state, decision

    def expires_ms(self, state: State) -> int:
        return int(state[0]) + self.horizon_ms


class PlainBucket(Plain):
    """The token bucket, by `take_token`."""

    def hit(self, state: State | None, now_ms: int) -> tuple[State, Decision]:
        last_ms, tokens = state or (now_ms, self.capacity)
        tokens_per_ms = self.limit.rate / self.limit.per_ms
        admitted, tokens = plain.take_token(float(tokens), now_ms - last_ms, tokens_per_ms, self.capacity)
        tokens = round(tokens, 9)  # a story should show 0.3, and not 0.30000000000000004
        held = min(self.capacity, max(0, tokens))
        wait_ms = 0 if admitted else max(1, ceil((1 - held) / tokens_per_ms))
        return (now_ms, tokens), Decision(admitted, int(held), wait_ms, ceil((self.capacity - held) / tokens_per_ms))

    def give_back(self, state: State, cost: int) -> State:
        return state[0], min(self.capacity, state[1] + cost)


class PlainCounter(Plain):
    """The sliding window counter, by `count_hit`."""

    def hit(self, state: State | None, now_ms: int) -> tuple[State, Decision]:
        last_ms, previous, current = state or (now_ms, 0, 0)
        rate = self.limit.rate
        per_ms = self.limit.per_ms
        admitted, previous, current = plain.count_hit(previous, current, last_ms, now_ms, rate, per_ms)
        rest_ms = per_ms - now_ms % per_ms
        left = min(rate, max(0, int(rate - current - previous * rest_ms / per_ms)))
        wait_ms = 0
        if not admitted:  # this wait is enough, but not the least
            wait_ms = rest_ms
            if current >= rate:
                wait_ms += ceil(per_ms / rate)
        return (now_ms, previous, current), Decision(admitted, left, wait_ms, rest_ms + per_ms)

    def give_back(self, state: State, cost: int) -> State:
        return state[0], state[1], max(0, state[2] - cost)


@contextmanager
def plain_path() -> Iterator[None]:
    """Let the limits that a memory store first meets during this block use the plain rules."""
    twins = dict(ALGORITHMS)
    ALGORITHMS.update(token_bucket=PlainBucket, sliding_window_counter=PlainCounter)
    try:
        yield
    finally:
        ALGORITHMS.update(twins)
