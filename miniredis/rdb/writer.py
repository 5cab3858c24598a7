"""Writing a snapshot as an RDB file: the keyspace in, chunks of bytes out, the checksum last.  format.py draws the file.

A value is written in the shape that Redis keeps in memory, which is why a snapshot is fast there: a small hash is one
blob, copied.  We keep plain Python collections and make the blob here, from the value's `encoding`.

Version 10 (Redis 7.0) is what we write unless asked for 11: a 7.0 server reads it, and so does every later one.  Version
10 has no blob for a small set, and no field for the time at which a stream's consumer last got an entry.  Only version 12
(Redis 7.4) has the deadlines of a hash's fields, so it is written if there are any.

`length(number)` and `string(text)` come from strings.py.  They *encode* a number and a text as bytes of the file.
"""

import struct
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain
from typing import Any, NamedTuple

from miniredis.numbers import format_float
from miniredis.rdb import format as rdb
from miniredis.rdb import intset, listpack, quicklist
from miniredis.rdb.crc64 import crc64
from miniredis.rdb.fast import listpack as fast_listpack
from miniredis.rdb.streams import write_stream
from miniredis.rdb.strings import length, string
from miniredis.settings.typed_settings import RedisSettings
from miniredis.values.hashes import Hash
from miniredis.values.lists import List
from miniredis.values.sets import Set
from miniredis.values.sorted_sets import SortedSet
from miniredis.values.streams import Stream
from miniredis.values.strings import STRING

VERSION = 10
VERSION_OF_REDIS_7_2 = 11
CHUNK = 16 * 1024  # bytes; a chunk ends at the first whole item past it.  A start answers clients between two chunks

_DOUBLE = struct.Struct("<d")


class Keyspace(NamedTuple):
    """One database to be written."""

    database: int
    keys: int
    expiring: int
    entries: Iterable[tuple[bytes, Any, int | None]]  # key, value, expires at ms since 1970 or never
    idle_seconds: Callable[[bytes], int] | None = None  # written when eviction goes by recency
    frequency: Callable[[bytes], int] | None = None  # written when it goes by frequency: the counter, 0-255


class Encoding(NamedTuple):
    """How values are written to a file.  A value's own `encoding` is something else: what OBJECT ENCODING reports."""

    version: int = VERSION  # 10, 11 or 12
    compress: bool = True  # rdbcompression
    list_fill: int = -2  # list-max-listpack-size; see quicklist.py
    packed_threshold: int = quicklist.PACKED_THRESHOLD
    fast_paths: bool = True

    @classmethod
    def of(cls, settings: RedisSettings) -> Encoding:
        """Return the encoding that the server's settings ask for."""
        return cls(
            compress=settings.rdbcompression, list_fill=settings.list_max_listpack_size, fast_paths=settings.fast_paths
        )

    def string(self, text: bytes | bytearray) -> bytes:
        """Return `text` as a string of the file.  A loop over many texts calls strings.py itself, which is faster."""
        return string(text, self.compress, self.fast_paths)

    def listpack(self, values: Iterable[bytes]) -> bytes:
        """Return a listpack of `values`."""
        return fast_listpack.encode(values) if self.fast_paths else listpack.encode(values)


def aux_fields(redis_version: str, now_ms: int, used_memory: int, *, aof_base: bool = False) -> dict[str, str | int]:
    """Return the fields in which Redis describes itself at the beginning of a file, in Redis's order."""
    return {
        "redis-ver": redis_version,
        "redis-bits": 64,
        "ctime": now_ms // 1000,
        "used-mem": used_memory,
        "aof-base": int(aof_base),
    }


def write(
    databases: Iterable[Keyspace],
    *,
    aux: Mapping[str, str | int],
    encoding: Encoding = Encoding(),  # noqa: B008  it cannot change
    checksum: bool = True,
    libraries: Iterable[bytes] = (),
) -> Iterator[bytes]:
    """Yield the bytes of an RDB file, in chunks of about CHUNK.

    databases  the databases that have keys; their `entries` must not change until the last chunk is taken
    aux        see `aux_fields`
    checksum   rdbchecksum: 0 is written instead when it is off
    libraries  the texts of the libraries of functions
    """
    pieces = _pieces(databases, aux, encoding, libraries)
    crc = 0
    for chunk in _in_chunks(pieces):
        if checksum:
            crc = crc64(chunk, crc)
        yield chunk
    yield crc.to_bytes(8, "little")


