"""Replies: Python values in, RESP2 or RESP3 bytes out.

Commands return plain values and never know which protocol their client speaks; the type says what is meant:

    Python                RESP2                         RESP3
    int                   :7                            :7
    bytes, bytearray      $1 7                          $1 7
    None                  $-1                           _
    list, tuple           *2 ...                        *2 ...
    Status("OK")          +OK                           +OK
    RedisError            -ERR ...                      -ERR ...
    float                 $3 0.1                        ,0.1
    LongDouble(x)         $n up to 17 decimals          ,up to 17 decimals
    PrintedDouble(text)   $n the text                   ,the text
    bool                  :1                            #t
    dict                  *4 key value key value        %2 key value key value
    SetReply([...])       *2 ...                        ~2 ...
    Pairs([(a, b), ...])  *4 a b a b                    *2  *2 a b  *2 a b
    NestedMap([(a, b)])   *1  *2 a b                    %1 a b
    NULL_ARRAY            *-1                           _
    Verbatim("txt", ...)  $n text                       =n+4 txt:text
    BigNumber(b"1")       $1 1                          (1
    Push([...])           *n ...                        >n ...
    Attributed(a, value)  value                         |n a ...  value
    str                   bulk string, for our own texts

Source: RESP3 specification (antirez, 2018); Redis 7.2 `networking.c`, the addReply family.
"""

from collections.abc import Callable, Iterable, Sequence
from io import BytesIO
from itertools import chain
from operator import countOf
from typing import Any

from miniredis.errors import RedisError
from miniredis.numbers import format_float

Encoders = dict[type, Callable[[Any], bytes]]
"""For each type of reply, the function that encodes it."""


class Status(str):
    """A simple string: short, one line."""

    __slots__ = ()


class SetReply(list[Any]):
    """Members without order."""


class Pairs(list[Any]):
    """(a, b) pairs that RESP2 sends flat and RESP3 nested: scores, ranges with values."""


class MapReply(list[Any]):
    """(key, value) pairs, as a dict would be sent; for keys that a dict cannot hold, such as lists."""


class NestedMap(list[Any]):
    """(key, value) pairs that RESP3 sends as a map, and RESP2 as an array of pairs: the streams of XREAD."""


class Push(list[Any]):
    """A message that is not the reply to a request: pub/sub or an invalidation."""


class Verbatim(str):
    """A text with its kind, `txt` or `mkd`: what INFO and LOLWUT send."""

    kind = "txt"


class BigNumber(bytes):
    """The digits of an integer beyond 64 bits."""


class LongDouble(float):
    """A number that is printed with up to 17 decimals, as coordinates are."""

    __slots__ = ()

    def printed(self) -> bytes:
        text = b"%.17f" % self
        return text.rstrip(b"0").rstrip(b".")


class PrintedDouble(LongDouble):
    """A number that keeps its text, because that may have more digits than a float."""

    def __init__(self, text: bytes) -> None:
        self.text = text

    def printed(self) -> bytes:
        return self.text


class Attributed:
    """A value with attributes about it, which RESP2 leaves out."""

    def __init__(self, attributes: dict[Any, Any], value: Any) -> None:
        self.attributes = attributes
        self.value = value


class Encoded(bytes):
    """Bytes that are already encoded as RESP."""

    __slots__ = ()


class _NullArray:
    pass


OK = Status("OK")
QUEUED = Status("QUEUED")
NULL_ARRAY = _NullArray()
"""The reply of a blocking command that timed out, and of an aborted EXEC."""

NO_REPLY = Encoded(b"")
"""Returned by a command that has queued its replies itself (SUBSCRIBE), or must not reply (CLIENT REPLY OFF)."""

SMALL_INTEGERS = [b":%d\r\n" % number for number in range(1024)]
BULK_FORMATS = [b"$%d\r\n%%b\r\n" % size for size in range(1024)]
"""`BULK_FORMATS[len(data)] % data` is a bulk string.  Printing the length each time would take longer than all the rest."""
BULK_HEADERS = [b"$%d" % size for size in range(1024)]
ARRAY_HEADERS = [b"*%d" % count for count in range(1024)]
"""Headers without their line ends.  To join lines is faster than to format them."""
FEW_ELEMENTS = 4  # for so few, the shortcut for an array of strings costs more than it saves


