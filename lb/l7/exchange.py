"""Balancing at layer 7: one HTTP request and its response, from the request's head to the line in the access log.

    log ─▶ allow, deny ─▶ limits ─▶ route ─▶ idempotency ─▶ split ─▶ cache ─▶ sticky or choose ─▶ retry ─▶ backend
           └── here ────────────────────┘    idempotency.py   here     cache/   pool.py            forward.py

A request goes through `start`, `admitted` and `_send_upstream`, and its response comes back through `response_head`.

A *route* picks a pool of backends by the request's host, path or fields, and a *split* sends a share of the users to
another pool.  The last step, a Forward, sends the request to a backend of that pool.

The order is fixed.  Everything is logged, so the log is outermost.  A limit must be cheap, so it comes before all other work.
A stored response must not depend on which pool a repetition would reach, so idempotency comes before the split.

The client's side is *downstream*, and the backend's side is *upstream*.  The client's connection calls the methods
`request_*`, and the upstream step calls `response_*`: in names, an `answer` is a response.  A *head* is a message without its
body.  It comes with its `body` if all of that has arrived.  If `body` is None, the data and the end follow in further calls.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from urllib.parse import quote

from ..cache.entrance import use_cache
from ..config.listeners import Handling, Route
from ..config.pools import Timeouts
from ..config.values import KeySource
from ..frontend import Frontend
from ..legs.leg import Leg
from ..sticky import CookieSessions
from ..wire.heads import Body, Fields, RequestHead, ResponseHead, without
from . import limits, own_responses, prefixes, routes
from .edits import edited, without_edited, without_names
from .forward import Forward
from .forwarding_fields import Caller
from .idempotency import IdempotentRequest
from .interfaces import ClientSide, Downstream, Failure, Upstream

CLIENT_LEFT = 499
"""The status in the log if the client has left before its response began, as nginx writes it."""
NOT_ALLOWED = Failure(403, "this address is not allowed")
HOP_DIGITS_MAX = 9
"""A longer number in Max-Forwards is passed on unchanged."""


class Exchange:
    """The first step of a request.  The constructor's `downstream` is the client's connection, which gets the response.

    frontend   the listener: its `settings`, its pools, and in `shared` the log and the counters of the whole balancer
    handling   the settings for this request: those of its route, or the listener's if no route matches
    caller     the peer of the client's connection, which may be another proxy
    client     the client's address, as reported by trusted proxies if there are any
    asked      the head as the client has sent it; `head` is the one that the backend gets
    fields     the header fields that the backend gets
    waiting    a task, while the request waits for a rate limit
    """

    __slots__ = (
        "_began",
        "_body_bytes_left",
        "_downstream",
        "_forward",
        "_request_id",
        "_sent_bytes",
        "_status",
        "_tunnel_leg",
        "_upstream",
        "added_response_fields",
        "block",
        "body",
        "caller",
        "client",
        "fields",
        "frontend",
        "handling",
        "head",
        "original_head",
        "rate_limit_task",
    )  # fmt: skip

    def __init__(
        self,
        downstream: ClientSide,
        frontend: Frontend,
        caller: Caller,
        head: RequestHead,
        body: Body | None,
        request_id: bytes = b"",
    ) -> None:
        self._downstream = downstream
        self.frontend = frontend
        self.caller = caller
        self.original_head = head
        self.head = head
        self.body = body
        self._body_bytes_left = frontend.settings.max_body  # None if the request's body has no limit
        self._began = frontend.now()
        self.handling: Handling = frontend.settings
        self.rate_limit_task: asyncio.Task[None] | None = None
        self._upstream: Upstream | None = None  # the next step: a Forward, the cache, or an idempotency key
        self._forward: Forward | None = None  # the last step, once a backend is needed
        self._tunnel_leg: Leg | None = None  # the backend's connection, after an upgrade such as to WebSocket
        self._status = 0  # until the response begins
        self._sent_bytes = 0  # of the response's body
        self.added_response_fields: Fields = ()  # what steps add to the response, such as the fields of a rate limit
        self.block = b""  # stays empty here; fast/exchange.py keeps `fields` in it as encoded lines
        self._identify(request_id)

    def _identify(self, request_id: bytes) -> None:
        """Find the client's address and the request's id, and add both to the fields that the backend gets."""
        head = self.head
        id_from_client = head.values.get(b"x-request-id")
        self._request_id = id_from_client or request_id or next(self.frontend.shared.request_ids)
        self.client, self.fields = self.caller.forwarding(head, self.frontend)  # with X-Forwarded-For
        if id_from_client is None:
            self.fields += ((b"X-Request-Id", self._request_id),)

    # The request's head

    def start(self) -> None:
        """Check the client's address and the rate limits, and go on in `admitted`.  The exchange may end in this call."""
        frontend = self.frontend
        if not frontend.restricts:  # the listener has no `allow`, no `deny` and no rate limit
            self.admitted()
        elif not frontend.settings.admits(self.client.decode()):
            self.response_abort(NOT_ALLOWED)
        elif frontend.config.rules is None:  # it has no rate limit
            self.admitted()
        else:
            limits.check(self, frontend.config.rules)  # calls `admitted`, now or later, unless it refuses the request

    def admitted(self) -> None:
        """Go on with a request that the rate limits have let pass: refuse it, answer it here, or send it upstream."""
        head = self.head
        failure = self._find_route() if self.frontend.settings.routes else None
        if failure is not None:
            self.response_abort(failure)
            return

        if self._body_bytes_left is not None:
            body_bytes = head.length or len(self.body or b"")
            if body_bytes > self._body_bytes_left:
                self.response_abort(self._body_too_large())
                return

        goes_to_backend = self.handling.pool is not None  # or else the settings have a redirect or a fixed response
        if goes_to_backend and head.method in (b"TRACE", b"OPTIONS"):  # these may limit their number of hops
            goes_to_backend = self._lower_max_forwards()
        if goes_to_backend:
            self._edit_request()
            self._send_upstream()
        else:
            response_head, response_body = own_responses.in_place_of_a_backend(self)
            self.respond(response_head, response_body)

    def _send_upstream(self) -> None:
        """Hand the request to its next step, which usually is a Forward."""
        # A request with an Idempotency-Key is executed once, and its repetitions get the stored response.
        idempotency = self.handling.idempotency or self.frontend.settings.idempotency
        if idempotency is not None and IdempotentRequest.applies(self.original_head, idempotency):
            step = IdempotentRequest(self, idempotency, self.original_head.authority)
            self._upstream = step
            step.start()
        elif self.frontend.caches is not None:
            use_cache(self, self.frontend.caches)
        else:
            forward = self.new_forward(
                downstream=self
            )  # no step is in between, so the response comes straight back here
            self._upstream = forward
            now = (
                self._began if self.rate_limit_task is None else self.frontend.now()
            )  # only a rate limit can have taken time
            forward.choose_backend(now)  # chooses a backend, and sends the request

    def new_forward(self, downstream: Downstream) -> Forward:
        """Return a new Forward, which sends the request to its pool, and hands the response to the step `downstream`."""
        pool = self.chosen_pool()
        forward_type = self.frontend.forward_types.get(pool, Forward)  # a pool that speaks HTTP/2 has a subclass
        self._forward = forward_type(self, downstream, pool, self._began)
        return self._forward

    # The details of `admitted`, which may be skipped: routes, limits on body and hops, and edits of fields

    def _find_route(self) -> Failure | None:
        """Follow the first route that matches the request, if there is one.  Returns why it is refused, or None."""
        head = self.head
        listener = self.frontend.settings
        candidates = routes.candidates(listener, head)  # of many routes, an index rules most out at once
        route = routes.match(candidates, head, self.value_of)
        self.handling = route or listener

        # A backend may read /public/..%2Fadmin or /Admin as /admin.  Such a path must not get round the route for /admin.
        if self.handling.pool is not None:
            if routes.is_ambiguous(listener.routes, head, self.value_of, route):
                return Failure(400, "the route depends on how dots or escaped slashes in the path are read")
            closed = routes.closed_reading(listener, head, self.value_of, route, self.client)
            if closed is not None:
                return Failure(403, f"some backends read this path as {quote(closed)}, which is closed")
        return None if route is None else self._apply_route(route)

    def _apply_route(self, route: Route) -> Failure | None:
        """Apply the addresses, body limit, timeouts and path prefixes of `route`.  Returns why it refuses, or None."""
        if not route.admits(self.client.decode()):
            return NOT_ALLOWED
        self._body_bytes_left = route.max_body or self._body_bytes_left
        self.frontend = self.frontend.with_timeouts(route.timeouts)
        if route.strip_prefix or route.add_prefix:
            return prefixes.change(self, route)
        return None

    def _body_too_large(self) -> Failure:
        limit = self.handling.max_body or self.frontend.settings.max_body
        return Failure(413, f"the body is longer than {limit} bytes")

    def _lower_max_forwards(self) -> bool:
        """Lower Max-Forwards of a TRACE or OPTIONS request, and return whether it may go on.  RFC 9110 §7.6.2."""
        digits = self.head.values.get(b"max-forwards", b"")
        if not digits.isdigit() or len(digits) > HOP_DIGITS_MAX:
            return True

        hops = int(digits)
        lowered = (b"Max-Forwards", b"%d" % (hops - 1))
        self.fields = (*without(self.fields, {b"max-forwards"}), lowered)
        return hops > 0

    def _edit_request(self) -> None:
        """Give the request the fields and the host that its backend is to get."""
        listener = self.frontend.settings
        handling = self.handling
        if listener.request_headers or handling.request_headers:
            self.fields = edited(self.fields, listener.request_headers, handling.request_headers, self._variables)
        host = handling.backend_host or listener.backend_host
        if host or not self.original_head.authority:  # the authority is the Host field, which HTTP/1.0 may leave out
            self.head = replace(self.head, authority=host or self.caller.own_authority)

    def _variables(self) -> dict[bytes, bytes]:
        """Return the values of the variables, such as {client}, that the settings may use in edits of header fields."""
        request = self.original_head
        caller = self.caller
        _, (_, listener_port) = caller.endpoints
        return {
            b"client": self.client,
            b"scheme": b"https" if caller.secure else b"http",
            b"host": routes.host_of(request),
            b"port": b"%d" % listener_port,
            b"method": request.method,
            b"target": request.target,
            b"request_id": self._request_id,
        }

    # Calls from the later steps

    def value_of(self, source: KeySource) -> bytes | None:
        """Return the part of the request by which a route, a hash or a session chooses, or None if it has no such part.

        `source` names the part: a header field, a cookie, a query parameter, the path, or as "source" the client's address.
        """
        if source.kind == "header":
            return self.caller.value_of(self.head, source.name)
        return self.client if source.kind == "source" else routes.value_in(self.head, source)

    def set_upstream(self, step: Upstream) -> None:
        """Make `step` the next step, which gets the rest of the request."""
        self._upstream = step

    def chosen_pool(self, handling: Handling | None = None) -> str:
        """Return the name of the request's pool, which a split may choose.  By default, its own route counts."""
        handling = handling or self.handling
        pool = handling.pool
        split = handling.split
        assert pool is not None
        if split is not None:
            user = self.value_of(split.by) or self.client
            if routes.is_in_share(split, user):
                return split.pool
        return pool

    def client_is_reading(self) -> bool:
        """Return whether the client has taken some of the response since the last call."""
        return self._downstream.is_delivering()

    # Calls from the client's connection

    def will_use_http2(self) -> bool:
        """Return whether the route of a request that has not started leads to a pool with `http2`."""
        listener = self.frontend.settings
        handling = routes.match(routes.candidates(listener, self.head), self.head, self.value_of) or listener
        if handling.pool is None:
            return False
        _, settings = self.frontend.pools[self.chosen_pool(handling)]
        return settings.http2

    def request_data(self, data: bytes) -> None:
        """Pass a piece of the request's body on, unless the body has become too long."""
        if self._upstream is None:
            return
        if self._body_bytes_left is not None:
            self._body_bytes_left -= len(data)
            if self._body_bytes_left < 0:
                # The backend never gets the end of the body, so it cannot take the part for the whole.
                self.refuse(self._body_too_large())
                return
        self._upstream.request_data(data)

    def request_end(self, trailers: Fields) -> None:
        """Pass the end of the request's body on.  `trailers` are the header fields that follow the body."""
        if trailers:  # some backends take trailers for header fields, so they must not get round an edit or a route
            listener = self.frontend.settings
            trailers = without_edited(trailers, listener.request_headers, self.handling.request_headers)
            names_in_routes = [name for route in listener.routes for name, _ in route.header]
            trailers = without_names(trailers, names_in_routes)
        if self._upstream is not None:
            trailers = self.caller.without_forged(trailers)  # without a forged X-Forwarded-For and its like
            self._upstream.request_end(trailers)

    def request_abort(self) -> None:
        """Give the request up and log it, since the client's connection has ended."""
        self._stop_steps()
        if self._tunnel_leg is None:
            self._finish("the client has left")
        else:  # this is the usual end of a tunnel
            self._sent_bytes = self._tunnel_leg.relayed
            self._finish("")

    def refuse(self, failure: Failure) -> None:
        """End the exchange for a fault of the client."""
        self._stop_steps()
        self.response_abort(failure)

    def _stop_steps(self) -> None:
        if self.rate_limit_task is not None:
            self.rate_limit_task.cancel()
        if self._upstream is not None:
            self._upstream.request_abort()

    def pause_response(self) -> None:
        """Stop reading the response, since the client does not keep up (backpressure)."""
        if self._upstream is not None:
            self._upstream.pause_response()

    def resume_response(self) -> None:
        if self._upstream is not None:
            self._upstream.resume_response()

    # The response

    def respond(self, head: ResponseHead, body: bytes, error: str = "") -> None:
        """Send a complete response that does not come directly from a backend.  `error` is the error for the log."""
        if self.head.method == b"HEAD":
            body = b""
        self._status = head.status
        self._sent_bytes = len(body)
        self._finish(error)
        self._downstream.send_head(head, self._response_fields(head), body)

    def response_interim(self, head: ResponseHead) -> None:
        """Send a response such as 100 Continue, which the final one follows."""
        self._downstream.send_interim(replace(head, fields=self._without_edited(head.fields)))

    def response_upgrade(self, head: ResponseHead, upstream: Leg, timeouts: Timeouts) -> None:
        """Send 101 Switching Protocols.  From then on, bytes are only copied between the client and `upstream`."""
        self._status = head.status
        self._tunnel_leg = upstream
        self._downstream.send_upgrade(head, self._response_fields(head), upstream, timeouts)

    def response_head(self, head: ResponseHead, body: Body | None) -> None:
        """Send the response's head to the client.  If the whole body is there too, the exchange ends."""
        self._status = head.status
        fields = self._response_fields(head)
        if body is not None:
            self._sent_bytes = len(body)
            self._finish("")
        self._downstream.send_head(head, fields, body)

    def response_data(self, data: bytes) -> None:
        self._sent_bytes += len(data)
        self._downstream.send_data(data)

    def response_end(self, trailers: Fields) -> None:
        self._finish("")
        if trailers:
            trailers = self._without_edited(trailers)
        self._downstream.send_end(trailers)

    def response_abort(self, failure: Failure) -> None:
        """Send an error response, or break the response off if it has begun."""
        response_has_begun = self._status != 0
        if response_has_begun:
            self._finish(failure.reason)
            self._downstream.send_abort()
            return

        fallback = None  # the pool's own page for the case that no backend is available
        if self._forward and failure.status == 503:
            fallback = self._forward.settings.fallback_answer
        head, body = own_responses.error(self.frontend, failure, fallback)
        self.respond(head, body, failure.reason)

    def pause_request(self) -> None:
        """Stop reading the request's body, since no backend can take it now (backpressure)."""
        self._downstream.pause_request()

    def resume_request(self) -> None:
        self._downstream.resume_request()

    def _without_edited(self, fields: Fields) -> Fields:
        """Return `fields` without those that the settings remove from a response, or replace in it."""
        return without_edited(fields, self.frontend.settings.response_headers, self.handling.response_headers)

    def _response_fields(self, head: ResponseHead) -> Fields:
        """Return the fields that the client gets with a response."""
        listener = self.frontend.settings
        forward = self._forward
        if b"x-request-id" in head.values:  # the backend's id stays in place of ours
            fields = head.fields + self.added_response_fields
        else:
            fields = (*head.fields, (b"X-Request-Id", self._request_id), *self.added_response_fields)
        if b"date" not in head.values:  # RFC 9110 §6.6.1
            fields += (own_responses.date_field(self.frontend.shared.wall_ms() // 1000),)
        if listener.response_headers or self.handling.response_headers:
            fields = edited(fields, listener.response_headers, self.handling.response_headers, self._variables)

        # With sticky sessions, a cookie tells the client's next request which backend to go to.
        if forward is None:
            return fields
        sessions = forward.pool.sessions
        if type(sessions) is CookieSessions and forward.tried:
            if b"set-cookie" in head.values:
                sessions.look_for_clash(head.fields)  # warns if the backend sets a cookie of the same name
            session_id = self.value_of(sessions.source)  # the cookie that the client has sent, if any
            last_backend = forward.tried[-1]
            session_backend = forward.pool.sticky_backend(session_id, last_backend, self.frontend.now())
            fields += sessions.fields(session_backend, session_id, self.caller.secure)
        return fields

    def _finish(self, error: str) -> None:
        """Count and log the exchange, and let go of the steps, which refer back to it."""
        shared = self.frontend.shared
        status = self._status or CLIENT_LEFT
        shared.statuses[status] += 1
        shared.log.add(
            (
                self.client,
                self.head.line,
                status,
                self._sent_bytes,
                self._began,
                shared.now(),
                () if self._forward is None else self._forward.tried,  # the backends that the request went to
                self._request_id,
                error,
            )
        )
        self._upstream = None
        self._forward = None

    # For fast/shortcut.py

    def adopt(self, forward: Forward, began: float) -> None:
        """Go on with a request that a fast path has begun without an Exchange.  This is called in place of `start`."""
        self._upstream = forward
        self._forward = forward
        self._began = began
