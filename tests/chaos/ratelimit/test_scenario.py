"""The checker's bounds: the algorithms stay within them and reach some, and the checker reports when one is exceeded."""

from random import Random

import pytest

import ratelimit
from chaos.ratelimit.scenario import BUCKETS, Hit, Limit, Plan, Run
from ratelimit.algorithms import ALGORITHMS, algorithm

RATE, PER_MS = 5, 1000


def limit_of(limit):
    """Convert a limit of the scenario to the limiter's own type."""
    burst = limit.burst if limit.algorithm in BUCKETS else None
    return ratelimit.Limit(limit.rate, round(limit.per_s * 1000), burst, limit.algorithm)


def admitted(limit, moments):
    """Return the moments, in milliseconds, at which a single limiter admits a hit."""
    rule, state, passed = algorithm(limit_of(limit)), None, []
    for now in moments:
        state, decision = rule.take(state, now)
        passed += [now] if decision.allowed else []
    return passed


def greedy(dice):
    """Yield the moments of a caller that rests, then sends a burst across the edge of a window, again and again."""
    now = 1_790_000_000_000
    for _ in range(40):
        now += dice.choice((0, 1, 90, 199, 200, 201, 499, 950, 1000, 2500))
        yield from [now] * dice.choice((1, 3, 12))


@pytest.mark.heavy
@pytest.mark.parametrize("name", ALGORITHMS)
@pytest.mark.parametrize("burst", [1, 5, 12])
def test_the_algorithms_keep_the_bounds(name, burst):
    limit = Limit(name, RATE, PER_MS / 1000, burst if name in BUCKETS else RATE)
    slack = []
    for seed in range(40):
        passed = admitted(limit, greedy(Random(seed)))
        slack += [
            limit.bound((until - since) / 1000) - (last - first + 1)
            for first, since in enumerate(passed)
            for last, until in enumerate(passed[first:], first)
        ]
    assert min(slack) >= 0
    assert min(slack) == 0 or name == "sliding_window_counter"  # its worst case needs a trickle of hits


def hit(sent, answered, **changed):
    return Hit("k", 0, 1, sent, answered, True, "store", 0.0)._replace(**changed)


async def verdict(hits, **plan):
    """Return the checker's violations for hits on a limit of 2 a second, with a burst of 2."""
    run = Run(None, Plan((Limit("gcra", 2, 1.0, 2),), **plan), Random(1))
    run.hits = hits
    run.power_failures = [1.0]
    run._check()
    return run.report.violations


async def test_what_certainly_happened_within_a_time_is_counted():
    assert await verdict([hit(0.0, 0.1), hit(0.1, 0.2), hit(0.2, 0.3)]) != []
    assert await verdict([hit(0.0, 0.1), hit(0.1, 0.2), hit(0.2, 0.6)]) == []  # it may have been admitted at 0.6


async def test_what_a_power_failure_may_take_may_be_admitted_again():
    hits = [hit(0.8, 0.81), hit(0.82, 0.83), hit(1.1, 1.11), hit(1.12, 1.13)]
    assert await verdict(hits, appendfsync="everysec") == []
    assert len(await verdict(hits, appendfsync="always")) == 1
    assert len(await verdict([*hits, hit(1.14, 1.15)], appendfsync="everysec")) == 1


async def test_decisions_without_a_store_are_held_to_the_policy_and_the_timeout():
    assert len(await verdict([hit(0, 1, by="blind")])) == 1
    assert await verdict([hit(0, 1, by="blind")], on_failure="open") == []
    assert len(await verdict([hit(0, 1, allowed=False, by="blind", took_s=0.06)])) == 1
    # eight limiters share 2 a second: at least 1 for each
    assert len(await verdict([hit(0, 0.1, by="local"), hit(0.1, 0.2, by="local")])) == 1
    assert await verdict([hit(0, 0.1, by="local"), hit(0.1, 0.2, by="local", node=1)]) == []
