"""One HTTP request inside the balancer: who has sent it, which settings apply to it, and the form in which a backend gets it.

All steps of an exchange (exchange.py) share this object.
"""

from dataclasses import replace
from math import inf
from urllib.parse import quote

from ..backend import Backend
from ..config.listeners import Handling, Route
from ..config.values import KeySource
from ..frontend import Frontend
from ..wire.heads import Body, Fields, RequestHead, without
from . import prefixes, routes
from .edits import without_edited, without_names
from .forwarding_fields import Caller
from .interfaces import Failure

ADDRESS_NOT_ALLOWED = Failure(403, "this address is not allowed")
CLIENT_LEFT = 499
"""The status in the log if the client has left before its response began, as nginx writes it."""
HOP_DIGITS_MAX = 9
"""A longer number in Max-Forwards is passed on unchanged."""


class Request:
    """A request whose head has arrived.  `body` is None if the body is streamed."""

    __slots__ = (
        "added_response_fields", "arrived_at", "block", "body", "caller", "client", "fields", "frontend", "head", "id",
        "idempotency", "max_body", "original_head", "pool", "route_settings",
    )  # fmt: skip
    pool: str  # the name of the pool that is to serve it, once that is decided (decision.py)

    def __init__(
        self, frontend: Frontend, caller: Caller, head: RequestHead, body: Body | None, request_id: bytes = b""
    ) -> None:
        self.frontend = frontend  # the listener, with its `settings` and its pools
        self.caller = caller  # the peer of the connection, which may be another proxy
        self.arrived_at = frontend.now()

        # The listener's settings apply, until `follow_route` replaces them.
        listener = frontend.settings
        self.route_settings: Handling = listener
        self.idempotency = listener.idempotency
        self.max_body = inf if listener.max_body is None else listener.max_body

        self.original_head = head  # as the client has sent it
        self.head = head  # as the backend gets it, but with `self.fields` in place of its own fields
        self.body = body
        self.block = b""  # only for speed: a subclass keeps the fields here as encoded lines
        self.added_response_fields: Fields = ()  # such as those of a rate limit
        self.identify(request_id)

    def identify(self, request_id: bytes) -> None:
        """Find the client's address and the request's id, and add both to the fields that the backend gets."""
        head = self.head
        id_from_client = head.values.get(b"x-request-id")
        self.id = id_from_client or request_id or next(self.frontend.shared.request_ids)

        # `client` is the address that trusted proxies report, or else the peer's.  `fields` has it in X-Forwarded-For.
        self.client, self.fields = self.caller.forwarding(head, self.frontend)
        if id_from_client is None:
            self.fields += ((b"X-Request-Id", self.id),)

    def value_of(self, source: KeySource) -> bytes | None:
        """Return the part of the request by which a route, a hash or a session chooses, or None if it has no such part.

        `source` names the part: a header field, a cookie, a query parameter, the path, or as "source" the client's address.
        """
        if source.kind == "header":
            return self.caller.value_of(self.head, source.name)
        return self.client if source.kind == "source" else routes.value_in(self.head, source)

    # Its route

    def find_route(self) -> Route | None:
        """Return the first route of the listener that matches the request, or None."""
        # Of many routes, an index rules most out at once.
        candidates = routes.candidates(self.frontend.settings, self.head)
        return routes.match(candidates, self.head, self.value_of)

    def follow_route(self, route: Route | None) -> Failure | None:
        """Take on the settings of the `route` from `find_route`.  Returns why the request is refused, or None."""
        head = self.head
        listener = self.frontend.settings
        self.route_settings = route or listener

        # A backend may read /public/..%2Fadmin or /Admin as /admin.  Such a path must not get round the route for /admin.
        if self.route_settings.pool is not None:
            if routes.is_ambiguous(listener.routes, head, self.value_of, route):
                return Failure(400, "the route depends on how dots or escaped slashes in the path are read")
            closed = routes.closed_reading(listener, head, self.value_of, route, self.client)
            if closed is not None:
                return Failure(403, f"some backends read this path as {quote(closed)}, which is closed")
        if route is None:
            return None
        if not route.admits(self.client.decode()):
            return ADDRESS_NOT_ALLOWED

        self.max_body = route.max_body or self.max_body
        self.idempotency = route.idempotency or self.idempotency
        if route.timeouts is not None:
            self.frontend = self.frontend.with_timeouts(route.timeouts)
        if route.strip_prefix or route.add_prefix:
            return self._change_prefix(route)
        return None

    def _change_prefix(self, route: Route) -> Failure | None:
        """Change the path that a backend of `route` gets.  Returns why the request is refused, or None."""
        head = self.original_head
        if prefixes.climbs(head.target):
            return Failure(400, "a path with .. is not allowed here")

        target, stripped = prefixes.changed_target(route, head.target)
        self.head = replace(head, target=target)
        # The backend needs the prefix for its links.  A trusted proxy may have stripped one of its own before.
        if stripped:
            prefix = (self.caller.value_of(head, b"x-forwarded-prefix") or b"") + stripped
            self.fields = (*without(self.fields, {b"x-forwarded-prefix"}), (b"X-Forwarded-Prefix", prefix))
        return None

    # Its limits

    def body_too_long(self) -> Failure:
        """Return the failure for a body that exceeds `max_body`."""
        return Failure(413, f"the body is longer than {self.max_body} bytes")

    def spend_hop(self) -> bool:
        """Lower the number in the field Max-Forwards, if there is a usable one.  Returns False if it is 0 already."""
        digits = self.head.values.get(b"max-forwards", b"")
        if not digits.isdigit() or len(digits) > HOP_DIGITS_MAX:
            return True
        hops = int(digits)
        if hops == 0:
            return False
        self.fields = (*without(self.fields, {b"max-forwards"}), (b"Max-Forwards", b"%d" % (hops - 1)))
        return True

    # What the backend gets

    def allowed_trailers(self, trailers: Fields) -> Fields:
        """Return the trailers that the backend may get.

        Some backends take trailers for header fields.  So a trailer must not bring in a field that an edit removes or sets,
        that a route checks, or that only a trusted proxy may send, such as X-Forwarded-For.
        """
        if not trailers:
            return ()
        listener = self.frontend.settings
        trailers = without_edited(trailers, listener.request_headers, self.route_settings.request_headers)
        names_in_routes = [name for route in listener.routes for name, _ in route.header]
        trailers = without_names(trailers, names_in_routes)
        return self.caller.without_forged(trailers)

    def variables(self) -> dict[bytes, bytes]:
        """Return the values of the variables, such as {client}, that the settings may use in edits of header fields."""
        head = self.original_head
        _, (_, listener_port) = self.caller.endpoints
        return {
            b"client": self.client,
            b"scheme": b"https" if self.caller.secure else b"http",
            b"host": routes.host_of(head),
            b"port": b"%d" % listener_port,
            b"method": head.method,
            b"target": head.target,
            b"request_id": self.id,
        }

    # Its end

    def log(self, status: int, sent_bytes: int, tried: tuple[Backend, ...], error: str) -> None:
        """Count the request, and give it its line in the access log.  `status` is 0 if no response has begun."""
        shared = self.frontend.shared
        status = status or CLIENT_LEFT
        shared.statuses[status] += 1
        ended_at = shared.now()
        shared.log.add(
            (self.client, self.head.line, status, sent_bytes, self.arrived_at, ended_at, tried, self.id, error)
        )
