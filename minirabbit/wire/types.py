"""Field tables: the named, typed values of AMQP's arguments and message headers.

A table on the wire is its length and its entries, each with a key, one byte for the type, and the value:

    +------------+-----+---------+-----+-----------+-----+----- - - -
    | length u32 | u8  | key     | tag | value     | u8  | the next entry
    +------------+-----+---------+-----+-----------+-----+----- - - -

The `u8` is the length of the key.  A text, an array or a table begins with a length of 4 bytes, hence the 4s below.

The tags are RabbitMQ's, which differ from the specification's: `s` is a 16-bit integer and not a short string, and every
text is an `S`.  Python values stand for them so that each value comes back as what it was:

    bool t    int b B s u I i l L    float f d    str S    bytes x    Decimal D    Timestamp T    list A    dict F    None V

Integers are written as `l`, as RabbitMQ does, and clients choose other widths: compare them by value.  Text is UTF-8 with
`surrogateescape`, so that bytes that are not UTF-8 survive.  If a key occurs twice, the first entry counts.

Source: https://www.rabbitmq.com/amqp-0-9-1-errata.html, section 3, "Field types".
"""

import struct
from decimal import Decimal

from minirabbit.errors import SyntaxFault

type FieldValue = bool | int | float | str | bytes | Decimal | "list[FieldValue]" | "dict[str, FieldValue]" | None
type Table = "dict[str, FieldValue]"


DEPTH_MAX = 64
"""How deeply tables and arrays may be nested."""
CUT_SHORT = "an entry of a field table is cut short"
LENGTHS_DIFFER = "a field table and its length differ"

TEXT = ord("S")
OCTETS = ord("x")
ARRAY = ord("A")
TABLE = ord("F")
VOID = ord("V")
DECIMAL = ord("D")
TIMESTAMP = ord("T")
SIZED = frozenset((TEXT, OCTETS, ARRAY, TABLE))
"""Tags of values that begin with their length."""
NESTED = frozenset((ARRAY, TABLE))

u32 = struct.Struct(">I")
decimal = struct.Struct(">Bi")


class Timestamp(int):
    """Seconds since 1970, as AMQP's own type; an int in every other way."""

    __slots__ = ()


def decode_table(data: bytes, depth_max: int = DEPTH_MAX) -> Table:
    """The entries of a table that begins with its length.  Raises SyntaxFault, also for more than `depth_max` levels."""
    if len(data) < 4 or len(data) != 4 + u32.unpack_from(data)[0]:
        raise SyntaxFault(LENGTHS_DIFFER)
    depth = DEPTH_MAX - depth_max  # decoding stops at DEPTH_MAX, so this leaves `depth_max` levels
    return _entries(data, 4, len(data), depth)


def check_table(data: bytes) -> None:
    """Raise SyntaxFault if `decode_table` would.  This costs a quarter as much, because it creates no values."""
    if len(data) < 4 or len(data) != 4 + u32.unpack_from(data)[0]:
        raise SyntaxFault(LENGTHS_DIFFER)
    try:
        _check(data, 4, len(data), True, 0)  # a table has keys, and this one is at depth 0
    except IndexError, KeyError, struct.error:
        raise SyntaxFault(CUT_SHORT) from None


def decode_entries(data: bytes) -> Table:
    """The entries of a table without its length, as the SASL mechanism AMQPLAIN sends them.  Raises SyntaxFault."""
    return _entries(data, 0, len(data), 0)


def encode_table(table: Table) -> bytes:
    """The table with its length in front.  Raises ValueError for what a table cannot hold."""
    entries = b"".join([_entry(key, value) for key, value in table.items()])
    return u32.pack(len(entries)) + entries


def with_entries(table: bytes, changes: Table) -> bytes:
    """An encoded table in which some entries are set, or removed where the new value is None.

    An entry that was there keeps its place, and new ones come last.  Every byte of the others stays as the client wrote it.
    """
    unwritten = dict(changes)
    parts = []
    position = 4  # after the table's length
    end = len(table)
    while position < end:
        start = position
        position += 1 + table[position]
        if position >= end:
            raise SyntaxFault(CUT_SHORT)
        key = table[start + 1 : position].decode("utf-8", "surrogateescape")
        _, position = _value(table, position, end, 0)
        if key not in changes:
            parts.append(table[start:position])
        elif (value := unwritten.pop(key, None)) is not None:  # a second entry of the same key goes, too
            parts.append(_entry(key, value))
    parts += [_entry(key, value) for key, value in unwritten.items() if value is not None]
    entries = b"".join(parts)
    return u32.pack(len(entries)) + entries


# ------------------------------------------------------------------------------------------------------------ decoding

_NUMBER_FORMATS = {
    "t": ">?",              # a truth value
    "b": ">b", "B": ">B",   # 8 bits, with and without a sign
    "s": ">h", "u": ">H",   # 16 bits
    "I": ">i", "i": ">I",   # 32 bits
    "l": ">q", "L": ">q",   # 64 bits, both with a sign
    "f": ">f", "d": ">d",   # floats
}  # fmt: skip
NUMBERS = {ord(tag): struct.Struct(layout).unpack_from for tag, layout in _NUMBER_FORMATS.items()}
"""Tags of truth values, integers and floats: how to read one."""
SIZES = {
    **{ord(tag): struct.calcsize(layout) for tag, layout in _NUMBER_FORMATS.items()},
    **dict.fromkeys((TEXT, OCTETS, ARRAY, TABLE), 4),
    TIMESTAMP: 8,
    DECIMAL: 5,
    VOID: 0,
}
"""The size of the value after each tag.  For a value that begins with its length, the size of that length."""


