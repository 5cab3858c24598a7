"""The ways in which the replies of two servers are compared.

Each function takes the decoded replies, and returns what must be equal.  It is asked only if the bytes differ.
"""

import re
from collections.abc import Callable
from typing import Any

from bench.redis.connection import Replies

Comparison = Callable[[Any], object]

LONG_FRACTION = re.compile(rb"-?(?=[\d.]{16})\d+\.\d+(e[+-]\d+)?")


def exact(reply: Any) -> object:
    """Return the reply, with each long fraction in its shortest form.

    Redis does not always print the fewest digits that give the same double, and miniredis does.
    """
    if isinstance(reply, list):
        return [exact(each) for each in reply]
    if isinstance(reply, bytes) and LONG_FRACTION.fullmatch(reply):
        return repr(float(reply)).encode()
    return reply


def any_order(reply: Any) -> object:
    """Return the reply with each array sorted."""
    if isinstance(reply, list):
        return sorted(map(any_order, reply), key=repr)
    return exact(reply)


def only_type(reply: Any) -> object:
    """Return the type of a reply that is random, or that depends on the server or on the time."""
    return type(reply)


def difference(expected: Replies, received: Replies, comparison: Comparison) -> str | None:
    """Return a text that shows where two servers' replies differ, or None if they agree."""
    if expected.encoded == received.encoded:
        return None
    if expected.values == received.values:
        return f"{received.encoded!r:.80} instead of {expected.encoded!r:.80}"
    for theirs, ours in zip(expected.values, received.values, strict=True):
        if comparison(theirs) != comparison(ours):
            return _first_difference(comparison(theirs), comparison(ours))
    return None


def _first_difference(theirs: object, ours: object) -> str:
    if not isinstance(theirs, list) or not isinstance(ours, list):
        return f"{ours!r:.80} instead of {theirs!r:.80}"
    if len(ours) != len(theirs):
        return f"{len(ours)} elements instead of {len(theirs)}"
    return next(_first_difference(*pair) for pair in zip(theirs, ours, strict=True) if pair[0] != pair[1])
