"""An index of patterns, so that the checks of a file need not compare each route with every other one.

A path matches a pattern only if it contains all its literals: the texts between the wildcards.  So it is enough to list
the pattern under one of them, and the index takes the one with the shortest list:

    0  /api/{v}/users    /api/         /api/2/keys  ──▶  0, 1
    1  /api/{v}/keys     /keys
    2  /api/{v}/teams    /teams

A search looks at every position of its text.  That is too slow for requests, which use matching/prefix_index.py.
"""

from collections.abc import Iterable


class LiteralIndex:
    """The numbers of some items, by their literals.  It may find too many, but never too few."""

    def __init__(self) -> None:
        self._numbers: dict[str, list[int]] = {}
        self._lengths: set[int] = set()

    def add(self, number: int, patterns: Iterable[Iterable[str]]) -> None:
        """Add an item that matches if one of its `patterns` does.  Each pattern is given as its literals."""
        for literals in patterns:
            rarest = min(filter(None, literals), key=lambda each: len(self._numbers.get(each, ())), default="")
            self._numbers.setdefault(rarest, []).append(number)
            self._lengths.add(len(rarest))

    def find(self, text: str) -> list[int]:
        """Return the sorted numbers of the items that are listed under a part of `text`."""
        substrings = {
            text[start : start + length] for length in self._lengths for start in range(len(text) - length + 1)
        }
        literals = substrings & self._numbers.keys()
        return sorted({number for literal in literals for number in self._numbers[literal]})
