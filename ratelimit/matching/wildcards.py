"""Matching a path against wildcards without backtracking, since the client chooses the path.

A regular expression tries one way after another to share a path out among the wildcards.  `*-*-*.png` has a billion ways
for 2,000 dashes.  Here all ways are followed at once.  We keep only the positions in the path that they have reached:

    /*-*.png  on  /a-b-c      {0}  /  {1}  *  {2, 3, 4, 5, 6}  -  {3, 5}  *  {4, 5, 6}  .  {}      no match

A set of positions is an integer with one bit for each, so a part of the pattern takes a few operations on integers.
"""

from collections.abc import Iterable
from functools import lru_cache

EXPRESSIONS = {"*": "[^/]+", "**": ".*", "/**": "(?:/.*)?"}
"""What each wildcard means, as a regular expression."""


def fits(parts: Iterable[str], path: str) -> bool:
    """Return whether the whole of `path` matches a pattern.  Each of its `parts` is a wildcard or one character."""
    end = 1 << len(path)
    slashes = _positions_of("/", path)
    in_segment = end - 1 - slashes

    def from_the_first(positions: int) -> int:
        return positions and 2 * end - (positions & -positions)  # `x & -x` is the lowest bit of x

    reached = 1
    for part in parts:
        if part == "**":
            reached = from_the_first(reached)
        elif part == "/**":
            reached |= from_the_first((reached & slashes) << 1)
        elif part == "*":
            # Take one character.  The carry of the addition then runs from there to the end of the segment.
            reached = (reached & in_segment) << 1
            reached |= ((reached & in_segment) + in_segment) ^ in_segment
        else:
            reached = (reached & _positions_of(part, path)) << 1
        if not reached:
            return False
    return bool(reached & end)


@lru_cache(maxsize=128)  # a request tries many patterns on the same path
def _positions_of(character: str, path: str) -> int:
    """Return the set of the positions at which `path` has `character`."""
    return int("0" + "1".join(["0" * len(between) for between in reversed(path.split(character))]), 2)
