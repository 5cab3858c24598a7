"""The retry step for a pool with `http2 = true`.  An attempt takes a stream, where l7/forward.py takes a connection.

HTTP/2 adds one rule to those of retries.py.  With REFUSED_STREAM or GOAWAY, a backend guarantees that it has not executed a
request.  So even a POST may be sent again, if its body was kept.  This loads no backend twice, and so it costs no budget.

Source: RFC 9113 §8.7.
"""

from collections.abc import Hashable
from dataclasses import replace

from ..backend import Backend
from ..cache.fetch import Fetch
from ..config.pools import Timeouts
from ..l7.backend_connection import Fault
from ..l7.forward import Forward, logs_in_on_connection
from ..l7.interfaces import Failure
from ..retries import KEPT_BYTES_MAX
from ..wire.heads import ResponseHead
from .backend_session import NOBODY, find_session, session_with_room
from .backend_stream import BackendStream

REFUSALS_MAX = 10
"""A request fails when it has been refused this often."""


class Http2Forward(Forward):
    """The attempts of one request at backends that speak HTTP/2."""

    is_call = False
    _body_is_kept = True
    _refusals = 0
    _left_after_refusal: tuple[Backend, ...] = ()

    @property
    def timeouts(self) -> Timeouts:
        """The timeouts of this request."""
        return self.settings.timeouts

    @property
    def client(self) -> Hashable:
        """The client whose connection this request takes.  A shared fetch of the cache is a client of its own."""
        if type(self.downstream) is Fetch and self.downstream.is_shared:
            return self.downstream
        return self.caller

    def choose_backend(self, now: float) -> None:
        """Choose a backend, unless the request needs a connection of its own."""
        head = self.request.head
        if head.upgrade or logs_in_on_connection(head.values):
            self.downstream.response_failed(
                Failure(501, "an upgrade or a login of the connection needs a pool without http2")
            )
        else:
            super().choose_backend(now)

    def use(self, backend: Backend, now: float) -> None:
        """Send the request on a connection that its client is using, or on an idle one, or else wait for a new one."""
        session = find_session(backend, self.settings, self.client)
        if session is None:
            session = find_session(backend, self.settings, NOBODY)
        if session is not None and session.is_open:
            self.connected(BackendStream(session, self), now)
        else:
            self.dial(backend)

    async def open(self, backend: Backend) -> BackendStream:
        """Return a stream to `backend`.  The requests of one client wait for the same connection.  Raises OSError."""
        while True:
            session = session_with_room(self.frontend.shared, backend, self.settings, self.client)
            if session.is_open:
                return BackendStream(session, self)
            await session.wait_until_connected()

    def request_data(self, data: bytes) -> None:
        """Send a piece of the body, and keep it for another attempt, whatever the method is."""
        assert self._connection is not None, "the request is paused while there is no stream"
        if self._body_is_kept and len(self._kept_body) + len(data) <= KEPT_BYTES_MAX:
            self._kept_body += data
        else:
            self._body_is_kept = False
            self.repeatable = False
            self._kept_body = b""
        self._connection.request_data(data)

    # Calls from the backend's stream

    def with_empty_body(self, head: ResponseHead) -> ResponseHead:
        """Return a head that has ended its stream, with the Content-Length that a client of HTTP/1 needs."""
        if head.length is not None:
            return head
        length = {b"content-length": b"0"}
        return replace(head, fields=(*head.fields, *length.items()), values=head.values | length, length=0)

    def response_data(self, data: bytes) -> None:
        """Pass a piece of the response on.  No further attempt can follow, so no more of the request is kept."""
        self._body_is_kept = False
        self.downstream.response_data(data)

    def attempt_reset(self, code: int) -> None:
        """Fail an attempt whose stream the backend has reset.  Its other streams may be well, so it is not blamed."""
        self.attempt_failed(Failure(502, f"the backend has reset the stream with code {code:d}"), Fault.UNKNOWN)

    def attempt_refused(self) -> None:
        """Send a request that was not executed to another backend, or to the same one if its tier has no other."""
        assert self.backend is not None
        self._refusals += 1
        self.sends -= 1  # the backend has not taken it
        if not self._body_is_kept or self._refusals >= REFUSALS_MAX:
            self.attempt_failed(Failure(503, "the backend has refused the request"), Fault.NOT_THE_BACKEND)
            return

        now = self.frontend.now()
        self._connection = None
        self.downstream.pause_request()
        if all(backend in self.tried for backend in self.pool.tier((), now)):
            self.use(self.backend, now)  # a GOAWAY may only mean that the connection was too old
        else:
            self._left_after_refusal += (self.backend,)
            self.release()
            self.choose_backend(now)

    def attempt_count(self) -> int:
        """Return how many attempts count against `retry.attempts`.  Refused ones do not."""
        counted = [backend for backend in self.tried if backend not in self._left_after_refusal]
        return len(counted)
