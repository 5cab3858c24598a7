"""The server's side of one TLS connection, as a codec: the `ssl` module works on two buffers instead of a socket.

asyncio can put TLS under a connection by itself, but then nothing can be read before the handshake (a PROXY header), a
failed handshake is silent, a client in its handshake counts for no limit, and there is no half-close.
"""

import ssl
from contextlib import suppress

RECORD_BYTES = 16 * 1024


class Tls:
    """Decrypts what a client sends and encrypts what it is sent.  After `decrypt`, send what is in `outgoing`."""

    __slots__ = ("_incoming", "_session", "ended", "established", "outgoing")

    def __init__(self, context: ssl.SSLContext) -> None:
        self._incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._session = context.wrap_bio(self._incoming, self.outgoing, server_side=True)
        self.established = False
        self.ended = False  # the client has sent close_notify

    def decrypt(self, data: bytes) -> bytes:
        """Return the plain text that `data` completes, which may be nothing.  Raises ssl.SSLError."""
        if self.ended:
            return b""
        incoming, pieces = self._incoming, []
        incoming.write(data)
        try:
            if not self.established:
                self._session.do_handshake()
                self.established = True
            while incoming.pending and not self.ended:
                pieces.append(self._session.read(RECORD_BYTES))
                self.ended = not pieces[-1]
        except ssl.SSLWantReadError:
            pass  # the rest of the record has not come yet
        except ssl.SSLZeroReturnError:
            self.ended = True
        return b"".join(pieces)

    def encrypt(self, data: bytes) -> bytes:
        """Return the records that carry `data`."""
        self._session.write(data)
        return self.outgoing.read()

    def close_notify(self) -> bytes:
        """Return the alert that ends our direction.  It lets a client distinguish the end of the stream from a truncation."""
        with suppress(ssl.SSLError):  # `unwrap` would like to wait for the client's own alert
            self._session.unwrap()
        return self.outgoing.read()
