"""Regular expressions by sets of places, beside Python's own."""

import re

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from serving.regex.position_sets import ENDLESS, NotUnderstood, parse

ATOMS = st.sampled_from(
    ["a", "b", ".", "[ab]", "[^a]", r"\w", r"\.", "^", "$", r"\b", "(?<=a)", "(?<!b)", "{username}"]
)
OPENINGS = st.sampled_from(["(", "(?:", "(?=", "(?!"])
QUANTIFIERS = st.sampled_from(["", "*", "+", "?", "*?", "{2}", "{1,2}", "{,1}"])


def larger(patterns: st.SearchStrategy[str]) -> st.SearchStrategy[str]:
    """Patterns made of patterns: one after the other, or a choice in brackets, perhaps repeated."""
    choices = st.lists(patterns, max_size=3).map("|".join)
    groups = st.builds("{}{}){}".format, OPENINGS, choices, QUANTIFIERS)
    return groups | st.lists(patterns, max_size=3).map("".join)


@pytest.mark.heavy
@settings(max_examples=200, deadline=None)
@given(st.recursive(ATOMS, larger, max_leaves=6), st.text("ab.\n", max_size=6))
@example("^([a-z]+[-.]?)+$", "a.b-")
@example("(?i)^(A+|b)*$", "aab")
@example("(a|b*)*$", "ab")
def test_what_re_finds_is_found(pattern, name):
    assert parse(pattern).is_found(name) is (re.search(pattern, name, re.ASCII) is not None)


@pytest.mark.parametrize(
    ("pattern", "name", "is_found"),
    [("(?ii)a", "A", True), ("(?mm)^b", "a\nb", True), ("(?mm)a.b", "a\nb", False), ("(?ss)a.b", "a\nb", True)],
)
def test_a_repeated_flag_counts_once(pattern, name, is_found):
    assert parse(pattern).is_found(name) is is_found


@pytest.mark.parametrize(
    ("pattern", "weight"),
    [
        ("^jobs$", 0),
        ("^a{3}.*", 1),
        (r"^(amq\.gen.*|jobs.*)$", 2),
        ("^(?!amq).*", 1),
        ("a?b?c*", 3),
        ("^(a+)+$", ENDLESS),
        ("(ab|ac)*", ENDLESS),
    ],
)
def test_the_weight_tells_how_many_choices_there_are(pattern, weight):
    assert parse(pattern).weight == weight


@pytest.mark.parametrize("pattern", [r"(a)\1", "(?P<n>a)(?P=n)", "a++", "a{1,2}+", "(?>a)", "(?i:a)", "(a)?(?(1)b)"])
def test_unsupported_syntax_is_left_to_re(pattern):
    re.compile(pattern)
    with pytest.raises(NotUnderstood):
        parse(pattern)
