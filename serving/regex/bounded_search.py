"""Searches with any pattern of Python's `re`, and gives up after a number of steps.

`re` has no such limit, and position_sets.py does not know references to groups, atomic groups or most flags.  This file
takes the syntax tree from the parser of `re`, and follows the paths through it.  A path is a position in the name, with
the groups that it has captured.  Equal paths are merged, and the others keep the order in which `re` would try them.

That is far slower than `re`.  So a pattern that has few ways to match is left to `re`.  Any other is tried with `re` too,
under a limit of CPU time, since it is usually slow only on a few names.
"""

import math
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import lru_cache, partial
from itertools import islice
from re import _compiler, _parser  # type: ignore[attr-defined]
from typing import Any

from serving.regex.cpu_limit import OutOfTime, can_interrupt, within

STEPS_MAX = 500_000
"""The steps that one name may take.  They last about a second."""
NAME_LENGTH = 255
"""The longest name for which `_cost` holds.  AMQP allows no longer one."""
QUICK_WORK_MAX = 1_000_000
"""A pattern whose `_cost` is at most this is left to `re`.  That allows two stars in a row, as in `.*mail.*`."""
FIRST_TRY_S = 0.1
LAST_TRY_S = 0.5
"""The CPU time that `re` gets for any other pattern: before the steps, and after they have run out."""
REFERENCE = re.compile(r"\\[1-9]|\(\?P=|\(\?\(")

Tree = Any
"""A sequence of nodes from the parser of `re`, which has no type hints.  A node is an operator and its arguments."""
Path = tuple[int, tuple[str | None, ...]]
"""A position in the name, and the text of each group."""
Rounds = set[tuple[Path, float]]
"""The paths that a repetition has tried, each with the rounds that it had left."""


class TooManySteps(Exception):
    """A pattern has used up its steps or its time on one name."""


class StepCounter:
    """Counts the steps of a search."""

    def __init__(self) -> None:
        self.steps = 0

    def count(self, steps: int) -> None:
        """Add some steps.  Raises TooManySteps."""
        self.steps += steps
        if self.steps > STEPS_MAX:
            raise TooManySteps


@lru_cache(maxsize=1_000)
def searcher(pattern: re.Pattern[str]) -> Callable[[str], bool]:
    """Return a function that says whether the pattern is found in a name.  That function raises TooManySteps.

    Raises RecursionError if the pattern has hundreds of nested brackets.
    """
    tree = _parser.parse(pattern.pattern, pattern.flags)
    is_left_to_re = is_quick(pattern)
    # Groups keep paths from merging, so they are captured only if the pattern may refer to one.
    groups = (None,) * (pattern.groups + 1) if REFERENCE.search(pattern.pattern) else ()
    atoms: dict[tuple[int, int], re.Pattern[str]] = {}

    def is_found(name: str) -> bool:
        if is_left_to_re and len(name) <= NAME_LENGTH:
            return pattern.search(name) is not None

        # Try `re` briefly, then our own search, and then `re` for longer.  Each is quick on some names that stall the other.
        with suppress(TooManySteps):
            return _is_found_in_time(pattern, name, FIRST_TRY_S)
        with suppress(TooManySteps, RecursionError):
            starts: list[Path] = [(position, groups) for position in range(len(name) + 1)]
            return any(Search(name, atoms).follow(tree, starts, pattern.flags))
        return _is_found_in_time(pattern, name, LAST_TRY_S)

    return is_found


def _is_found_in_time(pattern: re.Pattern[str], name: str, seconds: float) -> bool:
    """Search with `re`.  Raises TooManySteps if that needs more CPU time, or if it could not be interrupted."""
    if can_interrupt():
        with suppress(OutOfTime, MemoryError):
            return within(seconds, partial(pattern.search, name)) is not None
    raise TooManySteps


def is_quick(pattern: re.Pattern[str]) -> bool:
    """Return whether `re` is quick with this pattern, whatever the name.  Raises RecursionError."""
    _, work = _cost(_parser.parse(pattern.pattern, pattern.flags))
    return work <= QUICK_WORK_MAX


def _cost(tree: Tree) -> tuple[float, float]:
    """Return two upper bounds for `re`, from one position in a name: the ways to match, and the work to try them all."""
    total_ways = 1.0
    total_work = 1.0
    for operator, arguments in tree:
        ways = work = 1.0
        match operator.name, arguments:
            case ("BRANCH", (_, branches)) | ("GROUPREF_EXISTS", (_, *branches)):
                costs = [_cost(branch or []) for branch in branches]
                ways = sum(branch_ways for branch_ways, _ in costs)
                work = sum(branch_work for _, branch_work in costs)
            case ("SUBPATTERN" | "ASSERT" | "ASSERT_NOT", (*_, body)) | ("ATOMIC_GROUP", body):
                ways, work = _cost(body)
            case "GROUPREF", _:
                work = NAME_LENGTH
            case "MAX_REPEAT" | "MIN_REPEAT" | "POSSESSIVE_REPEAT", (least, most, body):
                ways, work = _cost(body)
                shortest, _ = body.getwidth()
                # Each round makes the body's choices again, and the end of the name does not stop empty rounds.
                if most > 1 and (ways > 1 or shortest == 0):
                    return math.inf, math.inf
                ways *= min(most - least, NAME_LENGTH) + 1
                work *= min(most, NAME_LENGTH) + 1
        total_work += total_ways * work  # each way through the earlier nodes tries this one again
        total_ways *= ways
    return total_ways, total_work


