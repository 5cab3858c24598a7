"""The responses that the balancer gives itself: errors, redirects and fixed responses.

An error names no backend, and repeats nothing that the client has sent.
"""

from __future__ import annotations

from collections.abc import Iterable
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from typing import TYPE_CHECKING

from ..config.pools import FixedResponse
from ..frontend import Frontend
from ..wire.heads import Field, ResponseHead, without
from .interfaces import Failure
from .routes import host_of

if TYPE_CHECKING:
    from .exchange import Exchange

Response = tuple[ResponseHead, bytes]
REASONS = {status.value: status.phrase for status in HTTPStatus}


@lru_cache(1)
def date_field(seconds: int) -> Field:
    """Return the Date field for a time in seconds since 1970."""
    return b"Date", formatdate(seconds, usegmt=True).encode()


def whole(frontend: Frontend, status: int, fields: Iterable[Field], body: bytes) -> Response:
    """Return a response with the given fields, and with its length and the date."""
    date = date_field(frontend.shared.wall_ms() // 1000)
    fields = (*without(tuple(fields), {b"content-length", b"date"}), date)
    if status in (204, 304):  # No Content and Not Modified have no body
        body = b""
    else:
        fields += ((b"Content-Length", b"%d" % len(body)),)
    values = {name.lower(): value for name, value in fields}
    reason = REASONS.get(status, "").encode()
    return ResponseHead(status, reason, fields, values, len(body)), body


def error(frontend: Frontend, failure: Failure, fallback: FixedResponse | None = None) -> Response:
    """Return the response for `failure`: the `fallback`, the listener's error page, or a line of text."""
    status = failure.status
    page = fallback or frontend.config.error_pages.get(status)
    if page is None:
        page = FixedResponse(status=status, body=f"{status} {REASONS[status]}: {failure.reason}\n".encode())
    fields = [(b"Content-Type", page.content_type), (b"Cache-Control", b"no-store")]
    if page.status == 503:
        fields.append((b"Retry-After", b"1"))
    return whole(frontend, page.status, fields, page.body)


def in_place_of_a_backend(exchange: Exchange) -> Response:
    """Return the response to a request that is not to be forwarded."""
    frontend = exchange.frontend
    handling = exchange.handling
    head = exchange.head
    if handling.redirect is not None:
        # A browser would take a Location that begins with two slashes for another site.
        target = b"/" + head.target.lstrip(b"/\\")
        location = handling.redirect.replace(b"{host}", host_of(head)).replace(b"{target}", target)
        return whole(frontend, handling.redirect_status, [(b"Location", location)], b"")
    if (fixed := handling.answer) is not None:
        return whole(frontend, fixed.status, [(b"Content-Type", fixed.content_type)], fixed.body)
    if handling.pool is None:
        return error(frontend, Failure(404, "no route matches this request"))
    if head.method == b"OPTIONS":  # Max-Forwards has run out, so the request is meant for the balancer
        return whole(frontend, 200, [], b"")
    return error(frontend, Failure(501, "the balancer does not answer TRACE itself"))
