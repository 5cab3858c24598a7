"""Reading an RDB file: bytes in, keys out, one at a time.

The reader gets a function that returns the next bytes of the file.  It is a generator, so the caller decides how much
to do at once and can reply to clients in between (`-LOADING`).  It pauses after every key, and also within a large
collection.

Nothing in the file is trusted before it is checked.  A length that exceeds the rest of the file is an error at once,
and a number of elements only bounds a loop.  So memory is bounded by the real content.  Corruption raises an RdbError
with its position and reason.

The reader stops exactly at the end of the snapshot, because an append-only file of Redis 4 to 6 continues there with
commands.  `position` is then that end.

format.py draws the file.  Each record begins with one byte: the type of a key's value, or an *opcode* for anything else.
"""

import math
import struct
from collections.abc import Callable, Generator, Iterator
from functools import partial
from typing import Any, NamedTuple

from durable.disk import File
from miniredis.numbers import parse_float, parse_integer
from miniredis.rdb import format as rdb
from miniredis.rdb import intset, listpack, quicklist, ziplist, zipmap
from miniredis.rdb.corruption import Corrupt
from miniredis.rdb.format import Limits, RdbError, RdbRefused
from miniredis.rdb.source import Source
from miniredis.rdb.streams import read_stream
from miniredis.rdb.values import (
    grow_hash,
    grow_set,
    grow_sorted_set,
    make_expiring_hash,
    make_hash,
    make_list,
    make_set,
    make_sorted_set,
)
from miniredis.values.hashes import Hash
from miniredis.values.sets import Set
from miniredis.values.sorted_sets import SortedSet

STEP = 1024  # elements of one collection between two pauses
RUN_BYTES = 4096  # of the file in one `Strings`
TOO_NEW = "and miniredis reads only the formats up to Redis 8.12. Do not repair it, but use the server that wrote it"

_DOUBLE = struct.Struct("<d")


class Entry(NamedTuple):
    """One key.  The caller decides whether to keep it if it has expired."""

    database: int
    key: bytes
    value: Any
    expires_at_ms: int | None
    idle_seconds: int | None
    frequency: int | None


class Strings(NamedTuple):
    """Many keys that hold strings and do not expire: a key, its value, the next key, and so on."""

    database: int
    pairs: list[bytes]


class Aux(NamedTuple):
    """Something the writer said about itself, such as `redis-ver`."""

    name: bytes
    value: bytes


class LibraryCode(NamedTuple):
    """The text of a library of functions."""

    code: bytes


class Notice(NamedTuple):
    """Something that was left out, or not checked: a line for the log."""

    text: str


class TableSizes(NamedTuple):
    """How many keys to expect in `database`; a hint, perhaps wrong."""

    database: int
    keys: int
    expiring: int


Event = Entry | Strings | Aux | LibraryCode | Notice | TableSizes | None
"""What the reader yields.  None is only a pause."""

Steps = Generator[None, None, Any]
"""Reads one value: it yields at each pause, and returns the value."""


