"""A fast path for the heads that browsers and web servers usually send.  A reader may skip this file.

Most of the cost of a head is to take its fields apart and to put them together again, and mostly nobody looks at them in
between.  So one regular expression checks a usual head, and its field lines are passed on as one block of bytes.

    GET /a HTTP/1.1
    Host: example.org          must come first
    Accept: */*                ─┐
    Connection: keep-alive      ├ the block, without the hop-by-hop fields in its middle
    Cookie: a=b                ─┘

A head is usual only if each line is spelled exactly as wire/http1.py would write it, and if the balancer need not act on any
of its fields.  Nothing is refused here: all other heads go to that file, which defines what a head means.  A test compares
the two on corrupt heads.
"""

import re
from functools import cached_property
from string import ascii_letters
from typing import Any

from ..wire.heads import HOP_BY_HOP, Fields, RequestHead, ResponseHead, fields_in

# The parts of a pattern.  `*+` and `++` never give back what they have matched.
# The bounds on repetitions are no rules of HTTP.  A head that exceeds one of them just takes the plain path.


def _either(*choices: bytes) -> bytes:
    return b"(?:%b)" % b"|".join(choices)


def _optional(pattern: bytes) -> bytes:
    return _either(pattern, b"")  # this is quicker than `?`


def _up_to(times: int, pattern: bytes) -> bytes:
    return b"(?:%b){0,%d}" % (pattern, times)


def _captured(pattern: bytes) -> bytes:
    return b"(%b)" % pattern


# The names of fields

_CLOSE = b"close"  # a proxy drops each field that Connection names, and `Connection: close` names this one
_ANY_X_FORWARDED = b"x-forwarded-[^:]*"
_UNUSUAL_AUTHORIZATION = rb"authorization(?!: (?:basic|bearer) [^,\r]*\r)"
"""All but one Basic or Bearer credential.  It may be NTLM, after which a connection cannot be shared (l7/forward.py)."""

SPECIAL = [
    *sorted(HOP_BY_HOP), _CLOSE, b"content-length", b"host", b"max-forwards", b"x-request-id",
    b"forwarded", _ANY_X_FORWARDED, b"x-real-ip",
    b"proxy-authorization", _UNUSUAL_AUTHORIZATION,
]  # fmt: skip
"""A pattern for the name of each field that the balancer acts on.  A block has none of them, except one Content-Length."""


def _any_name_except(excluded: list[bytes]) -> bytes:
    """Return a pattern for the name of a field that is none of the `excluded`.

    To be quick, it compares a name only with those that have the same initial.  If just "host" is excluded, a name begins
    with a letter other than h, or with an h that is not followed by "ost:".
    """
    initials = sorted({name[:1] for name in excluded})
    taken_letters = b"".join(initials)
    free_letters = ascii_letters.encode().translate(None, delete=taken_letters + taken_letters.upper())

    beginnings = [b"[%b]" % free_letters]
    for initial in initials:
        endings = [name.removeprefix(initial) for name in excluded if name.startswith(initial)]
        no_ending_follows = b"(?!(?i:%b):)" % b"|".join(endings)
        for letter in initial, initial.upper():  # `re` rejects the choices `h` and `H` quicker than one `[hH]`
            beginnings.append(letter + no_ending_follows)
    return _either(*beginnings) + rb"[-0-9A-Za-z]*+"


# The lines that are passed on

_CRLF = rb"\r\n"
_VALUE = rb"[!-~][ -~]*+(?<! )"  # printable, and without a space at either end
_ORDINARY_LINE = _any_name_except(SPECIAL) + b": " + _VALUE + _CRLF
_LENGTH_LINE = rb"(?i:content-length): ([0-9]{1,18}+)\r\n"  # wire/http1.py refuses more digits
ORDINARY = _up_to(64, _ORDINARY_LINE)
LINES = _captured(ORDINARY + _optional(_LENGTH_LINE + ORDINARY))

# The hop-by-hop lines, which are dropped

_KEEP_ALIVE_LINE = rb"(?i:connection: keep-alive|keep-alive: [ -~]*+)\r\n"
_CLOSE_OR_CHUNKED_LINE = rb"(?i:connection: (close)|transfer-encoding: (chunked))\r\n"
KEEP_ALIVE = _up_to(2, _KEEP_ALIVE_LINE)  # a head may have both kinds
HOPS = KEEP_ALIVE + _optional(_CLOSE_OR_CHUNKED_LINE + KEEP_ALIVE)

# The whole head

