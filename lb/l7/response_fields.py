"""The header fields that a client gets with a response: the backend's, the balancer's own, and the edits of the settings."""

from ..sticky import CookieSessions
from ..wire.heads import Fields, ResponseHead
from .edits import edited, without_edited
from .forward import Forward
from .own_responses import date_field
from .request import Request


def for_client(request: Request, head: ResponseHead, forward: Forward | None) -> Fields:
    """Return the fields that the client gets with `head`.  With `forward`, they may have a sticky cookie."""
    listener = request.frontend.settings
    route_settings = request.route_settings
    if b"x-request-id" in head.values:  # the backend's id stays in place of ours
        fields = head.fields + request.added_response_fields
    else:
        fields = (*head.fields, (b"X-Request-Id", request.id), *request.added_response_fields)
    if b"date" not in head.values:  # RFC 9110 §6.6.1
        fields += (date_field(request.frontend.shared.wall_ms() // 1000),)
    if listener.response_headers or route_settings.response_headers:
        fields = edited(fields, listener.response_headers, route_settings.response_headers, request.variables)

    # With sticky sessions, a cookie tells the client's next request which backend to go to.
    if forward is None:
        return fields
    sessions = forward.pool.sessions
    if type(sessions) is CookieSessions and forward.tried:
        if b"set-cookie" in head.values:
            sessions.look_for_clash(head.fields)  # warns if the backend sets a cookie of the same name
        session_id = request.value_of(sessions.source)  # the cookie that the client has sent, if any
        last_backend = forward.tried[-1]
        session_backend = forward.pool.sticky_backend(session_id, last_backend, request.frontend.now())
        fields += sessions.fields(session_backend, session_id, request.caller.secure)
    return fields


def allowed(request: Request, fields: Fields) -> Fields:
    """Return the `fields` of an interim response or of trailers, without those that the settings remove or replace."""
    return without_edited(fields, request.frontend.settings.response_headers, request.route_settings.response_headers)
