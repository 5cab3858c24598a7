"""Protocol Buffers' wire format, as much of it as Envoy's request and our response need.

A message is a run of fields, each a number and a value.  A table says what each number means:

    RATE_LIMIT = Message({1: ("requests_per_unit", Integer), 2: ("unit", Integer), 3: ("name", Text)})

    tag = number << 3 | wire type         0: varint      2: length, then bytes      (1, 5: eight and four bytes)

Values become plain dicts; a number that the table lacks is skipped, as the format demands of old programs, and a field
that is missing has its kind's zero.  Writing leaves zeros out, so equal messages have equal bytes.

A library would bring generated code, a compiled runtime and a registry of descriptors for seven small messages; this is
the format itself, in a page.  Source: protobuf.dev, "Encoding".
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

VARINT = 0
EIGHT_BYTES = 1
LENGTH = 2
FOUR_BYTES = 5
DEPTH_MAX = 16

_WIRE_TYPE_BITS = 3
_WIRE_TYPE_MASK = 0b111
_MORE_FOLLOWS = 0x80  # the high bit of a varint's byte
_SEVEN_BITS = 0x7F


class DecodeError(ValueError):
    """The bytes are not a valid message of this kind."""


@dataclass(frozen=True)
class Kind:
    """A kind of value: how it is written, and its zero."""

    wire: int
    zero: Any


Integer = Kind(VARINT, 0)
Text = Kind(LENGTH, "")
Bytes = Kind(LENGTH, b"")


class Message(Kind):
    """A message as a kind of value.  It maps each field number to a name and a kind; `[kind]` is a repeated field."""

    def __init__(self, fields: Mapping[int, tuple[str, Kind | list[Any]]]) -> None:
        super().__init__(LENGTH, None)
        self.__dict__["fields"] = dict(fields)

    def decode(self, data: bytes, depth: int = 0) -> dict[str, Any]:
        """Decode a message into a dict with every field of the table, present or not.  Raises DecodeError."""
        if depth > DEPTH_MAX:
            raise DecodeError("messages are nested too deeply")
        fields: dict[int, tuple[str, Kind | list[Kind]]] = self.__dict__["fields"]
        found: dict[str, Any] = {name: [] if isinstance(kind, list) else kind.zero for name, kind in fields.values()}
        position = 0
        while position < len(data):
            tag, position = read_varint(data, position)
            number = tag >> _WIRE_TYPE_BITS
            wire = tag & _WIRE_TYPE_MASK
            raw, position = _read_value(data, position, wire)
            if number not in fields:
                continue

            name, kind = fields[number]
            item_kind = kind[0] if isinstance(kind, list) else kind
            if wire != item_kind.wire:
                raise DecodeError(f"{name} has wire type {wire}, expected {item_kind.wire}")
            value = _value_of(raw, item_kind, depth)
            if isinstance(kind, list):
                found[name].append(value)
            else:
                found[name] = value
        return found

    def encode(self, values: Mapping[str, Any]) -> bytes:
        """Encode the fields of `values` that are not their kind's zero, in the order of the table."""
        pieces = []
        for number, (name, kind) in self.__dict__["fields"].items():
            value = values.get(name)
            if not value:
                continue
            if isinstance(kind, list):
                for item in value:
                    pieces.append(_encode_field(number, kind[0], item))
            else:
                pieces.append(_encode_field(number, kind, value))
        return b"".join(pieces)


def _read_value(data: bytes, position: int, wire: int) -> tuple[Any, int]:
    if wire == VARINT:
        return read_varint(data, position)
    if wire == LENGTH:
        length, position = read_varint(data, position)
    elif wire in (EIGHT_BYTES, FOUR_BYTES):
        length = 8 if wire == EIGHT_BYTES else 4
    else:
        raise DecodeError(f"wire type {wire}")
    if position + length > len(data):
        raise DecodeError("ends in the middle of a field")
    return data[position : position + length], position + length


def _value_of(raw: Any, kind: Kind, depth: int) -> Any:
    if isinstance(kind, Message):
        return kind.decode(raw, depth + 1)
    if kind is Text:
        try:
            return raw.decode()
        except UnicodeDecodeError:  # the format forbids this, but Envoy passes on the bytes of a header as they came
            return raw.decode("latin-1")
    return raw


def _encode_field(number: int, kind: Kind, value: Any) -> bytes:
    tag = varint((number << _WIRE_TYPE_BITS) | kind.wire)
    if kind is Integer:
        return tag + varint(value)
    if isinstance(kind, Message):
        data = kind.encode(value)
    elif kind is Text:
        data = value.encode()
    else:
        data = value
    return tag + varint(len(data)) + data


def varint(number: int) -> bytes:
    """Encode a non-negative number in seven bits a byte, the low ones first.  The high bit says that more follow."""
    pieces = bytearray()
    while number > _SEVEN_BITS:
        pieces.append((number & _SEVEN_BITS) | _MORE_FOLLOWS)
        number >>= 7
    pieces.append(number)
    return bytes(pieces)


def read_varint(data: bytes, position: int) -> tuple[int, int]:
    """Return the number at `position`, and where it ends.  Raises DecodeError if it is truncated or exceeds ten bytes."""
    number = shift = 0
    while shift < 10 * 7:  # ten bytes of seven bits hold any number of 64 bits
        if position >= len(data):
            raise DecodeError("ends in the middle of a number")
        byte = data[position]
        position += 1
        number |= (byte & _SEVEN_BITS) << shift
        if byte < _MORE_FOLLOWS:
            return number & 0xFFFF_FFFF_FFFF_FFFF, position
        shift += 7
    raise DecodeError("a number of more than ten bytes")
