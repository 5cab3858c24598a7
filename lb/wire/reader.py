"""An incremental parser that splits a stream of HTTP/1 into heads and bodies.

    buffer += data ──▶ next_head ──▶ begin_body returns all of it ─────────────────▶ the next message
                                └──▶ begin_body, next_piece ... until `trailers` ──▶

httptools parses all that it is fed and cannot pause.  So it is fed one head or one chunked body at a time, and pipelined
requests wait here as bytes.  A body of known length is only counted.

Source: RFC 9112 §2.2 (parsing), §6.3 (length), §7.1 (chunks).
"""

from collections.abc import Callable, Iterator
from functools import lru_cache
from itertools import islice

import httptools

from .heads import RESERVED, BadMessage, Body, Field, Fields, RequestHead, ResponseHead, without
from .http1 import parse_request, parse_response

EMPTY_LINE = b"\r\n\r\n"
OVERLAP_BYTES = len(EMPTY_LINE) - 1
"""If an EMPTY_LINE is split between two reads, at most this many of its bytes are in either."""
FRAMING_BYTES_MAX = 16 * 1024
"""The most bytes of a chunked body in a row that are not data: sizes, extensions and trailers."""
ENDS_PER_PIECE = 1000
"""One piece of a chunked body ends after this many empty lines, since each of them costs a call of the parser."""
VIEW_BYTES = 16 * 1024
"""From this size on, copying a body costs more than making a view of it."""
CACHED_BYTES_MAX = 2048
"""Clients poll, and so repeat their heads.  Heads that take no fast path are cached up to this size."""

_cached_request = lru_cache(256)(parse_request)
_cached_response = lru_cache(256)(parse_response)


class Reader[Head: (RequestHead, ResponseHead)]:
    """One direction of one connection.  Its owner appends what arrives to `buffer`.

    cached   `parse` with a cache
    usual    a fast path that is tried first, and that may return None
    """

    __slots__ = ("_cached", "_chunks", "_head_bytes", "_missing", "_parse", "_searched", "_usual", "buffer", "trailers")

    def __init__(
        self,
        parse: Callable[[bytes], Head],
        cached: Callable[[bytes], Head],
        usual: Callable[[bytes], Head | None] = lambda _: None,
    ) -> None:
        self._usual: Callable[[bytes], Head | None] = usual
        self._parse: Callable[[bytes], Head] = parse
        self._cached: Callable[[bytes], Head] = cached
        self.buffer = b""
        self.trailers: Fields | None = ()  # None while a body is being read; then its trailers, which are mostly empty
        self._searched = 0  # this many bytes of the buffer are known to hold no empty line
        self._head_bytes = 0  # the last head stays in the buffer until `begin_body`
        self._missing: int | None = 0  # bytes of the body that are still to come; None if its length is unknown
        self._chunks: ChunkedBody | None = None

    def next_head(self, bytes_max: int) -> Head | None:
        """Return the next head, or None until it is complete.  `begin_body` must follow each head.  Raises BadMessage."""
        if not self._searched:  # the fast path gets one try for each head
            head = self._usual(self.buffer)
            if head is not None and head.size <= bytes_max:
                self._head_bytes = head.size
                return head

        # A head ends with an empty line.  Empty lines before it are skipped.
        buffer = self.buffer.lstrip(b"\r\n")
        empty_line_at = buffer.find(EMPTY_LINE, self._searched, bytes_max)
        if empty_line_at >= 0:
            size = empty_line_at + len(EMPTY_LINE)
            self.buffer = buffer
            self._head_bytes = size
            self._searched = 0
            parse = self._cached if size <= CACHED_BYTES_MAX else self._parse
            return parse(buffer[:size])

        # The head is incomplete.  Wait for more only if it can still become a valid one.
        begins_with_letter = buffer[:1].isalpha()
        has_bare_line_feeds = buffer.find(b"\n\n", self._searched, bytes_max) >= 0
        if buffer and (not begins_with_letter or has_bare_line_feeds):
            raise BadMessage(400, "this is not HTTP with lines that end in CR LF")
        if len(buffer) >= bytes_max:
            in_first_line = buffer.find(b"\n", 0, bytes_max) < 0
            raise BadMessage(414 if in_first_line else 431, f"the head is longer than {bytes_max} bytes")
        self.buffer = buffer
        self._searched = max(0, len(buffer) - OVERLAP_BYTES)
        return None

    def begin_body(self, length: int | None, chunked: bool) -> Body | None:
        """Take the body after a head if all of it is here.  Otherwise return None; `next_piece` then reads it."""
        buffer = self.buffer
        start = self._head_bytes
        if length is not None and len(buffer) >= start + length:
            end = start + length
            self.buffer = buffer[end:]
            return buffer[start:end] if length < VIEW_BYTES else memoryview(buffer)[start:end]

        self.buffer = buffer[start:]
        self.trailers = None
        self._missing = length
        self._chunks = None
        if chunked:
            self._chunks = ChunkedBody(allows_padding=self._parse is parse_response)
        return None

    def next_piece(self) -> bytes:
        """Take what has come of the body, which may be nothing.  Sets `trailers` at its end.  Raises BadMessage."""
        if self._chunks is not None:
            piece, self.buffer = self._chunks.decode(self.buffer)
            self.trailers = self._chunks.trailers
        elif self._missing is None:  # the body ends with the connection
            piece = self.buffer
            self.buffer = b""
        else:
            piece = self.buffer[: self._missing]
            self.buffer = self.buffer[self._missing :]
            self._missing -= len(piece)
            self.trailers = None if self._missing else ()
        return piece

    @property
    def reads_chunks(self) -> bool:
        """Whether a chunked body is being read."""
        return self.trailers is None and self._chunks is not None

    @property
    def reads_until_close(self) -> bool:
        """Whether a body is being read that only the end of the connection ends."""
        return self.trailers is None and self._missing is None and self._chunks is None


