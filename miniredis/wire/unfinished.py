"""What the parser of requests keeps between two reads.  requests.py has a picture of it.

To parse a long request from its start at each read, or to join its bytes each time, would take quadratic time.
"""


class Unfinished:
    """The beginning of a request: its whole arguments, and the bytes after them."""

    __slots__ = ("_arguments", "_pieces", "arguments_left", "bytes_missing", "size")

    def __init__(self) -> None:
        self._arguments: list[bytes] = []
        self._pieces: list[bytes] = []  # the bytes that are not parsed yet
        self.arguments_left = 0  # how many more the request has announced; 0 until its count has been read
        self.bytes_missing = 0  # how many more must arrive before it is worth parsing again; 0 if that is not known
        self.size = 0  # all bytes of the request that have arrived, parsed or not

    def keep_bytes(self, rest: bytes, missing: int = 0) -> None:
        """Keep the end of a read, which cannot be parsed yet."""
        self._pieces = [rest] if rest else []
        self.bytes_missing = missing
        self.size += len(rest)

    def take_bytes(self, data: bytes) -> bytes:
        """Return the kept bytes followed by `data`.  If some are still missing, keep `data` too, and return none."""
        if not self._pieces:
            return data
        self._pieces.append(data)
        self.size += len(data)
        self.bytes_missing = max(0, self.bytes_missing - len(data))
        if self.bytes_missing:
            return b""

        joined = b"".join(self._pieces)
        self._pieces = []
        self.size -= len(joined)
        return joined

    def keep_arguments(self, arguments: list[bytes], left: int, size: int) -> None:
        """Keep further whole arguments, for which `size` bytes were parsed."""
        self._arguments += arguments
        self.arguments_left = left
        self.size += size

    def take_arguments(self) -> list[bytes]:
        """Return the kept arguments, and forget the request."""
        arguments = self._arguments
        self._arguments = []
        self.arguments_left = 0
        self.size = 0
        return arguments
