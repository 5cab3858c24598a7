"""Whether a response may be stored, how long it stays fresh, and which requests it may answer.

    age 0                    lifetime
     ├────────── fresh ─────────┼── stale-while-revalidate ──┤               served while it is fetched again
                                ├── stale-if-error ───────────────────┤      served if the fetch fails

A *directive* is one member of the field Cache-Control, such as `max-age=60` or `private`.  Requests and responses
both have them.  To *validate* a stored response is to ask the backend whether it is still right.

Many backends forget to mark a user's own responses as private.  So the more a request shows of its user, the more the
response must say before it is stored.  A request is *personal* if it has a credential, such as a cookie (personal.py).

    the request          its response must ...                                       checked by
    any                  not forbid it, and be of use                                `may_store`
    any                  ask to be cached, unless `guess_lifetimes` is set           `is_offered`
    personal             name a lifetime or say `public`                             `may_store`
    personal             also address shared caches, or name the credential in Vary  the caller, with `is_for_all`
    with Authorization   say `public` or `s-maxage`                                  `may_store`

Sources: RFC 9111 §3 (storing), §4.2 (freshness), §5.2 (directives); RFC 5861 (the two stale windows); RFC 9213 (CDNs).
"""

from dataclasses import dataclass
from http import HTTPStatus
from math import inf

from ..wire.heads import ResponseHead
from . import syntax
from .syntax import Directives, seconds

KNOWN_STATUSES = frozenset(HTTPStatus)
HEURISTIC_STATUSES = frozenset((200, 203, 204, 300, 301, 308, 404, 405, 410, 414, 501))
"""Responses with these may be stored although they say nothing about caching (RFC 9110 §15.1)."""
NEVER_STORED = frozenset((206, 304, 407, 412, 416, 417, 428, 429, 431, 511))
"""Responses with these speak about one request or one client, and not about the resource (see also RFC 6585)."""
HEURISTIC_SHARE = 0.1
"""A guessed lifetime is this share of the time since the last change: one hour, if that change was ten hours ago."""
HEURISTIC_SECONDS_MAX = 86_400
FORBID_STALE = frozenset((b"must-revalidate", b"proxy-revalidate", b"s-maxage"))
"""A response with one of these directives is never served stale."""
ALLOW_AUTHORIZATION = frozenset((b"public", b"s-maxage"))
"""The response to a request with Authorization is stored only if it has one of these directives.

§3.5 names must-revalidate too, but backends write that for browsers.
"""
FOR_SHARED_CACHES = ALLOW_AUTHORIZATION | {b"CDN"}
"""With one of these, a backend shows that it has thought of shared caches.  `max-age` alone may be meant for a browser."""
NO_ARGUMENT = b""
"""The value of a directive that stands alone.  With an argument, `private` and `no-cache` concern only the named fields."""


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


@dataclass(frozen=True, slots=True)
class Freshness:
    """What the fields of a stored response allow.  Times are in seconds."""

    lifetime: float
    has_explicit_lifetime: bool  # if the response names none, `lifetime` is a guess, or 0
    is_for_all: bool  # it addresses shared caches: it has a directive of FOR_SHARED_CACHES
    must_revalidate: bool  # it is never served stale
    while_revalidating: int  # the window of stale-while-revalidate, which begins when the lifetime ends
    if_error: int  # the window of stale-if-error, which begins then too

    def satisfies(self, age: float, request: RequestDirectives) -> bool:
        """Return whether the response may answer a request without being validated."""
        if age >= request.max_age:  # the client asks for a younger response, as a browser does when it reloads
            return False
        return age + request.min_fresh < self.lifetime + self._allowed_staleness(request.max_stale)

    def serves_while_revalidating(self, age: float, request: RequestDirectives) -> bool:
        """Return whether the stale response may answer a request at once, if it is validated in the background."""
        # A client that names its own limits of age gets exactly those (`satisfies`), and not the backend's window.
        has_limits = request.max_age < inf or request.min_fresh or request.max_stale
        return not has_limits and age < self.lifetime + self.while_revalidating

    def serves_on_error(self, age: float, request: RequestDirectives) -> bool:
        """Return whether the response may answer a request whose fetch has failed."""
        # Both sides may allow a stale response.  The backend's window does not override the client's max-age.
        backend_window = self.if_error if age < request.max_age else 0
        client_window = self._allowed_staleness(request.stale_if_error)
        window = max(backend_window, client_window)
        return window > 0 and age < self.lifetime + window

    def _allowed_staleness(self, staleness: float) -> float:
        """Return how much of the staleness that a client accepts is allowed.

        A response that has never been declared fresh may be somebody else's, so no client can ask for it unvalidated.
        """
        if self.must_revalidate or not self.has_explicit_lifetime or not self.lifetime:
            return 0
        return staleness


def response_directives_of(response: dict[bytes, bytes], is_cdn: bool) -> Directives:
    """Return the directives that a response gives to this cache.

    Real directives are in lower case.  "Expires" holds that field, and "CDN" says that they come from CDN-Cache-Control.

    is_cdn   the cache works for the backend, so a valid CDN-Cache-Control replaces both Cache-Control and Expires
    """
    if is_cdn:
        cdn_directives = syntax.targeted_directives(response.get(b"cdn-cache-control", b""))
        if cdn_directives:
            return cdn_directives | {b"CDN": NO_ARGUMENT}

    directives = syntax.directives(response.get(b"cache-control", b""))
    if b"expires" in response:
        directives[b"Expires"] = response[b"expires"]
    return directives


