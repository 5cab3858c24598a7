"""Regular expressions without backtracking, so that no name can make them take exponential time.

Python's `re` follows one path through a pattern at a time and backtracks when it fails.  `^(a+)+$` can split thirty
letters in half a billion ways, and if a `!` follows them, `re` tries them all.  Here all paths are followed at once.
We keep only the positions in the name that they have reached, and a name of 255 bytes has no more than 256 positions:

    ^(a+)+$  on  aa!       {0}  ^  {0}  (a+)+  {1, 2}  $  {}          no path has reached the end: not found

A pattern becomes a function from the positions where a match may start to the positions where it may end.  Single
characters, classes and anchors are matched by `re`.  It does not matter which path `re` would prefer, only whether
there is one.

Source: K. Thompson, "Regular Expression Search Algorithm", 1968; https://swtch.com/~rsc/regexp/regexp1.html.
"""

import re
from collections.abc import Callable
from typing import NamedTuple

Step = Callable[[str, set[int]], set[int]]
"""Takes a name and start positions in it; returns the positions where matches of the pattern end."""

Count = Callable[[int], None]

ENDLESS = 1_000
"""The weight of a pattern for which `re` may need longer than anybody can wait."""
_LOOKBEHIND_WEIGHT_MAX = 3
"""A lookbehind is matched by `re`, which backtracks.  So it may make only this many choices."""

FLAGS = re.compile(r"\(\?([ims]+)\)")
ATOM = re.compile(r"\\x[0-9a-fA-F]{2}|\\[^\d]|\[\^?\]?(?:\\.|[^\]\\])*\]|[^\\\[(|)]", re.DOTALL)
OPENING = re.compile(r"\((\?:|\?=|\?!|\?<=|\?<!|\?P<\w+>|(?!\?))")
QUANTIFIER = re.compile(r"(?:([*+?])|\{(\d+)\}|\{(\d*),(\d*)\})\??")
COUNTS = {"*": (0, None), "+": (1, None), "?": (0, 1)}


class Part(NamedTuple):
    """A part of a pattern.

    weight   how many choices `re` makes on one path, each with up to 256 options; ENDLESS if that grows with the name
    """

    step: Step
    weight: int

    def is_found(self, name: str) -> bool:
        """Whether this matches anywhere in the name."""
        all_positions = set(range(len(name) + 1))
        return bool(self.step(name, all_positions))


class NotUnderstood(ValueError):
    """The pattern has something that this file does not know, such as a reference to a group.

    A lookbehind with many choices is refused in the same way.
    """


def parse(pattern: str, count: Count = lambda steps: None) -> Part:
    """The whole pattern as one part.  It has to be one that `re` accepts.  Raises NotUnderstood.

    count   is told the steps that a match takes, and may end it with an exception.  No name makes a match take
            exponential time, but deeply nested repetitions do, so an untrusted pattern needs such a limit.
    """
    flags = re.ASCII
    if found := FLAGS.match(pattern):
        for letter in found[1]:
            flags |= re.RegexFlag[letter.upper()]
        pattern = pattern[found.end() :]
    part, end = _alternatives(pattern, 0, flags, count)
    if end != len(pattern):
        raise NotUnderstood(pattern[end:])
    return part


# -- reading a pattern: each function returns a part, and where the rest begins ---------------------------------------------


def _alternatives(text: str, at: int, flags: int, count: Count) -> tuple[Part, int]:
    """Read `a|b|c`."""
    parts = []
    while True:
        part, at = _sequence(text, at, flags, count)
        parts.append(part)
        if not text.startswith("|", at):
            break
        at += 1
    if len(parts) == 1:
        return parts[0], at
    steps = [part.step for part in parts]

    def follow_each(name: str, positions: set[int]) -> set[int]:
        reached: set[int] = set()
        for step in steps:
            reached |= step(name, positions)
        return reached

    weight = 1 + max(part.weight for part in parts)
    return Part(follow_each, weight), at


def _sequence(text: str, at: int, flags: int, count: Count) -> tuple[Part, int]:
    """Read pieces that follow each other, each with its quantifier if it has one."""
    steps = []
    weight = 0
    while at < len(text) and text[at] not in "|)":
        part, at = _piece(text, at, flags, count)
        if found := QUANTIFIER.match(text, at):
            part = _repeated(part, found)
            at = found.end()
            if text.startswith("+", at):  # a possessive quantifier, which takes all or nothing
                raise NotUnderstood(text[at:])
        steps.append(part.step)
        weight += part.weight

    def follow(name: str, positions: set[int]) -> set[int]:
        count(1)
        for step in steps:
            if not positions:
                break
            count(len(positions))
            positions = step(name, positions)
        return positions

    return Part(follow, weight), at


def _piece(text: str, at: int, flags: int, count: Count) -> tuple[Part, int]:
    """Read one character, class, anchor or group."""
    if found := ATOM.match(text, at):
        return Part(_matched_by_re(found[0], flags), 0), found.end()
    opening = OPENING.match(text, at)
    if opening is None:
        raise NotUnderstood(text[at:])
    part, end = _alternatives(text, opening.end(), flags, count)
    end += 1  # the closing bracket
    kind = opening[1]
    if kind in ("?<=", "?<!"):  # `re` allows only fixed lengths in a lookbehind; its steps are not counted
        if part.weight > _LOOKBEHIND_WEIGHT_MAX:
            raise NotUnderstood(text[at:end])
        return Part(_matched_by_re(text[at:end], flags), 0), end
    if kind in ("?=", "?!"):
        return Part(_looked_ahead(part.step, is_positive=kind == "?="), part.weight), end
    return part, end


def _matched_by_re(text: str, flags: int) -> Step:
    """Return a step that lets `re` match `text` at each position."""
    match = re.compile(text, flags).match

    def follow(name: str, positions: set[int]) -> set[int]:
        reached = set()
        for position in positions:
            if found := match(name, position):
                reached.add(found.end())
        return reached

    return follow


def _looked_ahead(step: Step, is_positive: bool) -> Step:
    """Return a lookahead.  A positive one keeps the positions where `step` matches, and a negative one the others."""

    def look(name: str, positions: set[int]) -> set[int]:
        matching = {position for position in positions if step(name, {position})}
        return matching if is_positive else positions - matching

    return look


def _repeated(part: Part, quantifier: re.Match[str]) -> Part:
    """Return `part` with a quantifier, such as `+` or `{2,5}`."""
    sign, exactly, least_text, most_text = quantifier.groups()
    if sign:
        least, most = COUNTS[sign]
    elif exactly:
        least = most = int(exactly)
    else:
        least = int(least_text or 0)
        most = int(most_text) if most_text else None
    optional_rounds = None if most is None else most - least  # None is no limit
    step = part.step

    def repeat(name: str, positions: set[int]) -> set[int]:
        for _ in range(least):
            before = positions
            positions = step(name, positions)
            if positions == before:
                break

        # The match may end after any further round.  Only new positions need another one.
        reached = set(positions)
        new = positions
        rounds = 0
        while new and rounds != optional_rounds:
            new = step(name, new) - reached
            reached |= new
            rounds += 1
        return reached

    if part.weight and most != 1:  # `re` would make the part's choices again in every round
        return Part(repeat, ENDLESS)
    if least == most:
        return Part(repeat, part.weight)
    return Part(repeat, part.weight + 1)  # the number of rounds is one more choice
