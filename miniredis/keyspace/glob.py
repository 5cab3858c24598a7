"""Glob patterns as Redis matches them, on bytes: * ? [abc] [^a-z] and backslash.

A pattern is compiled once to a regular expression.  For the part between two stars, the first match is as good as any
later one, so each `*part` becomes an atomic group.  Then `a*a*a*a*b` takes O(n) time for a text of n bytes.  Naive
backtracking takes O(n⁴), as Redis did before it limited the depth.

Source: Redis 7.2 `util.c`, stringmatchlen.  Unclosed brackets are treated as they are there.
"""

import re
from collections.abc import Iterable
from functools import lru_cache


@lru_cache(maxsize=512)
def compiled(pattern: bytes, ignore_case: bool = False) -> re.Pattern[bytes]:
    """Return `pattern` as a regular expression for fullmatch."""
    flags = re.DOTALL | (re.IGNORECASE if ignore_case else 0)
    first, *rest = _translate(pattern)
    if not rest:
        return re.compile(first, flags)
    *middle, last = rest
    atomic_groups = b"".join(b"(?>.*?%b)" % part for part in middle)
    return re.compile(first + atomic_groups + b".*" + last, flags)


def matches(pattern: bytes, text: bytes, ignore_case: bool = False) -> bool:
    """Return whether the whole of `text` fits `pattern`."""
    return compiled(pattern, ignore_case).fullmatch(text) is not None


def matching(pattern: bytes | None, texts: Iterable[bytes]) -> list[bytes]:
    """Return those of `texts` that fit `pattern`, or all of them if there is no pattern."""
    if pattern is None or pattern == b"*":
        return list(texts)
    return list(filter(compiled(pattern).fullmatch, texts))


class CompiledPatterns(dict[bytes, re.Pattern[bytes]]):
    """Patterns that stay compiled from their first use until their owner removes them.

    Subscriptions and permissions try all their patterns in turn.  The bounded cache of `compiled` is useless for that: with
    one pattern more than it holds, it has always just dropped the pattern that is needed next.
    """

    def __missing__(self, pattern: bytes) -> re.Pattern[bytes]:
        expression = self[pattern] = compiled(pattern)
        return expression


def _translate(pattern: bytes) -> list[bytes]:
    """Return the parts between the stars, each as a regular expression."""
    parts = [bytearray()]  # adding to bytes would copy the whole part each time
    at = 0
    end = len(pattern)
    while at < end:
        byte = pattern[at : at + 1]
        if byte == b"*":
            parts.append(bytearray())
        elif byte == b"?":
            parts[-1] += b"."
        elif byte == b"[":
            at, members = _bracket(pattern, at + 1)
            parts[-1] += members
        else:
            if byte == b"\\" and at + 1 < end:
                at += 1
            parts[-1] += re.escape(pattern[at : at + 1])
        at += 1
    return list(map(bytes, parts))


def _bracket(pattern: bytes, at: int) -> tuple[int, bytes]:
    """Translate the character class that begins at `at`.  Return the index of its last byte, and the class for `re`."""
    end = len(pattern)
    negated = pattern[at : at + 1] == b"^"
    if negated:
        at += 1

    members: list[tuple[int, int]] = []  # ranges of bytes, each with its lowest and its highest
    while at < end and pattern[at] != ord("]"):
        is_escape = pattern[at] == ord("\\") and at + 1 < end
        is_range = at + 2 < end and pattern[at + 1] == ord("-")
        if is_escape:
            low = high = pattern[at + 1]
            at += 2
        elif is_range:
            low, high = sorted((pattern[at], pattern[at + 2]))
            at += 3
        else:
            low = high = pattern[at]
            at += 1
        members.append((low, high))
    if at == end:  # an unclosed class ends with the pattern
        at -= 1

    if not members:  # `re` has no empty class, but `(?!)` never matches
        return at, b"." if negated else b"(?!)"
    ranges = b"".join(b"\\x%02x-\\x%02x" % pair for pair in members)
    return at, b"[%b%b]" % (b"^" if negated else b"", ranges)
