"""The payload of DUMP: one value in RDB format, followed by a version and a checksum.

    +------+---------+-------------+-----------+
    | type | value   | version u16 | CRC-64    |     numbers little-endian
    +------+---------+-------------+-----------+

The payload of FUNCTION DUMP holds libraries in RDB format, with the same footer.

The checksum guards against accidents, not against attacks, because anybody can compute it.  So a payload still goes
through all the checks of reader.py.

Source: Redis `cluster.c` (createDumpPayload, verifyDumpPayload).
"""

from collections.abc import Iterable
from io import BytesIO
from typing import Any

from miniredis.errors import RedisError
from miniredis.rdb import format as rdb
from miniredis.rdb.corruption import Corrupt
from miniredis.rdb.crc64 import crc64
from miniredis.rdb.format import Limits, RdbError, RdbRefused
from miniredis.rdb.reader import READABLE, read_value, refusal_of
from miniredis.rdb.source import Source
from miniredis.rdb.writer import Encoding, body, library_records, type_of
from miniredis.values.hashes import Hash

FOOTER = 10  # bytes: version and checksum
CHECKSUM_BYTES = 8
REFUSED = {*rdb.REFUSED, rdb.NO_EVICT, rdb.KEY_METADATA}
"""The first bytes of the payloads that are refused by name: a type, or an opcode that describes a key."""


class Unsupported(Corrupt):
    """The payload is sound, but holds data of Redis 8 that this server lacks."""


def dump(value: Any, encoding: Encoding = Encoding()) -> bytes:  # noqa: B008  it cannot change
    """Return the payload for `value`.  It has the version of Redis 7.4 only if the value needs that."""
    if type(value) is Hash and value.deadlines:
        encoding = encoding._replace(version=rdb.VERSION_FIELD_EXPIRY)
    type_byte = b"%c" % type_of(value, encoding)
    content = b"".join([type_byte, *body(value, encoding)])
    return _with_footer(content, encoding)


def dump_libraries(codes: Iterable[bytes], encoding: Encoding) -> bytes:
    """Return the payload for the texts of libraries of functions."""
    return _with_footer(library_records(codes, encoding), encoding)


def _with_footer(content: bytes, encoding: Encoding) -> bytes:
    payload = content + encoding.version.to_bytes(2, "little")
    return payload + crc64(payload).to_bytes(CHECKSUM_BYTES, "little")


def is_intact(payload: bytes) -> bool:
    """Return whether the version and the checksum are valid."""
    if len(payload) < FOOTER:
        return False
    version = int.from_bytes(payload[-FOOTER:-CHECKSUM_BYTES], "little")
    checksum = int.from_bytes(payload[-CHECKSUM_BYTES:], "little")
    return version <= rdb.VERSION_NEWEST and crc64(payload[:-CHECKSUM_BYTES]) == checksum


def load(payload: bytes, limits: Limits, fast_paths: bool = True) -> Any:
    """Return the value in an intact payload.  Raises Corrupt if it is invalid, empty or of an unsupported type.

    If it holds data of Redis 8 that this server lacks, that error is an Unsupported.
    """
    kind = payload[0]
    if kind not in READABLE and kind not in REFUSED:
        raise Corrupt(f"a value of type {kind}", 0)
    rest = iter([payload[1:]])  # with the footer: as in Redis, a value may claim to reach into it
    source = Source(lambda count: next(rest, b""), size=len(payload), position=1)
    source.fast_paths = fast_paths

    # The reader is a generator, which returns the value at its end.  Here it runs without pauses.
    steps = read_value(kind, source, limits)
    try:
        if kind not in READABLE:
            raise refusal_of(kind, source)
        while True:
            next(steps)
    except StopIteration as finished:
        value = finished.value
    except RdbRefused as error:
        raise Unsupported(error.reason, error.position) from None
    except RdbError as error:
        raise Corrupt(error.reason, error.position) from None
    if not value and kind != rdb.STRING:
        raise Corrupt("an empty collection", 1)
    return value


def load_libraries(payload: bytes) -> list[bytes]:
    """Return the texts of the libraries in an intact payload.  Raises RedisError if it holds anything else."""
    size = len(payload) - FOOTER
    source = Source(BytesIO(payload[:size]).read, size)
    codes = []
    while source.position < size:
        kind = source.byte()
        if kind == rdb.FUNCTION_OLD:
            raise RedisError("ERR Pre-GA function format not supported")
        if kind != rdb.FUNCTION:
            raise RedisError("ERR given type is not a function")
        try:
            codes.append(source.string())
        except RdbError:
            raise RedisError("ERR Failed loading library payload") from None
    return codes
