"""Regular expressions that users write: in minirabbit's permissions and policies, and in minikafka's subscriptions.

RabbitMQ hands them to Erlang's `re`, which is PCRE.  What people write there is nearly always understood by Python too.  The
few things that differ and do occur are translated: `\\z` and `\\Z` for the end, classes such as `[[:alnum:]]`, and named
groups such as `(?<tenant>...)`.  Letters are those of ASCII.

A pattern may match anywhere in a name: `^` and `$` must be written if they are meant.

PCRE gives up on a name if a pattern such as `^([a-z]+-?)+$` has too many ways to match it.  Python does not, and the broker
would freeze because a client chose a long name.  So patterns with many choices are matched in another way
(position_sets.py, or bounded_search.py for the syntax that it lacks).  Both count their steps.  A name that takes too many
does not match, unless `re` finds the match promptly.

There are two ways to use a pattern.  In each, whatever passes the check can be matched:

                    is checked by   is matched by   `\\u00e9`, which Python knows and PCRE does not
    a permission    `compiled`      `is_found`      matches
    a policy        `finder`        `finder`        is refused

`finder` must go on refusing what it refuses.  Every member of a cluster applies a policy with it, whatever its release.
"""

import logging
import re
from collections.abc import Callable
from functools import lru_cache

from serving.documents import reason_in
from serving.regex.bounded_search import StepCounter, TooManySteps, is_quick, searcher
from serving.regex.position_sets import NotUnderstood, parse

_logger = logging.getLogger("serving")

CHOICES_MAX = 3
"""A pattern with at most this many choices is left to `re`, unless they make too much work for a name of 255 bytes."""

POSIX_CLASSES = {
    "alnum": "a-zA-Z0-9",
    "alpha": "a-zA-Z",
    "digit": "0-9",
    "lower": "a-z",
    "punct": r"!-/:-@\[-`{-~",
    "space": r"\s",
    "upper": "A-Z",
    "word": r"\w",
    "xdigit": "0-9a-fA-F",
}

DIALECT = re.compile(
    r"\[:(?P<posix>\w+):\]|(?P<end>\\z)|(?P<last>\\Z)|\(\?[<'](?P<group>\w+)[>']|\\k<(?P<again>\w+)>|\\.", re.DOTALL
)
ESCAPE = re.compile(r"(?P<only_python>\\u[0-9a-fA-F]{4}|\\U[0-9a-fA-F]{8}|\\N\{[^}]+\})|\\.", re.DOTALL)


@lru_cache(maxsize=1_000)
def compiled(pattern: str) -> re.Pattern[str]:
    """Translate a PCRE pattern for Python and compile it.  Raises re.error."""

    def translate(found: re.Match[str]) -> str:
        if found["posix"] in POSIX_CLASSES:
            return POSIX_CLASSES[found["posix"]]
        if found["group"]:
            return f"(?P<{found['group']}>"
        if found["again"]:
            return f"(?P={found['again']})"
        if found["end"]:  # PCRE's \z is the very end
            return r"\Z"
        if found["last"]:  # PCRE's \Z also matches before a final line feed
            return r"(?=\n?\Z)"
        return found[0]

    return checked_compile(DIALECT.sub(translate, pattern), re.ASCII)


def checked_compile(pattern: str, flags: re.RegexFlag) -> re.Pattern[str]:
    """Compile a pattern in Python's dialect.  Raises only re.error, where `re.compile` has three more exceptions."""
    try:
        return re.compile(pattern, flags)
    except OverflowError, RecursionError:
        raise re.error("too many repetitions or brackets") from None
    except ValueError as error:  # for example, the flag (?u) contradicts re.ASCII
        raise re.error(reason_in(error)) from None


@lru_cache(maxsize=1_000)
def finder(pattern: str) -> Callable[[str], object]:
    """Return a function whose result is truthy if the pattern matches a name.  Raises re.error."""
    by_re = compiled(pattern)
    counter = StepCounter()
    try:
        part = parse(by_re.pattern, counter.count)
        is_simple = part.weight <= CHOICES_MAX and is_quick(by_re)
    except NotUnderstood:
        return _finder_of_any_syntax(by_re)
    except RecursionError:
        raise re.error("too many brackets") from None
    except ValueError as error:
        raise re.error(reason_in(error)) from None
    if is_simple:
        return _finder_of_any_syntax(by_re)

    def by_position_sets(name: str) -> bool:
        counter.steps = 0
        try:
            return part.is_found(name)
        except TooManySteps:  # following one path at a time may still find an early match
            return searcher(by_re)(name)

    return _giving_up(by_position_sets, pattern)


def _finder_of_any_syntax(pattern: re.Pattern[str]) -> Callable[[str], bool]:
    """Return a finder that uses `re` if the pattern has few ways to match, and counts its steps otherwise."""
    try:
        return _giving_up(searcher(pattern), pattern.pattern)
    except RecursionError:  # `re` could only just read its brackets
        return lambda name: False


def _giving_up(search: Callable[[str], bool], pattern: str) -> Callable[[str], bool]:
    """Return `search`, except that a name which takes too many steps is logged and does not match."""

    def find(name: str) -> bool:
        try:
            return search(name)
        except TooManySteps, RecursionError:
            _logger.warning("The pattern %.100r takes too many steps, so %.100r does not match it", pattern, name)
            return False

    return find


def is_found(pattern: str, name: str) -> bool:
    """Whether the pattern matches somewhere in the name.  Raises re.error only if `compiled` does."""
    try:
        return bool(finder(_without_python_escapes(pattern))(name))
    except re.error, UnicodeError, RecursionError:  # for example, its brackets are nested too deeply for `finder`
        return _finder_of_any_syntax(compiled(pattern))(name)


@lru_cache(maxsize=1_000)
def _without_python_escapes(pattern: str) -> str:
    """Return the pattern with `é` for each escape such as `\\u00e9`, so that `finder` can read it.  Raises UnicodeError."""

    def spell(found: re.Match[str]) -> str:
        if not found["only_python"]:
            return found[0]
        character = found[0].encode().decode("unicode_escape")
        # A character of ASCII could be taken for an operator, so it stays escaped.
        return rf"\x{ord(character):02x}" if character.isascii() else character

    return ESCAPE.sub(spell, pattern)


@lru_cache(maxsize=10_000)
def matches(pattern: str, name: str) -> bool:
    """Return `is_found`, cached: a user's permissions are checked against the same few names again and again."""
    return is_found(pattern, name)