def _entries(data: bytes, position: int, end: int, depth: int) -> Table:
    """The entries between two positions."""
    table: Table = {}
    while position < end:
        start = position + 1
        position = start + data[position]
        if position >= end:
            raise SyntaxFault(CUT_SHORT)
        key = data[start:position].decode("utf-8", "surrogateescape")
        value, position = _value(data, position, end, depth)
        if key not in table:
            table[key] = value
    return table


def _value(data: bytes, position: int, end: int, depth: int) -> tuple[FieldValue, int]:
    """The value whose tag is at `position`, and where the next byte after it is."""
    tag = data[position]
    start = position + 1
    position = start + SIZES.get(tag, 0)
    if position > end:
        raise SyntaxFault(CUT_SHORT)

    if tag in SIZED:
        start = position
        position += u32.unpack_from(data, start - 4)[0]
        if position > end:
            raise SyntaxFault(CUT_SHORT)
        if tag == TEXT:
            return data[start:position].decode("utf-8", "surrogateescape"), position
        if tag == OCTETS:
            return data[start:position], position
        if depth == DEPTH_MAX:
            raise SyntaxFault(f"more than {DEPTH_MAX} field tables are nested")
        if tag == TABLE:
            return _entries(data, start, position, depth + 1), position
        return _array(data, start, position, depth + 1), position

    if tag == VOID:
        return None, position
    if tag in NUMBERS:
        return NUMBERS[tag](data, start)[0], position
    if tag == TIMESTAMP:
        return Timestamp.from_bytes(data[start:position], "big"), position
    if tag == DECIMAL:
        scale, digits = decimal.unpack_from(data, start)
        return Decimal(digits).scaleb(-scale), position
    raise SyntaxFault(f"there is no field type {chr(tag)!r}")


def _array(data: bytes, position: int, end: int, depth: int) -> list[FieldValue]:
    """The values between two positions."""
    values = []
    while position < end:
        value, position = _value(data, position, end, depth)
        values.append(value)
    return values


def _check(data: bytes, position: int, end: int, has_keys: bool, depth: int) -> None:
    """Walks over the entries of a table, or the values of an array.

    A position never moves back, so whatever reaches too far is found by the one comparison at the end, or runs out of bytes.
    """
    while position < end:
        if has_keys:
            position += 1 + data[position]
        tag = data[position]
        position += 1 + SIZES[tag]
        if tag in SIZED:
            start = position
            position += u32.unpack_from(data, start - 4)[0]
            if tag in NESTED:
                if depth == DEPTH_MAX or position > end:
                    raise SyntaxFault(CUT_SHORT)
                _check(data, start, position, tag == TABLE, depth + 1)
    if position != end:
        raise SyntaxFault(CUT_SHORT)


# ------------------------------------------------------------------------------------------------------------ encoding


def _entry(key: str, value: FieldValue) -> bytes:
    """One entry: its key, its tag, its value."""
    name = key.encode("utf-8", "surrogateescape")
    if len(name) > 255:
        raise ValueError(f"the key of a field table holds 255 octets, and {key[:20]!r}... has {len(name)}")
    return b"%c%b%b" % (len(name), name, _encode_value(value))


def _encode_value(value: FieldValue) -> bytes:
    """A value after its tag."""
    if isinstance(value, str):
        raw = value.encode("utf-8", "surrogateescape")
        return b"S%b%b" % (u32.pack(len(raw)), raw)
    if isinstance(value, bool):
        return b"t\x01" if value else b"t\x00"
    if isinstance(value, Timestamp):
        return b"T" + value.to_bytes(8, "big")
    if isinstance(value, int):
        if not -(2**63) <= value < 2**63:
            raise ValueError(f"an integer of a field table has 64 bits, and {value} needs more")
        return b"l" + value.to_bytes(8, "big", signed=True)
    if isinstance(value, float):
        return b"d" + struct.pack(">d", value)
    if isinstance(value, bytes):
        return b"x%b%b" % (u32.pack(len(value)), value)
    if isinstance(value, dict):
        return b"F" + encode_table(value)
    if isinstance(value, list):
        values = b"".join([_encode_value(each) for each in value])
        return b"A%b%b" % (u32.pack(len(values)), values)
    if value is None:
        return b"V"
    if isinstance(value, Decimal):
        return b"D" + _decimal(value)
    raise ValueError(f"a field table cannot hold {value!r}")


def _decimal(value: Decimal) -> bytes:
    """The number of digits after the point, and all digits as one integer."""
    sign, digits, exponent = value.as_tuple()
    if isinstance(exponent, int) and -255 <= exponent <= 255:
        whole = int("".join(map(str, digits)))
        if exponent > 0:
            whole *= 10**exponent
        if sign:
            whole = -whole
        if -(2**31) <= whole < 2**31:
            return decimal.pack(max(-exponent, 0), whole)
    raise ValueError(f"a decimal of a field table has 32 bits and at most 255 digits after the point, unlike {value}")
