"""A part of a whole response, for a request with Range.  Parts are never stored.

A server may ignore Range, and send the whole.  The cache does so if several ranges are asked for, or the field is invalid.

Sources: RFC 9110 §14 (ranges), §13.1.5 (If-Range); RFC 9111 §3.3 (incomplete responses).
"""

import re

from ..wire.heads import ResponseHead, without
from . import syntax
from .validation import head_with

ONE_RANGE = re.compile(rb"bytes=[ \t,]*(\d{0,18})-(\d{0,18})[ \t,]*", re.IGNORECASE)


def wanted_range(request: dict[bytes, bytes], head: ResponseHead, length: int, wall: float) -> range | None:
    """Return the offsets that a request asks for, or None if it gets the whole.  An empty range cannot be satisfied."""
    match = ONE_RANGE.fullmatch(request.get(b"range", b""))
    if match is None or head.status != 200 or not length or not _is_same(request.get(b"if-range"), head, wall):
        return None
    first, last = match.groups()
    if not first:  # the last so many bytes
        return range(max(0, length - int(last)), length) if last else None
    if not last:
        return range(int(first), length)
    return range(int(first), min(int(last) + 1, length)) if int(first) <= int(last) else None


def _is_same(if_range: bytes | None, head: ResponseHead, wall: float) -> bool:
    """Return whether the client's other parts belong to this response.  Only a strong validator can show that."""
    if if_range is None:
        return True
    if if_range.startswith(b'"'):
        return if_range == head.values.get(b"etag")
    modified, date = (syntax.date(head.values.get(name), wall) for name in (b"last-modified", b"date"))
    # A date is strong only if the resource cannot have changed again within its second (RFC 9110 §8.8.2.2).
    return modified is not None and date is not None and modified < date and modified == syntax.date(if_range, wall)


def partial(head: ResponseHead, part: range, length: int) -> ResponseHead:
    """Return the head for a part of a response of `length` bytes: 206, or 416 if the part is empty."""
    if not part:  # it has none of the response's directives, or another cache might store it
        fields = tuple(field for field in head.fields if field[0].lower() in (b"date", b"cache-status"))
        status = 416
        reason = b"Range Not Satisfiable"
        content_range = b"bytes */%d" % length
    else:
        fields = without(head.fields, {b"content-length", b"content-range"})
        status = 206
        reason = b"Partial Content"
        content_range = b"bytes %d-%d/%d" % (part[0], part[-1], length)
    fields += ((b"Content-Range", content_range), (b"Content-Length", b"%d" % len(part)))
    return head_with(status, reason, fields, len(part))


def as_whole(head: ResponseHead) -> ResponseHead:
    """Return a 206 that holds all bytes as a 200, and any other head as it is.  Video players ask for `bytes=0-`."""
    length = head.length or 0
    if head.status == 206 and head.values.get(b"content-range") == b"bytes 0-%d/%d" % (length - 1, length):
        return head_with(200, b"OK", without(head.fields, {b"content-range"}), length)
    return head
