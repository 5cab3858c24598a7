"""What a server declares for the contract about matching: MATCHERS, and PLANTED_BUGS for some of them."""

from collections.abc import Callable
from dataclasses import dataclass

from chaos.planted import Change

KB = 1024


@dataclass(frozen=True)
class Matcher:
    """A case of MATCHERS.

    match      gets the text.  It must also compile its pattern, or the steps of that pattern are not counted
    text       hostile, and of the largest size that the server allows
    expected   what `match` returns, or the class of the error that it raises
    """

    match: Callable
    text: str | bytes
    expected: object


def filled(size, start, repeated, end=""):
    """Return a text of at most `size` bytes, which is `repeated` as often as possible between `start` and `end`."""
    count = (size - len(start) - len(end)) // len(repeated.encode() if isinstance(repeated, str) else repeated)
    return start + repeated * count + (end or start[:0])


def backtracks(function, name, right, wrong):
    """Return the change that lets `function` use the expression `name` with `wrong` in place of `right`."""
    pattern = function.__globals__[name]
    assert right in pattern.pattern
    return Change(function, f"{name}.", f"re.compile({pattern.pattern.replace(right, wrong)!r}, {pattern.flags}).")