class RdbReader:
    """Reads one file; see `events`."""

    def __init__(
        self,
        read: Callable[[int], bytes],
        limits: Limits,
        *,
        size: int | None = None,
        position: int = 0,
        databases: int | None = None,
        verify: bool = True,
    ) -> None:
        """Prepare the reading.

        read       returns at most the given number of bytes, and b"" at the end
        limits     the settings that decide each collection's encoding
        size       the size of the file, if known; corrupt lengths are then noticed sooner
        position   where in the file reading begins, for messages
        databases  how many there are to load into
        verify     rdbchecksum: whether the checksum is compared
        """
        self.source = Source(read, size, position)
        self.limits = limits
        self.databases = databases
        self._verify = verify
        self.size = size
        self.version = 0

    @classmethod
    def of_file(
        cls, file: File, limits: Limits, *, position: int = 0, databases: int | None = None, verify: bool = True
    ) -> RdbReader:
        """Return a reader of an open file, from `position` on."""
        at = position

        def read(count: int) -> bytes:
            nonlocal at
            data = file.pread(count, at)
            at += len(data)
            return data

        return cls(read, limits, size=file.size(), position=position, databases=databases, verify=verify)

    @property
    def position(self) -> int:
        """How far the file has been read.  Once `events` has ended, this is the end of the checksum."""
        return self.source.position

    def events(self, runs: bool = False) -> Iterator[Event]:
        """Yield the contents of the file in order.  Raises RdbError, or RdbRefused for valid but unsupported content.

        runs  many plain keys may come as one `Strings`, which is faster than an `Entry` for each
        """
        source = self.source
        limits = self.limits
        self._read_header()
        database = 0
        repairs: list[str] = []  # `read_value` adds a note for each mistake of the file that it has corrected
        expires_at_ms = idle_seconds = frequency = None
        while True:
            kind = source.byte()
            # Strings are the most common values, so they take a fast path.
            if kind == rdb.STRING:
                key = source.string()
                value = source.string()
                yield Entry(database, key, value, expires_at_ms, idle_seconds, frequency)
                expires_at_ms = idle_seconds = frequency = None
                while runs:
                    pairs = source.plain_strings(RUN_BYTES)
                    if not pairs:
                        break
                    yield Strings(database, pairs)

            # These four opcodes describe the next key.
            elif kind == rdb.EXPIRES_MS:
                expires_at_ms = int.from_bytes(source.take(8), "little", signed=True)
            elif kind == rdb.EXPIRES_SECONDS:
                expires_at_ms = int.from_bytes(source.take(4), "little", signed=True) * 1000
            elif kind == rdb.IDLE:
                idle_seconds = source.length()
            elif kind == rdb.FREQUENCY:
                frequency = source.byte()

            # The other opcodes concern a database or the whole file.
            elif kind == rdb.SELECT:
                database = self._read_database()
            elif kind == rdb.TABLE_SIZES:
                yield TableSizes(database, keys=source.length(), expiring=source.length())
            elif kind == rdb.SLOT_SIZES:
                for _ in range(3):  # a slot and its two sizes, which are only a hint
                    source.length()
            elif kind == rdb.AUX:
                yield Aux(name=source.string(), value=source.string())
            elif kind == rdb.FUNCTION:
                yield LibraryCode(source.string())
            elif kind in rdb.REFUSED_OPCODES:
                position = source.position - 1
                raise RdbRefused(refusal_of(kind, source).reason, position)
            elif kind == rdb.END:
                break

            # Any other byte is the type of a value, and the key and the value follow.
            else:
                position = source.position - 1
                if kind not in rdb.REFUSED and kind not in READABLE:
                    raise RdbError(f"a value or opcode of unknown type {kind}", position)
                key = source.string()
                if kind in rdb.REFUSED:
                    raise RdbRefused(f"{_describe_key(database, key)}: {refusal_of(kind, source).reason}", position)

                try:
                    value = yield from read_value(kind, source, limits, repairs)
                except RdbError as error:
                    raise type(error)(f"{_describe_key(database, key)}: {error.reason}", error.position) from None
                while repairs:
                    yield Notice(f"{_describe_key(database, key)}: {repairs.pop()}")

                if value:
                    yield Entry(database, key, value, expires_at_ms, idle_seconds, frequency)
                else:
                    yield Notice(f"left out database {database}, key {key!r}: an empty collection")
                expires_at_ms = idle_seconds = frequency = None
        yield from self._check_sum()

    def _read_header(self) -> None:
        header = self.source.take(len(rdb.MAGIC) + 4)
        digits = header[len(rdb.MAGIC) :]
        if header.startswith(rdb.VALKEY_MAGIC):
            raise RdbRefused(f"the file is in Valkey's own format, {TOO_NEW}", self.position - len(header))
        if not header.startswith(rdb.MAGIC) or not digits.isdigit():
            raise RdbError("not an RDB file: it does not begin with REDIS and a version", self.position - len(header))
        self.version = int(digits)
        if self.version > rdb.VERSION_NEWEST:
            reason = f"RDB version {self.version} is unknown: it comes from a newer Redis, {TOO_NEW}"
            raise RdbRefused(reason, self.position - len(digits))
        if self.version < rdb.VERSION_OLDEST:
            raise RdbError(f"RDB version {self.version} is unknown", self.position - len(digits))

    def _read_database(self) -> int:
        position = self.position
        database = self.source.length()
        if self.databases is not None and database >= self.databases:
            raise RdbError(f"database {database} is selected, but there are only {self.databases}", position)
        return database

    def _check_sum(self) -> Iterator[Event]:
        """Read the checksum at the end of the file.  Raises RdbError if it does not match the content."""
        if self.version < rdb.VERSION_CHECKSUM:
            return
        computed = self.source.checksum()
        position = self.position
        stated = int.from_bytes(self.source.take(8), "little")
        if not self._verify:
            return
        if stated == 0:
            yield Notice("the file was saved without a checksum, so it was not verified")
        elif stated != computed:
            raise RdbError(
                f"wrong checksum: the file says {stated:016x}, but the content gives {computed:016x}", position
            )


