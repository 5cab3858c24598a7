"""The matchers that were made linear find what the regular expressions of 0.5.0 found.  Those are the oracles here."""

import re
from random import Random
from unicodedata import normalize
from urllib.parse import unquote

import pytest

from ratelimit.config.literal_index import LiteralIndex
from ratelimit.matching import paths
from ratelimit.matching.paths import Where, composed
from tests.effort import THOROUGH

ROUNDS = 5000 if THOROUGH else 300
PIECES = ["/", "/", "a", "-", "é", "*", "**", "/**", "{id}", "{", "%2A", "%2F", "e\u0301", "\n"]


def released(pattern):
    pattern, expression, end = normalize("NFC", unquote(pattern)), "", 0
    for found in re.finditer(r"(/\*\*)|(\*\*)|(\*|\{\w+\})", pattern):
        expression += re.escape(pattern[end : found.start()]) + (
            "(?:/.*)?" if found[1] else ".*" if found[2] else "[^/]+"
        )
        end = found.end()
    rest = pattern[end:]
    return re.compile(expression + re.escape(rest if len(pattern) == 1 else rest.removesuffix("/")), re.DOTALL)


def texts_near(pattern, random):
    """Return texts that are made like the pattern, so that many match it or nearly do."""

    def some(_=None):
        return "".join(random.choices("/a-é\n", k=random.randrange(4)))

    pattern = normalize("NFC", unquote(pattern))
    return [some(), *(re.sub(r"/?\*+|\{id\}|/$", some, pattern) for _ in range(20))]


@pytest.mark.heavy
@pytest.mark.parametrize("steps_max", [0, paths.STEPS_MAX], ids=["by positions", "by re"])
def test_a_pattern_matches_the_same_paths_as_in_the_release(steps_max, monkeypatch):
    monkeypatch.setattr(paths, "STEPS_MAX", steps_max)
    random, results = Random(1), []
    for _ in range(ROUNDS):
        patterns = [
            random.choice(["/", "**"]) + "".join(random.choices(PIECES, k=random.randrange(7))) for _ in range(2)
        ]
        where, oracles, index = Where(patterns), list(map(released, patterns)), LiteralIndex()
        for number in range(3):  # each is listed under other literals
            index.add(number, where.literals())
        for text in texts_near(patterns[0], random):
            results.append(any(oracle.fullmatch(text) for oracle in oracles))
            assert where.matches("GET", text) == results[-1], (patterns, text)
            assert not results[-1] or (index.find(text) == [0, 1, 2] and text.startswith(tuple(where.prefixes())))
    assert 0.2 < sum(results) / len(results) < 0.8


def test_sorting_the_accents_first_gives_the_same_normal_form(monkeypatch):
    monkeypatch.setattr(paths, "STEPS_MAX", 0)
    random, letters = Random(1), "a/eé\u0301\u0316\u0323\u0307\u0344\u0f73\u0f71\u1100\u1161\uac00\u212b\udc80"
    texts = ["".join(random.choices(letters, k=8)) for _ in range(ROUNDS)]
    assert list(map(composed, texts)) == [normalize("NFC", text) for text in texts]
