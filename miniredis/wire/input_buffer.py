"""The bytes that a client has sent, from which the parser (requests.py) reads lines and arguments.

Each `read_` method returns None, and reads nothing, if its bytes have not all arrived.
"""

from miniredis.errors import ProtocolError

LINE_MAX = 64 * 1024  # bytes of an inline command, a count or a length
CRLF_SIZE = len(b"\r\n")


class InputBuffer:
    """Holds received bytes until they are read, and counts those of the current request."""

    __slots__ = ("_line_start", "_pieces", "data", "missing", "position", "request_size")

    def __init__(self) -> None:
        self.data = b""
        self.position = 0  # the bytes of `data` before it are read
        self.missing = 0  # how many more bytes `read_bytes` needs; 0 if it does not wait
        self.request_size = 0  # the bytes that have arrived since the end of the last request, read or not
        self._pieces: list[bytes] = []  # what has arrived after `data` while bytes are missing
        self._line_start = 0  # the position before the last `read_line`

    def add(self, data: bytes) -> None:
        """Append received bytes.  Those of a long argument are joined once, because a join for each would be quadratic."""
        self.request_size += len(data)
        if not self.missing:
            self.data += data
            return
        self._pieces.append(data)
        self.missing -= len(data)
        if self.missing <= 0:
            self.data = b"".join([self.data, *self._pieces])
            self._pieces = []
            self.missing = 0

    # -- reading --------------------------------------------------------------------------------------------------

    def starts_with(self, mark: bytes) -> bool:
        """Return whether the unread bytes begin with `mark`."""
        return self.data.startswith(mark, self.position)

    def read_line(self, *, too_long: str) -> bytes | None:
        """Return the bytes before the next CRLF.  Its LF is skipped without a check, as in Redis.

        If more than LINE_MAX bytes have come without a CRLF, raise a ProtocolError with the text `too_long`.
        """
        start = self.position
        end = self.data.find(b"\r", start)
        if end < 0 or end + CRLF_SIZE > len(self.data):
            self._check_line_size(too_long)
            return None
        self._line_start = start
        self.position = end + CRLF_SIZE
        return self.data[start:end]

    def unread_line(self) -> None:
        """Go back to the start of the line that `read_line` has just returned."""
        self.position = self._line_start

    def read_text_line(self, *, too_long: str) -> bytes | None:
        """Return the bytes before the next LF or CRLF.  `too_long` is used as in `read_line`."""
        data = self.data
        start = self.position
        end = data.find(b"\n", start)
        # A line with a zero byte never ends.  It may be the greeting of TLS, in which a web page can hide commands.
        if end < 0 or data.find(b"\0", start, end) >= 0:
            self._check_line_size(too_long)
            return None
        self.position = end + 1
        return data[start:end].removesuffix(b"\r")

    def _check_line_size(self, too_long: str) -> None:
        """Raise ProtocolError if an unfinished line is too long.  Otherwise a line without an end could fill the memory."""
        if len(self.data) - self.position > LINE_MAX:
            raise ProtocolError(too_long)

    def read_bytes(self, length: int) -> bytes | None:
        """Return the next `length` bytes.  The CRLF after them is skipped without a check, as in Redis."""
        start = self.position
        end = start + length
        if end + CRLF_SIZE > len(self.data):
            self.missing = end + CRLF_SIZE - len(self.data)
            return None
        self.position = end + CRLF_SIZE
        return self.data[start:end]

    # -- forgetting -----------------------------------------------------------------------------------------------

    def end_request(self) -> None:
        """Note that a request ends here, so that only the unread bytes count for the next one."""
        self.request_size = len(self.data) - self.position

    def free_read_bytes(self) -> None:
        self.data = self.data[self.position :]
        self.position = 0

    def take_unread_bytes(self) -> bytes:
        """Return the unread bytes, and empty the buffer.  Call this only between two requests."""
        unread = self.data[self.position :]
        self.data = b""
        self.position = 0
        self.request_size = 0
        return unread

    def discard(self) -> None:
        """Drop all of `data`.  Only the bytes that were freed before still count for the request."""
        self.request_size = max(0, self.request_size - len(self.data))
        self.data = b""
        self.position = 0
