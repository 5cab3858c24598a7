"""Records the functions and lines that run, with their values.  It is a trace function for `sys.settrace`.

Tracing makes code about ten times slower, and a leader that is too slow loses its role.  So each function has a budget of
calls, and each call a budget of lines.  With one budget for all, a busy function would hide the rare and interesting ones.
"""

import dis
import inspect
import linecache
import re
import sys
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from pathlib import Path
from types import CodeType, FrameType

import serving

from ..book import EXPLAINED
from ..values import Description, describe, describe_named, name_of, stored_at
from .records import Call, LineRun

CALLS_MAX = 200  # of each function, in each period
FLOOD_CALLS = 400  # after so many in all, the next limit holds instead
FLOODED_CALLS_MAX = 10
PERIOD_S = 2
LINES_MAX = 500  # of each call
DEPTH_MAX = 60
SKIPPED_MAX = 10_000  # in each step

ROOT = Path(serving.__file__).parents[1]
SERVERS = re.compile(
    r"(miniredis|minikafka|minirabbit|kvstore|lb|ratelimit|raft|hashring|durable)/|lab/.*/demo_backend"
)
CODECS_AND_SETTINGS = re.compile(r"/(wire|settings)/")
RESP_PARSER = "miniredis/wire/requests.py"  # the one codec that a chapter is about
TARGET = r"[\w.]+(?:\[[\w.]+\])?"  # such as `self.root` or `vector[actor]`
ASSIGNMENT = re.compile(rf"\s*({TARGET}(?:, {TARGET})*)(?:: [^=]+)? (?:[-+*/%&|^]|//|\*\*|<<|>>)?= ")
FOR_HEADER = re.compile(rf"\s*(?:async )?for ({TARGET}(?:, {TARGET})*) in .*:(?:  #.*)?$")
LOOP = re.compile(r"\s*(async for|for|while) ")


class Budget:
    """Counts the recorded calls of each function, which is known by the id of its code.

    A function that the client has flooded gets a smaller budget, or it would fill the recording with repetitions.
    One that also runs in an idle server keeps its budget, so that it is still seen after a long wait.
    """

    def __init__(self) -> None:
        self._period = 0.0
        self._in_period: Counter[int] = Counter()
        self._in_all: Counter[int] = Counter()
        self._idle_functions: set[int] = set()

    def refill(self, is_idle: bool) -> None:
        """Begin a new period if it is due.  `is_idle` says that the client has not started yet."""
        if is_idle:
            self._idle_functions.update(self._in_period)
        period = time.monotonic() // PERIOD_S
        if period != self._period:
            self._period = period
            self._in_all.update(self._in_period)
            self._in_period.clear()

    def is_routine(self, function: int) -> bool:
        """Return whether a function also runs in an idle server."""
        return function in self._idle_functions

    def take(self, function: int) -> bool:
        """Count a call, and return whether it may be recorded."""
        is_flooded = self._in_all[function] >= FLOOD_CALLS and not self.is_routine(function)
        calls_max = FLOODED_CALLS_MAX if is_flooded else CALLS_MAX
        if self._in_period[function] >= calls_max:
            return False
        self._in_period[function] += 1
        return True


class Tracer:
    """Builds the tree of the calls in one step."""

    def __init__(self) -> None:
        self.stack: list[list[Call | int]] = [[]]  # the children of the step, and of each call that has not returned
        self.is_cut = False
        self.budget = Budget()
        self._skipped = 0

    def begin_step(self) -> None:
        """Begin an empty tree."""
        self.stack = [[]]
        self.is_cut = False
        self._skipped = 0

    def on_call(self, frame: FrameType, _event: str, _argument: object) -> LineTracer | None:
        """Add a call to the tree, and return the trace function for its lines.  Return None if it is not recorded."""
        frame.f_trace = None  # a coroutine would keep the trace function of an earlier step
        code = frame.f_code
        file = _recorded_file(code.co_filename, code.co_qualname)
        if not file:
            self._skip()
            return None
        if not self.budget.take(id(code)) or len(self.stack) > DEPTH_MAX:
            if not self.budget.is_routine(id(code)) or (file, code.co_qualname) in EXPLAINED:
                self.is_cut = True  # the page hides routine calls anyway, so it does not warn of missing ones
            self._skip()
            return None
        call = Call(file, code.co_qualname, code.co_firstlineno, _arguments_of(frame), {}, [], [])
        path: list[LineRun] | None = None
        if _has_loop(code):
            path = []
            call = call._replace(path=path)
        self.stack[-1].append(call)
        self.stack.append(call.children)
        return LineTracer(self, call, frame, path)

    def _skip(self) -> None:
        """Count a call that is not recorded.  Even that takes time, so the rest of a very long step runs untraced."""
        self._skipped += 1
        if self._skipped == SKIPPED_MAX:
            sys.settrace(None)
            self.is_cut = True
            del self.stack[1:]


