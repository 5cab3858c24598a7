"""The search with a limit of steps, beside Python's own."""

import re
from concurrent.futures import ThreadPoolExecutor
from itertools import product

import pytest

from serving.regex import bounded_search
from serving.regex.bounded_search import is_quick, searcher
from serving.regex.patterns import is_found

NAMES = ["".join(letters) for length in range(5) for letters in product("abÉ", repeat=length)] + ["éÉ", "aA"]
SYNTAX = [
    *(r"^(.+)\1$", r"(?a)(.)\1", r"(?-i:(.)\1)", "^(a)?(?(1)b|é)$", r"(?=(a+))\1b", "(?<=a|b)é(?!a)", "(?<!a)b"),
    *("^(?>a|ab)é", "^(?>a+?)b", "a++a", "^(a|b*)*$", "^(ab?){2,3}$", "(?x) a b # c", "(?-i:é)", r"(?a:\w)\b"),
]


@pytest.mark.parametrize("text", SYNTAX)
def test_the_same_names_are_found_as_by_re(text, monkeypatch):
    monkeypatch.setattr(bounded_search, "QUICK_WORK_MAX", 0)
    monkeypatch.setattr(bounded_search, "can_interrupt", lambda: False)
    pattern = re.compile(text, re.IGNORECASE)
    assert list(filter(searcher.__wrapped__(pattern), NAMES)) == list(filter(pattern.search, NAMES))


@pytest.mark.parametrize("text", [".*mail.*", r"^(amq\.gen.*|jobs-\d+)$", "[0-9a-f]{8}-[0-9a-f]{4}"])
def test_a_usual_pattern_is_left_to_re(text):
    assert is_quick(re.compile(text))


@pytest.mark.parametrize(
    "text", ["(?i:(a+)+$)", "(?x)(a+)+$", "((){60000}){60000}b", "(?<=(a|a){39}b)", r"(a+)+\1b", "(a|a)+b++"]
)
def test_no_syntax_makes_a_permission_take_exponential_time(text):
    assert not is_found(text, "a" * 40 + "!")


@pytest.mark.parametrize("text", ["(a+)+$", "(?i:(a+)+$)"])
def test_a_name_that_takes_too_many_steps_does_not_match_and_the_next_one_does(text, monkeypatch, caplog):
    monkeypatch.setattr(bounded_search, "STEPS_MAX", 100)
    monkeypatch.setattr(bounded_search, "LAST_TRY_S", 0.01)
    assert (is_found(text, "a" * 90 + "!a"), is_found(text, "a")) == (False, True)
    assert caplog.text.count("takes too many steps") == 1


def test_the_first_match_ends_the_search_also_in_a_thread_where_re_cannot_be_interrupted():
    with ThreadPoolExecutor() as pool:
        assert pool.submit(is_found, r"(.*)(.*)(.*)\3", "a" * 255).result()


@pytest.mark.parametrize("text", [r"(.*)(.*)(.*)\1", r"(.+)a(.+)a\1$", "(?=.*a)(?=.*aa)(?=.*aaa)(?!.*b).{3}$"])
def test_what_re_finds_promptly_is_found_however_many_steps_it_would_take(text, monkeypatch):
    monkeypatch.setattr(bounded_search, "STEPS_MAX", 100)
    assert is_found(text, "a" * 255)
