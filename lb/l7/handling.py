"""What the settings of a listener and its routes do to one exchange: choose the route, refuse, and edit header fields."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING
from urllib.parse import quote

from ..config.listeners import Route
from ..sticky import CookieSessions
from ..wire.heads import Fields, ResponseHead, without
from . import prefixes, routes
from .edits import edited, without_edited, without_names
from .interfaces import Failure
from .own_responses import date_field

if TYPE_CHECKING:
    from .base_exchange import BaseExchange
    from .forward import Forward

NOT_ALLOWED = Failure(403, "this address is not allowed")
HOP_DIGITS_MAX = 9
"""A longer number in Max-Forwards is passed on unchanged."""


# Routes


def follow_route(exchange: BaseExchange) -> Failure | None:
    """Follow the first route that matches the request, if there is one.  Returns why it is refused, or None."""
    head = exchange.head
    listener = exchange.frontend.settings
    candidates = routes.candidates(listener, head)  # of many routes, an index rules most out at once
    route = routes.match(candidates, head, exchange.value_of)
    exchange.handling = route or listener

    # A backend may read /public/..%2Fadmin or /Admin as /admin.  Such a path must not get round the route for /admin.
    if exchange.handling.pool is not None:
        if routes.is_ambiguous(listener.routes, head, exchange.value_of, route):
            return Failure(400, "the route depends on how dots or escaped slashes in the path are read")
        closed = routes.closed_reading(listener, head, exchange.value_of, route, exchange.client)
        if closed is not None:
            return Failure(403, f"some backends read this path as {quote(closed)}, which is closed")
    return None if route is None else _apply_route(exchange, route)


def _apply_route(exchange: BaseExchange, route: Route) -> Failure | None:
    """Apply the addresses, body limit, timeouts and path prefixes of `route`.  Returns why it refuses, or None."""
    if not route.admits(exchange.client.decode()):
        return NOT_ALLOWED
    exchange.body_bytes_left = route.max_body or exchange.body_bytes_left
    exchange.frontend = exchange.frontend.with_timeouts(route.timeouts)
    if route.strip_prefix or route.add_prefix:
        return _change_prefix(exchange, route)
    return None


def _change_prefix(exchange: BaseExchange, route: Route) -> Failure | None:
    """Change the path that a backend of `route` gets.  Returns why the request is refused, or None."""
    head = exchange.original_head
    if prefixes.climbs(head.target):
        return Failure(400, "a path with .. is not allowed here")

    target, stripped = prefixes.changed_target(route, head.target)
    exchange.head = replace(head, target=target)
    if stripped:  # the backend needs the prefix for its links; a trusted proxy may have stripped one of its own before
        prefix = (exchange.caller.value_of(head, b"x-forwarded-prefix") or b"") + stripped
        exchange.fields = (*without(exchange.fields, {b"x-forwarded-prefix"}), (b"X-Forwarded-Prefix", prefix))
    return None


def will_use_http2(exchange: BaseExchange) -> bool:
    """Return whether the route of a request that has not started leads to a pool with `http2`."""
    listener = exchange.frontend.settings
    handling = routes.match(routes.candidates(listener, exchange.head), exchange.head, exchange.value_of) or listener
    if handling.pool is None:
        return False
    _, settings = exchange.frontend.pools[exchange.chosen_pool(handling)]
    return settings.http2


# The request


def body_too_large(exchange: BaseExchange) -> Failure:
    limit = exchange.handling.max_body or exchange.frontend.settings.max_body
    return Failure(413, f"the body is longer than {limit} bytes")


def lower_max_forwards(exchange: BaseExchange) -> bool:
    """Lower Max-Forwards of a TRACE or OPTIONS request, and return whether it may go on.  RFC 9110 §7.6.2."""
    digits = exchange.head.values.get(b"max-forwards", b"")
    if not digits.isdigit() or len(digits) > HOP_DIGITS_MAX:
        return True

    hops = int(digits)
    lowered = (b"Max-Forwards", b"%d" % (hops - 1))
    exchange.fields = (*without(exchange.fields, {b"max-forwards"}), lowered)
    return hops > 0


def edit_request(exchange: BaseExchange) -> None:
    """Give the request the fields and the host that its backend is to get."""
    listener = exchange.frontend.settings
    handling = exchange.handling
    if listener.request_headers or handling.request_headers:
        variables = partial(_variables, exchange)
        exchange.fields = edited(exchange.fields, listener.request_headers, handling.request_headers, variables)
    host = handling.backend_host or listener.backend_host
    if host or not exchange.original_head.authority:  # the authority is the Host field, which HTTP/1.0 may leave out
        exchange.head = replace(exchange.head, authority=host or exchange.caller.own_authority)


def allowed_request_trailers(exchange: BaseExchange, trailers: Fields) -> Fields:
    """Return the trailers that no edit and no route names.  Some backends take trailers for header fields."""
    listener = exchange.frontend.settings
    trailers = without_edited(trailers, listener.request_headers, exchange.handling.request_headers)
    names_in_routes = [name for route in listener.routes for name, _ in route.header]
    return without_names(trailers, names_in_routes)


def _variables(exchange: BaseExchange) -> dict[bytes, bytes]:
    """Return the values of the variables, such as {client}, that the settings may use in edits of header fields."""
    request = exchange.original_head
    caller = exchange.caller
    _, (_, listener_port) = caller.endpoints
    return {
        b"client": exchange.client,
        b"scheme": b"https" if caller.secure else b"http",
        b"host": routes.host_of(request),
        b"port": b"%d" % listener_port,
        b"method": request.method,
        b"target": request.target,
        b"request_id": exchange.request_id,
    }


# The response


def response_fields(exchange: BaseExchange, head: ResponseHead, forward: Forward | None) -> Fields:
    """Return the fields that the client gets with a response.  With `forward`, they may have a sticky cookie."""
    listener = exchange.frontend.settings
    handling = exchange.handling
    if b"x-request-id" in head.values:  # the backend's id stays in place of ours
        fields = head.fields + exchange.added_response_fields
    else:
        fields = (*head.fields, (b"X-Request-Id", exchange.request_id), *exchange.added_response_fields)
    if b"date" not in head.values:  # RFC 9110 §6.6.1
        fields += (date_field(exchange.frontend.shared.wall_ms() // 1000),)
    if listener.response_headers or handling.response_headers:
        fields = edited(fields, listener.response_headers, handling.response_headers, partial(_variables, exchange))

    # With sticky sessions, a cookie tells the client's next request which backend to go to.
    if forward is None:
        return fields
    sessions = forward.pool.sessions
    if type(sessions) is CookieSessions and forward.tried:
        if b"set-cookie" in head.values:
            sessions.look_for_clash(head.fields)  # warns if the backend sets a cookie of the same name
        session_id = exchange.value_of(sessions.source)  # the cookie that the client has sent, if any
        last_backend = forward.tried[-1]
        session_backend = forward.pool.sticky_backend(session_id, last_backend, exchange.frontend.now())
        fields += sessions.fields(session_backend, session_id, exchange.caller.secure)
    return fields


def unedited_response_fields(exchange: BaseExchange, fields: Fields) -> Fields:
    """Return `fields` without those that the settings remove from a response, or replace in it."""
    return without_edited(fields, exchange.frontend.settings.response_headers, exchange.handling.response_headers)
