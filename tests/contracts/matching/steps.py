"""Counts the steps of some code, including those that Python takes in C, where a count of lines does not see them.

    a line of our source     1
    a call of `re`           the steps of `Model`, which backtracks as `re` does and must find the same match
    Unicode normalisation    the swaps of its insertion sort

The count is the same on every machine.  The model knows none of the shortcuts of `re`, so it may count too many.
"""

import re
import sys
import unicodedata
from contextlib import ExitStack, contextmanager
from pathlib import Path
from re import _compiler, _parser
from types import FunctionType
from unittest.mock import patch

PACKAGES = ("kvstore", "lb", "minikafka", "minirabbit", "miniredis", "ratelimit", "serving")
FOLDERS = tuple(f"{Path(__file__).parents[3] / name}/" for name in PACKAGES)
ONE_CHARACTER = ("LITERAL", "NOT_LITERAL", "ANY", "IN")


class TooManySteps(BaseException):
    """The code has used up its steps.  It cannot mistake this for an error of its own."""


class Model:
    """A backtracking matcher.  Each part of a pattern becomes a generator of its ends, in the order that `re` prefers."""

    def __init__(self, pattern, count):
        self.text, self.count = "", count
        self.ends = self.sequence(_parser.parse(pattern.pattern, pattern.flags), pattern.flags)

    def sequence(self, items, flags):
        parts = [self.part(item, flags) for item in items]

        def ends(at, index=0):
            if index == len(parts):
                yield at
            else:
                for end in parts[index](at):
                    self.count(1)
                    yield from ends(end, index + 1)

        return ends

    def part(self, item, flags):
        match str(item[0]), item[1]:
            case "SUBPATTERN", (_, added, removed, inner):
                return self.sequence(inner, (flags | added) & ~removed)
            case "BRANCH", (_, choices):
                each_choice = [self.sequence(each, flags) for each in choices]
                return lambda at: (end for ends in each_choice for end in ends(at))
            case "ATOMIC_GROUP", inner:
                return first_of(self.sequence(inner, flags))
            case (("ASSERT" | "ASSERT_NOT") as kind, (1, inner)):
                ahead = first_of(self.sequence(inner, flags))
                return lambda at: [at] * (bool(ahead(at)) == (kind == "ASSERT"))
            case (("MAX_REPEAT" | "MIN_REPEAT" | "POSSESSIVE_REPEAT") as kind, (least, most, inner)):
                if kind != "MIN_REPEAT" and len(inner) == 1 and str(inner[0][0]) in ONE_CHARACTER:
                    ends = self.run(compiled((_parser.MAX_REPEAT, (0, most, inner)), flags), least)
                else:
                    ends = self.repeat(self.sequence(inner, flags), least, most, kind == "MIN_REPEAT")
                return first_of(ends) if kind == "POSSESSIVE_REPEAT" else ends
        leaf = compiled(item, flags)  # a character, an anchor, or a look behind
        return lambda at: [found.end()] if (found := leaf(self.text, at)) else []

    def run(self, longest, least):
        def ends(at):
            end = longest(self.text, at).end()
            self.count(end - at)
            return range(end, at + least - 1, -1)

        return ends

    def repeat(self, body, least, most, is_lazy):
        def ends(at):
            rounds = [(at, iter(body(at)))]  # where each round began, and its other ways
            if is_lazy and not least:
                yield at
            while rounds:
                self.count(1)
                start, ways = rounds[-1]
                if (end := next(ways, None) if len(rounds) <= most else None) is None:
                    rounds.pop()
                    if not is_lazy and len(rounds) >= least:
                        yield start
                elif end > start or len(rounds) <= least:
                    rounds.append((end, iter(body(end))))
                    if is_lazy and len(rounds) > least:
                        yield end

        return ends

    def search(self, text, starts, is_whole=False):
        """Return the span of the first match that begins at one of the `starts`, or None."""
        self.text = text
        for start in starts:
            self.count(1)
            for end in self.ends(start):
                if not is_whole or end == len(text):
                    return start, end
        return None


def compiled(item, flags):
    return _compiler.compile(_parser.SubPattern(_parser.State(), [item]), flags).match


def first_of(ends):
    return lambda at: [] if (end := next(iter(ends(at)), None)) is None else [end]


class CountedPattern:
    """Stands in for a compiled pattern.  Each call runs on the model first, and then on `re`."""

    def __init__(self, pattern, count):
        self._pattern, self._count, self._model = pattern, count, None

    def __getattr__(self, name):
        real = getattr(self._pattern, name)

        def call(*arguments, **options):
            with tracing(None):
                self._rehearse(name, *arguments[name.startswith("sub") :])
            return real(*arguments, **options)

        return call if callable(real) else real

    def _rehearse(self, method, text, at=0):
        self._model = self._model or Model(self._pattern, self._count)
        is_anchored = method in ("match", "fullmatch")
        while at <= len(text):
            span = self._model.search(text, [at] if is_anchored else range(at, len(text) + 1), method == "fullmatch")
            found = getattr(self._pattern, method if is_anchored else "search")(text, at)
            assert span == (found and found.span()), f"the model is wrong about {self._pattern}"
            if span is None or is_anchored or method == "search":
                return
            at = max(span[1], span[0] + 1)


@contextmanager
def tracing(function):
    before = sys.gettrace()
    sys.settrace(function)
    try:
        yield
    finally:
        sys.settrace(before)


@contextmanager
def steps_limited(most):
    """Raise TooManySteps as soon as the block has taken more than `most` steps."""

    def count(steps):
        nonlocal most
        if (most := most - steps) < 0:
            raise TooManySteps

    def trace(frame, event, _):
        if frame.f_code.co_filename.startswith(FOLDERS) or frame.f_globals["__name__"] == "fnmatch":
            count(1)
            return trace
        return None

    def normalize(form, text):
        """Count the swaps.  Tracing stays on, since this may be called for each letter, and a switch takes long."""
        run = {}  # how many accents of each class have come since the last letter
        for kind in (unicodedata.combining(each) for one in text for each in unicodedata.normalize("NFD", one)):
            count(sum(number for other, number in run.items() if other > kind > 0))
            run = {**run, kind: run.get(kind, 0) + 1} if kind else {}
        return unicodedata.normalize(form, text)

    def counted(value):
        """Return `value` with stand-ins for its patterns, or `value` itself if it has none."""
        if isinstance(value, re.Pattern):
            return CountedPattern(value, count)
        if type(value) in (list, tuple) and len(value) < 100:  # longer ones are tables of data
            items = list(map(counted, value))
            return value if all(new is old for new, old in zip(items, value, strict=True)) else type(value)(items)
        return normalize if value is unicodedata.normalize else value

    def compile_counted(pattern, flags, compile_really=re._compile):
        is_ours = sys._getframe(2).f_code.co_filename.startswith(FOLDERS)
        return counted(compile_really(pattern, flags)) if is_ours else compile_really(pattern, flags)

    modules = [module for name, module in list(sys.modules.items()) if name.partition(".")[0] in PACKAGES]
    with ExitStack() as stack:
        for module in modules:
            for name, value in list(vars(module).items()):
                if type(value) in (type, FunctionType, str, int):
                    continue
                if hasattr(type(value), "cache_clear"):  # no pattern may enter or leave the block through a cache
                    value.cache_clear()
                    stack.callback(value.cache_clear)
                elif (stand_in := counted(value)) is not value:
                    setattr(module, name, stand_in)
                    stack.callback(setattr, module, name, value)
        with patch.object(re, "_compile", compile_counted), tracing(trace):
            yield
