"""Imports our packages by their bare names, in a process whose project has packages of the same names."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from types import ModuleType

from mini_infra import PARTS

NAMES = (
    "cli", "durable", "hashring", "kvstore", "lab", "lb", "minikafka", "minirabbit", "miniredis", "raft", "ratelimit",
    "serving", "simulation",
)  # fmt: skip

_hidden: dict[str, ModuleType] = {}
"""Our modules whose names belong to the project outside of `our_packages`."""


@contextmanager
def our_packages() -> Iterator[None]:
    """Make imports find our packages during a block, even if the project has its own `serving` or `ratelimit`."""
    taken = {name for name in NAMES if getattr(find_spec(name), "origin", "") != str(PARTS / name / "__init__.py")}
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
