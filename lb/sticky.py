"""Sticky sessions: the algorithm chooses a backend for a client's first request, and later requests go to the same one.

Somebody has to remember the choice.  With a cookie the client does, so it costs no memory, and it works across balancers
that share the secret.  Clients without cookies are remembered in a table, by a header field or by their address.

A hashing algorithm also keeps a client on its backend, but it moves some clients whenever a backend is added.
"""

import hmac
import logging
from collections import OrderedDict
from collections.abc import Iterable
from hashlib import blake2b
from math import ceil

from .backend import Backend
from .config.pools import Sticky
from .config.values import KeySource
from .wire.heads import Fields

logger = logging.getLogger("lb")

SESSIONS_MAX = 100_000
REMEMBERED_SECONDS = 1800.0
TOKEN_BYTES = 16


class CookieSessions:
    """The cookie is a signature of the backend's address.  It does not show the address, and cannot be made up."""

    def __init__(self, settings: Sticky, pool: str, backends: Iterable[Backend], default_secret: bytes) -> None:
        self.source = KeySource("cookie", settings.cookie_name(pool))
        secret = settings.secret.encode() if settings.secret else default_secret
        self._tokens: dict[Backend, bytes] = {}  # the value of the cookie for each backend
        for backend in backends:
            signature = hmac.digest(secret, f"{pool} {backend.name}".encode(), "sha256")
            self._tokens[backend] = signature[:TOKEN_BYTES].hex().encode()
        self._backends = {token: backend for backend, token in self._tokens.items()}
        self._lifetime = b"; Max-Age=%d" % ceil(settings.time) if settings.time else b""
        self._pool = pool
        self._has_default_name = not settings.by.name
        self._looks_for_clash = True

    def backend_of(self, mark: bytes, now: float) -> Backend | None:
        """Return the backend that the cookie value `mark` stands for, or None if it stands for none."""
        return self._backends.get(mark)

    def look_for_clash(self, answer: Fields) -> None:
        """Warn once if the fields of a backend's response set a cookie with the name of the balancer's own."""
        if not self._looks_for_clash:
            return
        cookies = (value.partition(b"=") for name, value in answer if name.lower() == b"set-cookie")
        cookie_names = (name.strip() for name, _, _ in cookies)
        if self.source.name in cookie_names:
            self._looks_for_clash = False
            # The default name clashes if the backend is another balancer, with a pool of the same name.
            advice = '"cookie:NAME" with another name' if self._has_default_name else '"cookie"'
            logger.warning(
                "A backend of %s sets %s, but will never get it back: sticky.by names a cookie that the balancer sets "
                "and removes.  Write sticky.by = %s",
                self._pool,
                self.source,
                advice,
            )

    def fields(self, backend: Backend, mark: bytes | None, secure: bool) -> Fields:
        """Return the fields that give a client the cookie of `backend`, unless it has sent that cookie as `mark`."""
        token = self._tokens.get(backend)
        if token is None or token == mark:
            return ()
        cookie = b"%b=%b; Path=/; HttpOnly; SameSite=Lax%b" % (self.source.name, token, self._lifetime)
        if secure:
            cookie += b"; Secure"
        # A shared cache must not hand this cookie to other clients.
        return (b"Set-Cookie", cookie), (b"Cache-Control", b"private")


class TableSessions:
    """A table from clients to backends.  If it is full, the client that has been silent longest is forgotten."""

    def __init__(self, settings: Sticky) -> None:
        self.source = settings.by
        self._table: OrderedDict[bytes, tuple[Backend, float]] = OrderedDict()  # each session's backend and last use
        self.configure(settings)

    def configure(self, settings: Sticky) -> None:
        """Take the time for which a silent client is remembered.  It also holds for the sessions in the table."""
        self._seconds = settings.time or REMEMBERED_SECONDS

    def backend_of(self, mark: bytes, now: float) -> Backend | None:
        """Return the backend that the session with the id `mark` had last, or None if the session is unknown."""
        backend, used_at = self._table.get(_digest(mark), (None, now))
        return backend if now < used_at + self._seconds else None

    def remember(self, mark: bytes, backend: Backend, now: float) -> None:
        """Note that the session with the id `mark` has been sent to `backend`."""
        name = _digest(mark)
        self._table[name] = backend, now
        self._table.move_to_end(name)
        if len(self._table) > SESSIONS_MAX:
            self._table.popitem(last=False)


def _digest(session_id: bytes) -> bytes:
    """Return 16 bytes that stand for a session id, whose length the client chooses."""
    return blake2b(session_id, digest_size=16).digest()
