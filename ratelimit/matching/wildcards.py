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
    end = 1 << len(path)  # the position after the last character
    slashes = _positions_of("/", path)
    characters = end - 1
    in_segment = characters - slashes

    def from_the_first(positions: int) -> int:
        """Return all positions from the first of `positions` to the end."""
        if not positions:
            return 0
        first = positions & -positions  # `x & -x` is the lowest bit of x
        return 2 * end - first  # 0b100000 - 0b000100 = 0b011100

    reached = 1  # only position 0; a shift to the left moves all positions on by one character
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
    # Write a binary digit for each character.  Position 0 is the lowest bit, so the path is read backwards.
    zeros = ["0" * len(between) for between in reversed(path.split(character))]
    digits = "1".join(zeros)
    return int(digits or "0", 2)
