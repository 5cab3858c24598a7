"""A key's versions in the words of Riak's HTTP API: which headers are kept, and how siblings are shown.

    200    one value, with its headers
    300    several: a list of their vtags, or all of them as multipart/mixed if the client accepts that
    404    no value; if the key has a tombstone, X-Riak-Vclock is there all the same

A *vtag* is Riak's name for one sibling, and X-Riak-Vclock is the header with the key's vector clock.

Source: Riak KV 2.2, "HTTP Fetch Object" and "HTTP Store Object".
"""

import re
from collections.abc import Iterable, Sequence
from email.utils import formatdate
from hashlib import blake2b
from typing import NamedTuple

from ..errors import BadRequest
from ..versions import Headers, Sibling, Versions

KEPT = ("content-type", "content-encoding", "link")
KEPT_PREFIXES = ("x-riak-meta-", "x-riak-index-")
FORBIDDEN_IN_HEADER = re.compile(r"[\x00-\x08\x0a-\x1f\x7f\ud800-\udfff]")
"""Matches a control character other than the tab, or a surrogate, which stands for a byte that is not UTF-8."""
MICROSECONDS_PER_S = 1_000_000
TEXT = ("Content-Type", "text/plain")
DELETED = ("X-Riak-Deleted", "true")
MODIFIED_AFTER = "X-Modified-After"
"""A stored header that no client sees: the key's date before this write, if the writer's clock was behind that date.

Raising the write's own stamp instead would let one wrong clock decide the key's later conflicts too.
"""


class Answer(NamedTuple):
    """An HTTP response."""

    status: int
    headers: Headers
    body: bytes


def headers_to_keep(headers: Iterable[tuple[str, str]]) -> Headers:
    """Return the headers of a PUT that are stored with its value.  Repeated ones are joined.  Raises BadRequest."""
    joined: dict[str, tuple[str, str]] = {}  # by the name in lower case
    for name, value in headers:
        lower = name.lower()
        if lower not in KEPT and not lower.startswith(KEPT_PREFIXES):
            continue
        if lower in joined:
            _, earlier_value = joined[lower]
            value = f"{earlier_value}, {value}"
        joined[lower] = (name, value)

    _, content_type = joined.get("content-type", ("", ""))
    if not content_type:
        raise BadRequest("Missing Content-Type request header")
    kept = tuple(joined.values())
    for name, value in kept:
        if FORBIDDEN_IN_HEADER.search(value):
            raise BadRequest(f"the header {name} must be UTF-8 without control characters")
    return kept


# ETags and dates, for conditional requests


def vtag_of(*siblings: Sibling) -> str:
    """Return the name of a sibling, or of several together.  In quotes it is their ETag."""
    dots = [(sibling.actor, sibling.counter) for sibling in siblings]
    return blake2b(repr(dots).encode(), digest_size=11).hexdigest()


def matches(condition: str, versions: Versions) -> bool:
    """Return whether the value of If-Match or If-None-Match names what the key holds."""
    if not versions.exists:
        return False
    tags = {tag.strip().removeprefix("W/").strip('"') for tag in condition.split(",")}  # W/ marks a weak ETag
    return "*" in tags or vtag_of(*versions.siblings) in tags


def modified_s(siblings: Sequence[Sibling]) -> int:
    """Return the second of the newest write by the wall clock, or 0 if there is none."""
    second, _ = _date_of(siblings)
    return second


def is_modified_since(siblings: Sequence[Sibling], since_s: float) -> bool:
    """Return whether a client whose value has the date `since_s` may lack one of `siblings`."""
    second, is_inherited = _date_of(siblings)
    if is_inherited:  # an older value had the same date, and the client may have that one
        return second >= since_s
    return second > since_s


def dated_after(held: Sequence[Sibling], stamp_us: int) -> Headers:
    """Return the header that a new write needs if its stamp would move the date of the siblings `held` back."""
    if not is_modified_since(held, stamp_us // MICROSECONDS_PER_S):
        return ()
    header = (MODIFIED_AFTER, str(modified_s(held)))
    return (header,)


def _date_of(siblings: Sequence[Sibling]) -> tuple[int, bool]:
    """Return the latest second in `siblings`, and whether a write has inherited it from an older value."""
    dates = []
    for sibling in siblings:
        dates.append((sibling.stamp_us // MICROSECONDS_PER_S, False))
        for name, value in sibling.headers:
            if name == MODIFIED_AFTER:
                dates.append((int(value), True))
    return max(dates, default=(0, False))  # within one second, an inherited date wins


# Responses


def answer_for(versions: Versions, accept: str) -> Answer:
    """Return the response that shows `versions` to a client with the given Accept header, except for X-Riak-Vclock."""
    siblings = versions.siblings
    if not versions.exists:
        headers = (TEXT, DELETED) if siblings else (TEXT,)
        return Answer(404, headers, b"not found\n")
    if len(siblings) == 1:
        [sibling] = siblings
        return Answer(200, _headers_of(sibling) + _validators(siblings), sibling.value or b"")
    if "multipart/mixed" not in accept.lower():
        listed = "".join(f"{vtag_of(sibling)}\n" for sibling in siblings)
        return Answer(300, (TEXT, *_validators(siblings)), f"Siblings:\n{listed}".encode())

    # The boundary is a hash of the parts, so no value can contain it.
    parts = list(map(_part_of, siblings))
    boundary = blake2b(b"".join(parts), digest_size=14).hexdigest()
    delimiter = f"\r\n--{boundary}".encode()
    body = b"".join(delimiter + b"\r\n" + part for part in parts)
    body += delimiter + b"--\r\n"
    content_type = ("Content-Type", f"multipart/mixed; boundary={boundary}")
    return Answer(300, (content_type, *_validators(siblings)), body)


def _headers_of(sibling: Sibling) -> Headers:
    """Return a sibling's own headers.  Deletes and the writes of Redis clients have stored none."""
    stored = tuple((name, value) for name, value in sibling.headers if name != MODIFIED_AFTER)
    headers = stored or (("Content-Type", "application/octet-stream"),)
    return (*headers, DELETED) if sibling.value is None else headers


def _validators(siblings: Sequence[Sibling], quote: str = '"') -> Headers:
    """Return the two headers that a client can send back in a conditional request: the ETag and the date."""
    modified = formatdate(modified_s(siblings), usegmt=True)
    return ("Etag", quote + vtag_of(*siblings) + quote), ("Last-Modified", modified)


def _part_of(sibling: Sibling) -> bytes:
    """Return one sibling as a part of a multipart body: its headers, an empty line, and its value."""
    headers = _headers_of(sibling) + _validators([sibling], quote="")
    head = "".join(f"{name}: {value}\r\n" for name, value in headers)
    return f"{head}\r\n".encode() + (sibling.value or b"")
