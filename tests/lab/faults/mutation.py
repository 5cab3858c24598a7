"""Plants a bug by replacing a few words in the source of one function."""

import __future__

import inspect
import textwrap


def mutated(bug):
    """Return a copy of the function `bug.function` of `bug.owner`, with `bug.wrong` in place of `bug.right`."""
    honest = getattr(bug.owner, bug.function)
    source = textwrap.dedent(inspect.getsource(honest))
    assert source.count(bug.right) == 1, f"{bug.function} no longer says {bug.right!r} once"
    code = compile(source.replace(bug.right, bug.wrong), "planted", "exec", __future__.annotations.compiler_flag)
    exec(code, honest.__globals__, defined := {})
    return defined[bug.function]
