"""The parser for a client that must still send AUTH.  Anybody can be such a client, so it may send only small requests.

A client may send AUTH and a large request together.  Both are parsed before AUTH runs, so the large one is refused at
first.  Its bytes are kept, and are read again if AUTH succeeds.

Source: Redis 7.2 `networking.c`, processMultibulkBuffer.
"""

from miniredis.errors import ProtocolError
from miniredis.wire.requests import Request, RequestReader

ARGUMENTS_MAX = 10
LENGTH_MAX = 16384


class TooLargeBeforeAuth(ProtocolError):
    """A request is too large for an unauthenticated client."""


class LimitedReader(RequestReader):
    """Takes the place of a client's usual reader, from where that one has stopped, until `lift_limits`."""

    def __init__(self, usual: RequestReader) -> None:
        super().__init__(usual.bulk_max)
        self.error = usual.error
        self._buffer = usual._buffer
        self._count = usual._count
        self._arguments = usual._arguments
        self._usual = usual

    def lift_limits(self) -> tuple[RequestReader, list[Request]]:
        """Return the usual reader, which goes on from here, and the requests that the limits have held back."""
        usual = self._usual
        usual.bulk_max = self.bulk_max  # CONFIG SET may have changed it
        usual._count = self._count
        usual._arguments = self._arguments
        if isinstance(self.error, TooLargeBeforeAuth):
            return usual, usual.receive(b"")
        usual.error = self.error
        return usual, []

    def _parse_count(self, line: bytes) -> int:
        count = super()._parse_count(line)
        if count > ARGUMENTS_MAX:
            raise TooLargeBeforeAuth("unauthenticated multibulk length")
        return count

    def _parse_length(self, line: bytes) -> int:
        length = super()._parse_length(line)
        if length > LENGTH_MAX:
            raise TooLargeBeforeAuth("unauthenticated bulk length")
        return length

    def _fail(self, error: ProtocolError) -> None:
        if isinstance(error, TooLargeBeforeAuth):
            self.error = error.with_traceback(None)
            self._buffer.unread_line()  # the usual reader begins with the refused line
        else:
            super()._fail(error)
