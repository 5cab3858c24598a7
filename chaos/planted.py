"""Planted bugs: mistakes that we put into a server on purpose, to prove that its simulation notices them.

    mini simulate redis --list-bugs
    mini simulate redis --bug reply-before-fsync

A bug replaces a few words in the source of a function.  The changed function is compiled in memory, and takes the place
of the right one while a seed runs.  No file is changed, and the servers have no switch for a bug.  The technique is
known as mutation testing.

Each server's folder has its table of bugs in planted_bugs.py.  If you add a guarantee to a scenario, add a bug that
breaks it.
"""

import inspect
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from difflib import ndiff
from functools import cache
from importlib import import_module
from itertools import dropwhile
from pathlib import Path
from types import CodeType
from typing import Any

from simulation.runner import TRACE_HEADING
from simulation.world import Scenario, World

ROOT = Path(__file__).parents[1]
FURTHER_SEEDS = 60
BATCH_SEEDS = 10
_CRASH = re.compile(r"\b(Name|UnboundLocal|Attribute|Type|Lookup|Key|Index|Syntax|Indentation)Error\b")
"""The exceptions of a change that does not fit the code around it."""


@dataclass(frozen=True)
class Change:
    """One change of the source code.

    where   a function or a property; for a Lua script it is the file, and a subclass says how to apply the change
    right   words that occur exactly once in that source
    wrong   the words that replace them; further lines get the indentation of the first
    """

    where: Callable[..., object] | Path
    right: str
    wrong: str

    @contextmanager
    def applied(self) -> Iterator[None]:
        """Let the function run the wrong code until the end of the block, under every name that it has."""
        function = self._function()
        wrong_code = _compiled(self)
        right_code = function.__code__
        function.__code__ = wrong_code
        try:
            yield
        finally:
            function.__code__ = right_code

    def shown(self) -> list[str]:
        """Return the file and the line of the change, then the removed lines behind "-" and the new ones behind "+"."""
        path, line, before, after = self.texts()
        changed = [each for each in ndiff(before.splitlines(), after.splitlines()) if each[0] in "+-"]
        indent = min(len(each[1:]) - len(each[1:].lstrip()) for each in changed)
        return [f"{path.relative_to(ROOT)}:{line}", *(f"{each[0]} {each[1 + indent :]}" for each in changed)]

    def file(self) -> Path:
        """Return the file that is changed, relative to the project's folder."""
        path = self.where if isinstance(self.where, Path) else Path(inspect.getfile(self._function()))
        return path.relative_to(ROOT)

    def texts(self) -> tuple[Path, int, str, str]:
        """Return the file, the number of the changed line, and the file's text before and after the change.

        Raises LookupError if the source does not contain `right` exactly once.
        """
        if isinstance(self.where, Path):
            path = self.where
            source = text = path.read_text(encoding="utf-8")
            start = 0
        else:
            path = Path(inspect.getfile(self._function()))
            text = path.read_text(encoding="utf-8")
            lines, first = inspect.getsourcelines(self._function())
            source = "".join(lines)
            start = sum(len(each) + 1 for each in text.split("\n")[: first - 1])
        if source.count(self.right) != 1:
            raise LookupError(f"a planted bug expects {self.right!r} exactly once in {self.where}")
        start += source.index(self.right)
        head = text[:start]
        tail = text[start + len(self.right) :]
        line = text[head.rfind("\n") + 1 :]
        indent = " " * (len(line) - len(line.lstrip(" ")))
        return path, head.count("\n") + 1, text, head + self.wrong.replace("\n", "\n" + indent) + tail

    def _function(self) -> Any:
        function: Any = getattr(self.where, "fget", self.where)
        return inspect.unwrap(function)  # a decorator, such as `cache`, may wrap it


@cache
def _compiled(change: Change) -> CodeType:
    """Return the code of the changed function.  The whole file is compiled, so that `super()` and line numbers work."""
    path, _, _, text = change.texts()
    right = change._function().__code__
    codes = [compile(text, path, "exec", dont_inherit=True)]
    for code in codes:
        codes += [inner for inner in code.co_consts if isinstance(inner, CodeType)]
    return next(code for code in codes if (code.co_name, code.co_firstlineno) == (right.co_name, right.co_firstlineno))


class Bug:
    """One planted bug.

    name      what to type behind `--bug`
    mistake   one sentence that says what is wrong
    changes   the changes of the source; most bugs have one
    verdict   a regular expression for the checker's error; a seed that fails in another way has not caught this bug
    needs     the scenario, with the faults and settings under which the bug shows
    seed      a seed that catches it; after a change of the server or the scenario, it may take one of the next seeds
    """

    def __init__(
        self, name: str, mistake: str, *changes: Change, verdict: str, needs: Scenario[object], seed: int
    ) -> None:
        self.name = name
        self.mistake = mistake
        self.changes = changes
        self.verdict = verdict
        self.needs = needs
        self.seed = seed

    async def judge(self, world: World) -> object:
        """Run one seed with this bug planted."""
        with ExitStack() as stack:
            for change in self.changes:
                stack.enter_context(change.applied())
            return await self.needs(world)

    def caught_in(self, failure: str | None) -> bool:
        """Return whether the failure of a seed is the one that this bug causes.

        A crash of the changed code never counts.  A server that has crashed also loses data and makes no progress, so
        the checker's error would fit many verdicts.
        """
        if failure is None:
            return False
        error = error_of(failure)
        return re.search(self.verdict, error) is not None and _CRASH.search(error) is None


def search_from(seed: int) -> list[range]:
    """Return the seeds to try until one catches a bug, in batches: `seed` alone, and then the next ones."""
    starts = range(seed + 1, seed + 1 + FURTHER_SEEDS, BATCH_SEEDS)
    return [range(seed, seed + 1), *(range(start, start + BATCH_SEEDS) for start in starts)]


def error_of(failure: str) -> str:
    """Return the exception that ended a seed, without its traceback and the trace."""
    last = failure.partition(TRACE_HEADING)[0].rpartition("Traceback (most recent call last):\n")[2]
    return "\n".join(dropwhile(lambda line: line.startswith(" "), last.splitlines()))


def bugs_of(server: str) -> dict[str, Bug]:
    """Return the bugs of a server by name.  `server` is the name of its folder, or of its command."""
    return {bug.name: bug for bug in import_module(f"chaos.{server.replace('-', '_')}.planted_bugs").BUGS}


async def judge_planted(world: World, server: str, name: str) -> object:
    """Run one seed with one bug.  Worker processes look the bug up by its name, since it cannot be sent to them."""
    return await bugs_of(server)[name].judge(world)
