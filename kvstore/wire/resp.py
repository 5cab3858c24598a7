"""RESP, as far as a client of GET and SET needs it: bytes in and requests out, and replies the other way.

    *2 CRLF $3 CRLF GET CRLF $1 CRLF k CRLF        or, typed by hand:  GET k CRLF

miniredis/wire/ teaches the whole protocol.  Source: the Redis serialization protocol specification.
"""

import re
from collections.abc import Mapping, Sequence

LINE_MAX = 64 * 1024
ARGUMENTS_MAX = 1024 * 1024
REQUEST_BYTES_MAX = 64 * 1024 * 1024

SHORT_BYTES = 2048
LENGTHS = {b"$%d" % length: length for length in range(SHORT_BYTES)}
COUNTS = {b"*%d" % count: count for count in range(1, 16)}
EMPTY_REQUESTS = re.compile(rb"(?:[ \t\r]*+\n|\*0\r\n)++")

Value = bytes | bytearray | str | int | None | Sequence["Value"] | Mapping[bytes, "Value"]
"""A reply.  Bytes are a bulk string, a text is a status such as OK, and a bytearray is encoded already."""
OK = "OK"


class ProtocolError(Exception):
    """The bytes are not RESP.  Nothing after them can be trusted."""


def single_request(data: bytes) -> list[bytes] | None:
    """Return the request in `data` if that is exactly one short request, as most reads are.  Otherwise return None.

    One split reads it, and the announced lengths prove the split right.
    """
    if len(data) < SHORT_BYTES:
        lines = data.split(b"\r\n")
        if len(lines) == 2 * COUNTS.get(lines[0], -1) + 2 and not lines[-1]:
            index = len(lines) - 2
            while index and LENGTHS.get(lines[index - 1]) == len(lines[index]):
                index -= 2
            return None if index else lines[2::2]
    return None


class RequestReader:
    """Cuts a stream of bytes into requests.  Every argument is read once, however the stream is cut."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._arguments: list[bytes] = []
        self._missing = self._size = 0  # of the request that is being read: its missing arguments, and its bytes so far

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
            end = buffer.find(b"\n", 0, LINE_MAX) + 1
            if not end:
                if len(buffer) >= LINE_MAX:
                    raise ProtocolError("too big inline request")
                return None
            line = bytes(buffer[:end])
            if self._missing:
                size = _length(line, b"$", REQUEST_BYTES_MAX - self._size, "invalid bulk length")
                if len(buffer) < end + size + 2:
                    return None
                self._arguments.append(bytes(buffer[end : end + size]))
                self._missing, self._size, end = self._missing - 1, self._size + size, end + size + 2
            elif line.startswith(b"*"):
                self._missing = _length(line, b"*", ARGUMENTS_MAX, "invalid multibulk length")
                self._size = 0
            else:
                self._arguments = _inline(line)
            if not self._missing and not self._arguments and (empty := EMPTY_REQUESTS.match(buffer, end)):
                end = empty.end()  # one by one, a flood of them would stall the node
            del buffer[:end]
        request = self._arguments
        self._arguments = []
        return request


def _length(line: bytes, mark: bytes, most: int, complaint: str) -> int:
    digits = line[1:-2]
    if line[:1] != mark or line[-2:] != b"\r\n" or not digits.isdigit() or len(digits) > 10 or int(digits) > most:
        raise ProtocolError(complaint)
    return int(digits)


def _inline(line: bytes) -> list[bytes]:
    """Return the words of a typed line.  HTTP and TLS are refused, since a web page could hide commands in them."""
    words = line.split()
    if b"\0" in line or (words and words[0].lower() in (b"post", b"host:")):
        raise ProtocolError("this port speaks RESP, not HTTP")
    if any(word[:1] in b"\"'" for word in words):
        raise ProtocolError("quotes are not supported in an inline request")
    return words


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
        head = b"*%d\r\n" % (2 * len(value)) if protocol == 2 else b"%%%d\r\n" % len(value)
        return head + b"".join(encode(part, protocol) for pair in value.items() for part in pair)
    return b"*%d\r\n" % len(value) + b"".join(encode(each, protocol) for each in value)


def array_of(encoded: Sequence[bytes]) -> bytearray:
    """Return the reply that is an array of the `encoded` values."""
    return bytearray().join([b"*%d\r\n" % len(encoded), *encoded])


def encode_error(word: str, text: str) -> bytes:
    """Return an error reply.  Line ends in `text` become spaces, so that it stays one reply."""
    return f"-{word} {' '.join(text.split())}\r\n".encode(errors="replace")
