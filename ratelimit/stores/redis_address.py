"""The address and credentials of a Redis: from a URL to the first commands on a connection."""

from __future__ import annotations

import ssl
from dataclasses import dataclass
from urllib.parse import parse_qsl, unquote, urlsplit


class AddressError(ValueError):
    """The text is not a usable Redis URL."""


@dataclass(frozen=True)
class RedisAddress:
    """The address of a Redis, and the credentials for it.

    redis://[[user]:password@]host[:port][/database]       over TCP
    rediss://...[?ca=FILE][&cert=FILE&key=FILE]            over TLS; the server's name is verified
    unix://[[user]:password@]/path[?db=database]           over a Unix socket
    """

    host: str = "127.0.0.1"
    port: int = 6379
    path: str | None = None  # of a Unix socket
    tls: bool = False
    user: str | None = None
    password: str | None = None
    database: int = 0
    ca: str | None = None  # PEM files
    certificate: str | None = None
    key: str | None = None

    @classmethod
    def parse(cls, url: str) -> RedisAddress:
        """Parse a Redis URL.  Raises AddressError."""
        try:
            parts = urlsplit(url)
            port = parts.port or 6379
            options = dict(parse_qsl(parts.query, strict_parsing=bool(parts.query)))
            unix = parts.scheme == "unix"
            database = options.pop("db", "0") if unix else parts.path.strip("/") or "0"
            files = {
                name: options.pop(word, None) for word, name in (("ca", "ca"), ("cert", "certificate"), ("key", "key"))
            }
            if parts.scheme not in ("redis", "rediss", "unix"):
                raise ValueError("the scheme is redis, rediss or unix")
            if options:
                raise ValueError(f"unknown: {', '.join(options)}")
            if not database.isdecimal():
                raise ValueError(f"no database is called {database!r}")
            if unix and not parts.path:
                raise ValueError("the socket's path is missing")
        except ValueError as error:
            raise AddressError(f"{without_password(url)}: {error}") from None
        return cls(
            host=parts.hostname or "127.0.0.1",
            port=port,
            path=parts.path if unix else None,
            tls=parts.scheme == "rediss",
            user=unquote(parts.username) if parts.username else None,
            password=unquote(parts.password) if parts.password is not None else None,
            database=int(database),
            **files,
        )

    def __str__(self) -> str:
        return self.path or f"{self.host}:{self.port}"

    def greeting(self) -> list[tuple[str, ...]]:
        """Return the first commands for every connection.  Nothing else is sent until they are answered.

        The PING shows that a server is behind the port, and it meets NOAUTH or LOADING before a hit does.
        """
        values: list[tuple[str, ...]] = []
        if self.password is not None:
            values.append(("AUTH", self.user, self.password) if self.user else ("AUTH", self.password))
        if self.database:
            values.append(("SELECT", str(self.database)))
        return [*values, ("PING",)]

    def context(self) -> ssl.SSLContext | None:
        """Make the TLS context, or None without TLS.

        The certificates are read at each call, so that a renewed one is used from the next connection on.
        """
        if not self.tls:
            return None
        context = ssl.create_default_context(cafile=self.ca)
        if self.certificate:
            context.load_cert_chain(self.certificate, self.key, password="")  # never ask for one at the terminal
        return context

    def check(self) -> None:
        """Raise AddressError if the certificates cannot be read, so that this shows at the start."""
        try:
            self.context()
        except OSError as error:  # includes SSLError; the error does not name the file
            files = ", ".join(file for file in (self.ca, self.certificate, self.key) if file)
            raise AddressError(f"rediss://{self}: {files}: {error.strerror or error}") from None


def without_password(url: str) -> str:
    """Return `url` without user and password, for messages."""
    scheme, _, rest = url.partition("://")
    return f"{scheme}://{rest.rpartition('@')[2]}" if rest else url
