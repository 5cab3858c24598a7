"""Calls the learner's function, and turns its accidents into short messages that show the learner's own line.

This is no sandbox.  The learner's file is a program of their own, and may do all that they may do.
"""

import ast
import inspect
import io
import linecache
import os
import sys
import traceback
from annotationlib import Format
from collections.abc import Callable
from importlib import invalidate_caches
from pathlib import Path
from textwrap import shorten
from types import FrameType, ModuleType, NoneType, UnionType
from typing import Any, Literal, TypeGuard, Union, get_args, get_origin, get_type_hints

from .exercise import Arguments, Exercise, Function

STEPS_MAX = 1_000_000
"""A call that runs this many of the learner's lines counts as endless.  A time would depend on the machine."""
ITEMS_SHOWN = 12
VALUE_WIDTH = 160
PRINTS_KEPT = 3
ID_LENGTH = 40
MODULE = "my_answer"


class Mistake(Exception):
    """The learner's code cannot be run, or has not given an answer.  The text is the whole message."""


class _Endless(BaseException):
    """Ends a call that takes too many steps.  A learner's `except Exception` does not catch it."""


class Guard(io.TextIOBase):
    """Runs the code of one file, which may import the files beside it.  It counts the steps, and stands in for stdout.

    printed   the first lines that the latest call has printed
    prints    the location of the first `print` that has run, or ""
    def_line  the line that defines the answer; it is shown if a call fails before any line has run
    """

    def __init__(self, file: str) -> None:
        self.file = file
        self.printed = ""
        self.prints = ""
        self.folder = str(Path(file).resolve().parent)
        self.last_line = self.def_line = self._steps = 0

    def run(self, function: Function, arguments: Arguments, during: Callable[[], str]) -> Any:
        """Return the result of a call.  Raises Mistake, whose text ends with what `during` returns."""
        self.printed, self._steps, self.last_line = "", 0, self.def_line
        before = sys.gettrace(), sys.stdout, sys.stdin
        sys.stdout, sys.stdin = self, io.StringIO()
        sys.path.insert(0, self.folder)  # only during the call, or the learner's files could hide a server's modules
        sys.settrace(self._trace)
        try:
            return function(*arguments)
        except _Endless:
            what, line = f"Your code is still running after {STEPS_MAX:,} steps.  Does this loop end?", self.last_line
        except (Exception, SystemExit) as error:
            lines = [
                line
                for frame, line in traceback.walk_tb(error.__traceback__)
                if self._is_theirs(frame) and line != frame.f_code.co_firstlineno  # a recursion may end at a `def`
            ]
            what, line = f"Your code has raised {_named(error)}", lines[-1] if lines else self.last_line
            if isinstance(error, NotImplementedError):
                raise Mistake(f"Your answer is still missing.  Write it here:\n{self.location(line)}") from None
        finally:
            sys.settrace(before[0])
            sys.stdout, sys.stdin = before[1:]
            if self.folder in sys.path:
                sys.path.remove(self.folder)
        raise Mistake(f"{what}\n{self.location(line)}\n{during()}".rstrip())

    def location(self, line: int) -> str:
        """Return two lines: the file with the number of a line, and the text of that line."""
        return f"  {self.file}, line {line}:\n    {linecache.getline(self.file, line).strip()}"

    def write(self, text: str) -> int:
        self.prints = self.prints or self.location(self.last_line)
        if self.printed.count("\n") < PRINTS_KEPT and len(self.printed) < PRINTS_KEPT * VALUE_WIDTH:
            self.printed += text[:VALUE_WIDTH]
        return len(text)

    def _is_theirs(self, frame: FrameType) -> bool:
        return frame.f_code.co_filename == self.file

    def _trace(self, frame: FrameType, event: str, _: object) -> Any:
        if self._is_theirs(frame):
            self.last_line = frame.f_lineno or self.last_line
        elif frame.f_code.co_filename.rpartition(os.sep)[0] != self.folder:
            return None
        self._steps += 1
        if self._steps > STEPS_MAX:
            raise _Endless
        return self._trace


class Answer:
    """The learner's function for one exercise.  A call of it returns a value of the right type, or raises Mistake."""

    def __init__(self, exercise: Exercise, function: Function, guard: Guard | None = None) -> None:
        self.function = function
        self.guard = guard or Guard(function.__code__.co_filename)
        self.name = exercise.blank.__name__
        self.parameters = list(inspect.signature(exercise.blank).parameters)
        self._returns = get_type_hints(exercise.blank)["return"]

    def __call__(self, *arguments: Any) -> Any:
        def during() -> str:
            return f"The call was:\n  {self.call_text(arguments)}"

        result = self.guard.run(self.function, tuple(map(_copied, arguments)), during)
        if not fits(result, self._returns):
            wanted = inspect.formatannotation(self._returns)
            advice = "  Is a `return` missing?" if result is None else ""
            what = f"Your function has returned {brief(result)}, but the type of its result must be {wanted}.{advice}"
            if inspect.isgenerator(result) or inspect.iscoroutine(result) or inspect.isasyncgen(result):
                what = f"Your function must return {wanted}, and no generator or coroutine.  Use no `yield` or `async`."
            if inspect.iscoroutine(result):
                result.close()  # or Python warns that it was never awaited
            raise Mistake(f"{what}\n{self.guard.location(self.guard.last_line)}\n{during()}")
        return result

    def call_text(self, arguments: Arguments) -> str:
        """Return a call as one would type it."""
        named = (f"{name}={brief(value)}" for name, value in zip(self.parameters, arguments, strict=True))
        return f"{self.name}({', '.join(named)})"


