"""RESP, as far as a client of GET and SET needs it: bytes in and requests out, and replies the other way.

    *2 CRLF $3 CRLF GET CRLF $1 CRLF k CRLF        or, typed by hand:  GET k CRLF

miniredis/wire/ teaches the whole protocol.  Source: the Redis serialization protocol specification.
"""

import re
from collections.abc import Mapping, Sequence

LINE_MAX = 64 * 1024
ARGUMENTS_MAX = 1024 * 1024
REQUEST_BYTES_MAX = 64 * 1024 * 1024
DIGITS_MAX = 10
CRLF_BYTES = 2
EMPTY_REQUESTS = re.compile(rb"(?:[ \t\r]*+\n|\*0\r\n)++")
"""Matches a run of blank lines and empty arrays."""

SHORT_BYTES = 2048
LENGTHS = {b"$%d" % length: length for length in range(SHORT_BYTES)}
COUNTS = {b"*%d" % count: count for count in range(1, 16)}
"""The fast path looks up lines such as `$3` and `*2` in these two tables, and does not parse them."""

Value = bytes | bytearray | str | int | None | Sequence["Value"] | Mapping[bytes, "Value"]
"""A reply.  Bytes are a bulk string, a text is a status such as OK, and a bytearray is encoded already."""
OK = "OK"


class ProtocolError(Exception):
    """The bytes are not RESP.  Nothing after them can be trusted."""


# Requests


class RequestReader:
    """Cuts a stream of bytes into requests.  Every argument is read once, however the stream is cut."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._arguments: list[bytes] = []  # of the request that is being read
        self._missing = 0  # how many of its arguments are still to come
        self._size = 0  # the bytes of its arguments so far

    def receive(self, data: bytes) -> None:
        self._buffer += data

    @property
    def is_empty(self) -> bool:
        """Whether the next byte begins a request."""
        return not self._buffer and not self._missing

    def next_request(self) -> list[bytes] | None:
        """Return the next whole request, or None until more bytes arrive.  Raises ProtocolError."""
        buffer = self._buffer
        while self._missing or not self._arguments:
            newline = buffer.find(b"\n", 0, LINE_MAX)
            if newline < 0:
                if len(buffer) >= LINE_MAX:
                    raise ProtocolError("too big inline request")
                return None
            consumed = newline + 1
            line = bytes(buffer[:consumed])

            if self._missing:  # the line is `$size`, and an argument follows it
                size = _length(line, b"$", REQUEST_BYTES_MAX - self._size, "invalid bulk length")
                start = consumed
                end = start + size
                consumed = end + CRLF_BYTES
                if len(buffer) < consumed:
                    return None
                self._arguments.append(bytes(buffer[start:end]))
                self._missing -= 1
                self._size += size
            elif line.startswith(b"*"):  # the line is `*count`, and begins a request
                self._missing = _length(line, b"*", ARGUMENTS_MAX, "invalid multibulk length")
                self._size = 0
            else:
                self._arguments = _inline(line)

            # After an empty request, skip all that follow it.  One by one, a flood of them would stall the node.
            if not self._missing and not self._arguments:
                further_empty = EMPTY_REQUESTS.match(buffer, consumed)
                if further_empty:
                    consumed = further_empty.end()
            del buffer[:consumed]

        request = self._arguments
        self._arguments = []
        return request


def _length(line: bytes, mark: bytes, most: int, error: str) -> int:
    """Return the number in a line such as `$3 CRLF`, whose first byte must be `mark`.  Raises ProtocolError."""
    if line[:1] != mark or line[-2:] != b"\r\n":
        raise ProtocolError(error)
    digits = line[1:-2]
    if not digits.isdigit() or len(digits) > DIGITS_MAX:
        raise ProtocolError(error)
    number = int(digits)
    if number > most:
        raise ProtocolError(error)
    return number


def _inline(line: bytes) -> list[bytes]:
    """Return the words of a typed line.  HTTP and TLS are refused, since a web page could hide commands in them."""
    words = line.split()
    looks_like_tls = b"\0" in line
    looks_like_http = bool(words) and words[0].lower() in (b"post", b"host:")
    if looks_like_tls or looks_like_http:
        raise ProtocolError("this port speaks RESP, not HTTP")
    if any(word.startswith((b'"', b"'")) for word in words):
        raise ProtocolError("quotes are not supported in an inline request")
    return words


def single_request(data: bytes) -> list[bytes] | None:
    """Return the request in `data` if that is exactly one short request, as most reads are.  Otherwise return None.

    This is the fast path beside RequestReader.  One split at CRLF gives these lines, of which the last is empty:

        *2   $3   GET   $1   k   ""
    """
    if len(data) >= SHORT_BYTES:
        return None
    lines = data.split(b"\r\n")
    count = COUNTS.get(lines[0])
    if count is None:
        return None
    last_argument = 2 * count
    if len(lines) != last_argument + 2 or lines[-1]:  # only the empty line may follow the last argument
        return None

    # An argument may itself contain CRLF.  The split is right only if each has the length that was announced.
    index = last_argument
    while index > 0:
        announced = LENGTHS.get(lines[index - 1])
        if announced != len(lines[index]):
            return None
        index -= 2
    return lines[2::2]  # the arguments, without the lines that announce them


# Replies


def encode(value: Value, protocol: int) -> bytes:
    """Return a reply in RESP2 or RESP3."""
    if value is OK:
        return b"+OK\r\n"
    if isinstance(value, bytes):
        return b"$%d\r\n%b\r\n" % (len(value), value)
    if isinstance(value, str):
        return b"+%b\r\n" % value.encode()
    if value is None:
        return b"$-1\r\n" if protocol == 2 else b"_\r\n"
    if isinstance(value, int):
        return b":%d\r\n" % value
    if isinstance(value, bytearray):
        return bytes(value)
    if isinstance(value, Mapping):
        if protocol == 2:  # RESP2 has no maps, so names and values alternate in an array
            head = b"*%d\r\n" % (2 * len(value))
        else:
            head = b"%%%d\r\n" % len(value)  # a map begins with a percent sign
        return head + b"".join(encode(part, protocol) for pair in value.items() for part in pair)
    return b"*%d\r\n" % len(value) + b"".join(encode(each, protocol) for each in value)


def array_of(encoded: Sequence[bytes]) -> bytearray:
    """Return the reply that is an array of the `encoded` values."""
    return bytearray().join([b"*%d\r\n" % len(encoded), *encoded])


def encode_error(word: str, text: str) -> bytes:
    """Return an error reply.  Line ends in `text` become spaces, so that it stays one reply."""
    one_line = " ".join(text.split())
    return f"-{word} {one_line}\r\n".encode(errors="replace")
