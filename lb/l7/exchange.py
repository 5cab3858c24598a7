"""Balancing at layer 7: one HTTP request and its response, from the request's head to the line in the access log.

A request passes through a chain of *steps*, from the client (*downstream*) to a backend (*upstream*):

    client ◀─▶ Exchange ◀─▶ IdempotentRequest, or the cache, or neither ◀─▶ Forward ◀─▶ backend

    Exchange            checks the client's address and the rate limits, and finds the *route*, which names a pool of backends
    IdempotentRequest   executes a request with an Idempotency-Key only once
    the cache           answers from stored responses if it can
    Forward             chooses a backend of the pool, sends the request, and retries it on another if that fails

The Exchange takes the request through `start`, `admitted` and `_send_upstream`, and the response
comes back through `response_head`.  Rate limits come early, so that a refused request costs little.

A *head* is a message without its body, and *fields* are its headers.  A head comes with its `body` if all of that has
arrived.  If `body` is None, the message is streamed: `*_data` and `*_end` follow, or else `*_abort`.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace

from ..cache.step import use_cache
from ..config.listeners import Handling
from ..config.pools import Timeouts
from ..config.values import KeySource
from ..frontend import Frontend
from ..legs.leg import Leg
from ..wire.heads import Body, Fields, RequestHead, ResponseHead
from . import limits, own_responses, routes
from .forward import Forward
from .forwarding_fields import Caller
from .handling import (
    NOT_ALLOWED,
    allowed_request_trailers,
    body_too_large,
    edit_request,
    follow_route,
    lower_max_forwards,
    response_fields,
    unedited_response_fields,
)
from .idempotency import IdempotentRequest
from .interfaces import ClientSide, Downstream, Failure, Upstream

CLIENT_LEFT = 499
"""The status in the log if the client has left before its response began, as nginx writes it."""


class Exchange:
    """One request and its response.  `downstream` is the client's connection."""

    __slots__ = (
        "_began", "_downstream", "_forward", "_sent_bytes", "_status", "_tunnel_leg", "_upstream", "added_response_fields",
        "block", "body", "body_bytes_left", "caller", "client", "fields", "frontend", "handling", "head", "original_head",
        "rate_limit_task", "request_id",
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
        self.frontend = frontend  # the listener, with its `settings` and its pools
        self.caller = caller  # the peer of the connection, which may be another proxy
        self.handling: Handling = frontend.settings  # the pool, limits and edits: the listener's, or its route's
        self._began = frontend.now()

        # The request
        self.original_head = head  # as the client has sent it
        self.head = head  # as the backend gets it, but with `self.fields` in place of its own fields
        self.body = body
        self.body_bytes_left = frontend.settings.max_body  # None if the body has no limit
        self.block = b""  # only for speed: a subclass keeps the fields here as encoded lines

        # The later steps
        self.rate_limit_task: asyncio.Task[None] | None = None  # if the request has to wait for a rate limit
        self._upstream: Upstream | None = None  # the next step
        self._forward: Forward | None = None  # the last step, once a backend is needed
        self._tunnel_leg: Leg | None = None  # the backend's connection, after an upgrade such as to WebSocket

        # The response
        self._status = 0  # until the response begins
        self._sent_bytes = 0  # of its body
        self.added_response_fields: Fields = ()  # such as those of a rate limit

        self._identify(request_id)

    def _identify(self, request_id: bytes) -> None:
        """Find the client's address and the request's id, and add both to the fields that the backend gets."""
        head = self.head
        id_from_client = head.values.get(b"x-request-id")
        self.request_id = id_from_client or request_id or next(self.frontend.shared.request_ids)

        # `client` is the address that trusted proxies report, or else the peer's.  `fields` has it in X-Forwarded-For.
        self.client, self.fields = self.caller.forwarding(head, self.frontend)
        if id_from_client is None:
            self.fields += ((b"X-Request-Id", self.request_id),)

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

        # The first route that matches becomes `self.handling`.  A path that could get round a route is refused.
        failure = follow_route(self) if self.frontend.settings.routes else None
        if failure is not None:
            self.response_abort(failure)
            return

        if self.body_bytes_left is not None:
            body_bytes = head.length or len(self.body or b"")
            if body_bytes > self.body_bytes_left:
                self.response_abort(body_too_large(self))
                return

        goes_to_backend = self.handling.pool is not None  # or else the settings have a redirect or a fixed response
        if goes_to_backend and head.method in (b"TRACE", b"OPTIONS"):  # these may limit their number of hops
            goes_to_backend = lower_max_forwards(self)  # False if no hop is left
        if goes_to_backend:
            edit_request(self)  # applies the configured edits to `self.fields` and the host
            self._send_upstream()
        else:
            own_head, own_body = own_responses.in_place_of_a_backend(self)
            self.respond(own_head, own_body)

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
            forward = self.new_forward(downstream=self)
            self._upstream = forward
            # Only a rate limit can have taken time, so most requests need not read the clock again.
            now = self._began if self.rate_limit_task is None else self.frontend.now()
            forward.choose_backend(now)  # which also sends the request

    def new_forward(self, downstream: Downstream) -> Forward:
        """Return a new Forward, which sends the request to its pool, and hands the response to the step `downstream`."""
        pool = self.chosen_pool()
        forward_type = self.frontend.forward_types.get(pool, Forward)  # a pool that speaks HTTP/2 has a subclass
        self._forward = forward_type(self, downstream, pool, self._began)
        return self._forward

    # The rest of the request, as the client's connection reports it

    def request_data(self, data: bytes) -> None:
        """Pass a piece of the request's body on, unless the body has become too long."""
        if self._upstream is None:
            return
        if self.body_bytes_left is not None:
            self.body_bytes_left -= len(data)
            if self.body_bytes_left < 0:
                # The backend never gets the end of the body, so it cannot take the part for the whole.
                self.refuse(body_too_large(self))
                return
        self._upstream.request_data(data)

    def request_end(self, trailers: Fields) -> None:
        """Pass the end of the request's body on.  `trailers` are the header fields that follow the body."""
        if trailers:
            trailers = allowed_request_trailers(self, trailers)
        if self._upstream is not None:
            trailers = self.caller.without_forged(trailers)  # such as X-Forwarded-For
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

    def response_head(self, head: ResponseHead, body: Body | None) -> None:
        """Send the response's head to the client.  If the whole body is there too, the exchange ends."""
        self._status = head.status
        fields = response_fields(self, head, self._forward)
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
            trailers = unedited_response_fields(self, trailers)
        self._downstream.send_end(trailers)

    def response_abort(self, failure: Failure) -> None:
        """Send an error response, or break the response off if it has begun."""
        response_has_begun = self._status != 0
        if response_has_begun:
            self._finish(failure.reason)
            self._downstream.send_abort()
            return

        fallback = None  # a pool may have a page of its own for 503, which says that no backend is available
        if self._forward and failure.status == 503:
            fallback = self._forward.settings.fallback_answer
        head, body = own_responses.error(self.frontend, failure, fallback)
        self.respond(head, body, failure.reason)

    def respond(self, head: ResponseHead, body: bytes, error: str = "") -> None:
        """Send a complete response that does not come directly from a backend.  `error` is for the log."""
        if self.head.method == b"HEAD":
            body = b""
        self._status = head.status
        self._sent_bytes = len(body)
        self._finish(error)
        self._downstream.send_head(head, response_fields(self, head, self._forward), body)

    def response_interim(self, head: ResponseHead) -> None:
        """Send a response such as 100 Continue, which the final one follows."""
        self._downstream.send_interim(replace(head, fields=unedited_response_fields(self, head.fields)))

    def response_upgrade(self, head: ResponseHead, upstream: Leg, timeouts: Timeouts) -> None:
        """Send 101 Switching Protocols.  From then on, bytes are only copied between the client and `upstream`."""
        self._status = head.status
        self._tunnel_leg = upstream
        self._downstream.send_upgrade(head, response_fields(self, head, self._forward), upstream, timeouts)

    def pause_request(self) -> None:
        """Stop reading the request's body, since no backend can take it now (backpressure)."""
        self._downstream.pause_request()

    def resume_request(self) -> None:
        self._downstream.resume_request()

    # The access log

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
                self.request_id,
                error,
            )
        )
        self._upstream = None
        self._forward = None

    # What the later steps ask of the exchange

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
        """Return the name of the request's pool, by the route in `handling` or else by its own route.

        A *split* sends a share of the users to another pool, as for a canary release.
        """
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
