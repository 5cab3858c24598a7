"""Which requests are *personal*: they tell the backend who asks, so the response may be that user's own.

A backend that writes `max-age=60` often thinks only of the user's browser, and forgets `private`.  RFC 9111 lets a shared
cache give such a response to everybody, unless the request had Authorization.  This cache is stricter: the response to a
personal request is stored only if it addresses shared caches, or if Vary makes each credential a part of the cache key.

serving/credentials.py says which fields are credentials.  The balancer knows more about the fields that it writes itself:

    an edit with {client}     a credential, whatever its name
    an edit with a constant   none, since all users have the same value
    the sticky cookie         none, since it only names a backend
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from serving.credentials import is_credential

from ..sticky import CookieSessions
from .variants import named

if TYPE_CHECKING:
    from ..l7.exchange import Exchange
    from .caches import Cache

ANY_FIELD = named(rb"[^:]+")


def credentials_in(lines: bytes, exchange: Exchange, cache: Cache) -> set[bytes]:
    """Return the names of the credentials among the field `lines` of a request, in lower case."""
    found = set(cache.client_fields)
    for written_name, value in ANY_FIELD.findall(lines):
        name = written_name.lower()
        if not is_credential(name) or (name, value) in cache.constant_fields:
            continue
        if name == b"cookie" and _cookie_names(value) <= _sticky_cookies(exchange):
            continue
        found.add(name)
    return found


def _cookie_names(field: bytes) -> set[bytes]:
    pairs = field.replace(b",", b";").split(b";")  # some backends end a cookie at a comma too
    return {pair.partition(b"=")[0].strip() for pair in pairs if pair.strip()}


def _sticky_cookies(exchange: Exchange) -> set[bytes]:
    """Return the names of the sticky cookies of all pools.  A browser sends each of them to every route of a host."""
    all_sessions = (pool.sessions for pool, _ in exchange.frontend.pools.values())
    return {sessions.source.name for sessions in all_sessions if isinstance(sessions, CookieSessions)}
