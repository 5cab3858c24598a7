"""The header fields of a response, read back by http-sf, the parser of the author of RFC 9651."""

import http_sf
import pytest
from hypothesis import given
from hypothesis import strategies as st

from ratelimit.decision import Decision
from ratelimit.limit import Limit
from ratelimit.limiter import Limiter
from ratelimit.responses.headers import (
    HeaderWriter,
    PolicyDecision,
    added,
    limit_prefix,
    policy_item,
    retry_after,
    string,
    window_ms,
)
from ratelimit.stores.memory import MemoryStore

names = st.text(st.characters(min_codepoint=0x20, max_codepoint=0x7E), min_size=1)
numbers = st.integers(0, 2**53)
limits = st.builds(Limit, st.integers(0, 10**6), st.integers(1, 10**8), st.none() | st.integers(1, 10**6))
denials = st.builds(Decision, st.just(False), numbers, numbers, numbers)
admissions = st.builds(Decision, st.just(True), numbers, st.just(0), numbers)


def policy_decision(name, limit, decision):
    return PolicyDecision(policy_item(name, limit), limit_prefix(name), limit, decision)


BURST = policy_decision("burst", Limit(10, 1000), Decision(True, 4, 0, 600))
DAILY = policy_decision("daily", Limit(5000, 86_400_000), Decision(True, 4711, 0, 83_020_001))
DENIED = policy_decision("burst", Limit(10, 1000), Decision(False, 0, 1, 1000))


@given(names, limits)
def test_a_policy_is_read_back_by_another_parser(name, limit):
    ((read, parameters),) = http_sf.parse(policy_item(name, limit).encode(), tltype="list")
    expected = {"q": limit.rate}
    if limit.per_ms % 1000 == 0:
        expected["w"] = limit.per_ms // 1000
    if limit.burst not in (None, limit.rate):
        expected["mini-burst"] = limit.burst
    assert (read, parameters) == (name, expected)


@pytest.mark.heavy
@given(
    st.lists(st.tuples(names, limits.filter(lambda limit: limit.rate), admissions | denials), min_size=1, max_size=4)
)
def test_what_is_left_is_read_back_by_another_parser(rows):
    rows = [policy_decision(*row) for row in rows]
    fields = dict(HeaderWriter().fields(rows, rows[0]))
    read = http_sf.parse(fields[b"ratelimit"], tltype="list")
    most = 999_999_999_999_999
    assert [(parameters["r"], parameters["t"]) for _, parameters in read] == [
        (
            min(row.decision.remaining, most),
            min(-(-window_ms(row.limit, row.decision) // 1000), most),
        )
        for row in rows
    ]


def test_the_draft_s_own_example():
    assert HeaderWriter().fields([BURST, DAILY], BURST) == [
        (b"ratelimit-policy", b'"burst";q=10;w=1, "daily";q=5000;w=86400'),
        (b"ratelimit", b'"burst";r=4;t=1, "daily";r=4711;t=81407'),
    ]


@pytest.mark.parametrize(
    ("limit", "taken", "expected"),
    [
        ("5000 per hour", 5000, "r=0;t=1"),
        ("5000 per hour", 4999, "r=1;t=1"),
        ("5000 per hour", 2500, "r=2500;t=1800"),
        ("5000 per hour", 1, "r=4999;t=3600"),
        ("2 per minute", 2, "r=0;t=30"),
        ("60 per hour burst 3", 3, "r=0;t=60"),
    ],
)
@pytest.mark.parametrize("algorithm", ["gcra", "token_bucket", "leaking_bucket"])
def test_what_is_left_of_a_bucket_lasts_for_as_long_as_the_field_says(algorithm, limit, taken, expected):
    """Draft -11, 4.1.2: after the last admitted request a client need not wait until the whole bucket is full."""
    limiter = Limiter(Limit.parse(limit, algorithm=algorithm), MemoryStore(now_ms=lambda: 0))
    said = policy_decision("a", limiter.limit, limiter.hit("k", taken))
    assert HeaderWriter().fields([said], said)[1] == (b"ratelimit", f'"a";{expected}'.encode())


def test_revision_12_of_the_draft_has_other_names():
    """Draft -12, 3.1."""
    assert HeaderWriter(draft=12).fields([BURST], BURST)[1] == (b"ratelimit", b'"burst";a=4;w=1')


def test_a_denial_says_when_to_come_back_and_never_zero():
    assert HeaderWriter().fields([DENIED], DENIED)[1:] == [(b"ratelimit", b'"burst";r=0;t=1'), (b"retry-after", b"1")]
    assert [retry_after(Decision(False, 0, ms, 0)) for ms in (0, 1, 1000, 1001)] == [1, 1, 1, 2]


def test_no_fields_are_sent_if_no_rule_matches():
    assert HeaderWriter().fields([], None) == []


def test_fields_on_denials_alone_or_never():
    denied, never = HeaderWriter("denied"), HeaderWriter("never")
    assert denied.fields([BURST], BURST) == []
    assert [name for name, _ in denied.fields([DENIED], DENIED)] == [b"ratelimit-policy", b"ratelimit", b"retry-after"]
    assert never.fields([DENIED], DENIED) == [(b"retry-after", b"1")]


def test_the_fields_of_older_drafts_and_those_of_github():
    assert HeaderWriter(legacy="ratelimit").fields([BURST], BURST)[2:] == [
        (b"ratelimit-limit", b"10"),
        (b"ratelimit-remaining", b"4"),
        (b"ratelimit-reset", b"1"),
    ]
    assert HeaderWriter(legacy="x-ratelimit").fields([BURST], BURST, epoch_ms=1_700_000_000_000)[2:] == [
        (b"x-ratelimit-limit", b"10"),
        (b"x-ratelimit-remaining", b"4"),
        (b"x-ratelimit-reset", b"1700000001"),
    ]


@pytest.mark.parametrize("form", [list, iter])
def test_the_application_s_own_fields_stand(form):
    own = [(b"Retry-After", b"7"), (b"content-type", b"text/plain")]
    assert added(form(own), [(b"ratelimit", b"x"), (b"retry-after", b"1")]) == [*own, (b"ratelimit", b"x")]


@pytest.mark.parametrize("name", ["größer", "a\nb", "\x7f"])
def test_a_name_that_no_field_can_carry_is_an_error(name):
    with pytest.raises(ValueError, match="printable ASCII"):
        string(name)
