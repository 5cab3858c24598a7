"""Patterns of operators, in Erlang's dialect."""

import re

import pytest

from serving.patterns import compiled, finder, matches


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
