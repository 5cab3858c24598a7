"""Reading many small keys of a snapshot in one step.  Such keys are a *run*.

The plain path hands each key through four generators, which costs more than decoding a small hash.  A run is decoded
straight from the bytes that the reader holds, and ../snapshots.py stores it at once.  The values are built, and so checked,
by the same functions as on the plain path.

A run ends before the first key that is large, unusual, corrupt or cut off.  The plain path then reads that key.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from miniredis.rdb import format as rdb
from miniredis.rdb import listpack, quicklist
from miniredis.rdb.corruption import Corrupt
from miniredis.rdb.fast import lzf
from miniredis.rdb.format import Limits
from miniredis.rdb.reader import BLOCKS, scored_members
from miniredis.rdb.source import Source
from miniredis.rdb.values import make_hash, make_list, make_set, make_sorted_set

RUNS_FROM = 1000
"""So many keys of a file take the plain path first.  A smaller file is loaded within milliseconds anyway."""
WINDOW_BYTES = 8192  # of the file in one run
UNPACKED_MAX = 2 * WINDOW_BYTES
"""A run ends when its compressed strings have grown to this size, so that no step takes long."""
STRINGS_MAX = 64
"""A run gains little on a collection of more single strings.  If they went past its end, they would be read twice."""

Annotation = tuple[int | None, int | None, int | None]
"""When a key expires, its idle seconds, and its frequency."""


class Run(NamedTuple):
    """The keys of a run with their values, in the order of the file, and the annotations of those that have one."""

    values: dict[bytes, Any]
    annotations: dict[bytes, Annotation]


class Unusual(Exception):
    """The next key is left to the plain path."""


class Window:
    """The next bytes of a file.  Its methods raise IndexError at the end of these bytes, and Unusual or Corrupt.

    It decodes lengths and strings as `Source` does.  But it takes nothing from the file, so a run can stop inside a key.
    """

    __slots__ = ("at", "data", "room")

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.at = 0
        self.room = UNPACKED_MAX  # bytes that may still be decompressed

    def byte(self) -> int:
        self.at += 1
        return self.data[self.at - 1]

    def length(self) -> int:
        first = self.data[self.at]
        self.at += 1
        if first < 0x40:  # 6 bits; format.py draws the forms
            return first
        if first < 0x80:  # 14 bits
            return ((first & 0x3F) << 8) | self.byte()
        if first == rdb.LENGTH32:
            return int.from_bytes(self.take(4), "big")
        raise Unusual

    def take(self, count: int) -> bytes:
        start = self.at
        self.at = end = start + count
        if end > len(self.data):
            raise IndexError
        return self.data[start:end]

    def string(self) -> bytes:
        data = self.data
        start = self.at + 1
        first = data[start - 1]
        if first < 0x40:  # a length of 6 bits
            self.at = end = start + first
            return data[start:end]  # `read_run` notices if this is cut off
        if first < 0x80:  # a length of 14 bits
            self.at = start + 1
            size = ((first & 0x3F) << 8) | data[start]
            return self.take(size)

        self.at = start
        if rdb.INT8 <= first <= rdb.INT32:
            width = 1 << (first - rdb.INT8)  # 1, 2 or 4 bytes
            return b"%d" % int.from_bytes(self.take(width), "little", signed=True)

        if first != rdb.LZF:
            raise Unusual
        packed_size = self.length()
        size = self.length()
        self.room -= size
        if self.room < 0:
            raise Unusual
        return lzf.decompress(self.take(packed_size), size)

    def strings(self, count: int) -> list[bytes]:
        if count > STRINGS_MAX:
            raise Unusual
        return [self.string() for _ in range(count)]

    def elements(self) -> list[bytes]:
        """Read a listpack."""
        return listpack.decode(self.string())


def _list(window: Window, limits: Limits) -> Any:
    """Read a list that is one listpack."""
    nodes = window.length()
    if nodes != 1 or window.length() != quicklist.PACKED:
        raise Unusual
    return make_list(window.elements(), limits)


READERS: dict[int, Callable[[Window, Limits], Any]] = {
    rdb.STRING: lambda window, limits: window.string(),
    rdb.LIST_QUICKLIST: _list,
    rdb.HASH: lambda window, limits: make_hash(window.strings(2 * window.length()), limits),
    rdb.HASH_LISTPACK: lambda window, limits: make_hash(window.elements(), limits, packed=True),
    rdb.SET: lambda window, limits: make_set(window.strings(window.length()), limits),
    rdb.SET_INTSET: lambda window, limits: BLOCKS[rdb.SET_INTSET](window.string(), limits),
    rdb.SET_LISTPACK: lambda window, limits: make_set(window.elements(), limits, packed=True),
    rdb.ZSET_LISTPACK: lambda window, limits: make_sorted_set(scored_members(window.elements()), limits, packed=True),
}
"""The types that a run may have."""


def read_run(source: Source, limits: Limits) -> Run:
    """Take the run that comes next from `source`, which must stand between two keys.  The run may be empty."""
    run = Run({}, {})
    values, annotations = run
    data = source.peek(WINDOW_BYTES)
    if not data or data[0] == rdb.STRING:  # `Source.plain_strings` is faster for strings without an annotation
        return run
    window = Window(data)
    taken = 0
    try:
        while True:
            kind = data[taken]
            window.at = taken + 1
            annotation = None
            if kind not in READERS:
                kind, annotation = _read_annotation(window, kind)
            key = window.string()
            value = READERS[kind](window, limits)
            is_empty_collection = not value and kind != rdb.STRING
            if window.at > len(data) or key in values or is_empty_collection:
                break
            values[key] = value
            if annotation:
                annotations[key] = annotation
            taken = window.at
    except IndexError, Unusual, Corrupt:
        pass  # the run ends before this key
    source.take(taken)
    return run


def _read_annotation(window: Window, kind: int) -> tuple[int, Annotation]:
    """Read the opcodes before a key, of which `kind` is the first.  Return the type of the value, and what they say."""
    expires_at_ms = idle_seconds = frequency = None
    if kind == rdb.EXPIRES_MS:
        expires_at_ms = int.from_bytes(window.take(8), "little", signed=True)
        kind = window.byte()
    if kind == rdb.IDLE:
        idle_seconds = window.length()
        kind = window.byte()
    if kind == rdb.FREQUENCY:
        frequency = window.byte()
        kind = window.byte()
    if kind not in READERS:
        raise Unusual
    return kind, (expires_at_ms, idle_seconds, frequency)
