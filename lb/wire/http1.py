"""The heads of HTTP/1: parsed strictly, and encoded again.

Request smuggling works if a proxy and a backend disagree about where a request ends.  The defence has two parts.  Whatever
can be read in two ways is refused: httptools does most of that, and this file checks what httptools lets pass.  And no head
is passed on as it came: it is written again from what was understood.  fast/usual_heads.py has a shorter way.

Source: RFC 9112 §3 (request line), §6 (length of a body), §11.2 (smuggling).  Next: reader.py finds heads in a stream.
"""

import re

import httptools

from .heads import HOP_BY_HOP, BadMessage, Field, Fields, RequestHead, ResponseHead, without

Parser = type[httptools.HttpRequestParser | httptools.HttpResponseParser]

AUTHORITY = re.compile(rb"(?:[\w.~%-]+|\[[0-9A-Fa-f:.]+\])(?::\d*)?")
ABSOLUTE_TARGET = re.compile(rb"https?://([^/?]*)/?(.*)", re.IGNORECASE)
REQUEST_LINE = re.compile(rb"([\w-]+) ([^\x00-\x20\x7f#]+) HTTP/(\d\.\d)\r\n")
STATUS_LINE = re.compile(rb"HTTP/(1\.[01]) ([1-9]\d\d)(?: ([^\x00-\x08\x0a-\x1f\x7f]*))?\r\n")
HARMLESS_CONTROLS = re.compile(rb"[\x01-\x08\x0e-\x1f\x7f]")
"""Control bytes that end no line, and that HTTP does not take for a space.  Real cookies hold them (RFC 9110 §5.5)."""
NOT_IN_REQUESTS = HOP_BY_HOP | {b"host"}
CHUNKED = (b"Transfer-Encoding", b"chunked")
LENGTH_DIGITS_MAX = 18
"""A Content-Length with more digits may overflow in a backend."""
STATUS_STARTS = [b"HTTP/1.1 %d " % status for status in range(1000)]
NEVER_UPGRADED = re.compile(rb"\b(h2c?|http|tls)\b", re.IGNORECASE)
"""Protocols that carry further requests.  In a tunnel those would pass every route and limit unseen."""


class _Section:
    """The fields of one whole head.  Raises BadMessage if httptools refuses the head.

    fields, values   the end-to-end fields, as in heads.py
    apart            the values of the fields in `names_apart`, which are not passed on
    options          the members of Connection, in lower case
    """

    __slots__ = ("_names_apart", "apart", "fields", "options", "values")

    def __init__(self, data: bytes, parser: Parser, names_apart: frozenset[bytes], lenient: bool = False) -> None:
        self._names_apart = names_apart
        self.fields: list[Field] = []
        self.values: dict[bytes, bytes] = {}
        self.apart: dict[bytes, bytes] = {}
        parsing = parser(self)
        if lenient:
            parsing.set_dangerous_leniencies(lenient_headers=True)
        try:
            parsing.feed_data(data)
        except httptools.HttpParserUpgrade:
            pass  # the head is complete and valid; the caller reads its Upgrade field
        except httptools.HttpParserInvalidMethodError:
            raise BadMessage(501, "the method is not known") from None
        except httptools.HttpParserError as error:
            raise BadMessage(400, str(error)) from None

        self.options = _tokens(self.apart[b"connection"]) if b"connection" in self.apart else []
        if self.options and not self.values.keys().isdisjoint(self.options):
            self._drop_named()

    def on_header(self, name: bytes, value: bytes) -> None:
        """Take one field.  httptools calls this."""
        key = name.lower()
        value = value.rstrip()
        if key in self._names_apart:
            values = self.apart
        else:
            self.fields.append((name, value))
            values = self.values

        if key in values:  # the values of a repeated field are joined
            separator = b"; " if key == b"cookie" else b", "
            value = values[key] + separator + value
        values[key] = value

    def _drop_named(self) -> None:
        """Drop the fields that Connection names.  Content-Length stays, or the body would be taken for the next message."""
        named = set(self.options) - {b"content-length"}
        self.fields = [(name, value) for name, value in self.fields if name.lower() not in named]
        self.values = {key: value for key, value in self.values.items() if key not in named}

    def keeps_alive(self, version: bytes) -> bool:
        """Return whether the connection stays open after this message."""
        return b"close" not in self.options and (version == b"1.1" or b"keep-alive" in self.options)

    def length(self, version: bytes, default: int | None) -> int | None:
        """Return the length of the body: None for chunks, and `default` if no field gives it.  Raises BadMessage."""
        digits = self.values.get(b"content-length")
        if b"transfer-encoding" in self.apart:
            codings = _tokens(self.apart[b"transfer-encoding"])
            ends_with_chunked = codings[-1:] == [b"chunked"]
            if version == b"1.0" or digits is not None or not ends_with_chunked:
                raise BadMessage(400, "the length of the body is ambiguous")
            if len(codings) > 1:
                raise BadMessage(501, "the only transfer coding is chunked")
            return None

        if digits is None:
            return default
        if not digits.isdigit() or len(digits) > LENGTH_DIGITS_MAX:
            raise BadMessage(400, f"Content-Length is not a number of at most {LENGTH_DIGITS_MAX} digits")
        return int(digits)

    def upgrade(self) -> bytes:
        """Return the Upgrade field, or nothing if it names a protocol for which no tunnel is made."""
        protocols = self.apart.get(b"upgrade", b"")
        return b"" if NEVER_UPGRADED.search(protocols) else protocols