class LineTracer:
    """Fills in the lines and the outcome of one call.  `path` is the call's path, if it has one."""

    def __init__(self, tracer: Tracer, call: Call, frame: FrameType, path: list[LineRun] | None) -> None:
        self._tracer = tracer
        self._call = call
        self._path = path
        self._line = frame.f_lineno  # the line that is running; a resumed coroutine is in the middle of one
        self._lines_left = LINES_MAX
        self._depth = len(tracer.stack) - 1
        self._exception = "an exception"
        frame.f_trace_lines = True

    def __call__(self, frame: FrameType, event: str, argument: object) -> LineTracer | None:
        if event == "line":
            self._end_line(frame)
            self._begin_line(frame)
        elif event == "return":
            self._call.outcome.extend(self._outcome(frame, argument))
            del self._tracer.stack[self._depth :]
        elif isinstance(argument, tuple) and argument[0] is not StopIteration:  # that only ends an `await`
            self._exception = argument[0].__name__
            self._line = 0  # it has assigned nothing
        return self

    def _begin_line(self, frame: FrameType) -> None:
        """Note that a line runs.  In a long loop, stop following the lines."""
        self._line = frame.f_lineno or 0
        self._call.lines.setdefault(self._line, {})
        if self._path is not None:
            self._path.append((self._line, {}))
        self._lines_left -= 1
        if self._lines_left == 0:
            frame.f_trace_lines = False
            self._tracer.is_cut = True
            self._line = 0

    def _end_line(self, frame: FrameType) -> None:
        """Note the values that the last line has assigned."""
        for target in _targets_in(frame.f_code.co_filename, self._line or 0):
            with suppress(LookupError, AttributeError):  # a statement of several lines assigns only at its end
                value = describe_named(target, _value_of(target, frame))
                self._call.lines.setdefault(self._line, {})[target] = value
                if self._path is not None:
                    if not self._path:  # a resumed coroutine has begun this line in an earlier call
                        self._path.append((self._line, {}))
                    _line, values = self._path[-1]
                    values[target] = value

    def _outcome(self, frame: FrameType, result: object) -> Description:
        """Say how the call has ended.  Python reports "return" also for an exception, a `yield` and an `await`."""
        instruction = dis.opname[frame.f_code.co_code[frame.f_lasti]]
        if instruction.startswith("RETURN"):
            self._end_line(frame)
            return [] if result is None else ["→ ", *describe_named(self._call.name, result)]
        if instruction not in ("YIELD_VALUE", "RESUME"):
            return [f"raises {self._exception}"]
        if frame.f_code.co_flags & inspect.CO_GENERATOR:
            return ["yields ", *describe(result)]
        return ["waits"]


def untraced(function: Callable[..., object], *arguments: object) -> object:
    """Call a function while tracing is paused."""
    trace_function = sys.gettrace()
    sys.settrace(None)
    try:
        return function(*arguments)
    finally:
        sys.settrace(trace_function)


@cache
def _recorded_file(path: str, function: str) -> str:
    """Return a function's file as the repository names it, or "" if the function is not recorded."""
    file = path.removeprefix(f"{ROOT}/")
    if (file, function) in EXPLAINED:
        return file
    is_anonymous = function.endswith(">")  # such as <lambda> and <genexpr>, whose lines belong to their caller
    is_left_out = CODECS_AND_SETTINGS.search(file) and file != RESP_PARSER
    if not SERVERS.match(file) or is_left_out or is_anonymous:
        return ""
    return file


def _arguments_of(frame: FrameType) -> dict[str, Description]:
    """Describe the arguments of a call.  `self` is among them only if it has a name."""
    code = frame.f_code
    count = code.co_argcount + code.co_kwonlyargcount
    if code.co_flags & inspect.CO_VARARGS:
        count += 1
    values = frame.f_locals
    names = code.co_varnames[:count]
    arguments = {name: describe_named(name, values.get(name)) for name in names if name != "self"}
    own_name = name_of(values.get("self")) if "self" in names else None
    return {"self": own_name, **arguments} if own_name else arguments


@cache
def _has_loop(code: CodeType) -> bool:
    lines = {line for _start, _end, line in code.co_lines() if line}
    return any(LOOP.match(linecache.getline(code.co_filename, line)) for line in lines)


@cache
def _targets_in(path: str, line: int) -> list[str]:
    """Return the variables and attributes that a line of source assigns."""
    text = linecache.getline(path, line)
    found = ASSIGNMENT.match(text) or FOR_HEADER.match(text)
    return found[1].split(", ") if found else []


def _value_of(target: str, frame: FrameType) -> object:
    """Return the value of a TARGET.  Raises LookupError or AttributeError rather than run code of the server."""
    name, _, index_name = target.removesuffix("]").partition("[")
    variable, *attributes = name.split(".")
    value = stored_at(frame.f_locals[variable], attributes)
    if not index_name:
        return value
    index = int(index_name) if index_name.isdecimal() else _value_of(index_name, frame)
    if type(value) is list and type(index) is int:
        return value[index]
    if type(value) is dict and type(index) in (int, str, bytes):
        return value[index]
    raise LookupError(target)
