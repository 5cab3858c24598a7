"""Imports our packages by their bare names, in a process whose project has packages of the same names."""

import builtins
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from types import ModuleType
from typing import Any

from mini_infra import PARTS

NAMES = (
    "bench", "chaos", "cli", "durable", "hashring", "kvstore", "lab", "lb", "minikafka", "minirabbit", "miniredis", "raft",
    "ratelimit", "serving", "simulation", "tooling",
)  # fmt: skip
"""The packages in `PARTS`."""
OF_THE_COMMAND = ("bench", "cli", "lab")
"""Only the command `mini` imports these.  So an installation offers them to no other program (bare_names.py)."""

_hidden: dict[str, ModuleType] = {}
"""Our modules whose names belong to the project outside of `our_packages`."""


def is_ours(name: str) -> bool:
    """Return whether `import name` gives our package."""
    spec = getattr(sys.modules[name], "__spec__", None) if name in sys.modules else find_spec(name)
    return getattr(spec, "origin", "") == str(PARTS / name / "__init__.py")


@contextmanager
def our_packages() -> Iterator[None]:
    """Make imports find our packages during a block, even if the project has its own `serving` or `ratelimit`."""
    taken = {name for name in NAMES if name not in OF_THE_COMMAND and not is_ours(name)}
    if not taken:
        yield
        return

    def take_out() -> dict[str, ModuleType]:
        return {name: sys.modules.pop(name) for name in list(sys.modules) if name.partition(".")[0] in taken}

    theirs = take_out()
    sys.modules.update(_hidden)
    sys.path.insert(0, str(PARTS))
    try:
        yield
    finally:
        sys.path.remove(str(PARTS))
        _hidden.update(take_out())
        sys.modules.update(theirs)


@cache
def our_module(name: str) -> ModuleType:
    """Import one of our modules by its bare name, and return it."""
    with our_packages():
        return import_module(name)


def keep_late_imports_ours() -> None:
    """Let an import inside a function of our packages find our modules from now on, also outside of `our_packages`."""
    real = builtins.__import__
    taken = {name.partition(".")[0] for name in _hidden}
    folders = tuple(f"{PARTS / name}/" for name in NAMES)

    def ours(name: str, globals: Any = None, *args: Any, **options: Any) -> ModuleType:
        if name.partition(".")[0] in taken and str((globals or {}).get("__file__")).startswith(folders):
            with our_packages():
                return real(name, globals, *args, **options)
        return real(name, globals, *args, **options)

    if taken:
        vars(builtins)["__import__"] = ours
