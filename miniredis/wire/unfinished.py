"""What the parser of requests keeps between two reads.  Here `GET key` arrives in three:

    read                          PartialRequest        Leftover
    *2 CRLF $3 CRLF GET CRLF $3   [GET], and 1 is left  $3
    CRLF k                        [GET], and 1 is left  $3 CRLF k, and 4 bytes are missing
    ey CRLF                       the request is whole, and nothing is kept

To parse a long request from its start at each read, or to join its bytes each time, would take quadratic time.
"""


class Leftover:
    """The bytes that have arrived, but are not parsed yet."""

    __slots__ = ("_pieces", "missing", "size")

    def __init__(self) -> None:
        self._pieces: list[bytes] = []
        self.size = 0
        self.missing = 0  # how many more must arrive before it is worth parsing again; 0 if that is not known

    def keep(self, data: bytes) -> None:
        """Keep the end of a read, which the parser has seen."""
        self._pieces = [data]
        self.size = len(data)

    def add(self, data: bytes) -> None:
        """Add the bytes of a further read."""
        self._pieces.append(data)
        self.size += len(data)
        self.missing = max(0, self.missing - len(data))

    def take(self) -> bytes:
        """Return all bytes, and forget them."""
        data = b"".join(self._pieces)
        self._pieces = []
        self.size = 0
        return data


class PartialRequest:
    """The whole arguments of a request whose other arguments have not arrived."""

    __slots__ = ("_arguments", "left", "size")

    def __init__(self) -> None:
        self._arguments: list[bytes] = []
        self.left = 0  # how many more arguments it has announced; 0 between two requests
        self.size = 0  # the bytes of the request that are parsed

    def add(self, arguments: list[bytes], left: int, size: int) -> None:
        self._arguments += arguments
        self.left = left
        self.size += size

    def take(self) -> list[bytes]:
        """Return the arguments, and forget the request."""
        arguments = self._arguments
        self._arguments = []
        self.left = 0
        self.size = 0
        return arguments
