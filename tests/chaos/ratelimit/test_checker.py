"""The checker of the limiter's chaos test, on made-up admissions."""

from chaos.ratelimit.checker import check_bounded, check_closed
from chaos.ratelimit.scenario import Hit, Limit
from chaos.violations import story_of

LIMIT = Limit("token_bucket", rate=2, per_s=10.0, burst=2)


def admitted(*times, took_s=0.1):
    return [Hit(LIMIT.algorithm, 1, 0, at, at + took_s, True, "store", took_s) for at in times]


def test_each_request_over_the_limit_counts_once_and_the_first_is_told():
    violations = list(check_bounded(admitted(1, 2, 3, 4, 7), LIMIT))
    assert len(violations) == 2
    assert story_of(violations, []) == [
        "A caller got more than its limit.",
        "  1.0 s  token_bucket admits a request; its limit is 2 at once, and then 2 per 10 s",
        "  3.1 s  ratelimit-1 admits number 3 within 2.10 s, but only 2 may pass",
    ]


def test_a_slow_response_may_have_been_decided_after_a_refill():
    assert list(check_bounded(admitted(1, 2, 3, took_s=3.5), LIMIT)) == []


def test_only_a_request_that_was_sent_before_the_kill_may_be_admitted_after_it():
    assert list(check_closed(admitted(4.95, 5.05), killed_at=5.0)) == [
        "the rule fails closed, and yet limiter-1 admits a request of token_bucket at 5.150 s"
    ]
