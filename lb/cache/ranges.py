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
    if match is None or head.status != 200 or not length:
        return None
    if not _is_same(request.get(b"if-range"), head, wall):
        return None

    first, last = match.groups()
    if first and last:  # bytes=100-199, which includes byte 199
        if int(first) > int(last):
            return None
        stop = min(int(last) + 1, length)
        return range(int(first), stop)
    if first:  # bytes=100-
        return range(int(first), length)
    if last:  # bytes=-100, the last 100 bytes
        start = max(0, length - int(last))
        return range(start, length)
    return None


def _is_same(if_range: bytes | None, head: ResponseHead, wall: float) -> bool:
    """Return whether the client's other parts belong to this response.  Only a strong validator can show that."""
    if if_range is None:
        return True
    if if_range.startswith(b'"'):  # an entity tag
        return if_range == head.values.get(b"etag")

    modified = syntax.date(head.values.get(b"last-modified"), wall)
    date = syntax.date(head.values.get(b"date"), wall)
    if modified is None or date is None:
        return False
    # A date is strong only if the resource cannot have changed again within its second (RFC 9110 §8.8.2.2).
    is_strong = modified < date
    return is_strong and modified == syntax.date(if_range, wall)


def partial(head: ResponseHead, part: range, length: int) -> ResponseHead:
    """Return the head for a part of a response of `length` bytes: 206, or 416 if the part is empty."""
    if not part:  # it has none of the response's directives, or another cache might store it
        fields = tuple((name, value) for name, value in head.fields if name.lower() in (b"date", b"cache-status"))
        status = 416
        reason = b"Range Not Satisfiable"
        content_range = b"bytes */%d" % length
    else:
        fields = without(head.fields, {b"content-length", b"content-range"})
        status = 206
        reason = b"Partial Content"
        content_range = b"bytes %d-%d/%d" % (part.start, part.stop - 1, length)
    fields += ((b"Content-Range", content_range), (b"Content-Length", b"%d" % len(part)))
    return head_with(status, reason, fields, len(part))


def as_whole(head: ResponseHead) -> ResponseHead:
    """Return a 206 that holds all bytes as a 200, and any other head as it is.  Video players ask for `bytes=0-`."""
    if head.status != 206:
        return head
    length = head.length or 0
    all_bytes = b"bytes 0-%d/%d" % (length - 1, length)
    if head.values.get(b"content-range") == all_bytes:
        return head_with(200, b"OK", without(head.fields, {b"content-range"}), length)
    return head