def refusal_of(kind: int, source: Source) -> RdbRefused:
    """Return the error for a type in REFUSED or an opcode in REFUSED_OPCODES, whose data comes next in `source`."""
    position = source.position
    what = rdb.REFUSED.get(kind) or rdb.REFUSED_OPCODES[kind]
    if kind == rdb.MODULE_AUX:
        module = rdb.module_name(source.length())
        what = f"data that the module {module} keeps beside the keys"
    elif kind == rdb.MODULE and source.byte() == rdb.LENGTH64:
        module = rdb.module_name(int.from_bytes(source.take(8)))
        what = f"a value of the module type {module}"
    return RdbRefused(f"{what}, which is not supported", position)


def _describe_key(database: int, key: bytes) -> str:
    return f"database {database}, key {bytes(key)!r}"[:200]


# -- values -----------------------------------------------------------------------------------


def read_value(kind: int, source: Source, limits: Limits, repairs: list[str] | None = None) -> Steps:
    """Read the next value, of type `kind`, with pauses if it is large.  The result may be an empty collection.

    `kind` must be in READABLE.  `repairs` is as in `read_stream`.  Raises RdbError.
    """
    if kind == rdb.STRING:
        return source.string()
    position = source.position
    try:
        if kind in BLOCKS:
            return BLOCKS[kind](source.string(), limits)
        if kind in STREAMS:
            return (yield from read_stream(kind, source, repairs))
        return (yield from SERIES[kind](source, limits))
    except Corrupt as corruption:
        raise RdbError(str(corruption), position) from None


def _strings(source: Source, count: int) -> Generator[None, None, list[bytes]]:
    """Read `count` strings, with a pause after each STEP of them."""
    strings: list[bytes] = []
    string = source.string
    while count > len(strings):
        size = min(STEP, count - len(strings))
        strings += [string() for _ in range(size)]
        yield
    return strings


def _list(source: Source, limits: Limits) -> Steps:
    elements = yield from _strings(source, source.length())
    return make_list(elements, limits)


def _step_sizes(count: int) -> Iterator[int]:
    """Yield how many of `count` elements to read in each step."""
    return (min(STEP, count - done) for done in range(0, count, STEP))


def _set(source: Source, limits: Limits) -> Steps:
    """Read a set.  If it is small or may get a compact encoding, it is built at once.  Otherwise it grows in steps.

    Hashes and sorted sets are read in the same two ways.
    """
    count = source.length()
    if count <= max(STEP, limits.set_max_intset_entries, limits.set_max_listpack_entries):
        members = yield from _strings(source, count)
        return make_set(members, limits)
    value = Set()
    for size in _step_sizes(count):
        grow_set(value, [source.string() for _ in range(size)])
        yield
    return value


def _hash(source: Source, limits: Limits) -> Steps:
    count = source.length()
    if count <= max(STEP, limits.hash_max_listpack_entries):
        items = yield from _strings(source, 2 * count)
        return make_hash(items, limits)
    value = Hash()
    for size in _step_sizes(count):
        grow_hash(value, [source.string() for _ in range(2 * size)])
        yield
    return value


def _expiring_hash(source: Source, limits: Limits) -> Steps:
    earliest_ms = int.from_bytes(source.take(8), "little")
    count = source.length()

    def read(size: int) -> tuple[list[bytes], list[int]]:
        items: list[bytes] = []
        deadlines: list[int] = []
        for _ in range(size):
            relative_ms = source.length()  # from 1 on, because 0 means no deadline
            deadlines.append(earliest_ms + relative_ms - 1 if relative_ms else 0)
            field = source.string()
            content = source.string()
            items += (field, content)
        return items, deadlines

    if count <= max(STEP, limits.hash_max_listpack_entries):
        return make_expiring_hash(*read(count), limits)
    value = Hash()
    for size in _step_sizes(count):
        grow_hash(value, *read(size))
        yield
    return value


def _packed_expiring_hash(source: Source, limits: Limits) -> Steps:
    source.take(8)  # the earliest deadline, which is in the listpack too
    items = listpack.decode(source.string())  # the name, the value and the deadline of each field
    numbers = map(parse_integer, items[2::3])
    deadlines = [at_ms for at_ms in numbers if at_ms is not None]
    if len(items) != 3 * len(deadlines):
        raise Corrupt("a hash with a field that has no deadline", 0)
    del items[2::3]
    yield
    return make_expiring_hash(items, deadlines, limits, packed=True)


