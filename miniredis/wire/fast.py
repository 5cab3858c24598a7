"""A fast path for reading requests.  You may skip this file: requests.py reads the same requests, and `fast-paths no`
uses only that.  docs/benchmarks/README.md says what the fast paths gain.

A parser in C looks at one byte after another.  In Python every step is slow, so `bytes.split` does that work.  It cuts
all received bytes at CRLF, and the reader *checks* that each token is as long as the previous token announces.  There are
three ways to read, each the fallback of the one above:

    single     exactly one whole request, from a client that waits for each reply
    table      a deep pipeline of requests with equally many words, checked by one comparison
    row        request by request, each checked by one comparison

The *tokens* of `GET k` are `*2`, `$3`, `GET`, `$1`, `k`: a *count*, and then a *header* and a *word* for each argument.

The plain reader gets the rest: values with CRLF, long values, cut requests, inline commands, and every error.
"""

from miniredis.errors import ProtocolError
from miniredis.wire.requests import CRLF_SIZE, LENGTHS, Request, RequestReader

HEADERS = list(LENGTHS)
COUNTS = {b"*%d" % count: count for count in range(1, 1025)}


class FastReader(RequestReader):
    """A `RequestReader` that reads the usual requests with fewer steps."""

    def receive(self, data: bytes) -> list[Request]:
        """Return the requests that `data` completes, in order."""
        if self.error is not None:
            return super().receive(data)
        if self._unfinished.size:
            data = self._unfinished.take_bytes(data)
            if not data:
                return []
            if self._unfinished.arguments_left:
                return self._finish_array(data)

        tokens = data.split(b"\r\n")
        count = COUNTS.get(tokens[0])
        if count is None:
            return self._read_requests(data, 0)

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
        return requests + self._read_requests(data, len(data) - rest_size)

    def _finish_array(self, data: bytes) -> list[Request]:
        """Let the plain reader finish the request that it has begun, and read those after it quickly."""
        try:
            request, end = self._read_array(data, 0)
        except ProtocolError as error:
            self._fail(error)
            return []
        return [request, *self.receive(data[end:])] if request else []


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
