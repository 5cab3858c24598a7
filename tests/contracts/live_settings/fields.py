"""Lists all plain values that the objects of a server hold, so that two servers can be compared."""

import asyncio
from collections import deque
from dataclasses import is_dataclass
from enum import Enum
from functools import partial
from types import CellType, CoroutineType, FunctionType
from typing import NamedTuple

from mini_infra.our_packages import NAMES
from miniredis.command import Command
from serving.config import Option, Table

PLAIN = int | float | str | bytes | frozenset | Enum | None
SERVER_PACKAGES = set(NAMES) - {"bench", "chaos", "lab", "simulation", "tooling"}
DECLARATIONS = Command | Option | Table
"""The declarations are large, and the same in each server."""
EMPTY_CELL = CellType()


class Field(NamedTuple):
    """A place that holds a plain value.

    name   the class and the attribute, such as `Partition.leading`, or a coroutine and its variable
    path   the way from the server to the value, such as `node1/broker/partitions/0/leading`
    """

    name: str
    path: str


def fields_of(servers):
    """Return each plain value that can be reached from `servers`, by its `Field`.  `servers` is a dictionary by name."""
    values = {}
    visited = {}  # by id; it keeps each object alive, so that no other gets its id
    waiting = deque((Field("", name), server) for name, server in servers.items())
    while waiting:
        field, thing = waiting.popleft()
        if isinstance(thing, PLAIN):
            values[field] = thing
            continue

        # An immutable value is replaced and not changed.  So each of its holders may have kept the old one.
        if id(thing) in visited and not is_immutable(thing):
            continue
        visited[id(thing)] = thing

        owner = owner_name(thing)
        for key, part in parts_of(thing):
            name = f"{owner}.{key}" if owner else field.name
            waiting.append((Field(name, f"{field.path}/{key}"), part))
    return values


def is_immutable(thing):
    return isinstance(thing, tuple) or (is_dataclass(thing) and thing.__dataclass_params__.frozen)


def is_ours(module_name):
    return module_name.partition(".")[0] in SERVER_PACKAGES


def owner_name(thing):
    """Return the name of our class or coroutine.  Return None for a container, whose parts are named after its holder."""
    if isinstance(thing, CoroutineType):
        is_our_code = thing.cr_frame and is_ours(thing.cr_frame.f_globals["__name__"])
        return thing.__qualname__ if is_our_code else None
    return type(thing).__name__ if is_ours(type(thing).__module__) else None


def parts_of(thing):
    """Return what `thing` holds, as pairs of a key and a value.  Closures and waiting coroutines hold their variables."""
    match thing:
        case dict():
            return entries_of(thing)
        case tuple() if hasattr(thing, "_fields"):
            return zip(thing._fields, thing, strict=True)
        case list() | tuple() | deque():
            return enumerate(thing)
        case partial():
            return [("func", thing.func), ("args", thing.args), ("keywords", thing.keywords)]
        case FunctionType():
            cells = zip(thing.__code__.co_freevars, thing.__closure__ or (), strict=True)
            return [(name, cell.cell_contents) for name, cell in cells if cell != EMPTY_CELL]
        case asyncio.Task():
            return [("coroutine", thing.get_coro())]
        case CoroutineType() if thing.cr_frame:
            return [*thing.cr_frame.f_locals.items(), ("await", thing.cr_await)]
    if is_ours(type(thing).__module__) and not isinstance(thing, DECLARATIONS):
        return attributes_of(thing)
    return []


def entries_of(dictionary):
    """Yield the parts of a dictionary.  A key that is no text may be a random id, so its position stands for it."""
    for position, (key, value) in enumerate(dictionary.items()):
        yield (key if isinstance(key, str) else position), value
        if not isinstance(key, PLAIN | tuple):  # a dictionary may serve as an ordered set of objects
            yield f"key {position}", key


def attributes_of(thing):
    names = list(getattr(thing, "__dict__", ()))
    for each in type(thing).__mro__:
        names += getattr(each, "__slots__", ())
    return [(name, getattr(thing, name, None)) for name in names if not name.startswith("__")]