# The look-ahead leaves only one way to divide the lines.  Without it, a mismatch would take quadratic time.
_HOP_IS_NEXT = rb"(?=(?i:connection|keep-alive|transfer-encoding):)"
_EMPTY_LINE = _CRLF
_AFTER_HOPS = _either(_EMPTY_LINE, LINES + _EMPTY_LINE)
FIELDS = LINES + _either(_EMPTY_LINE, _HOP_IS_NEXT + HOPS + _AFTER_HOPS)
"""LINES, perhaps followed by HOPS and further LINES, and then the empty line.  The code below names its six groups:

    LINES                   HOPS              LINES
    before, early_length    close, chunked    after, late_length
"""

_METHOD = rb"GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS"
_TARGET = rb'/[!"$-~]*+'  # printable, but without the space and the #, which wire/http1.py refuses
_REQUEST_LINE = rb"(?P<line>(?P<method>%b) (?P<target>%b) HTTP/1\.1)\r\n" % (_METHOD, _TARGET)
_HOST_LINE = rb"[Hh]ost: (?P<authority>[-.0-9A-Za-z_]++(?::[0-9]++|))\r\n"
USUAL_REQUEST = re.compile(_REQUEST_LINE + _HOST_LINE + FIELDS)

_STATUS_LINE = rb"HTTP/1\.1 (?P<digits>[2-5][0-9][0-9]) (?P<reason>[ -~]*+)\r\n"
_HAS_DATE = rb"(?=(?:[^\r]++\r\n){0,64}?[Dd]ate: )"  # otherwise the balancer would have to add one
USUAL_RESPONSE = re.compile(_STATUS_LINE + _HAS_DATE + FIELDS)

STATUSES = {b"%d" % status: status for status in range(200, 600)}  # a look-up is quicker than `int`
_uninitialised = object.__new__  # the constructor of a head would ask for `fields` and `values`


def _fields_of(head: RequestHead | ResponseHead) -> Fields:
    return fields_in(head.block or b"")


def _values_of(head: RequestHead | ResponseHead) -> dict[bytes, bytes]:
    values: dict[bytes, bytes] = {}
    for name, value in head.fields:
        key = name.lower()
        if key in values:  # the values of a repeated field are joined
            separator = b"; " if key == b"cookie" else b", "
            value = values[key] + separator + value
        values[key] = value
    return values


class _LazyFields:
    """Makes the `fields` and `values` of a head from its block when they are first used."""

    fields: Any = cached_property(_fields_of)
    values: Any = cached_property(_values_of)


class _UsualRequest(_LazyFields, RequestHead):
    """A request's head that has a block."""


class _UsualResponse(_LazyFields, ResponseHead):
    """A response's head that has a block."""


def usual_request(data: bytes) -> RequestHead | None:
    """Return the head at the start of `data` as `parse_request` would, or None if it is not whole or not usual."""
    match = USUAL_REQUEST.match(data)
    if match is None:
        return None
    line, method, target, authority, before, early_length, close, chunked, after, late_length = match.groups(b"")
    if chunked:  # the fast path takes only whole requests, which it recognises by their length
        return None
    if early_length and late_length:
        return None
    length = early_length or late_length  # it may stand before the hop-by-hop lines, or after them

    head = _uninitialised(_UsualRequest)
    head.line = line
    head.method = method
    head.target = target
    head.authority = authority
    head.block = before + after
    head.size = match.end()
    head.length = int(length) if length else 0
    head.version = b"1.1"
    head.keep_alive = not close
    head.upgrade = b""
    head.takes_trailers = False
    return head


def usual_response(data: bytes) -> ResponseHead | None:
    """Return the head at the start of `data` as `parse_response` would, or None if it is not whole or not usual."""
    match = USUAL_RESPONSE.match(data)
    if match is None:
        return None
    digits, reason, before, early_length, close, chunked, after, late_length = match.groups(b"")
    if early_length and late_length:
        return None
    length = early_length or late_length
    status = STATUSES[digits]
    head = _uninitialised(_UsualResponse)

    # The end of a body must be given in exactly one way: by the status, by a length, or by chunks.
    if status == 204 or status == 304:
        if length or chunked:
            return None
        head.length = 0
    elif length and not chunked:
        head.length = int(length)
    elif chunked and not length:
        head.length = None
    else:
        return None

    head.status = status
    head.reason = reason
    head.chunked = head.length is None
    head.block = before + after
    head.size = match.end()
    head.keep_alive = not close
    head.upgrade = b""
    return head
