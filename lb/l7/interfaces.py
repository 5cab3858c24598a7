"""The calls by which a request and its response pass through the balancer.  No task is started for a request.

                      request_data, request_end, request_abort; pause_response, resume_response
                    ─────────────────────────────────────────────────────────────────────────▶
    ClientConnection      Exchange      IdempotentRequest, if there is a key      Forward      BackendConnection
                    ◀─────────────────────────────────────────────────────────────────────────
                      response_head, response_data, response_end, response_failed; pause_request, resume_request

The client's side is *downstream*, and the backend's side is *upstream*.  Each step sees its upstream neighbour as an
`Upstream`, and the other one as a `Downstream`.  Only the two connections know HTTP/1.  The folder http2/ makes the
same calls for each stream.  A cache (cache/step.py) is one more step before Forward.

A head comes with its `body` if all of that is at hand, as it mostly is, and the message is then complete.  If `body` is None,
the message is streamed: data follows any number of times, and then either the end, or a call that says why it will not come.
"""

from typing import NamedTuple, Protocol

from ..config.pools import Timeouts
from ..legs.leg import Leg
from ..wire.heads import Body, Fields, ResponseHead


class Failure(NamedTuple):
    """Why there is no whole response, and the status that says so if the response has not begun."""

    status: int
    reason: str


class Upstream(Protocol):
    """The upstream neighbour of a step.  It takes the request, whose head it gets when it is created."""

    def start(self) -> None:
        """Begin to work on the request.  The response may come before this returns."""

    def request_data(self, data: bytes) -> None:
        """Take the next piece of the request's body, which is not empty."""

    def request_end(self, trailers: Fields) -> None:
        """Take the end of a streamed request."""

    def request_abort(self) -> None:
        """Give the exchange up, since the client is gone.  No further call is made in either direction."""

    def pause_response(self) -> None:
        """Stop reading the response, since the client does not keep up.  It may be called repeatedly."""

    def resume_response(self) -> None:
        """Go on reading the response."""


class Downstream(Protocol):
    """The downstream neighbour of a step.  It takes the response."""

    def response_interim(self, head: ResponseHead) -> None:
        """Take a response such as 100 Continue.  The final one is still to come."""

    def response_upgrade(self, head: ResponseHead, upstream: Leg, timeouts: Timeouts) -> None:
        """Take 101 Switching Protocols and the backend's connection.  The end of the tunnel is a `request_abort`."""

    def response_head(self, head: ResponseHead, body: Body | None) -> None:
        """Take the head of the final response."""

    def response_data(self, data: bytes) -> None:
        """Take the next piece of the response's body, which is not empty."""

    def response_end(self, trailers: Fields) -> None:
        """Take the end of a streamed response."""

    def response_failed(self, failure: Failure) -> None:
        """Learn that there will be no response, or no end of it."""

    def pause_request(self) -> None:
        """Send nothing of the request until `resume_request`.  It may be called repeatedly."""

    def resume_request(self) -> None:
        """Go on sending the request."""


class ClientSide(Protocol):
    """The client's connection as an Exchange sees it.

    A head is sent with `fields` instead of its own fields.  The lines of `block` come before them (`fields_in` reads those).
    """

    def send_interim(self, head: ResponseHead) -> None: ...
    def send_upgrade(self, head: ResponseHead, fields: Fields, upstream: Leg, timeouts: Timeouts) -> None: ...
    def send_head(self, head: ResponseHead, fields: Fields, body: Body | None, block: bytes = b"") -> None: ...
    def send_data(self, data: bytes) -> None: ...
    def send_end(self, trailers: Fields) -> None: ...
    def send_abort(self) -> None: ...
    def pause_request(self) -> None: ...
    def resume_request(self) -> None: ...
    def is_delivering(self) -> bool: ...
