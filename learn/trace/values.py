"""Describes a value briefly, and keeps the user's data apart from our own words.

    describe({"hits": 3})  ->  ["{", b"hits", ": ", "3", "}"]

Each `bytes` is data, which may hold a password; masking.py turns the pieces into text.  Describing a value changes nothing:
it calls no `__repr__` of a server, consumes no iterator, and keeps no reference.
"""

import dataclasses
import re
from collections import deque
from collections.abc import Iterable, Sequence
from enum import Enum
from functools import cache
from itertools import islice

Description = Sequence[str | bytes]

DATA_BYTES_MAX = 160
ITEMS_MAX = 8
HIDDEN = "(hidden)"
SECRET_NAME = re.compile(r"pass(word|wd|phrase|\b)|secret|credential|(master|primary)auth|api[-_]?key", re.IGNORECASE)


def describe(value: object, depth: int = 2) -> Description:
    """Return the pieces of a value's text.  Containers are opened `depth` levels deep; other objects are `<Type>`."""
    if isinstance(value, Enum):
        return [str(value.name)]
    if isinstance(value, float):
        return [str(round(value, 3))]
    if value is None or (isinstance(value, int) and value.bit_length() <= 64):
        return [str(value)]
    if isinstance(value, str):
        return [encoded(value[:DATA_BYTES_MAX])]
    if isinstance(value, bytes | bytearray):
        return [bytes(value[:DATA_BYTES_MAX])]
    if depth > 0:
        return _describe_container(value, depth - 1)
    return [f"<{type(value).__name__}>"]


def describe_named(name: str, value: object, depth: int = 2) -> Description:
    """Describe the value of a variable or a field, unless its name says that it is a secret."""
    return [HIDDEN] if _is_secret(name) else describe(value, depth)


@cache
def _is_secret(name: str) -> bool:
    return SECRET_NAME.search(name) is not None


def encoded(text: str) -> bytes:
    """Return the bytes from which a text was decoded, even if they were not UTF-8."""
    try:
        return text.encode(errors="surrogateescape")
    except UnicodeError:
        return text.encode(errors="replace")


def _describe_container(value: object, depth: int) -> Description:
    """Describe a record, a dict or a collection with its first items."""
    kind: type = type(value)
    names = _field_names(kind)
    if 0 < len(names) <= ITEMS_MAX:
        fields = ([f"{name}=", *describe_named(name, getattr(value, name, None), depth)] for name in names)
        return _joined(f"{type(value).__name__}(", fields, ")")
    if type(value) is dict:
        pairs = ([*describe(key, depth), ": ", *describe(item, depth)] for key, item in value.items())
        return _joined("{", pairs, "}")
    if type(value) in (list, tuple, set, frozenset, deque) and isinstance(value, Iterable):
        return _joined("[", (describe(item, depth) for item in value), "]")
    return describe(value, depth=0)


@cache
def _field_names(kind: type) -> Sequence[str]:
    """Return the fields of a dataclass or a named tuple, and nothing for another class."""
    if dataclasses.is_dataclass(kind):
        return [field.name for field in dataclasses.fields(kind)]
    return getattr(kind, "_fields", ()) if issubclass(kind, tuple) else ()


def _joined(opening: str, items: Iterable[Description], closing: str) -> Description:
    pieces: list[str | bytes] = [opening]
    for position, item in enumerate(islice(items, ITEMS_MAX + 1)):
        if position > 0:
            pieces.append(", ")
        pieces += item if position < ITEMS_MAX else ["…"]
    return [*pieces, closing]
