"""The state of one HTTP request and its response, and its line in the access log.

exchange.py has the subclass, which decides where the request goes and what the client gets.
The calls that need no decision are here: backpressure, interim responses and upgrades.
"""

import asyncio
from dataclasses import replace

from ..config.listeners import Handling
from ..config.pools import Timeouts
from ..config.values import KeySource
from ..frontend import Frontend
from ..legs.leg import Leg
from ..wire.heads import Body, Fields, RequestHead, ResponseHead
from . import routes
from .forward import Forward
from .forwarding_fields import Caller
from .handling import response_fields, unedited_response_fields
from .interfaces import ClientSide, Upstream

CLIENT_LEFT = 499
"""The status in the log if the client has left before its response began, as nginx writes it."""


class BaseExchange:
    """What is known about one request and its response.  `downstream` is the client's connection."""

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

    # Calls that are only passed on

    def pause_response(self) -> None:
        """Stop reading the response, since the client does not keep up (backpressure)."""
        if self._upstream is not None:
            self._upstream.pause_response()

    def resume_response(self) -> None:
        if self._upstream is not None:
            self._upstream.resume_response()

    def pause_request(self) -> None:
        """Stop reading the request's body, since no backend can take it now (backpressure)."""
        self._downstream.pause_request()

    def resume_request(self) -> None:
        self._downstream.resume_request()

    def response_interim(self, head: ResponseHead) -> None:
        """Send a response such as 100 Continue, which the final one follows."""
        self._downstream.send_interim(replace(head, fields=unedited_response_fields(self, head.fields)))

    def response_upgrade(self, head: ResponseHead, upstream: Leg, timeouts: Timeouts) -> None:
        """Send 101 Switching Protocols.  From then on, bytes are only copied between the client and `upstream`."""
        self._status = head.status
        self._tunnel_leg = upstream
        self._downstream.send_upgrade(head, response_fields(self, head, self._forward), upstream, timeouts)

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

    def _finish_without_client(self) -> None:
        """Count and log an exchange whose client's connection has ended."""
        if self._tunnel_leg is None:
            self._finish("the client has left")
        else:  # this is the usual end of a tunnel
            self._sent_bytes = self._tunnel_leg.relayed
            self._finish("")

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
