"""The properties of a message: the payload of its content header frame, kept as it came and decoded once.

    +-----------+------------+---------------+-----------+----------------------------- - - -
    | class u16 | weight u16 | body size u64 | flags u16 | the properties whose flags are set, in order
    +-----------+------------+---------------+-----------+----------------------------- - - -

A broker hands a message on as it came, so the header stays the bytes that the publisher wrote.  `properties_of` reads them
for the rules that ask; publishers repeat themselves, so most results come from a cache.  A rule that changes a message, such
as dead-lettering, calls `changed`, which encodes only what is new.

Source: AMQP 0-9-1, section 4.2.6.1, "The Content Header".
"""

from functools import cached_property
from typing import Any

from minirabbit.errors import SyntaxFault
from minirabbit.wire.types import Table, decode_table, encode_table, with_entries

TEXT = "short string"
TABLE = "field table"
OCTET = "octet"
TIME = "timestamp"

PROPERTIES = {
    "content_type": TEXT,
    "content_encoding": TEXT,
    "headers": TABLE,
    "delivery_mode": OCTET,
    "priority": OCTET,
    "correlation_id": TEXT,
    "reply_to": TEXT,
    "expiration": TEXT,
    "message_id": TEXT,
    "timestamp": TIME,
    "type": TEXT,
    "user_id": TEXT,
    "app_id": TEXT,
    "cluster_id": TEXT,
}
"""All properties, in the order of their flags from the highest bit down."""
FLAGS = {name: 0x8000 >> index for index, name in enumerate(PROPERTIES)}

PLAIN = 0xFFFF ^ sum(FLAGS[name] for name in ("headers", "expiration", "priority", "reply_to", "user_id"))
"""The flags of the properties that no rule of the broker looks at."""
PERSISTENT = 2
"""The delivery mode of messages that survive a restart."""

BODY_SIZE_AT = 4
FLAGS_AT = 12
FIRST_AT = 14
"""Where the body size, the flags and the first property lie in a header."""

NOT_FILLED = "the properties of a message do not fill the {} octets of its content header"

CACHED_SIZE_MAX = 128
"""Larger headers are not cached: they hold what differs from message to message."""
CACHED_MAX = 2048
"""How many headers are cached before the cache is emptied."""


class Properties:
    """The properties of one content header.  Nobody changes them: all messages with an equal header share them.

    A property that is not there is None, `priority` then 0, and `headers` an empty table.
    """

    # Every publish reads `persistent` and `plain`, and a slot is quicker.  The properties themselves are in `__dict__`.
    __slots__ = ("__dict__", "__weakref__", "persistent", "plain")

    content_type: str | None = None
    content_encoding: str | None = None
    delivery_mode: int | None = None
    priority: int = 0
    correlation_id: str | None = None
    reply_to: str | None = None
    expiration: str | None = None
    message_id: str | None = None
    timestamp: int | None = None
    type: str | None = None
    user_id: str | None = None
    app_id: str | None = None
    cluster_id: str | None = None

    encoded_headers: bytes = b"\x00\x00\x00\x00"
    """The table `headers` as it came."""

    plain: bool
    """True if the message has none of headers, expiration, priority, reply-to and user-id, which the broker acts on."""
    persistent: bool
    """Whether the message survives a restart, in a durable queue."""

    @property
    def has_priority(self) -> bool:
        """Whether the publisher has given a priority, which may be 0."""
        return "priority" in self.__dict__

    @cached_property
    def headers(self) -> Table:
        """The headers, decoded when they are first asked for.  Raises SyntaxFault."""
        return decode_table(self.encoded_headers)

    def present(self) -> dict[str, Any]:
        """The properties that the message has, by name, `headers` decoded.  Raises SyntaxFault."""
        found = {name: self.__dict__[name] for name in PROPERTIES if name in self.__dict__ and name != "headers"}
        if "encoded_headers" in self.__dict__:
            found["headers"] = self.headers
        return found


