"""Balancing at layer 7: the way of one HTTP request to a backend, and of its response back to the client.

A request passes through a chain of *steps*, from the client (*downstream*) to a backend (*upstream*):

    client ◀─▶ Exchange ◀─▶ IdempotentRequest, or the cache, or neither ◀─▶ Forward ◀─▶ backend

    Exchange            checks the client's address and the rate limits, and finds the *route*, which names a pool of backends
    IdempotentRequest   executes a request with an Idempotency-Key only once
    the cache           answers from stored responses if it can
    Forward             chooses a backend of the pool, sends the request, and retries it on another if that fails

A *head* is a message without its body, and *fields* are its headers.  A head comes with its `body` if all of that has
arrived.  If `body` is None, the message is streamed: `*_data` and `*_end` follow, or else `*_abort`.

An exchange ends in one of these ways:

    response_head, response_end   the backend's response is complete
    respond                       the balancer answers by itself, as with a redirect
    response_abort                a step refuses or fails: the client gets an error, or a broken response if one has begun
    refuse                        the request's body is bad: the later steps are stopped, and `response_abort` follows
    request_abort                 the client has left, and gets nothing
"""

from ..cache.bypass import use_or_bypass_cache
from ..wire.heads import Body, Fields, ResponseHead
from . import limits, own_responses
from .base_exchange import BaseExchange
from .forward import Forward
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
from .interfaces import Downstream, Failure


class Exchange(BaseExchange):
    """One request and its response.  The base class holds the state:

    head, body        the request as the backend is to get it; `original_head` is as the client has sent it
    frontend          the listener at which it has arrived, with its `settings`; `config` is the whole balancer's
    handling          the settings of its route, such as the pool; without a route, those of the listener
    client            the client's IP address, as a trusted proxy reports it or else as the socket has it
    caller            the peer of the connection: the client, or a proxy in front of us
    body_bytes_left   how much more of its body the limit allows, or None without a limit
    rate_limit_task   the wait for a rate limit's answer, as from Redis, or None if there was no such wait
    _began            the time of its arrival
    _downstream       the client's connection
    _upstream         the next step, or None before there is one and after the end
    _forward          the last step, or None if no backend is involved

    `_finish(error)` logs the exchange with `_status` and `_sent_bytes`, and drops the steps.  It is called *before* the last
    send, because the client's connection may start its next request inside that send, and the log must stay in order.
    """

    __slots__ = ()

    # The request goes through three methods, each of which calls the next:
    #
    #     start            may the client ask at all?    Only a rate limit in Redis makes it wait before the next.
    #     admitted         which route is it for?
    #     _send_upstream   which step gets it?           That step is `_upstream` from then on.

    def start(self) -> None:
        """Check the client's address and the rate limits.  They come first, so that a refused request costs little."""
        frontend = self.frontend
        if not frontend.restricts:  # the listener has no list of addresses and no rate limit
            self.admitted()
        elif not frontend.settings.admits(self.client.decode()):
            self.response_abort(NOT_ALLOWED)
        elif frontend.config.rules is None:  # these are the rate limits
            self.admitted()
        else:
            limits.check(self, frontend.config.rules)  # refuses, or calls `admitted`, now or from `rate_limit_task`

    def admitted(self) -> None:
        """Find the request's route.  Then refuse the request, answer it here, or send it upstream."""
        head = self.head
        if self.frontend.settings.routes:
            refusal = follow_route(self)  # sets `self.handling` to the first route that matches
            if refusal is not None:
                self.response_abort(refusal)
                return

        if self.body_bytes_left is not None:  # the size of a body is limited
            body_bytes = head.length or len(self.body or b"")  # a stream without a length is checked in `request_data`
            if body_bytes > self.body_bytes_left:
                self.response_abort(body_too_large(self))
                return

        goes_to_backend = self.handling.pool is not None  # or else the route has a redirect or a fixed response
        if goes_to_backend and head.method in (b"TRACE", b"OPTIONS"):  # these may limit their number of hops
            goes_to_backend = lower_max_forwards(self)  # False if no hop is left
        if goes_to_backend:
            edit_request(self)  # sets and removes header fields, as the settings say
            self._send_upstream()
        else:
            own_head, own_body = own_responses.in_place_of_a_backend(self)
            self.respond(own_head, own_body)

    def _send_upstream(self) -> None:
        """Hand the request to its next step, which usually is a Forward."""
        idempotency = self.handling.idempotency or self.frontend.settings.idempotency
        if idempotency is not None and IdempotentRequest.applies(self.original_head, idempotency):
            step = IdempotentRequest(self, idempotency, self.original_head.authority)
            self._upstream = step
            step.start()
        elif self.frontend.caches is not None:
            use_or_bypass_cache(self, self.frontend.caches)  # sets `_upstream` too
        else:
            forward = self.new_forward(downstream=self)
            self._upstream = forward
            has_waited = self.rate_limit_task is not None
            now = self.frontend.now() if has_waited else self._began  # this saves reading the clock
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
        if trailers:  # a trailer must not bring in a field that a route checks, or that an edit removes or sets
            trailers = allowed_request_trailers(self, trailers)
        if self._upstream is not None:
            # Only a trusted proxy may send X-Forwarded-For and the like.
            trailers = self.caller.without_forged(trailers)
            self._upstream.request_end(trailers)

    def request_abort(self) -> None:
        """Give the request up and log it, since the client's connection has ended."""
        self._stop_steps()
        self._finish_without_client()

    def refuse(self, failure: Failure) -> None:
        """Answer a bad request body with an error.  Later steps may have a part of it already, so they are stopped first."""
        self._stop_steps()
        self.response_abort(failure)

    def _stop_steps(self) -> None:
        if self.rate_limit_task is not None:
            self.rate_limit_task.cancel()
        if self._upstream is not None:
            self._upstream.request_abort()

    # The response, as the next step reports it

    def response_head(self, head: ResponseHead, body: Body | None) -> None:
        """Send the response's head to the client.  If the whole body is there too, the exchange ends."""
        self._status = head.status
        # The client gets the backend's fields and ours.  With sticky sessions, a cookie names the backend of `_forward`.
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
            trailers = unedited_response_fields(self, trailers)  # drops those that the settings remove or replace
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
        # It gets no sticky cookie, which could bind the client to a backend that has just failed.
        fields = response_fields(self, head, forward=None)
        self._downstream.send_head(head, fields, body)
