"""The directives that a request and a response give to the cache.

A *directive* is one member of the field Cache-Control, such as `max-age=60` or `private`.

Sources: RFC 9111 §5.2 (directives); RFC 9213 (CDN-Cache-Control).  Next: freshness.py and storing.py apply them.
"""

from dataclasses import dataclass
from math import inf

from . import syntax
from .syntax import Directives, seconds

NO_ARGUMENT = b""
"""The value of a directive that stands alone.  With an argument, `private` and `no-cache` concern only the named fields."""

# Two facts about a response are kept among its directives.  Real directives are in lower case, so none has these names.
EXPIRES_FIELD = b"Expires"
"""Holds the value of the field Expires."""
FROM_CDN_FIELD = b"CDN"
"""Is present if the directives come from the field CDN-Cache-Control."""


@dataclass(frozen=True, slots=True)
class RequestDirectives:
    """What the directives of a request ask for (§5.2.1).  Times are in seconds."""

    max_age: float = inf  # the response must be younger than this
    min_fresh: float = 0  # it must stay fresh for this much longer
    max_stale: float = 0  # it may have been stale for this long
    stale_if_error: float = 0  # the same, but only if the backend fails
    no_store: bool = False
    only_if_cached: bool = False  # no backend may be asked


NO_DIRECTIVES = RequestDirectives()


def request_directives_of(request: dict[bytes, bytes]) -> RequestDirectives:
    """Return the directives of a request.  Pragma is read only if there is no Cache-Control (§5.4)."""
    if b"cache-control" not in request:
        pragmas = syntax.directives(request.get(b"pragma", b""))
        return RequestDirectives(max_age=0) if b"no-cache" in pragmas else NO_DIRECTIVES
    directives = syntax.directives(request[b"cache-control"])

    max_age = inf
    if b"no-cache" in directives or b"no-store" in directives:
        max_age = 0
    elif b"max-age" in directives:
        max_age = seconds(directives[b"max-age"])

    accepts_any_staleness = directives.get(b"max-stale") == NO_ARGUMENT
    return RequestDirectives(
        max_age=max_age,
        min_fresh=seconds(directives.get(b"min-fresh", b"")),
        max_stale=inf if accepts_any_staleness else seconds(directives.get(b"max-stale", b"")),
        stale_if_error=seconds(directives.get(b"stale-if-error", b"")),
        no_store=b"no-store" in directives,
        only_if_cached=b"only-if-cached" in directives,
    )


def response_directives_of(response: dict[bytes, bytes], is_cdn: bool) -> Directives:
    """Return the directives that a response gives to this cache.

    is_cdn   the cache works for the backend, so a valid CDN-Cache-Control replaces both Cache-Control and Expires
    """
    if is_cdn:
        cdn_directives = syntax.targeted_directives(response.get(b"cdn-cache-control", b""))
        if cdn_directives:
            return cdn_directives | {FROM_CDN_FIELD: NO_ARGUMENT}

    directives = syntax.directives(response.get(b"cache-control", b""))
    if b"expires" in response:
        directives[EXPIRES_FIELD] = response[b"expires"]
    return directives


def addresses_shared_caches(directives: Directives) -> bool:
    """Return whether the backend shows that it has thought of shared caches.  `max-age` alone may be meant for a browser."""
    return b"public" in directives or b"s-maxage" in directives or FROM_CDN_FIELD in directives
