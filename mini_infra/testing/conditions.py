"""When a condition of `sim.eventually` or `mini_chaos.eventually` holds without returning a value."""

import ast
import inspect
from collections.abc import Callable
from functools import partial


def only_asserts(function: Callable[..., object]) -> bool:
    """Return whether the source of `function` asserts and returns no value, so that its None means success."""
    try:
        source = inspect.getsource(function.func if isinstance(function, partial) else function)
        nodes = list(ast.walk(ast.parse(f"if True:\n{source}" if source[0].isspace() else source)))
    except OSError, TypeError, SyntaxError:
        return False
    is_lambda = getattr(getattr(function, "func", function), "__name__", "") == "<lambda>"
    returns = is_lambda or any(isinstance(node, ast.Return) and node.value for node in nodes)
    return not returns and any(isinstance(node, ast.Assert) for node in nodes)