def read_answer(exercise: Exercise, path: Path) -> Answer:
    """Run the learner's file as a module, and return the function in it.  Raises Mistake."""
    guard = Guard(str(path))
    name = exercise.blank.__name__
    linecache.checkcache(guard.file)
    try:
        tree = _stoppable(ast.parse(path.read_bytes(), guard.file))
        code = compile(tree, guard.file, "exec", dont_inherit=True)
    except SyntaxError as error:
        raise Mistake(f"Python cannot read your file: {error.msg}\n{guard.location(error.lineno or 1)}") from None
    except (OSError, ValueError) as error:
        raise Mistake(f"{path} cannot be read: {getattr(error, 'strerror', error)}") from None
    _forget_modules_in(guard.folder)
    module = sys.modules[MODULE] = ModuleType(MODULE)
    module.__file__, names = guard.file, vars(module)
    guard.run(exec, (code, names), str)
    guard.def_line = max((node.lineno for node in ast.walk(tree) if _defines(node, name)), default=1)

    function = names.get(name)
    parameters = inspect.signature(exercise.blank).parameters
    try:
        inspect.signature(function, annotation_format=Format.STRING).bind(*parameters)  # type: ignore[arg-type]
    except TypeError, ValueError:
        raise Mistake(
            f"{path} must have a function that begins so:\n    def {name}({', '.join(parameters)}):"
        ) from None
    return Answer(exercise, names[name], guard)


def _forget_modules_in(folder: str) -> None:
    """Let the next import read the files of a folder again, since `--watch` checks many times in one process."""
    invalidate_caches()
    for file in Path(folder).glob("*.py"):
        if getattr(sys.modules.get(file.stem), "__file__", None) == str(file):
            del sys.modules[file.stem]


def _defines(node: ast.AST, name: str) -> TypeGuard[ast.stmt | ast.alias]:
    """Return whether a node is a `def`, an import or an assignment of a name."""
    if isinstance(node, ast.Assign):
        return node.col_offset == 0 and name in map(ast.unparse, node.targets)
    return name in (getattr(node, "name", None), getattr(node, "asname", None))


def _stoppable(tree: ast.Module) -> ast.Module:
    """Change the learner's program so that the guard can end each of its loops."""
    for node in ast.walk(tree):
        if isinstance(node, ast.ExceptHandler) and node.type is None:  # a bare `except` would catch _Endless
            node.type = ast.Name("Exception", ast.Load())
        elif isinstance(node, ast.While):  # `while True: pass` is a jump to itself, which Python does not trace
            node.body.insert(0, ast.copy_location(ast.Expr(ast.Name("__name__", ast.Load())), node.body[0]))
    return ast.fix_missing_locations(tree)


def fits(value: Any, kind: Any) -> bool:
    """Return whether a value has the type of an annotation.  An int counts as a float, and a bool as neither."""
    origin = get_origin(kind)
    inner = get_args(kind)
    if origin in (UnionType, Union):
        return any(fits(value, each) for each in inner)
    if origin is Literal:
        return value in inner
    if kind in (int, float):
        return isinstance(value, int | kind) and not isinstance(value, bool)
    if origin is None:
        return kind is Any or isinstance(value, NoneType if kind is None else kind)
    if not isinstance(value, origin):
        return False
    if origin is tuple and inner[-1] is not ...:
        return len(value) == len(inner) and all(map(fits, value, inner, strict=False))
    if isinstance(value, dict):
        return all(fits(key, inner[0]) and fits(each, inner[1]) for key, each in value.items())
    return all(fits(each, inner[0]) for each in value)


def brief(value: Any) -> str:
    """Return a value as Python writes it.  Of a long one, return only the beginning."""
    if type(value) in (list, tuple) and len(value) > ITEMS_SHOWN:
        text = repr(value[:ITEMS_SHOWN])
        return f"{text[:-1]}, ... {len(value) - ITEMS_SHOWN} more{text[-1]}"
    if type(value) is str and len(value) >= ID_LENGTH and value.isalnum():
        return f"'{value[:6]}...'"  # two ids can then be compared at a glance
    text = repr(value)
    return text if len(text) <= 2 * VALUE_WIDTH else f"{text[: 2 * VALUE_WIDTH]} ..."


def _copied(value: Any) -> Any:
    """Return a copy of the lists, dicts and sets in a value, so that the learner cannot change those of the server."""
    if type(value) is list:
        return [_copied(each) if type(each) in (list, dict, set, tuple) else each for each in value]
    if type(value) is dict:
        return {key: _copied(each) for key, each in value.items()}
    if type(value) is tuple and any(type(each) in (list, dict, set) for each in value):
        return tuple(map(_copied, value))
    return set(value) if type(value) is set else value


def _named(error: BaseException) -> str:
    return shorten(f"{type(error).__name__}: {error}", VALUE_WIDTH).removesuffix(":")