def request_reader() -> Reader[RequestHead]:
    """Return a reader of what a client sends."""
    return Reader(parse_request, _cached_request)


def response_reader(usual: Callable[[bytes], ResponseHead | None] = lambda _: None) -> Reader[ResponseHead]:
    """Return a reader of what a backend sends."""
    return Reader(parse_response, _cached_response, usual)


class ChunkedBody:
    """Decodes one chunked body, with a parser that has been shown the shortest head that announces one.

    allows_padding   spaces may follow the size of a chunk, as some servers write it
    """

    def __init__(self, allows_padding: bool = False) -> None:
        self.trailers: Fields | None = None
        self._fields: list[Field] = []
        self._pieces: list[bytes] = []
        self._framing_bytes = 0  # since the last byte of data
        self.on_body = self._pieces.append  # httptools calls this, and the two methods below
        self._parser = httptools.HttpRequestParser(self)
        if allows_padding:
            self._parser.set_dangerous_leniencies(lenient_spaces_after_chunk_size=True)
        self._parser.feed_data(b"PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n")

    def on_header(self, name: bytes, value: bytes) -> None:
        self._fields.append((name, value))

    def on_message_complete(self) -> None:
        trailer_bytes = sum(len(name) + len(value) for name, value in self._fields)
        if trailer_bytes > FRAMING_BYTES_MAX:
            raise BadMessage(400, "the trailers are too long")
        self.trailers = without(tuple(self._fields), RESERVED)

    def decode(self, data: bytes) -> tuple[bytes, bytes]:
        """Return the content at the start of `data`, and the bytes that were not used.  Raises BadMessage."""
        start = 0
        for end in islice(_possible_ends(data), ENDS_PER_PIECE):
            try:
                self._parser.feed_data(data[start:end])
            except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
                raise BadMessage(400, f"the chunks are malformed: {error.__context__ or error}") from None
            start = end
            if self.trailers is not None:
                break

        piece = b"".join(self._pieces)
        self._pieces.clear()
        self._framing_bytes = 0 if piece else self._framing_bytes + start
        if self._framing_bytes > FRAMING_BYTES_MAX:
            raise BadMessage(400, "the chunk extensions or trailers are too long")
        return piece, data[start:]


def _possible_ends(data: bytes) -> Iterator[int]:
    """Yield each offset at which a chunked body may end, since httptools does not say where it has ended.

    A chunked body ends after an empty line.  That line may have begun in the bytes before `data`.
    """
    for index, byte in enumerate(data[:OVERLAP_BYTES]):
        if byte == ord("\n"):
            yield index + 1

    end = 0
    while (found := data.find(EMPTY_LINE, end)) >= 0:
        end = found + len(EMPTY_LINE)
        yield end
    yield len(data)