def _in_chunks(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Join small pieces into chunks of at least CHUNK bytes.  The last chunk has the rest."""
    chunk = bytearray()
    for piece in pieces:
        chunk += piece
        if len(chunk) >= CHUNK:
            yield bytes(chunk)
            chunk.clear()
    yield bytes(chunk)


def _pieces(
    databases: Iterable[Keyspace], aux: Mapping[str, str | int], encoding: Encoding, libraries: Iterable[bytes]
) -> Iterator[bytes]:
    """Yield the file up to its checksum.  Each record begins with one byte (`%c`): an opcode, or the type of a value."""
    if encoding.version not in (10, 11, 12):
        raise ValueError(f"RDB version {encoding.version} is not written, only 10 to 12")
    compress = encoding.compress
    fast_paths = encoding.fast_paths

    # The header says who has written the file, and has the Lua functions.
    yield b"%b%04d" % (rdb.MAGIC, encoding.version)
    for name, field in aux.items():
        text = str(field).encode()
        yield b"%c%b%b" % (rdb.AUX, encoding.string(name.encode()), encoding.string(text))
    yield library_records(libraries, encoding)

    for keyspace in databases:
        yield b"%c%b" % (rdb.SELECT, length(keyspace.database))
        yield b"%c%b%b" % (rdb.TABLE_SIZES, length(keyspace.keys), length(keyspace.expiring))
        idle_seconds = keyspace.idle_seconds
        frequency = keyspace.frequency

        for key, value, expires_at_ms in keyspace.entries:
            # What expiry and eviction know about a key comes before it.
            if expires_at_ms is not None:
                yield b"%c%b" % (rdb.EXPIRES_MS, expires_at_ms.to_bytes(8, "little", signed=True))
            if idle_seconds is not None:
                yield b"%c%b" % (rdb.IDLE, length(idle_seconds(key)))
            if frequency is not None:
                yield b"%c%c" % (rdb.FREQUENCY, frequency(key))

            # Then come the type, the key and the value.  A string, whose type is 0, takes a shortcut.
            encoded_key = string(key, compress, fast_paths)
            if isinstance(value, STRING):
                yield b"\x00%b%b" % (encoded_key, string(value, compress, fast_paths))
            else:
                kind = type_of(value, encoding)
                yield b"%c%b" % (kind, encoded_key)
                yield from _BODIES[kind](value, encoding)

    yield b"%c" % rdb.END


def library_records(libraries: Iterable[bytes], encoding: Encoding) -> bytes:
    """Return the texts of libraries of functions, as a file or the payload of FUNCTION DUMP holds them."""
    return b"".join(b"%c%b" % (rdb.FUNCTION, encoding.string(code)) for code in libraries)


# -- values -----------------------------------------------------------------------------------

_TYPES = {
    (List, "listpack"): rdb.LIST_QUICKLIST,
    (List, "quicklist"): rdb.LIST_QUICKLIST,
    (Set, "intset"): rdb.SET_INTSET,
    (Set, "listpack"): rdb.SET_LISTPACK,
    (Set, "hashtable"): rdb.SET,
    (Hash, "listpack"): rdb.HASH_LISTPACK,
    (Hash, "listpackex"): rdb.HASH_LISTPACK,
    (Hash, "hashtable"): rdb.HASH,
    (SortedSet, "listpack"): rdb.ZSET_LISTPACK,
    (SortedSet, "skiplist"): rdb.ZSET,
}
"""The type byte for each class of collection, and for each name that OBJECT ENCODING can give it."""


def type_of(value: Any, encoding: Encoding) -> int:
    """Return the type byte for `value`, as `body` will write it."""
    if isinstance(value, STRING):
        return rdb.STRING
    if type(value) is Stream:
        return rdb.STREAM_2 if encoding.version < VERSION_OF_REDIS_7_2 else rdb.STREAM_3
    if type(value) is Hash and value.deadlines:
        return rdb.HASH_EXPIRING if value.encoding == "hashtable" else rdb.HASH_LISTPACK_EXPIRING

    kind = _TYPES[type(value), value.encoding]
    if kind == rdb.SET_LISTPACK and encoding.version < VERSION_OF_REDIS_7_2:
        return rdb.SET
    return kind


def body(value: Any, encoding: Encoding) -> Iterator[bytes]:
    """Yield `value` without its type: one piece for what Redis keeps in a block, otherwise one per element."""
    write_body = _BODIES[type_of(value, encoding)]
    return write_body(value, encoding)


def _string(value: bytes | bytearray, encoding: Encoding) -> Iterator[bytes]:
    yield encoding.string(value)


def _list(value: List, encoding: Encoding) -> Iterator[bytes]:
    """Yield a list as the nodes of a quicklist.

    A small list is one listpack, unless it has an element that releases of Redis pack differently (see listpack.py).
    """
    if value.encoding == "listpack" and listpack.UNPORTABLE_LENGTHS.isdisjoint(map(len, value)):
        nodes = [(quicklist.PACKED, encoding.listpack(value))]
    else:
        nodes = list(quicklist.nodes(value, encoding.list_fill, encoding.packed_threshold))
    yield length(len(nodes))
    for container, node in nodes:
        yield length(container) + encoding.string(node)


def _intset(value: Set, encoding: Encoding) -> Iterator[bytes]:
    yield encoding.string(intset.encode(map(int, value)))


def _packed_set(value: Set, encoding: Encoding) -> Iterator[bytes]:
    yield encoding.string(encoding.listpack(value))


def _set(value: Set, encoding: Encoding) -> Iterator[bytes]:
    yield length(len(value))
    for member in value:
        yield string(member, encoding.compress, encoding.fast_paths)


def _packed_hash(value: Hash, encoding: Encoding) -> Iterator[bytes]:
    if encoding.fast_paths:
        yield encoding.string(fast_listpack.encode_hash(value))
    else:
        yield encoding.string(listpack.encode(chain.from_iterable(value.items())))


def _hash(value: Hash, encoding: Encoding) -> Iterator[bytes]:
    compress = encoding.compress
    fast_paths = encoding.fast_paths
    yield length(len(value))
    for field, content in value.items():
        yield string(field, compress, fast_paths) + string(content, compress, fast_paths)


def _packed_expiring_hash(value: Hash, encoding: Encoding) -> Iterator[bytes]:
    """Yield the earliest deadline, and a listpack with the name, the value and the deadline or 0 of each field."""
    elements: list[bytes] = []
    for field in value.in_order():
        deadline_ms = value.deadline(field) or 0
        elements += (field, value[field], b"%d" % deadline_ms)
    yield _earliest_ms(value).to_bytes(8, "little") + encoding.string(encoding.listpack(elements))


def _expiring_hash(value: Hash, encoding: Encoding) -> Iterator[bytes]:
    """Yield the earliest deadline, and then each field with a deadline that is relative to it."""
    earliest_ms = _earliest_ms(value)
    yield earliest_ms.to_bytes(8, "little") + length(len(value))
    for field, content in value.items():
        deadline_ms = value.deadline(field)
        relative_ms = deadline_ms - earliest_ms + 1 if deadline_ms else 0  # from 1 on, because 0 means no deadline
        yield length(relative_ms) + encoding.string(field) + encoding.string(content)


def _earliest_ms(value: Hash) -> int:
    assert value.deadlines
    deadline_ms, _ = value.deadlines.earliest()
    return deadline_ms


def _packed_sorted_set(value: SortedSet, encoding: Encoding) -> Iterator[bytes]:
    elements: list[bytes] = []
    for score, member in value.order:
        elements.append(member)
        elements.append(packed_score(score))
    yield encoding.string(encoding.listpack(elements))


def _sorted_set(value: SortedSet, encoding: Encoding) -> Iterator[bytes]:
    """Yield the highest score first, because a skip list is built fastest when each element goes to its front."""
    compress = encoding.compress
    fast_paths = encoding.fast_paths
    yield length(len(value))
    for score, member in reversed(value.order):
        yield string(member, compress, fast_paths) + _DOUBLE.pack(score)


def _stream(value: Stream, encoding: Encoding) -> Iterator[bytes]:
    return write_stream(value, type_of(value, encoding), encoding.compress, encoding.fast_paths)


_BODIES: dict[int, Callable[[Any, Encoding], Iterator[bytes]]] = {
    rdb.STRING: _string,
    rdb.LIST_QUICKLIST: _list,
    rdb.SET_INTSET: _intset,
    rdb.SET_LISTPACK: _packed_set,
    rdb.SET: _set,
    rdb.HASH_LISTPACK: _packed_hash,
    rdb.HASH: _hash,
    rdb.HASH_LISTPACK_EXPIRING: _packed_expiring_hash,
    rdb.HASH_EXPIRING: _expiring_hash,
    rdb.ZSET_LISTPACK: _packed_sorted_set,
    rdb.ZSET: _sorted_set,
    rdb.STREAM_2: _stream,
    rdb.STREAM_3: _stream,
}


def packed_score(score: float) -> bytes:
    """Format a score for a listpack: as an integer if it is whole (-0 becomes 0), otherwise as the shortest text."""
    return format_float(score) if score else b"0"
