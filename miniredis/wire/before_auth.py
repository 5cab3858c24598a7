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
        self._unfinished = usual._unfinished
        self._usual = usual

    def lift_limits(self) -> tuple[RequestReader, list[Request]]:
        """Return the usual reader, which goes on from here, and the requests that the limits have held back."""
        usual = self._usual
        usual.bulk_max = self.bulk_max  # CONFIG SET may have changed it
        if isinstance(self.error, TooLargeBeforeAuth):
            return usual, usual.receive(b"")
        usual.error = self.error
        return usual, []

    def _read_array(self, data: bytes, start: int) -> tuple[list[bytes], int]:
        try:
            return super()._read_array(data, start)
        except TooLargeBeforeAuth:
            self._unfinished.keep_bytes(data[start:])
            raise

    def _parse_count(self, data: bytes, start: int, end: int) -> int:
        count = super()._parse_count(data, start, end)
        if count > ARGUMENTS_MAX:
            raise TooLargeBeforeAuth("unauthenticated multibulk length")
        return count

    def _parse_length(self, data: bytes, start: int, end: int) -> int:
        length = super()._parse_length(data, start, end)
        if length > LENGTH_MAX:
            raise TooLargeBeforeAuth("unauthenticated bulk length")
        return length
