"""Validation in both directions: the cache asks a backend whether its copy is still good, and a client asks the cache.

    client ── If-None-Match: "a" ──▶ cache ── If-None-Match: "b" ──▶ backend
           ◀─ 200, with the body ───       ◀─ 304 Not Modified ────

Sources: RFC 9111 §3.1 (stored fields), §3.2 (updating them), §4.3 (validation); RFC 9110 §13 (conditional requests).
"""

from ..wire.heads import Field, Fields, ResponseHead, without
from . import syntax
from .syntax import opaque
from .variants import names_in

CONDITIONS = frozenset((b"if-none-match", b"if-modified-since"))
NOT_STORED = frozenset(
    (b"proxy-authenticate", b"proxy-authentication-info", b"proxy-authorization", b"x-request-id", b"age", b"trailer")
)
"""Fields that belong to one exchange, and not to the response."""
NOT_UPDATED = frozenset((b"content-length", b"content-encoding", b"content-range", b"content-md5", b"etag"))
"""Fields that describe the stored bytes, so a response without a body cannot change them."""
VITAL = NOT_UPDATED | {b"cache-control", b"cdn-cache-control", b"date", b"expires", b"vary"}
"""Fields without which a stored response would be misread."""
NOT_IN_304 = frozenset((b"content-length", b"content-type", b"content-encoding", b"content-language"))


def head_with(status: int, reason: bytes, fields: Fields, length: int | None) -> ResponseHead:
    """Return the head of a response with these fields."""
    values: dict[bytes, bytes] = {}
    for name, value in fields:
        name = name.lower()
        if name in values:
            values[name] += b", " + value
        else:
            values[name] = value
    return ResponseHead(status, reason, fields, values, length, chunked=length is None)


def with_fields(head: ResponseHead, *added: Field) -> ResponseHead:
    """Return a copy of `head` with fields that only its client reads, so they are left out of `values`."""
    return ResponseHead(head.status, head.reason, head.fields + added, head.values, head.length, head.chunked)


def conditions_for(stored: ResponseHead) -> Fields:
    """Return the fields that ask a backend whether a stored response is still good (§4.3.1)."""
    conditions = []
    if b"etag" in stored.values:
        conditions.append((b"If-None-Match", stored.values[b"etag"]))
    if b"last-modified" in stored.values:
        conditions.append((b"If-Modified-Since", stored.values[b"last-modified"]))
    return tuple(conditions)


def confirms(new: ResponseHead, stored: ResponseHead) -> bool:
    """Return whether a 304, or a response to HEAD, proves that the stored body is still good.

    The RFC lets an equal length suffice for HEAD.  But "12 euros" is as long as "10 euros", so a validator is needed.
    """
    validator = b"etag" if b"etag" in stored.values else b"last-modified"
    return agrees(new, stored) and (new.status == 304 or validator in new.values)


def agrees(new: ResponseHead, stored: ResponseHead) -> bool:
    """Return whether nothing in a 304, or in a response to HEAD, contradicts the stored response (§4.3.4, §4.3.5)."""
    if new.status not in (304, stored.status):
        return False
    new_tag = new.values.get(b"etag")
    stored_tag = stored.values.get(b"etag", b"")
    if new_tag is not None and opaque(new_tag) != opaque(stored_tag):
        return False

    if new.status != 304:
        compared = [b"etag", b"last-modified", b"content-length"]
    elif new_tag is None:
        compared = [b"last-modified"]
    else:
        return True  # the entity tag alone decides
    return all(new.values[name] == stored.values.get(name) for name in compared if name in new.values)


def updated(stored: ResponseHead, new: ResponseHead) -> ResponseHead:
    """Return the stored head with the fields of a response that has confirmed it (§3.2).

    Vary can only grow.  A backend may make a 304 without running the code that reads the cookie, and so leave Cookie out.
    The stored body still belongs to that cookie.
    """
    outdated = (new.values.keys() - NOT_UPDATED) | {b"date", b"cache-status"}
    fields = without(stored.fields, outdated) + without(new.fields, NOT_UPDATED)
    if b"vary" in new.values:
        vary = new.values[b"vary"]
        stored_names = names_in(stored.values.get(b"vary", b""))
        left_out = sorted(stored_names - names_in(vary))
        whole_vary = b", ".join([vary, *left_out])
        fields = (*without(fields, {b"vary"}), (b"Vary", whole_vary))
    return head_with(stored.status, stored.reason, fields, stored.length)


def is_not_modified(request: dict[bytes, bytes], head: ResponseHead, wall: float) -> bool:
    """Return whether the conditions of a request show that its client has this response already (§4.3.2)."""
    if not 200 <= head.status < 300:
        return False

    # If the request has entity tags, its date does not count.
    tags = request.get(b"if-none-match")
    if tags == b"*":
        return True
    if tags is not None:
        own_tag = head.values.get(b"etag")
        return own_tag is not None and opaque(own_tag) in map(opaque, syntax.members(tags))

    since = syntax.date(request.get(b"if-modified-since"), wall)
    if since is None:
        return False
    modified = syntax.date(head.values.get(b"last-modified") or head.values.get(b"date"), wall)
    return modified is not None and modified <= since


def not_modified(head: ResponseHead) -> ResponseHead:
    """Return the 304 for a response (RFC 9110 §15.4.5)."""
    return ResponseHead(304, b"Not Modified", without(head.fields, NOT_IN_304), head.values)