def properties_of(header: bytes) -> Properties:
    """The properties in a content header.  Raises SyntaxFault if they do not fill it.

    The table `headers` is not looked into before somebody asks for it: `Properties.headers` raises SyntaxFault then.
    """
    known = _cache.get(header)
    if known is not None:
        return known

    # Decode each property into the attribute of its name.  A text has a length of one byte, and a table one of four.
    properties = Properties()
    found = properties.__dict__
    flags = position = 0
    try:
        flags = (header[FLAGS_AT] << 8) | header[FLAGS_AT + 1]
        position = FIRST_AT
        for name, kind in _present[flags]:
            start = position
            if kind is TEXT:
                position += 1 + header[start]
                found[name] = header[start + 1 : position].decode("utf-8", "surrogateescape")
            elif kind is OCTET:
                position += 1
                found[name] = header[start]
            elif kind is TABLE:
                position += 4 + int.from_bytes(header[start : start + 4], "big")
                found["encoded_headers"] = header[start:position]
            else:
                position += 8
                found[name] = int.from_bytes(header[start:position], "big")
    except IndexError:
        position = -1  # the header is cut short
    if position != len(header):
        raise SyntaxFault(NOT_FILLED.format(len(header)))

    properties.plain = not flags & ~PLAIN
    properties.persistent = properties.delivery_mode == PERSISTENT
    if len(header) <= CACHED_SIZE_MAX:
        if len(_cache) >= CACHED_MAX:
            _cache.clear()
        _cache[header] = properties
    return properties


class _Present(dict[int, tuple[tuple[str, str], ...]]):
    """The properties that are there, and their types, by the flags of a header."""

    def __missing__(self, flags: int) -> tuple[tuple[str, str], ...]:
        present = tuple((name, kind) for name, kind in PROPERTIES.items() if flags & FLAGS[name])
        self[flags & ~3] = present  # the two lowest bits name no property
        return present


_present = _Present()
_cache: dict[bytes, Properties] = {}


def make_header(body_size: int, **properties: object) -> bytes:
    """A content header with these properties, named as the attributes of `Properties`; None leaves one out."""
    return changed(EMPTY, body_size, **properties)


EMPTY = b"\x00\x3c" + bytes(12)
"""The header of an empty message without properties; 60 is the class `basic`."""


def changed(header: bytes, body_size: int | None = None, **changes: object) -> bytes:
    """The header with some properties set, or removed where the new value is None.

    `headers` may be a table, or its bytes, as `with_entries` returns them.  Every byte of the other properties stays as the
    client wrote it.  Raises ValueError for a value that does not fit.
    """
    raw = _split(header)
    for name, value in changes.items():
        if value is None:
            raw.pop(name, None)
        else:
            raw[name] = _encoded(name, value)

    flags = sum(FLAGS[name] for name in raw)
    size = header[BODY_SIZE_AT:FLAGS_AT] if body_size is None else body_size.to_bytes(8, "big")
    in_order = [raw[name] for name in PROPERTIES if name in raw]
    return b"".join([header[:BODY_SIZE_AT], size, flags.to_bytes(2, "big"), *in_order])


def cc_keys(properties: Properties) -> list[str]:
    """Return the further routing keys in the header CC."""
    if b"\x02CC" not in properties.encoded_headers:  # its key and the length before it; most messages need no decoding
        return []
    keys = properties.headers.get("CC")
    if not isinstance(keys, list):
        return []
    return [key for key in keys if isinstance(key, str)]


def without_bcc(header: bytes) -> bytes:
    """Return the header without the entry BCC of its `headers`.  No client may see those routing keys."""
    # Most messages need no decoding, because they lack the key with its length before it.  `find` is faster than `in`.
    if header.find(b"\x03BCC") < 0:
        return header
    headers = properties_of(header).encoded_headers
    others = with_entries(headers, {"BCC": None})
    return header if others == headers else changed(header, headers=others)


def _split(header: bytes) -> dict[str, bytes]:
    """The properties that a header has, each as its bytes on the wire.  Raises SyntaxFault."""
    found = {}
    position = FIRST_AT
    end = len(header)
    flags = int.from_bytes(header[FLAGS_AT:FIRST_AT])
    for name, kind in _present[flags]:
        start = position
        if kind is TEXT:
            position += 1 + int.from_bytes(header[start : start + 1])
        elif kind is TABLE:
            position += 4 + int.from_bytes(header[start : start + 4])
        else:
            position += 1 if kind is OCTET else 8
        found[name] = header[start:position]
    if position != end:
        raise SyntaxFault(NOT_FILLED.format(end))
    return found


def _encoded(name: str, value: Any) -> bytes:
    """The bytes of one property."""
    kind = PROPERTIES[name]
    if kind is TEXT:
        raw: bytes = value.encode("utf-8", "surrogateescape")
        if len(raw) > 255:
            raise ValueError(f"{name} holds 255 octets, and {value[:20]!r}... has {len(raw)}")
        return b"%c%b" % (len(raw), raw)
    if kind is TABLE:
        return value if isinstance(value, bytes) else encode_table(value)
    size = 1 if kind is OCTET else 8
    if not 0 <= value < 256**size:
        raise ValueError(f"{name} lies between 0 and {256**size - 1}, and {value} does not")
    return int(value).to_bytes(size, "big")