def encode_integer(number: int) -> bytes:
    return SMALL_INTEGERS[number] if 0 <= number < 1024 else b":%d\r\n" % number


def encode_bulk(data: bytes | bytearray) -> bytes:
    # For a long value, a join is several times as fast as formatting with `%b`.
    return b"".join((b"$%d\r\n" % len(data), data, b"\r\n"))


def bulk_headers(strings: Sequence[bytes]) -> list[bytes]:
    """Return the line before each of `strings`, such as `$3`, without its line end."""
    try:
        return [BULK_HEADERS[len(string)] for string in strings]
    except IndexError:  # a long string
        return [b"$%d" % len(string) for string in strings]


def encode_text(text: str) -> bytes:
    return encode_bulk(text.encode("utf-8", "surrogateescape"))


def encode_status(text: str) -> bytes:
    return b"+%b\r\n" % text.encode("utf-8", "surrogateescape")


class _StatusLines(dict[str, bytes]):
    """The encoded lines of the most frequent statuses.  Any other status is encoded each time."""

    def __missing__(self, text: str) -> bytes:
        return encode_status(text)


STATUS_LINES = _StatusLines({text: encode_status(text) for text in ("OK", "PONG", "QUEUED")})


def encode_error(error: RedisError) -> bytes:
    """Encode an error as one line.  CR and LF in its text become spaces."""
    line = error.text.replace("\r", " ").replace("\n", " ")
    return b"-%b\r\n" % line.encode("latin-1", "replace")


def encoded_array(elements: list[bytes]) -> Encoded:
    """Return an array of elements that are RESP already."""
    return Encoded(b"*%d\r\n%b" % (len(elements), b"".join(elements)))


def encoded_nested_map(key: bytes, elements: list[bytes], protocol: int) -> Encoded:
    """Return the encoding of `NestedMap([(key, encoded_array(elements))])`, without building those values."""
    start = b"*1\r\n*2" if protocol == 2 else b"%1"
    try:
        key_header = BULK_HEADERS[len(key)]
        array_header = ARRAY_HEADERS[len(elements)]
    except IndexError:
        key_header = b"$%d" % len(key)
        array_header = b"*%d" % len(elements)
    lines = (start, key_header, key, array_header, b"".join(elements))
    return Encoded(b"\r\n".join(lines))


def decode_nested(data: bytes) -> Any:
    """Return the value of RESP that this server has encoded itself, of arrays, bulk strings and integers only."""
    source = BytesIO(data)

    def value() -> Any:
        line = source.readline()
        number = int(line[1:])
        if line.startswith(b"$"):
            with_line_end = source.read(number + 2)
            return with_line_end[:number]
        if line.startswith(b"*"):
            return [value() for _ in range(number)]
        return number

    return value()


def _array(values: Sequence[Any], count: int, sign: bytes, encoders: Encoders) -> bytes:
    """Encode an array, a map, a set or a push.  Its first line has `sign` and `count`, and `values` follow."""
    first_line = b"%b%d\r\n" % (sign, count)
    if len(values) > FEW_ELEMENTS and type(values[0]) is bytes and countOf(map(type, values), bytes) == len(values):
        return _strings(first_line, values)

    parts = [first_line]
    for value in values:
        if type(value) is bytes:
            size = len(value)
            parts.append(BULK_FORMATS[size] % value if size < 1024 else encode_bulk(value))
        else:
            parts.append(encoders[type(value)](value))
    return b"".join(parts)


def _strings(first_line: bytes, values: Sequence[bytes]) -> bytes:
    """Encode an array of nothing but strings.  One join is faster than to format each of them."""
    # Strings of one length, as ids often are, have the same text between them.
    size = len(values[0])
    if len(values[-1]) == size and countOf(map(len, values), size) == len(values):
        header = b"$%d\r\n" % size
        separator = b"\r\n" + header
        return b"".join((first_line, header, separator.join(values), b"\r\n"))

    lines = [b""] * (2 * len(values) + 1)  # the last one stays empty, so that the last value gets its line end
    lines[0:-1:2] = bulk_headers(values)
    lines[1::2] = values
    return first_line + b"\r\n".join(lines)


def _nested_map(pairs: NestedMap, header: bytes, before_pair: bytes, encode: Callable[[Any], bytes]) -> bytes:
    parts = [header % len(pairs)]
    for key, value in pairs:
        parts += (before_pair, encode_bulk(key), value if type(value) is Encoded else encode(value))
    return b"".join(parts)


