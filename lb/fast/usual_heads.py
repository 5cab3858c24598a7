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

from mini_former import keep_former_names

from ..wire.heads import HOP_BY_HOP, Fields, RequestHead, ResponseHead, fields_in

SPECIAL = [
    *sorted(HOP_BY_HOP), b"close", b"content-length", b"host", b"max-forwards", b"x-request-id",
    b"forwarded", b"x-forwarded-[^:]*", b"x-real-ip",
    b"proxy-authorization", rb"authorization(?!: (?:basic|bearer) [^,\r]*\r)",
]  # fmt: skip
"""A pattern for the name of each field that the balancer acts on.  A block has none of them, except one Content-Length.

Close is here because a proxy drops each field that Connection names, and `Connection: close` names that one.

Authorization is ordinary if it holds one Basic or Bearer credential, which the look-ahead tests.  Any other value may be
a scheme such as NTLM, which authenticates the whole connection, so that it cannot be shared (l7/forward.py).
"""


def _first_letter_pattern() -> bytes:
    """Return a pattern for the first letter of a name that is not special.  Most names need no further comparison.

    If only "host" and "te" were special, the choices would be these:

        [a-gi-su-zA-GI-SU-Z]   h(?!(?i:ost):)   H(?!(?i:ost):)   t(?!(?i:e):)   T(?!(?i:e):)
    """
    initials = bytes(sorted({name[0] for name in SPECIAL}))
    other_letters = ascii_letters.encode().translate(None, delete=initials + initials.upper())
    choices = [b"[%b]" % other_letters]

    # The initial of a special name matches only if the rest of that name does not follow.
    for initial in initials:
        rests = b"|".join(name[1:] for name in SPECIAL if name[0] == initial)
        lower_case = bytes([initial])
        for letter in lower_case, lower_case.upper():  # `re` rejects the choices `h` and `H` quicker than one `[hH]`
            choices.append(b"%b(?!(?i:%b):)" % (letter, rests))
    return b"(?:%b)" % b"|".join(choices)


# In these patterns, `(?:x|)` means `x?`, and is quicker.  `*+` never gives back what it has matched.
# The bounds on repetitions are no rules of HTTP.  A head that exceeds one of them just takes the plain path.

_NAME = _first_letter_pattern() + rb"[-0-9A-Za-z]*+"
_VALUE = rb"[!-~][ -~]*+(?<! )"  # printable, and without a space at either end
ORDINARY = rb"(?:%b: %b\r\n){0,64}" % (_NAME, _VALUE)
"""Up to 64 lines whose names are not special."""

_LENGTH_LINE = rb"(?i:content-length): ([0-9]{1,18}+)\r\n"  # wire/http1.py refuses more digits
LINES = rb"(%b(?:%b%b|))" % (ORDINARY, _LENGTH_LINE, ORDINARY)
"""Ordinary lines, with at most one Content-Length among them.  The groups are all these lines, and the length."""

KEEP_ALIVE = rb"(?:(?i:connection: keep-alive|keep-alive: [ -~]*+)\r\n){0,2}"  # a head may have both lines
_CLOSE_OR_CHUNKED = rb"(?i:connection: (close)|transfer-encoding: (chunked))\r\n"
HOPS = rb"%b(?:%b%b|)" % (KEEP_ALIVE, _CLOSE_OR_CHUNKED, KEEP_ALIVE)
"""The hop-by-hop lines, which are not passed on.  The groups are "close" and "chunked"."""

# The look-ahead leaves only one way to divide the lines.  Without it, a mismatch would take quadratic time.
_HOP_IS_NEXT = rb"(?=(?i:connection|keep-alive|transfer-encoding):)"
FIELDS = rb"%b(?:\r\n|%b%b(?:\r\n|%b\r\n))" % (LINES, _HOP_IS_NEXT, HOPS, LINES)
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

STATUSES = {b"%d" % status: status for status in range(200, 600)}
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
    if chunked or (early_length and late_length):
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


keep_former_names(globals())
