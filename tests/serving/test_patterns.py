"""Patterns of operators, in Erlang's dialect."""

import re
from itertools import product

import pytest

from serving.regex import bounded_search
from serving.regex.patterns import compiled, finder, matches
from serving.regex.position_sets import NotUnderstood, parse


@pytest.mark.parametrize(
    ("pattern", "found", "not_found"),
    [
        ("^a", "abc", "ba"),
        (r"a\z", "ba", "a\n"),
        (r"a\Z", "a\n", "ab"),
        ("^[[:alpha:]_]+$", "a_b", "a1"),
        ("^[^[:digit:]]+$", "ab", "a1"),
        (r"^a\[:digit:]$", "a[:digit:]", "a1"),
        ("^(?!amq\\.).*", "jobs", "amq.direct"),
        ("(?i)^jobs$", "JOBS", "job"),
        (r"^(?<tenant>\w+)\.(?'again'\k<tenant>)$", "a.a", "a.b"),
        ("(?<=a)b>(?<!c)", "ab>", "cb>"),
    ],
)
def test_patterns_mean_what_they_mean_to_rabbitmq(pattern, found, not_found):
    assert (matches(pattern, found), matches(pattern, not_found)) == (True, False)


@pytest.mark.parametrize("pattern", ["^(a+)+$", "^([a-z]+[-.]?)+$", "^.*a.*a.*a.*a.*a.*b", "^(a|a|b)*$"])
def test_no_name_causes_catastrophic_backtracking(pattern):
    """Python's `re` would need years for some of these."""
    assert (matches(pattern, "a" * 254 + "!"), matches(pattern, "a" * 254 + "b")) == (False, pattern != "^(a+)+$")


@pytest.mark.parametrize("pattern", ["(" * 5_000 + ")" * 5_000, "a{99999999999}"])
def test_an_oversized_pattern_is_refused_as_invalid(pattern):
    with pytest.raises(re.error):
        compiled(pattern)


@pytest.mark.parametrize("check", [compiled, finder])
@pytest.mark.parametrize("pattern", ["(?u)a", "a{" + "9" * 5_000 + "}"], ids=["flag", "digits"])
def test_a_pattern_that_python_refuses_with_a_value_error_is_refused_as_invalid(check, pattern):
    with pytest.raises(re.error):
        check(pattern)


@pytest.mark.parametrize(
    ("pattern", "found", "not_found"),
    [
        (r"^caf\u00e9", "café", "cafe"),
        (r"^caf\U000000e9", "café", "cafe"),
        (r"^caf\N{LATIN SMALL LETTER E WITH ACUTE}", "café", "cafe"),
        (r"^a\u002e$", "a.", "ab"),
        (r"^\\u00e9", r"\u00e9", "é"),
        (r"^(\u00e9+)+$", "é" * 100, "é" * 100 + "!"),  # `re` would need years
        (r"(?#\N{no such name})a", "a", "b"),
        pytest.param("(" * 400 + "a" + ")" * 400, "a", "b", id="deep"),
    ],
)
def test_whatever_compiles_is_matched(pattern, found, not_found):
    compiled(pattern)
    assert (matches(pattern, found), matches(pattern, not_found)) == (True, False)


QUEUE_NAMES = [
    f"{service}.payments.settlement.europe.{first}{second}{ending}"
    for service in ("orders", "mail", "amq", "retry", "jobs-7")
    for first, second in product("vwxyz", repeat=2)
    for ending in ("", ".dlq", ".retry.delay", ".orders.v2")
]
STEPS_FOR_A_NAME = 1_000


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("pattern", "matcher", "found"),
    [
        (".*", "re", 500),
        (r"^orders\.", "re", 100),
        (r"^(?!amq\.).*", "re", 400),
        (r"^(amq\.gen.*|jobs-\d+\..*)$", "re", 100),
        (r".*(?<!\.dlq)$", "re", 375),
        (r"^(?<tenant>\w+)\.payments", "re", 400),
        (r".*retry.*delay.*", "position sets", 125),
        (r"^([a-z]+\.?)+$", "position sets", 300),
        (r"^([a-z]+\.?)+(?<!\.dlq)$", "position sets", 200),
        (r"^(\w+[.-]?)+(?<=\.dlq|elay)$", "position sets", 250),
        (r"(?i:.*retry.*delay.*)", "re with a timer", 125),
        (r"^(.+)\.(.+)\.\1", "re with a timer", 50),
    ],
)
def test_an_ordinary_pattern_stays_with_its_quick_matcher_on_500_names(pattern, matcher, found, monkeypatch):
    """The timer is cheap only if `re` finishes promptly.  With nested repetitions, each name would use up all its time."""
    timed_names = []
    steps = []

    def search_as_if_timed(by_re, name, seconds):
        assert matcher == "re with a timer"  # otherwise the next line may take years
        timed_names.append(name)
        return by_re.search(name) is not None

    monkeypatch.setattr(bounded_search, "_is_found_in_time", search_as_if_timed)
    monkeypatch.setattr(bounded_search.StepCounter, "count", lambda counter, more: steps.append(more))
    find = finder.__wrapped__(pattern)  # a cached finder would not count here
    assert sum(map(find, QUEUE_NAMES)) == found
    assert timed_names == (QUEUE_NAMES if matcher == "re with a timer" else [])
    assert bool(steps) == (matcher == "position sets")
    assert sum(steps) <= STEPS_FOR_A_NAME * len(QUEUE_NAMES)


@pytest.mark.parametrize("pattern", ["(?<=(a|a){39}b)", "(?<!" + "(a|a)" * 4 + ")", "(?<=a(?=(a+)+$))"])
def test_position_sets_refuse_a_lookbehind_with_many_choices(pattern):
    with pytest.raises(NotUnderstood):
        parse(pattern)