def _flat(pairs: Iterable[tuple[Any, Any]]) -> list[Any]:
    return list(chain.from_iterable(pairs))


def _flat_with_texts(pairs: Pairs) -> list[Any]:
    """Flatten `pairs` for RESP2, which sends a score as a string."""
    flat = []
    for name, value in pairs:
        flat.append(name)
        flat.append(format_float(value) if type(value) is float else value)
    return flat


RESP2: Encoders = {}
RESP3: Encoders = {}


def encode2(value: Any) -> bytes:
    """Encode `value` as RESP2."""
    return RESP2[type(value)](value)


def encode3(value: Any) -> bytes:
    """Encode `value` as RESP3."""
    return RESP3[type(value)](value)


ALIKE: Encoders = {
    int: encode_integer,
    bytes: encode_bulk,
    bytearray: encode_bulk,
    str: encode_text,
    Status: STATUS_LINES.__getitem__,
    Encoded: bytes,
}
"""The types that both protocols encode in the same way."""

RESP2.update(
    {
        **ALIKE,
        list: lambda values: _array(values, len(values), b"*", RESP2),
        tuple: lambda values: _array(values, len(values), b"*", RESP2),
        type(None): lambda _: b"$-1\r\n",
        bool: lambda value: b":1\r\n" if value else b":0\r\n",
        float: lambda value: encode_bulk(format_float(value)),
        LongDouble: lambda value: encode_bulk(value.printed()),
        PrintedDouble: lambda value: encode_bulk(value.text),
        dict: lambda value: _array(_flat(value.items()), 2 * len(value), b"*", RESP2),
        SetReply: lambda value: _array(value, len(value), b"*", RESP2),
        Pairs: lambda value: _array(_flat_with_texts(value), 2 * len(value), b"*", RESP2),
        MapReply: lambda value: _array(_flat(value), 2 * len(value), b"*", RESP2),
        NestedMap: lambda value: _nested_map(value, b"*%d\r\n", b"*2\r\n", encode2),
        Push: lambda value: _array(value, len(value), b"*", RESP2),
        _NullArray: lambda _: b"*-1\r\n",
        Verbatim: encode_text,
        BigNumber: lambda value: encode_bulk(value),
        Attributed: lambda reply: encode2(reply.value),
    }
)

RESP3.update(
    {
        **ALIKE,
        list: lambda values: _array(values, len(values), b"*", RESP3),
        tuple: lambda values: _array(values, len(values), b"*", RESP3),
        type(None): lambda _: b"_\r\n",
        bool: lambda value: b"#t\r\n" if value else b"#f\r\n",
        float: lambda value: b",%b\r\n" % format_float(value),
        LongDouble: lambda value: b",%b\r\n" % value.printed(),
        PrintedDouble: lambda value: b",%b\r\n" % value.text,
        dict: lambda value: _array(_flat(value.items()), len(value), b"%", RESP3),
        SetReply: lambda value: _array(value, len(value), b"~", RESP3),
        Pairs: lambda value: _array(value, len(value), b"*", RESP3),
        MapReply: lambda value: _array(_flat(value), len(value), b"%", RESP3),
        NestedMap: lambda value: _nested_map(value, b"%%%d\r\n", b"", encode3),
        Push: lambda value: _array(value, len(value), b">", RESP3),
        _NullArray: lambda _: b"_\r\n",
        Verbatim: lambda text: _verbatim(text),
        BigNumber: lambda value: b"(%b\r\n" % value,
        Attributed: lambda reply: (
            _array(_flat(reply.attributes.items()), len(reply.attributes), b"|", RESP3) + encode3(reply.value)
        ),
    }
)


def _verbatim(text: Verbatim) -> bytes:
    data = text.encode("utf-8", "surrogateescape")
    return b"=%d\r\n%b:%b\r\n" % (len(data) + 4, text.kind.encode(), data)


class _ErrorEncoders(Encoders):
    """A table of encoders that adds each subclass of RedisError when it is first seen."""

    def __missing__(self, kind: type) -> Callable[[Any], bytes]:
        if not issubclass(kind, RedisError):
            raise TypeError(f"no command may return a {kind.__name__}")
        self[kind] = encode_error
        return encode_error


RESP2 = _ErrorEncoders(RESP2)
RESP3 = _ErrorEncoders(RESP3)