def _section(data: bytes, parser: Parser, names_apart: frozenset[bytes]) -> _Section:
    """Return the fields of a head, whose values may hold harmless control bytes.  Raises BadMessage."""
    try:
        return _Section(data, parser, names_apart)
    except BadMessage:
        # The lenient parser allows too much.  So the strict one must first accept the head with "@" in place of those
        # bytes, which is valid in a value, but not in a name or a length.
        _Section(HARMLESS_CONTROLS.sub(b"@", data), parser, names_apart)
        return _Section(data, parser, names_apart, lenient=True)


def _tokens(value: bytes) -> list[bytes]:
    """Return the members of a comma-separated list in lower case."""
    return value.lower().replace(b",", b" ").split()


def parse_request(data: bytes) -> RequestHead:
    """Parse the head of a request, up to and with its empty line.  Raises BadMessage."""
    line = REQUEST_LINE.match(data)
    if line is None:
        raise BadMessage(400, "the request line is malformed")
    method, target, version = line.groups()
    if version not in (b"1.1", b"1.0"):
        raise BadMessage(505, "this port speaks HTTP/1.0 and HTTP/1.1")
    if method == b"CONNECT":
        raise BadMessage(501, "this is not a forward proxy")
    section = _section(data, httptools.HttpRequestParser, NOT_IN_REQUESTS)

    # Find where the request goes.  Two Host fields have been joined by a comma, which no authority holds.
    authority = section.apart.get(b"host", b"")
    if (authority or version == b"1.1") and not AUTHORITY.fullmatch(authority):
        raise BadMessage(400, "Host is missing, repeated or malformed")
    if not target.startswith(b"/") and (method, target) != (b"OPTIONS", b"*"):
        authority, target = _split_absolute_target(target)

    # Read what the hop-by-hop fields say.
    length = section.length(version, default=0)
    keep_alive = section.keeps_alive(version)
    may_upgrade = b"upgrade" in section.options and version == b"1.1" and length == 0
    upgrade = section.upgrade() if may_upgrade else b""
    takes_trailers = b"te" in section.apart and b"trailers" in _tokens(section.apart[b"te"])

    fields = tuple(section.fields)
    values = section.values
    first_line = line.group().removesuffix(b"\r\n")
    return RequestHead(
        method, target, authority, fields, values, first_line, length, version, keep_alive, upgrade, takes_trailers
    )


def _split_absolute_target(target: bytes) -> tuple[bytes, bytes]:
    """Return the authority and the rest of a target such as http://example.org/a?b.  Raises BadMessage."""
    match = ABSOLUTE_TARGET.fullmatch(target)
    if match is not None:
        authority, rest = match.groups()
        if AUTHORITY.fullmatch(authority):
            return authority, b"/" + rest
    raise BadMessage(400, "the target is malformed")


def parse_response(data: bytes) -> ResponseHead:
    """Parse the head of a response.  The caller must know that a response to HEAD has no body.  Raises BadMessage."""
    line = STATUS_LINE.match(data)
    if line is None:
        raise BadMessage(502, "the status line is malformed")
    version, digits, reason = line.groups(b"")
    status = int(digits)

    section = _section(data, httptools.HttpResponseParser, HOP_BY_HOP)
    fields = tuple(section.fields)
    length = section.length(version, default=None)
    keep_alive = section.keeps_alive(version)
    chunked = b"transfer-encoding" in section.apart
    upgrade = section.upgrade() if status == 101 else b""

    # An interim response, 204 No Content and 304 Not Modified have no body, whatever their fields say.
    if status < 200 or status == 204:
        keep_alive = keep_alive and not length and not chunked  # this backend may send a body although it must not
        fields = without(fields, {b"content-length"})
        length = 0
    elif status == 304:
        length = 0
    elif status == 426 and b"upgrade" in section.apart:  # the field is the point of this response (RFC 9110 §15.5.22)
        fields += ((b"Upgrade", section.apart[b"upgrade"]), (b"Connection", b"Upgrade"))
    return ResponseHead(status, reason, fields, section.values, length, chunked, keep_alive, upgrade)


def encode_fields(fields: Fields) -> bytes:
    """Return a line for each field."""
    if not fields:
        return b""
    lines = map(b": ".join, fields)
    return b"\r\n".join(lines) + b"\r\n"


def encode_request(head: RequestHead, fields: Fields, block: bytes = b"") -> bytes:
    """Return a request's head for a backend, with the lines of `block` and then `fields` in place of its own fields."""
    if head.length is None:
        fields += (CHUNKED,)
    if head.upgrade:
        fields += ((b"Connection", b"Upgrade"), (b"Upgrade", head.upgrade))
    elif head.takes_trailers:
        fields += ((b"Connection", b"TE"), (b"TE", b"trailers"))
    if fields:
        block += encode_fields(fields)
    return b"".join((head.method, b" ", head.target, b" HTTP/1.1\r\nHost: ", head.authority, b"\r\n", block, b"\r\n"))


def encode_response(head: ResponseHead, fields: Fields, block: bytes = b"") -> bytes:
    """Return a response's head for a client, with the lines of `block` and then `fields` in place of its own fields."""
    if fields:
        block += encode_fields(fields)
    return b"".join((STATUS_STARTS[head.status], head.reason, b"\r\n", block, b"\r\n"))


def encode_chunk(data: bytes) -> bytes:
    """Return `data` as one chunk.  It must not be empty, since an empty chunk ends the body."""
    return b"%x\r\n%b\r\n" % (len(data), data)


def encode_last_chunk(trailers: Fields) -> bytes:
    """Return the end of a chunked body."""
    return b"0\r\n%b\r\n" % encode_fields(trailers)
