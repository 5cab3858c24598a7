"""One request and its response, from the head to the line in the access log.

    log ─▶ allow, deny ─▶ limits ─▶ route ─▶ idempotency ─▶ split ─▶ cache ─▶ sticky or choose ─▶ retry ─▶ backend
           └── here ────────────────────┘    idempotency.py   here     cache/   pool.py            forward.py

The order is fixed.  Everything is logged, so the log is outermost.  A limit must be cheap, so it comes before all other work.
A stored response must not depend on which pool a repetition would reach, so idempotency comes before the split.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace

from ..cache.entrance import ask_cache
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


class Exchange:
    """The first step of a request.  Its downstream side is the client's connection, which is called `face`.

    asked     the head as the client has sent it; `head` is the one that the backend gets
    client    the client's address, as reported by trusted proxies if there are any
    fields    the header fields that the backend gets
    block     empty, unless a fast path keeps those fields as lines (fast/exchange.py)
    waiting   a task, while the request waits for a rate limit
    """

    __slots__ = (
        "_added", "_began", "_downstream", "_forward", "_id", "_next", "_room", "_sent", "_status", "_tunnel", "asked",
        "block", "body", "caller", "client", "fields", "frontend", "handling", "head", "waiting",
    )  # fmt: skip

    def __init__(
        self,
        face: ClientSide,
        frontend: Frontend,
        caller: Caller,
        head: RequestHead,
        body: Body | None,
        request_id: bytes = b"",
    ) -> None:
        self._downstream = face
        self.frontend = frontend
        self.caller = caller
        self.asked = head
        self.head = head
        self.body = body
        self._room = frontend.settings.max_body  # how many more bytes the body may have
        self._began = frontend.now()
        self.handling: Handling = frontend.settings  # the listener's settings, until a route matches
        self.waiting: asyncio.Task[None] | None = None
        self._next: Upstream | None = None  # the upstream neighbour
        self._forward: Forward | None = None
        self._tunnel: Leg | None = None  # the upstream leg, after an upgrade
        self._status = 0  # until the response begins
        self._sent = 0  # bytes of the response's body
        self._added: Fields = ()  # `added` without the id
        self._identify(request_id)

    def _identify(self, request_id: bytes) -> None:
        """Find the client's address and the request's id, and add both to the fields that the backend gets."""
        head = self.head
        own_id = self.head.values.get(b"x-request-id")
        self._id = own_id or request_id or next(self.frontend.shared.request_ids)
        self.client, self.fields = self.caller.forwarding(head, self.frontend)
        self.block = b""
        if own_id is None:
            self.fields += ((b"X-Request-Id", self._id),)

    @property
    def added(self) -> Fields:
        """The fields that the response gets.  The first one is always the id of the request."""
        return ((b"X-Request-Id", self._id), *self._added)

    @added.setter
    def added(self, fields: Fields) -> None:
        self._added = without(fields, {b"x-request-id"})

    def value_of(self, source: KeySource) -> bytes | None:
        """Return the part of the request that `source` names, or None if it has no such part."""
        if source.kind == "header":
            return self.caller.value_of(self.head, source.name)
        return self.client if source.kind == "source" else routes.value_in(self.head, source)

    def _variables(self) -> dict[bytes, bytes]:
        """Return the values of the variables that edits may use."""
        asked = self.asked
        caller = self.caller
        _, (_, own_port) = caller.endpoints
        return {
            b"client": self.client,
            b"scheme": b"https" if caller.secure else b"http",
            b"host": routes.host_of(asked),
            b"port": b"%d" % own_port,
            b"method": asked.method,
            b"target": asked.target,
            b"request_id": self._id,
        }

    # The way in

    def start(self) -> None:
        """Take the request through the steps.  Its response may be complete before this returns."""
        frontend = self.frontend
        if not frontend.restricts:
            self.admitted()
        elif not frontend.settings.admits(self.client.decode()):
            self.answer_abort(NOT_ALLOWED)
        elif frontend.config.rules is None:
            self.admitted()
        else:
            limits.check(self, frontend.config.rules)

    def admitted(self) -> None:
        """Go on with a request that the rate limits have let pass: refuse it, answer it here, or send it upstream."""
        head = self.head
        failure = self._find_route() if self.frontend.settings.routes else None
        if failure is not None:
            self.answer_abort(failure)
            return

        if self._room is not None:
            body_bytes = head.length or len(self.body or b"")
            if body_bytes > self._room:
                self.answer_abort(self._too_large())
                return

        # A head that a fast path keeps as a block has no Max-Forwards.
        goes_to_backend = self.handling.pool is not None and (head.block is not None or self._count_hop())
        if goes_to_backend:
            self._edit_request()
            self._send_upstream()
        else:
            self.answer(*own_responses.in_place_of_a_backend(self))

    def _edit_request(self) -> None:
        """Give the request the fields and the host that its backend is to get."""
        listener = self.frontend.settings
        handling = self.handling
        if listener.request_headers or handling.request_headers:
            self.fields = edited(self.fields, listener.request_headers, handling.request_headers, self._variables)
        host = handling.backend_host or listener.backend_host
        if host or not self.asked.authority:
            self.head = replace(self.head, authority=host or self.caller.own_authority)

    def _send_upstream(self) -> None:
        """Hand the request to its next step, which usually is a Forward."""
        idempotency = self.handling.idempotency or self.frontend.settings.idempotency
        if idempotency is not None and IdempotentRequest.applies(self.asked, idempotency):
            step = IdempotentRequest(self, idempotency, self.asked.authority)
            self._next = step
            step.start()
        elif self.frontend.caches is not None:
            ask_cache(self, self.frontend.caches)
        else:
            forward = self.forward(self)
            self._next = forward
            now = self._began if self.waiting is None else self.frontend.now()  # only a rate limit can have taken time
            forward.seek(now)

    def _find_route(self) -> Failure | None:
        """Follow the first route that matches the request, if there is one.  Returns why it is refused, or None."""
        head = self.head
        listener = self.frontend.settings
        route = routes.match(routes.candidates(listener, head), head, self.value_of)
        self.handling = route or listener
        if self.handling.pool is not None and routes.is_ambiguous(listener.routes, head, self.value_of, route):
            return Failure(400, "the route depends on how dots or escaped slashes in the path are read")
        return None if route is None else self._follow(route)

    def _follow(self, route: Route) -> Failure | None:
        """Apply the keys of `route` that concern the request as a whole.  Returns why it is refused, or None."""
        if not route.admits(self.client.decode()):
            return NOT_ALLOWED
        self._room = route.max_body or self._room
        self.frontend = self.frontend.with_timeouts(route.timeouts)
        if route.strip_prefix or route.add_prefix:
            return prefixes.change(self, route)
        return None

    def _too_large(self) -> Failure:
        limit = self.handling.max_body or self.frontend.settings.max_body
        return Failure(413, f"the body is longer than {limit} bytes")

    def go_on_with(self, step: Upstream) -> None:
        """Make `step` the upstream neighbour."""
        self._next = step

    def chosen_pool(self, handling: Handling | None = None) -> str:
        """Return the name of the request's pool, which a split may choose.  By default, its own route counts."""
        handling = handling or self.handling
        pool = handling.pool
        split = handling.split
        assert pool is not None
        if split is not None and routes.is_in_share(split, self.value_of(split.by) or self.client):
            return split.pool
        return pool

    def will_use_http2(self) -> bool:
        """Return whether the route of a request that has not started leads to a pool with `http2`."""
        listener = self.frontend.settings
        handling = routes.match(routes.candidates(listener, self.head), self.head, self.value_of) or listener
        if handling.pool is None:
            return False
        _, settings = self.frontend.pools[self.chosen_pool(handling)]
        return settings.http2

    def forward(self, asker: Downstream) -> Forward:
        """Return the step that gets a response from the request's pool for `asker`."""
        pool = self.chosen_pool()
        forward_type = self.frontend.forward_types.get(pool, Forward)
        self._forward = forward_type(self, asker, pool, self._began)
        return self._forward

    def _count_hop(self) -> bool:
        """Lower Max-Forwards of a TRACE or OPTIONS request, and return whether it may go on.  RFC 9110 §7.6.2."""
        if self.head.method not in (b"TRACE", b"OPTIONS"):
            return True
        digits = self.head.values.get(b"max-forwards", b"")
        if not digits.isdigit() or len(digits) > HOP_DIGITS_MAX:
            return True

        hops = int(digits)
        lowered = (b"Max-Forwards", b"%d" % (hops - 1))
        self.fields = (*without(self.fields, {b"max-forwards"}), lowered)
        return hops > 0

    def request_data(self, data: bytes) -> None:
        if self._next is None:
            return
        if self._room is not None:
            self._room -= len(data)
            if self._room < 0:  # the backend never gets the end of the body, so it cannot take the part for the whole
                self.refuse(self._too_large())
                return
        self._next.request_data(data)

    def request_end(self, trailers: Fields) -> None:
        if trailers:  # some backends take trailers for header fields, so they must not get round an edit or a route
            listener = self.frontend.settings
            trailers = without_edited(trailers, listener.request_headers, self.handling.request_headers)
            trailers = without_names(trailers, [name for route in listener.routes for name, _ in route.header])
        if self._next is not None:
            self._next.request_end(self.caller.believable(trailers))

    def request_abort(self) -> None:
        self._stop_steps()
        if self._tunnel is None:
            self._finish("the client has left")
        else:  # this is the usual end of a tunnel
            self._sent = self._tunnel.relayed
            self._finish("")

    def refuse(self, failure: Failure) -> None:
        """End the exchange for a fault of the client."""
        self._stop_steps()
        self.answer_abort(failure)

    def _stop_steps(self) -> None:
        if self.waiting is not None:
            self.waiting.cancel()
        if self._next is not None:
            self._next.request_abort()

    def pause_answer(self) -> None:
        if self._next is not None:
            self._next.pause_answer()

    def resume_answer(self) -> None:
        if self._next is not None:
            self._next.resume_answer()

    def client_is_reading(self) -> bool:
        """Return whether the client has taken some of the response since the last call."""
        return self._downstream.is_delivering()

    # The way back

    def answer(self, head: ResponseHead, body: bytes, trouble: str = "") -> None:
        """Send a complete response that does not come directly from a backend."""
        if self.head.method == b"HEAD":
            body = b""
        self._status = head.status
        self._sent = len(body)
        self._finish(trouble)
        self._downstream.send_head(head, self._fields_of(head), body)

    def answer_interim(self, head: ResponseHead) -> None:
        self._downstream.send_interim(replace(head, fields=self._without_edited(head.fields)))

    def answer_upgrade(self, head: ResponseHead, upstream: Leg, timeouts: Timeouts) -> None:
        self._status = head.status
        self._tunnel = upstream
        self._downstream.send_upgrade(head, self._fields_of(head), upstream, timeouts)

    def answer_head(self, head: ResponseHead, body: Body | None) -> None:
        """Send the response's head to the client.  If the whole body is there too, the exchange ends."""
        self._status = head.status
        fields = self._fields_of(head)
        if body is not None:
            self._sent = len(body)
            self._finish("")
        self._downstream.send_head(head, fields, body)

    def answer_data(self, data: bytes) -> None:
        self._sent += len(data)
        self._downstream.send_data(data)

    def answer_end(self, trailers: Fields) -> None:
        self._finish("")
        if trailers:
            trailers = self._without_edited(trailers)
        self._downstream.send_end(trailers)

    def answer_abort(self, failure: Failure) -> None:
        """Send an error response, or break the response off if it has begun."""
        if self._status:
            self._finish(failure.reason)
            self._downstream.send_abort()
            return

        fallback = None
        if self._forward and failure.status == 503:
            fallback = self._forward.settings.fallback_answer
        head, body = own_responses.error(self.frontend, failure, fallback)
        self.answer(head, body, failure.reason)

    def pause_request(self) -> None:
        self._downstream.pause_request()

    def resume_request(self) -> None:
        self._downstream.resume_request()

    def _without_edited(self, fields: Fields) -> Fields:
        return without_edited(fields, self.frontend.settings.response_headers, self.handling.response_headers)

    def _fields_of(self, head: ResponseHead) -> Fields:
        """Return the fields that the client gets with a response."""
        listener = self.frontend.settings
        forward = self._forward
        if b"x-request-id" in head.values:
            fields = head.fields + self._added  # the backend's id stays in place of ours
        else:
            fields = head.fields + self.added
        if b"date" not in head.values:  # RFC 9110 §6.6.1
            fields += (own_responses.date_field(self.frontend.shared.wall_ms() // 1000),)
        if listener.response_headers or self.handling.response_headers:
            fields = edited(fields, listener.response_headers, self.handling.response_headers, self._variables)

        if forward is None:
            return fields
        sessions = forward.pool.sessions
        if type(sessions) is CookieSessions and forward.tried:  # a cookie keeps the client on this backend
            if b"set-cookie" in head.values:
                sessions.look_for_clash(head.fields)
            session_id = self.value_of(sessions.source)
            session_backend = forward.pool.sticky_backend(session_id, forward.tried[-1], self.frontend.now())
            fields += sessions.fields(session_backend, session_id, self.caller.secure)
        return fields

    def _finish(self, error: str) -> None:
        """Count and log the exchange, and let go of the steps, which refer back to it."""
        shared = self.frontend.shared
        status = self._status or CLIENT_LEFT
        tried = () if self._forward is None else self._forward.tried
        shared.statuses[status] += 1
        shared.log.add(
            (self.client, self.head.line, status, self._sent, self._began, shared.now(), tried, self._id, error)
        )
        self._next = None
        self._forward = None

    # For fast/shortcut.py

    def adopt(self, forward: Forward, began: float) -> None:
        """Go on with a request that has begun without an Exchange, in place of `start`."""
        self._next = self._forward = forward
        self._began = began
