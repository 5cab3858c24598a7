"""A fast path for reading requests.  You may skip this file: requests.py reads the same requests, and `fast-paths no`
uses only that.  docs/benchmarks/README.md says how to measure what the fast paths gain.

A parser in C looks at one byte after another.  In Python every step is slow, so `bytes.split` does that work.  It cuts
all received bytes at CRLF, and the reader *checks* that each token is as long as the previous token announces.  There are
three ways to read, each the fallback of the one above:

    single     exactly one whole request, from a client that waits for each reply
    table      a deep pipeline of requests with equally many words, checked by one comparison
    row        request by request, each checked by one comparison

The *tokens* of `GET k` are `*2`, `$3`, `GET`, `$1`, `k`: a *count*, and then a *header* and a *word* for each argument.

Values with CRLF, long values, long arrays and cut requests fail these checks.  They are read from length to length, as the
plain reader does, but without a call for each argument.  The plain reader gets inline commands and cut lines, and reports
every error.
"""

from miniredis.errors import ProtocolError
from miniredis.wire.input_buffer import CRLF_SIZE
from miniredis.wire.requests import Request, RequestReader

LENGTHS = {b"$%d" % length: length for length in range(4096)}
"""The usual headers, and the lengths that they announce.  These are below every limit."""
HEADERS = list(LENGTHS)
COUNTS = {b"*%d" % count: count for count in range(1, 1025)}
ARRAY_MARK = ord("*")


class FastReader(RequestReader):
    """A `RequestReader` that reads the usual requests with fewer steps."""

    def receive(self, data: bytes) -> list[Request]:
        """Return the requests that `data` completes, in order."""
        if self.error is not None:
            return []
        if self._buffer.request_size:
            self._buffer.add(data)
            if self._buffer.missing:
                return []
            if self._count is not None:
                return self._finish_array()
            data = self._buffer.take_unread_bytes()

        tokens = data.split(b"\r\n")
        count = COUNTS.get(tokens[0])
        if count is None:
            self._buffer.add(data)
            return self._read_requests()

        # A single request has its count, a header and a word for each argument, and nothing after the last CRLF.
        # For a few words, this loop is quicker than `_lengths_match`.
        at = 2 * count  # the last word
        if len(tokens) == at + 2 and not tokens[-1]:
            while at and LENGTHS.get(tokens[at - 1]) == len(tokens[at]):
                at -= 2
            if not at:  # all lengths match
                return [tokens[2::2]]

        requests, used = _read_rows(tokens, count)
        rest = tokens[used:]
        if rest == [b""]:
            return requests
        rest_size = sum(map(len, rest)) + CRLF_SIZE * (len(rest) - 1)
        self._buffer.add(data[len(data) - rest_size :])
        return requests + self._read_requests()

    def _finish_array(self) -> list[Request]:
        """Finish the array that an earlier call has begun, and split the bytes after it."""
        try:
            request = self._read_request()
        except ProtocolError as error:
            self._fail(error)
            return []
        if request is None:
            self._buffer.free_read_bytes()
            return []
        rest = self._buffer.take_unread_bytes()
        return [request, *self.receive(rest)] if rest else [request]

    def _read_request(self) -> Request | None:
        """Read an array from length to length, with the buffer's position in a local variable."""
        buffer = self._buffer
        data = buffer.data
        position = buffer.position
        size = len(data)

        # The count, unless an earlier call has read it.
        count = self._count
        if count is None:
            if data[position] != ARRAY_MARK:
                return self._read_inline()
            line_end = data.find(b"\r", position)
            if line_end < 0 or line_end + CRLF_SIZE > size:
                return self._read_array()
            line = data[position:line_end]
            count = COUNTS.get(line) or self._parse_count(line)
            self._count = count
            position = line_end + CRLF_SIZE

        # The arguments, as far as they have arrived.
        arguments = self._arguments
        while len(arguments) < count:
            line_end = data.find(b"\r", position)
            word_start = line_end + CRLF_SIZE
            if line_end < 0 or word_start > size:
                buffer.position = position
                return self._read_array()
            length = LENGTHS.get(data[position:line_end])
            if length is None:
                length = self._parse_length(data[position:line_end])
            word_end = word_start + length
            next_position = word_end + CRLF_SIZE
            if next_position > size:
                buffer.position = position
                buffer.missing = next_position - size
                return None
            arguments.append(data[word_start:word_end])
            position = next_position

        buffer.position = position
        self._count = None
        self._arguments = []
        return arguments


def _read_rows(tokens: list[bytes], first_count: int) -> tuple[list[Request], int]:
    """Return the first requests whose `tokens` have the announced lengths, and the number of their tokens."""
    requests: list[Request] = []
    whole = len(tokens) - 1  # the last one has no CRLF behind it
    width = 2 * first_count + 1  # the tokens of the first request
    rows = whole // width
    position = 0

    # If all requests have the same width, check them all at once.
    table_end = rows * width
    if rows > 2 and tokens[:table_end:width].count(tokens[0]) == rows:
        table = tokens[:table_end]
        del table[::width]  # the counts
        headers = table[::2]
        words = table[1::2]
        if _lengths_match(headers, words):
            # `zip` gets the same iterator several times, and so puts that many consecutive words into each request.
            requests.extend(zip(*[iter(words)] * first_count, strict=True))
            position = table_end

    # Check the remaining requests one by one.
    while position < whole:
        count = COUNTS.get(tokens[position])
        if count is None:
            break
        end = position + 2 * count + 1
        request = tokens[position + 2 : end : 2]
        if end > whole or not _lengths_match(tokens[position + 1 : end : 2], request):
            break
        requests.append(request)
        position = end
    return requests, position


def _lengths_match(headers: list[bytes], words: list[bytes]) -> bool:
    """Return whether each header, such as `$3`, gives the length of its word."""
    try:
        return [HEADERS[len(word)] for word in words] == headers
    except IndexError:  # a long word, which is read by its length
        return False
