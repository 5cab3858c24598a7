"""The head of a request and of a response: the start line and the header fields.  These classes fit every version of HTTP.

A head holds the end-to-end fields as they were received, in their order and their spelling.  It does not hold the
hop-by-hop fields (Connection, Transfer-Encoding, Upgrade), since a proxy must not pass them on.  Their meaning is kept in
attributes such as `keep_alive`.

reader.py caches some parsed heads, so several requests may share one object.  Therefore a head must never be changed.

Source: RFC 9110 §6 (message abstraction) and §7.6.1 (hop-by-hop fields).
"""

import re
from dataclasses import dataclass, field

Field = tuple[bytes, bytes]
"""The name and the value of a header field."""
Fields = tuple[Field, ...]
Body = bytes | memoryview
"""A whole body.  A large one is a view of the bytes that were read, so that it is never copied."""

HOP_BY_HOP = frozenset((b"connection", b"keep-alive", b"proxy-connection", b"te", b"transfer-encoding", b"upgrade"))
RESERVED = HOP_BY_HOP | {b"content-length", b"host"}
"""Fields that decide where a message ends or where it goes.  No trailer and no edit of the configuration may add one."""
CLAIMS = re.compile(rb"\n(x[-_]forwarded[-_].*|x[-_]real[-_]ip$|forwarded$)", re.MULTILINE)
"""Finds, among lines, the names of fields that claim who the client is.  WSGI and CGI read an underscore as a dash."""
FIELD_LINE = re.compile(rb"([^:]+): ([^\r]*)\r\n")


class BadMessage(Exception):
    """The peer has broken a rule of HTTP.  `status` is the response that a client gets for it."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(reason)
        self.status = status


@dataclass(slots=True, eq=False)
class RequestHead:
    """The head of a request: its method, its target and its header fields."""

    method: bytes
    target: bytes  # the path and the query, byte for byte
    authority: bytes  # the host and the port that the client asked for; an HTTP/1.0 client may name none
    fields: Fields
    values: dict[bytes, bytes]  # the same fields by their names in lower case, repeated ones joined
    line: bytes = b""  # the method, the target and the version, for the access log
    length: int | None = 0  # of the body; None if it is not known in advance
    version: bytes = b"1.1"
    keep_alive: bool = True
    upgrade: bytes = b""  # the protocols to which the client wants to switch
    takes_trailers: bool = False

    # Only the fast path sets these two: see fast/usual_heads.py.
    block: bytes | None = field(default=None, init=False)  # `fields` as lines
    size: int = field(default=0, init=False)  # of the head as it was received, in bytes

    @property
    def expects_continue(self) -> bool:
        """Whether the client waits for 100 Continue before it sends its body."""
        return self.values.get(b"expect", b"").lower() == b"100-continue"


@dataclass(slots=True, eq=False)
class ResponseHead:
    """The head of a response: its status and its header fields.  RequestHead explains the other attributes."""

    status: int
    reason: bytes
    fields: Fields
    values: dict[bytes, bytes]
    length: int | None = 0
    chunked: bool = False  # a body that has neither a length nor chunks ends with its connection
    keep_alive: bool = True
    upgrade: bytes = b""
    block: bytes | None = field(default=None, init=False)
    size: int = field(default=0, init=False)


def fields_in(block: bytes) -> Fields:
    """Return the fields of a block.  Each line of a block is a name, a colon, a space, a value and CR LF."""
    return tuple(FIELD_LINE.findall(block))


def without(fields: Fields, names: frozenset[bytes] | set[bytes]) -> Fields:
    """Return the fields whose names are not among `names`, which are in lower case."""
    return tuple([field for field in fields if field[0].lower() not in names])
