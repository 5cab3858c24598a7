"""A fast path for the most common request.  A reader may skip this file.

On a listener that only balances (`Frontend.is_simple`), an Exchange has nothing to decide about a usual request that has
arrived whole.  So such a request begins as a Forward alone, which sends it on an idle connection and passes a whole, usual
response back.  If anything else happens, `exchange` makes the Exchange, and from then on the request is like every other.

A Forward cannot work without its Exchange.  So each of its methods that may be called before there is one, and that uses
`_exchange` or `asker`, is overridden here.
"""

from __future__ import annotations

from math import inf

from ..backend import Backend
from ..config.values import KeySource
from ..dispatch import Dispatch
from ..frontend import Frontend
from ..l7.backend_connection import Fault, take_idle
from ..l7.exchange import Exchange
from ..l7.forward import RECENT_SECONDS, Forward
from ..l7.forwarding_fields import Caller
from ..l7.interfaces import ClientSide, Failure
from ..retries import is_repeatable
from ..wire.heads import Body, RequestHead, ResponseHead
from .exchange import FastExchange


class Shortcut(Forward):
    """The attempts of a usual request that has arrived whole, whose Exchange is made only if it is needed."""

    __slots__ = ("_arrived", "_body", "_caller", "_downstream", "_head", "_id", "_is_alone")

    def __init__(
        self, face: ClientSide, frontend: Frontend, caller: Caller, head: RequestHead, now: float, body: bytes = b""
    ) -> None:
        Dispatch.__init__(self, frontend, frontend.settings.pool or "")  # Forward's constructor needs an Exchange
        self.deadline = now + self.settings.timeouts.total
        self.repeatable = is_repeatable(head.method, len(body))
        self.sent = False
        self._connection = None
        self._kept = b""
        self._trailers = None
        self._downstream = face
        self._caller = caller
        self._head = head
        self._body = body
        self._arrived = now
        self._id = next(frontend.shared.request_ids)
        self._is_alone = True  # there is no Exchange yet

    def exchange(self) -> Exchange:
        """Return the request's Exchange.  The first call makes it."""
        if self._is_alone:
            self._is_alone = False
            self._exchange = FastExchange(
                self._downstream, self.frontend, self._caller, self._head, self._body, self._id
            )
            self._exchange.adopt(self, self._arrived)
            self.asker = self._exchange
        return self._exchange

    # The usual course

    def use(self, backend: Backend, now: float) -> None:
        """Send the request on an idle connection.  Sticky sessions, a PROXY header and a connect need the Exchange."""
        if not self._is_alone or self.pool.sessions is not None or self.settings.send_proxy is not None:
            self.exchange()
            Forward.use(self, backend, now)
            return

        head = self._head
        caller = self._caller
        used_since = -inf if self.repeatable else now - RECENT_SECONDS
        connection = take_idle(backend, used_since, caller)
        if connection is None:
            self.exchange()
            self.dial(backend)
            return

        self._connection = connection
        self.sent = True
        lines = (head.block or b"", caller.block(head, self.frontend), b"X-Request-Id: ", self._id, b"\r\n")
        connection.request_head(self, head, (), self._body, now, b"".join(lines))

    def answer_head(self, head: ResponseHead, body: Body | None, now: float) -> None:
        """Pass a whole, usual response to the client.  Any other one, or one that may be retried, needs the Exchange."""
        status = head.status
        backend = self.backend
        if not self._is_alone or body is None or head.block is None or status in self.settings.retry.status:
            self.exchange()
            Forward.answer_head(self, head, body, now)
            return

        # End the attempt, as a Forward does.
        assert backend is not None
        self.answered(now, status)
        backend.ejection.failures = 0
        self.release()

        # Log the request and send the response, as an Exchange does.
        shared = self.frontend.shared
        shared.statuses[status] += 1
        shared.log.add(
            (self._caller.address, self._head.line, status, len(body), self._arrived, now, self.tried, self._id, "")
        )
        block = b"".join((head.block, b"X-Request-Id: ", self._id, b"\r\n"))
        self._downstream.send_head(head, (), body, block)

    # All else is left to the plain path

    def value_of(self, source: KeySource) -> bytes | None:
        return self.exchange().value_of(source)

    def client_is_reading(self) -> bool:
        return self.exchange().client_is_reading()

    def unavailable(self, reason: str) -> None:
        self.exchange()
        Forward.unavailable(self, reason)

    def resume_request(self) -> None:
        self.exchange()
        Forward.resume_request(self)

    def answer_interim(self, head: ResponseHead) -> None:
        self.exchange()
        Forward.answer_interim(self, head)

    def attempt_failed(self, failure: Failure, fault: Fault) -> None:
        self.exchange()
        Forward.attempt_failed(self, failure, fault)
