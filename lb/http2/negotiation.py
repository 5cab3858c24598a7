"""Protocol negotiation: a connection chooses HTTP/2 by ALPN if it has TLS, and otherwise by its first bytes.

Source: RFC 9113 §3.2 (ALPN), §3.3 (prior knowledge), §3.4 (the preface).  Next: session.py.
"""

from ..frontend import Port
from ..l7.client_connection import ClientConnection
from ..legs.client_leg import ClientLeg
from .codec import PREFACE
from .session import Session


class EitherConnection(ClientConnection):
    """A client of a listener with `http2 = true`.  It speaks HTTP/1, unless a Session has taken its events over."""

    __slots__ = ("_first_bytes", "_session")

    def __init__(self, port: Port) -> None:
        super().__init__(port)
        self._session: Session | None = None
        self._first_bytes: bytes | None = b""  # None once the version is known

    @property
    def undelivered(self) -> int:
        """The bytes of output that had not left this machine at the last call of `is_delivering`."""
        return self._unsent

    def opened(self) -> None:
        super().opened()
        if self.tls is not None:
            self._first_bytes = None
            if self.tls.protocol == "h2":
                self._session = Session(self)

    def consume(self, data: bytes) -> None:
        """Choose the version as soon as the first bytes show it, and hand the bytes to that version."""
        if self._first_bytes is not None and not self.eof_written:
            data = self._first_bytes + data
            self._first_bytes = data
            if data.startswith(PREFACE):
                self._session = Session(self)
            elif PREFACE.startswith(data):
                return  # a "P" may also begin "POST"
            self._first_bytes = None
        if self._session is None:
            super().consume(data)
        else:
            self._session.consume(data)

    def go_on(self) -> None:
        if self._session is None:
            super().go_on()
        else:
            self._session.consume(b"")
            ClientLeg.go_on(self)

    def crowded(self) -> None:
        """Called when the output reaches the high-water mark of RELAY_LIMITS."""
        if self._session is None:
            super().crowded()
        else:
            self._session.pause_writing()

    def relieved(self) -> None:
        """Called when the output has fallen to the low-water mark."""
        if self._session is None:
            super().relieved()
        else:
            self._session.resume_writing()

    def input_ended(self) -> None:
        if self._session is None:
            super().input_ended()
        else:
            self._session.input_ended()

    def timed_out(self) -> None:
        if self._session is None:
            super().timed_out()
        else:
            self._session.timed_out()

    def drain(self) -> None:
        if self._session is None:
            super().drain()
        else:
            self._session.drain()

    def lost(self, why: Exception | str | None) -> None:
        super().lost(why)
        session = self._session
        self._session = None
        if session is not None:
            session.stop()