class Search(StepCounter):
    """One search in one name.  Each method takes paths, and returns where a part of the pattern leads them.

    atoms   the compiled characters, classes and anchors, by the id of their node and their flags
    """

    def __init__(self, name: str, atoms: dict[tuple[int, int], re.Pattern[str]]) -> None:
        super().__init__()
        self.name = name
        self.atoms = atoms

    def follow(self, tree: Tree, paths: list[Path], flags: int) -> Iterator[Path]:
        """Follow a sequence of nodes, depth first, so that the first match ends the work.  Raises TooManySteps."""
        nodes = tree.data if tree else []
        stack = [iter(paths)]  # for each node, the paths that have yet to enter it
        entered = set()
        repeated: defaultdict[int, Rounds] = defaultdict(set)
        while stack:
            index = len(stack) - 1
            path = next(stack[index], None)
            if path is None:
                stack.pop()
                continue
            self.count(1)
            if (index, path) in entered:
                continue
            entered.add((index, path))
            if index == len(nodes):
                yield path
            else:
                stack.append(iter(self._step(nodes[index], path, flags, repeated[index])))

    def _step(self, node: Tree, path: Path, flags: int, seen: Rounds) -> Iterable[Path]:
        position, groups = path
        operator, arguments = node
        match operator.name, arguments:
            case "BRANCH", (_, branches):  # a|b
                return (end for branch in branches for end in self.follow(branch, [path], flags))
            case "SUBPATTERN", (number, flags_on, flags_off, body):  # (a) or (?i:a)
                ends = self.follow(body, [path], _compiler._combine_flags(flags, flags_on, flags_off))
                if number and groups:
                    return (self._capture(number, position, end) for end in ends)
                return ends
            case "MAX_REPEAT" | "MIN_REPEAT", _:  # a+ or a+?
                return self._repeat(arguments, path, flags, seen, is_greedy=operator.name == "MAX_REPEAT")
            case "ATOMIC_GROUP", body:  # (?>a) keeps only its first match
                return islice(self.follow(body, [path], flags), 1)
            case "POSSESSIVE_REPEAT", _:  # so does a++
                return islice(self._repeat(arguments, path, flags, set(), is_greedy=True), 1)
            case "ASSERT" | "ASSERT_NOT", (direction, body):  # (?=a), (?!a), (?<=a) or (?<!a)
                width, _ = body.getwidth()
                start = position if direction > 0 else position - width
                starts = [(start, groups)] if start >= 0 else []
                first = list(islice(self.follow(body, starts, flags), 1))
                if operator.name == "ASSERT_NOT":
                    return [] if first else [path]
                return [(position, captured) for _, captured in first]
            case "GROUPREF_EXISTS", (number, if_set, if_unset):  # (?(1)a|b)
                chosen = if_unset if groups[number] is None else if_set
                return self.follow(chosen, [path], flags)
            case "GROUPREF", number:  # \1
                return self._same_text(groups[number], path, flags)
        return self._atom(node, path, flags)

    def _atom(self, node: Tree, path: Path, flags: int) -> list[Path]:
        """Let `re` match a character, a class or an anchor."""
        position, groups = path
        key = (id(node), flags)
        if key not in self.atoms:
            self.atoms[key] = _compiler.compile(_parser.SubPattern(_parser.State(), [node]), flags)
        found = self.atoms[key].match(self.name, position)
        return [(found.end(), groups)] if found else []

    def _capture(self, number: int, start: int, path: Path) -> Path:
        end, groups = path
        self.count(len(groups) // 10)  # copying many groups takes time and memory
        captured = list(groups)
        captured[number] = self.name[start:end]
        return end, tuple(captured)

    def _same_text(self, text: str | None, path: Path, flags: int) -> list[Path]:
        if text is None:
            return []
        position, groups = path
        end = position + len(text)
        is_same = _folded(self.name[position:end], flags) == _folded(text, flags)
        return [(end, groups)] if is_same else []

    def _repeat(self, arguments: Tree, path: Path, flags: int, seen: Rounds, is_greedy: bool) -> Iterator[Path]:
        paths = [path]
        least, most, body = arguments
        for _ in range(least):
            before = paths
            paths = list(self.follow(body, paths, flags))
            if paths == before:
                break

        # The further rounds are a depth-first search.  An entry of the stack is a path, and the rounds that it has left.
        optional_rounds = math.inf if most - least > len(self.name) else most - least
        stack = [(path, optional_rounds) for path in reversed(paths)]
        while stack:
            self.count(1)
            path, rounds = stack.pop()
            if rounds == 0:
                yield path
            elif (path, rounds) not in seen:
                seen.add((path, rounds))
                if is_greedy:
                    stack.append((path, 0))  # stopping here comes after all longer matches
                else:
                    yield path
                start, _ = path
                for end, groups in reversed(list(self.follow(body, [path], flags))):
                    rounds_left = rounds - 1 if end > start else 0  # an empty round is the last one
                    stack.append(((end, groups), rounds_left))


def _folded(text: str, flags: int) -> str | bytes:
    """Return a text in the form in which the flags compare it."""
    if not flags & re.IGNORECASE:
        return text
    if flags & re.ASCII:
        return text.encode(errors="surrogatepass").lower()  # bytes have only the letters of ASCII
    return text.lower()
