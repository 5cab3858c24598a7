"""A fast path for the heads that browsers and web servers usually send.  A reader may skip this file.

Most of the cost of a head is to take its fields apart and to put them together again, and mostly nobody looks at them in
between.  So one regular expression checks a usual head, and its field lines are passed on as one block of bytes.

    GET /a HTTP/1.1
    Host: example.org          must come first
    Accept: */*                ─┐
    Connection: keep-alive      ├ the block, without the hop-by-hop fields in its middle
    Cookie: a=b                ─┘

A head is usual only if each line is spelled exactly as http1.py would write it, and if the balancer need not act on any of
its fields.  Nothing is refused here: all other heads go to http1.py, which defines what a head means.  A test compares the
two on damaged heads.
"""

import re
from functools import cached_property
from typing import Any

from .heads import HOP_BY_HOP, AnswerHead, Fields, RequestHead, fields_in
from .http1 import AUTHORITY

SPECIAL = [
    *sorted(HOP_BY_HOP), b"close", b"content-length", b"host", b"max-forwards", b"x-request-id",
    b"forwarded", b"x-forwarded-[^:]*", b"x-real-ip",
    b"proxy-authorization", rb"authorization(?!: (?:basic|bearer) [^,\r]*\r)",
]  # fmt: skip
"""The names of the fields that the balancer acts on.  Code may rely on it that a block has none but Content-Length."""

INITIALS = bytes({name[0] for name in SPECIAL})  # a look at the first letter saves most comparisons of names
NOT_SPECIAL = rb"(?!(?=[%b])(?i:%b):)" % (INITIALS + INITIALS.upper(), b"|".join(SPECIAL))
ORDINARY = rb"(?:%b[-0-9A-Za-z]+: [!-~][ -~]*(?<! )\r\n)*" % NOT_SPECIAL
LINES = rb"(%b(?:(?i:content-length): (\d{1,18})\r\n%b)?)" % (ORDINARY, ORDINARY)
KEEP_ALIVE = rb"(?:(?i:connection: keep-alive|keep-alive: [ -~]*)\r\n)*"
HOPS = rb"%b(?:(?i:connection: (close)|transfer-encoding: (chunked))\r\n%b)?" % (KEEP_ALIVE, KEEP_ALIVE)
# The look-ahead leaves only one way to divide the lines.  Without it, a mismatch would take quadratic time.
FIELDS = rb"%b(?:(?=(?i:connection|keep-alive|transfer-encoding):)%b%b)?\r\n" % (LINES, HOPS, LINES)

USUAL_REQUEST = re.compile(
    rb'((GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS) (/[!"$-~]*) HTTP/1\.1)\r\n[Hh]ost: (%b)\r\n%b'
    % (AUTHORITY.pattern, FIELDS)
)
USUAL_ANSWER = re.compile(rb"HTTP/1\.1 ([2-5]\d\d) ([ -~]*)\r\n(?=(?:.+\n)*?[Dd]ate: )%b" % FIELDS)


def _fields_of(head: RequestHead | AnswerHead) -> Fields:
    return fields_in(head.block or b"")


def _values_of(head: RequestHead | AnswerHead) -> dict[bytes, bytes]:
    values: dict[bytes, bytes] = {}
    for name, value in head.fields:
        key = name.lower()
        values[key] = values[key] + (b"; " if key == b"cookie" else b", ") + value if key in values else value
    return values


class _SplitLater:
    """Makes the `fields` and `values` of a head from its block when they are first used."""

    fields: Any = cached_property(_fields_of)
    values: Any = cached_property(_values_of)


class _UsualRequest(_SplitLater, RequestHead):
    """A request's head that has a block."""


class _UsualAnswer(_SplitLater, AnswerHead):
    """A response's head that has a block."""


def usual_request(data: bytes) -> RequestHead | None:
    """Return what `parse_request` would return, or None if the head is not usual."""
    match = USUAL_REQUEST.fullmatch(data)
    if match is None:
        return None
    head = object.__new__(_UsualRequest)  # the constructor would ask for `fields` and `values`
    head.line, head.method, head.target, head.authority, before, length, close, chunked, after, late_length = (
        match.groups(b"")
    )
    if chunked or (length and late_length):
        return None
    head.block, head.length = before + after, int(length or late_length) if length or late_length else 0
    head.version, head.keep_alive = b"1.1", not close
    head.upgrade, head.takes_trailers = b"", False
    return head


def usual_answer(data: bytes) -> AnswerHead | None:
    """Return what `parse_answer` would return, or None if the head is not usual.  A usual response has a Date."""
    match = USUAL_ANSWER.fullmatch(data)
    if match is None:
        return None
    head = object.__new__(_UsualAnswer)
    status, head.reason, before, length, close, chunked, after, late_length = match.groups(b"")
    # The end of a body must be given in exactly one way.
    if status in (b"204", b"304"):
        if length or late_length or chunked:
            return None
        head.length = 0
    elif chunked:
        if length or late_length:
            return None
        head.length = None
    elif (not length) == (not late_length):
        return None
    else:
        head.length = int(length or late_length)
    head.block, head.status, head.upgrade = before + after, int(status), b""
    head.chunked, head.keep_alive = chunked != b"", not close
    return head
