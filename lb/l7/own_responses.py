"""The responses that the balancer gives itself: errors, redirects and fixed responses.

An error names no backend, and repeats nothing that the client has sent.
"""

from collections.abc import Iterable
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from typing import TYPE_CHECKING, NamedTuple

from ..config.pools import FixedResponse
from ..frontend import Frontend
from ..wire.heads import Field, ResponseHead, without
from .interfaces import Failure
from .request import Request
from .routes import host_of

if TYPE_CHECKING:
    from .forward import Forward

REASONS = {status.value: status.phrase for status in HTTPStatus}


class OwnResponse(NamedTuple):
    head: ResponseHead
    body: bytes
    error: str = ""  # for the access log


@lru_cache(1)
def date_field(seconds: int) -> Field:
    """Return the Date field for a time in seconds since 1970."""
    return b"Date", formatdate(seconds, usegmt=True).encode()


def whole(frontend: Frontend, status: int, fields: Iterable[Field], body: bytes, error: str = "") -> OwnResponse:
    """Return a response with the given fields, and with its length and the date."""
    date = date_field(frontend.shared.wall_ms() // 1000)
    fields = (*without(tuple(fields), {b"content-length", b"date"}), date)
    if status in (204, 304):  # No Content and Not Modified have no body
        body = b""
    else:
        fields += ((b"Content-Length", b"%d" % len(body)),)
    values = {name.lower(): value for name, value in fields}
    reason = REASONS.get(status, "").encode()
    return OwnResponse(ResponseHead(status, reason, fields, values, len(body)), body, error)


def error(request: Request, failure: Failure, forward: Forward | None) -> OwnResponse:
    """Return the response for `failure`.  The pool of `forward` may have a page for 503, when no backend is available."""
    fallback = None
    if forward is not None and failure.status == 503:
        fallback = forward.settings.fallback_answer
    return _error_page(request.frontend, failure, fallback)._replace(error=failure.reason)


def _error_page(frontend: Frontend, failure: Failure, fallback: FixedResponse | None = None) -> OwnResponse:
    """Return the `fallback`, or else the listener's error page for `failure`, or else a line of text."""
    status = failure.status
    page = fallback or frontend.config.error_pages.get(status)
    if page is None:
        page = FixedResponse(status=status, body=f"{status} {REASONS[status]}: {failure.reason}\n".encode())
    fields = [(b"Content-Type", page.content_type), (b"Cache-Control", b"no-store")]
    if page.status == 503:
        fields.append((b"Retry-After", b"1"))
    return whole(frontend, page.status, fields, page.body)


def in_place_of_a_backend(request: Request) -> OwnResponse:
    """Return the response to a request that is not to be forwarded."""
    frontend = request.frontend
    route_settings = request.route_settings
    head = request.head
    if route_settings.redirect is not None:
        # A browser would take a Location that begins with two slashes for another site.
        target = b"/" + head.target.lstrip(b"/\\")
        location = route_settings.redirect.replace(b"{host}", host_of(head)).replace(b"{target}", target)
        return whole(frontend, route_settings.redirect_status, [(b"Location", location)], b"")
    if (fixed := route_settings.answer) is not None:
        return whole(frontend, fixed.status, [(b"Content-Type", fixed.content_type)], fixed.body)
    if route_settings.pool is None:
        return _error_page(frontend, Failure(404, "no route matches this request"))
    if head.method == b"OPTIONS":  # Max-Forwards has run out, so the request is meant for the balancer
        return whole(frontend, 200, [], b"")
    return _error_page(frontend, Failure(501, "the balancer does not answer TRACE itself"))
