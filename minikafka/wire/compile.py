"""Compiles declarations into functions: one for each message, version and direction.

    encode(ProduceResponse(...), 9) -> bytes          decode(ProduceRequest, 9, frame, position) -> (request, end)

Walking the declaration for each message would ask the same questions again and again: is the field there in this
version, compact, nullable?  Here they are asked once.  The first use of a version generates the Python function that
one would write by hand, and compiles it (about a millisecond).  `show.py` prints it.

What makes the functions fast:
- Neighbouring fields of fixed size share one `struct` call, which includes the length of the next field.  A compact
  length is nearly always below 127 and takes one byte.  A branch handles longer ones.
- Strings have no bounds check.  The position never moves back, and a slice never exceeds the data.  So a length that
  is too large makes the next read fail, or the one check at the end.
- A count of items is checked only if it is large.  Each item takes at least a byte, so a small wrong count fails soon.
- An object is created without its constructor, and each field is assigned once.
- Record batches are neither copied nor parsed.  They are decoded as a view, and `part_encoder` keeps them separate.

Layouts (KIP-482 brought the second; all integers big-endian):

                 older                                flexible versions
    string       int16 length, bytes                  varint length + 1, bytes
    bytes        int32 length, bytes                  varint length + 1, bytes
    array        int32 count, items                   varint count + 1, items
    null         length -1                            0
    struct       its fields                           its fields, varint count, (varint tag, varint size, value)*
    struct that may be null       int8 -1 for null, else 1 and the struct, in both

Kafka keeps the tagged fields it does not know and sends them on; here they are skipped.
"""

from collections.abc import Callable
from typing import Any

from minikafka.wire.decode_source import DecodeSource
from minikafka.wire.encode_source import EncodePartsSource, EncodeSource
from minikafka.wire.source import Source
from minikafka.wire.types import Buffer, Struct, WireError

type Decoder[StructType] = Callable[[Any, int], tuple[StructType, int]]
Part = Buffer


def encode(value: Struct, version: int) -> bytes:
    """Return the body of a message, without header.  Raises StringTooLong, or WireError for an unknown version."""
    result: bytes = _encoders[type(value), version](value)
    return result


def decode[StructType: Struct](
    cls: type[StructType], version: int, data: bytes | bytearray, position: int = 0
) -> tuple[StructType, int]:
    """Return the message that begins at `position`, and where it ends.  Raises WireError for malformed bytes."""
    value: StructType
    value, end = _decoders[cls, version](data, position)
    return value, end


def encoder[StructType: Struct](cls: type[StructType], version: int) -> Callable[[StructType], bytes]:
    """Return the function behind `encode`, for callers that use it often."""
    function: Callable[[StructType], bytes] = _encoders[cls, version]
    return function


def decoder[StructType: Struct](cls: type[StructType], version: int) -> Decoder[StructType]:
    """Return the function behind `decode`: (data, position) -> (value, end)."""
    function: Decoder[StructType] = _decoders[cls, version]
    return function


def part_encoder[StructType: Struct](cls: type[StructType], version: int) -> Callable[[StructType], list[Part]]:
    """Return a function that encodes a body as a list of parts, so that large Records are not copied."""
    function: Callable[[StructType], list[Part]] = _part_encoders[cls, version]
    return function


class _Compiled(dict[tuple[type[Struct], int], Any]):
    """Functions by class and version, each compiled when it is first asked for."""

    def __init__(self, source: Callable[[type[Struct], int], Source]) -> None:
        super().__init__()
        self._source = source

    def __missing__(self, key: tuple[type[Struct], int]) -> Any:
        cls, version = key
        if version not in cls.__versions__:
            raise WireError(f"{cls.__name__} has no version {version}, only {cls.__versions__}")
        function = self[key] = self._source(cls, version).function()
        return function


_encoders = _Compiled(EncodeSource)
_part_encoders = _Compiled(EncodePartsSource)
_decoders = _Compiled(DecodeSource)
