"""Hashes that are the same in every process, so that a set has the same order in every run of a seed.

By default the hash of an object is its address, which changes from one process to the next.  Libraries iterate over
sets of such objects: aio-pika restores its channels in that order, and uvicorn closes its connections.

Here an object gets a number when it is first hashed, and keeps it for life.  Each class counts for itself, so the objects
of pytest, which depend on its arguments, do not shift the numbers of the application's.

link.py runs this file before it imports anything, because only classes that are defined later get the new hash.
"""

import ctypes
import gc
import weakref
from collections import Counter
from collections.abc import Callable
from types import FunctionType, MethodType

SLOT_OFFSET = object.__basicsize__ + 13 * ctypes.sizeof(ctypes.c_void_p)  # of tp_hash in CPython's PyTypeObject

_counts: Counter[str] = Counter()
_living: dict[int, tuple[int, object]] = {}  # by the id of an object: its hash, and a reference to it
_collected: dict[int, int] | None = None  # during a garbage collection, the hashes of the garbage


def numbered(thing: object) -> int:
    """Return the hash of an object.  It depends only on how many objects of its class have been hashed before."""
    if known := _living.get(id(thing)):
        return known[0]
    if _collected and id(thing) in _collected:
        return _collected[id(thing)]
    name = thing.__qualname__ if type(thing) is FunctionType else type(thing).__qualname__
    _counts[name] += 1
    return _remember(thing, hash((name, _counts[name])))


def _remember(thing: object, number: int) -> int:
    """Keep a hash until its object dies, since a new object may then get the same id."""
    key = id(thing)
    try:
        _living[key] = number, weakref.ref(thing, lambda _: _forget(key))
    except TypeError:  # without a weak reference we would miss its death, so it must stay alive
        _living[key] = number, thing
    return number


def _forget(key: int) -> None:
    number, _ = _living.pop(key)
    if _collected is not None:
        _collected[key] = number


def _around_collection(phase: str, info: object) -> None:
    """The collector clears weak references before it runs finalizers, which may still hash an object, or revive it."""
    global _collected
    garbage = _collected
    _collected = {} if phase == "start" else None
    if garbage:
        for thing in gc.get_objects():
            if id(thing) in garbage:
                _remember(thing, garbage[id(thing)])


def install() -> None:
    """Replace the hashes that are addresses, except those of classes and of most objects that are written in C."""
    gc.callbacks.append(_around_collection)
    _set_method(object, numbered)  # each new class inherits it
    _set_hash(FunctionType, numbered)
    _set_hash(MethodType, lambda method: hash((numbered(method.__self__), method.__func__)))
    _rehash_tables()

    import asyncio  # only now, so that its classes inherit the new hash

    _set_hash(asyncio.Future, numbered)
    _set_hash(asyncio.Task, numbered)


def _set_method(kind: type, function: Callable[..., int]) -> None:
    """Set `__hash__` of a class that is written in C, and therefore refuses `setattr`."""
    (attributes,) = gc.get_referents(vars(kind))
    ctypes.pythonapi.PyType_Modified(ctypes.py_object(kind))
    attributes["__hash__"] = function


def _set_hash(kind: type, function: Callable[..., int]) -> None:
    """Also make `hash` call that method.  It calls the C function in a slot, so copy the slot of a class in Python."""
    _set_method(kind, function)
    model = type("Model", (), {"__hash__": function})
    ctypes.memmove(id(kind) + SLOT_OFFSET, id(model) + SLOT_OFFSET, ctypes.sizeof(ctypes.c_void_p))


def _rehash_tables() -> None:
    """Refill the dicts and sets that exist already, as in a module that a .pth file imports.  They store the old hashes."""
    for table in {id(each): each for each in gc.get_referents(*gc.get_objects())}.values():
        if type(table) in (dict, set) and any(type(key) is not str for key in table):
            content = list(table.items() if type(table) is dict else table)
            table.clear()
            table.update(content)
