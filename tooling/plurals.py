"""Counts and lists in sentences: "2 carts have siblings", but "1 cart has siblings"."""

import re
from collections.abc import Iterable

SINGULARS = {
    "are": "is",
    "were": "was",
    "have": "has",
    "pass": "passes",
    "see": "sees",
    "wait": "waits",
    "appear": "appears",
}
"""For each verb that follows a counted noun, its singular."""


def words_for(number: float, plural: str) -> str:
    """Return the words that follow a number.  For 1, the first word that ends in s is the noun, and a verb may follow it."""
    found = re.fullmatch(r"(.*?)(ies|s)\b( ?)(\w*)(.*)", plural, re.DOTALL)
    if number != 1 or not found:
        return plural
    stem, ending, space, verb, rest = found.groups()
    noun = stem + "y" if ending == "ies" else stem
    return noun + space + SINGULARS.get(verb, verb) + rest


def listed(names: Iterable[object]) -> str:
    """Return names as in a sentence: "a, b and c"."""
    words = [str(name) for name in names]
    return " and ".join(filter(None, [", ".join(words[:-1]), *words[-1:]]))


def count_of(number: int, plural: str) -> str:
    """Return a number with the words that follow it, such as "1,200 keys" or "1 key"."""
    return f"{number:,} {words_for(number, plural)}"
