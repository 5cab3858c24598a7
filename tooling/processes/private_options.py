"""Starts a program without its options in the process list.

Every user of a machine can read the arguments of a process, but only its owner can read its environment.  So the options
travel in a variable, and this module puts them back into `sys.argv` before it runs the program:

    python -m cli.main redis start --requirepass x                   the command
    python -m tooling.processes.private_options cli.main redis start    what `ps` shows

All options travel that way, and not only the secret ones.  So they keep their order, and still win over a server's file.
"""

import json
import os
import runpy
import sys
from collections.abc import Sequence
from itertools import takewhile

VARIABLE = "MINI_PRIVATE_OPTIONS"
PYTHON = [sys.executable, "-P", "-m"]


def hide_options(command: list[str]) -> tuple[list[str], dict[str, str]]:
    """Return a command that does the same as `command`, and the variables that it needs.  A foreign program is kept."""
    if command[: len(PYTHON)] != PYTHON:
        return command, {}
    words = command[len(PYTHON) :]
    shown = list(takewhile(lambda word: not word.startswith("--"), words))
    return [*PYTHON, __name__, *shown], as_variables(words[len(shown) :])


def as_variables(options: Sequence[str]) -> dict[str, str]:
    """Return the variables with which `take_options` returns `options` in a child."""
    return {VARIABLE: json.dumps(options)}


def take_options() -> list[str]:
    """Return the options of this process, and remove their variable, so that its own children do not inherit it."""
    return list(json.loads(os.environ.pop(VARIABLE, "[]")))


if __name__ == "__main__":
    sys.argv = [*sys.argv[1:], *take_options()]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