def freshness_of(head: ResponseHead, directives: Directives, date: int, may_guess: bool = True) -> Freshness:
    """Return the lifetime and the stale windows of a response.

    date        the time in its field Date
    may_guess   whether a response that names no lifetime gets a guessed one
    """
    lifetime = _explicit_lifetime(directives, date)
    is_explicit = lifetime is not None
    if lifetime is None:
        lifetime = _guessed_lifetime(head, date) if may_guess else 0.0

    is_for_all = not FOR_SHARED_CACHES.isdisjoint(directives)
    must_revalidate = directives.get(b"no-cache") == NO_ARGUMENT or not FORBID_STALE.isdisjoint(directives)
    if must_revalidate:
        return Freshness(lifetime, is_explicit, is_for_all, must_revalidate, while_revalidating=0, if_error=0)

    while_revalidating = seconds(directives.get(b"stale-while-revalidate", b""))
    if_error = seconds(directives.get(b"stale-if-error", b""))
    return Freshness(lifetime, is_explicit, is_for_all, must_revalidate, while_revalidating, if_error)


def _explicit_lifetime(directives: Directives, date: int) -> float | None:
    """Return the lifetime that the backend has named, or None if it has named none (§4.2.1)."""
    if directives.get(b"no-cache") == NO_ARGUMENT:  # it may be stored, but must be validated before each use
        return 0
    if b"s-maxage" in directives:  # the max-age for shared caches
        return seconds(directives[b"s-maxage"])
    if b"max-age" in directives:
        return seconds(directives[b"max-age"])
    if b"Expires" in directives:
        expires = syntax.date(directives[b"Expires"], date) or 0  # an invalid date counts as long past
        return max(0, expires - date)
    return None


def _guessed_lifetime(head: ResponseHead, date: int) -> float:
    """Return a heuristic lifetime: what has not changed for long is unlikely to change soon (§4.2.2)."""
    modified = syntax.date(head.values.get(b"last-modified"), date)
    if modified is None:
        return 0.0
    unchanged_for = max(0, date - modified)
    return min(unchanged_for * HEURISTIC_SHARE, HEURISTIC_SECONDS_MAX)


def is_offered(head: ResponseHead, directives: Directives, freshness: Freshness) -> bool:
    """Return whether the backend asks for a response to be cached.  `freshness` must hold no guess.

    A cache that guesses no lifetimes requires this in addition to `may_store`.

    An explicit lifetime of 0 asks for a validation before each use, but here only with an ETag.  The pages of two users may
    have the same Last-Modified, so a 304 could confirm the wrong user's page.
    """
    asks_for_validation = freshness.has_explicit_lifetime and b"etag" in head.values
    has_window = freshness.while_revalidating or freshness.if_error
    return bool(freshness.lifetime or has_window or b"public" in directives or asks_for_validation)


def may_store(
    head: ResponseHead, directives: Directives, freshness: Freshness, authorized: bool, personal: bool
) -> bool:
    """Return whether a shared cache may store a response to GET, and could ever use it (§3, §3.5).

    authorized   the request had Authorization
    personal     the request visibly named its user
    """
    values = head.values
    is_private = directives.get(b"private") == NO_ARGUMENT
    is_public = b"public" in directives

    # The response itself may forbid it.  A cookie may be somebody's session.
    if head.status in NEVER_STORED or is_private or b"set-cookie" in values:
        return False
    if b"must-understand" in directives:  # this lifts no-store, but only for a status that the cache knows (§5.2.2.3)
        if head.status not in KNOWN_STATUSES:
            return False
    elif b"no-store" in directives:
        return False

    # The response to one user is shared only if the backend says so.
    if authorized and ALLOW_AUTHORIZATION.isdisjoint(directives):
        return False
    is_declared_shareable = freshness.has_explicit_lifetime and (freshness.lifetime or is_public)
    if personal and not is_declared_shareable:
        return False

    # A directive or the status must allow caching.
    names_lifetime = b"s-maxage" in directives or b"max-age" in directives or b"Expires" in directives
    if not (names_lifetime or is_public or head.status in HEURISTIC_STATUSES):
        return False

    # A copy is useless if it can be neither served nor validated.
    can_be_served = freshness.lifetime or freshness.while_revalidating or freshness.if_error
    has_validator = b"etag" in values or b"last-modified" in values
    return bool(can_be_served or has_validator)


def initial_age(response: dict[bytes, bytes], date: int, wall: float, delay: float) -> float:
    """Return the age of a response when it arrives, `delay` seconds after it was asked for (§4.2.3).

    There are two estimates, and the higher one counts.  The first compares its Date with our time of day `wall`, and so
    depends on the backend's clock.  The second takes its field Age, and so depends on all caches before this one.
    """
    apparent_age = int(wall) - date
    first_age, _, _ = response.get(b"age", b"").partition(b",")  # a repeated field has been joined by commas
    reported_age = seconds(first_age.strip())
    return max(apparent_age, reported_age + delay)
