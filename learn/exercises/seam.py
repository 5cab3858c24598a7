"""Puts another function in the place of a server's rule.

The rule's function object stays, and gets new code that only passes the call on.  So the change reaches every module that
has imported the rule, under any name.  The servers have no switch for it, and pay nothing without an exercise.
"""

import inspect
from collections.abc import Iterator
from contextlib import contextmanager
from types import FunctionType
from typing import Any

from .exercise import Exercise, Function


def _pass_on(*arguments: Any, **named: Any) -> Any:
    target: Any = "the target"  # `replaced` puts a function in the place of this constant
    return target(arguments, named)


def copy_of(rule: Function) -> Function:
    """Return a function that does what `rule` does now, also while `rule` is replaced."""
    return FunctionType(rule.__code__, rule.__globals__, rule.__name__, rule.__defaults__)


@contextmanager
def replaced(exercise: Exercise, other: Function) -> Iterator[None]:
    """Let all callers of the exercise's rule call `other` during a block.  It gets all arguments by position."""
    rule = exercise.rule
    signature = inspect.signature(exercise.rule)

    def target(arguments: tuple[Any, ...], named: dict[str, Any]) -> Any:
        if len(arguments) == len(signature.parameters):
            return other(*arguments)
        bound = signature.bind(*arguments, **named)
        bound.apply_defaults()
        return other(*bound.arguments.values())

    constants = tuple(target if each == "the target" else each for each in _pass_on.__code__.co_consts)
    ours = rule.__code__
    rule.__code__ = _pass_on.__code__.replace(co_consts=constants)
    try:
        with exercise.plain_path():
            yield
    finally:
        rule.__code__ = ours