def _sorted_set(source: Source, limits: Limits, read_score: Callable[[Source], float]) -> Steps:
    def read(size: int) -> list[tuple[bytes, float]]:
        return [(source.string(), read_score(source)) for _ in range(size)]

    count = source.length()
    if count <= max(STEP, limits.zset_max_listpack_entries):
        return make_sorted_set(read(count), limits)
    value = SortedSet()
    parts = []
    for size in _step_sizes(count):
        parts.append(read(size))
        yield
    while parts:  # the file has the highest score first, but a member is added quickest at the end
        pairs = parts.pop()
        pairs.reverse()
        grow_sorted_set(value, pairs)
        yield
    return value


def _binary_score(source: Source) -> float:
    score: float = _DOUBLE.unpack(source.take(8))[0]
    return score


def _text_score(source: Source) -> float:
    """Read a score that is a length and a text.  Three lengths stand for NaN and the infinities, and have no text."""
    size = source.byte()
    return TEXT_SCORES[size] if size in TEXT_SCORES else _score_of(source.take(size))


TEXT_SCORES = {
    rdb.TEXT_NAN: math.nan,
    rdb.TEXT_PLUS_INFINITY: math.inf,
    rdb.TEXT_MINUS_INFINITY: -math.inf,
}


def _quicklist(source: Source, limits: Limits) -> Steps:
    """Read a list that is stored as a chain of nodes.  A node is a listpack (PACKED), or one large element (PLAIN)."""
    elements: list[bytes] = []
    count = source.length()
    chained = count > 1
    for _ in range(count):
        container = source.length()
        node = source.string()
        if container == quicklist.PACKED:
            elements += listpack.decode(node)
        elif container == quicklist.PLAIN and node:
            elements.append(node)
            chained = True  # a list with a plain node stays a quicklist, even if that is its only node
        else:
            raise RdbError(f"a quicklist node of {len(node)} bytes, container {container}", source.position)
        yield
    return make_list(elements, limits, chained=chained)


def _quicklist_of_ziplists(source: Source, limits: Limits) -> Steps:
    elements: list[bytes] = []
    count = source.length()
    for _ in range(count):
        elements += ziplist.decode(source.string())
        yield
    return make_list(elements, limits, chained=count > 1)


SERIES: dict[int, Callable[[Source, Limits], Steps]] = {
    rdb.LIST: _list,
    rdb.SET: _set,
    rdb.HASH: _hash,
    rdb.HASH_EXPIRING: _expiring_hash,
    rdb.HASH_LISTPACK_EXPIRING: _packed_expiring_hash,
    rdb.ZSET: partial(_sorted_set, read_score=_binary_score),
    rdb.ZSET_TEXT: partial(_sorted_set, read_score=_text_score),
    rdb.LIST_QUICKLIST: _quicklist,
    rdb.LIST_QUICKLIST_ZIPLISTS: _quicklist_of_ziplists,
}
"""Types that are stored in several parts, most of them element by element."""


def _integers(data: bytes) -> list[bytes]:
    return [b"%d" % member for member in intset.decode(data)]


def scored_members(items: list[bytes]) -> list[tuple[bytes, float]]:
    """Return the pairs of a sorted set from `items`, which alternates members and scores.  Raises Corrupt."""
    if len(items) % 2:
        raise Corrupt("a sorted set whose last member has no score", 0)
    return list(zip(items[::2], map(_score_of, items[1::2]), strict=True))


def _score_of(text: bytes) -> float:
    score = parse_float(text)
    if score is None:
        raise Corrupt(f"a score that is not a number: {text[:40]!r}", 0)
    return score


BLOCKS: dict[int, Callable[[bytes, Limits], Any]] = {
    rdb.LIST_ZIPLIST: lambda data, limits: make_list(ziplist.decode(data), limits),
    rdb.SET_INTSET: lambda data, limits: make_set(_integers(data), limits),
    rdb.SET_LISTPACK: lambda data, limits: make_set(listpack.decode(data), limits, packed=True),
    rdb.HASH_ZIPMAP: lambda data, limits: make_hash(zipmap.decode(data), limits),
    rdb.HASH_ZIPLIST: lambda data, limits: make_hash(ziplist.decode(data), limits, packed=True),
    rdb.HASH_LISTPACK: lambda data, limits: make_hash(listpack.decode(data), limits, packed=True),
    rdb.ZSET_ZIPLIST: lambda data, limits: make_sorted_set(scored_members(ziplist.decode(data)), limits, packed=True),
    rdb.ZSET_LISTPACK: lambda data, limits: make_sorted_set(scored_members(listpack.decode(data)), limits, packed=True),
}
"""Types that are stored as one string, which holds a packed structure."""

STREAMS = (rdb.STREAM, rdb.STREAM_2, rdb.STREAM_3, rdb.STREAM_4, rdb.STREAM_5)

READABLE = {rdb.STRING, *SERIES, *BLOCKS, *STREAMS}
