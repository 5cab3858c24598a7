"""For how long a stored response stays fresh, and which requests it may answer.

A response is *fresh* while its age is below its lifetime, and is then served without asking the backend.  After that it is
*stale*, and must be *validated*: the cache asks the backend whether it is still right.  The backend may allow two exceptions:

    age 0                    lifetime
     ├────────── fresh ─────────┼── stale-while-revalidate ──┤               served while it is fetched again
                                ├── stale-if-error ───────────────────┤      served if the fetch fails

The backend sets these times by *directives*: the members of the header Cache-Control, such as `max-age=60`.
A request may have directives too, by which its client asks for a younger response, or accepts an older one.

Sources: RFC 9111 §4.2 (freshness); RFC 5861 (the two stale windows).  storing.py says whether a response is stored at all.
"""

from dataclasses import dataclass
from math import inf

from ..wire.heads import ResponseHead
from . import syntax
from .directives import EXPIRES_FIELD, NO_ARGUMENT, RequestDirectives, addresses_shared_caches
from .syntax import Directives, seconds

HEURISTIC_SHARE = 0.1
"""A guessed lifetime is this share of the time since the last change: one hour, if that change was ten hours ago."""
HEURISTIC_SECONDS_MAX = 86_400
FORBID_STALE = frozenset((b"must-revalidate", b"proxy-revalidate", b"s-maxage"))
"""A response with one of these directives is never served stale."""


@dataclass(frozen=True, slots=True)
class Freshness:
    """What the headers of a stored response allow.  Times are in seconds.

    The methods take the directives of a request, which has these unless its client says otherwise:

        max_age = inf        the response must be younger than this
        min_fresh = 0        it must stay fresh for this much longer
        max_stale = 0        it may have been stale for this long
        stale_if_error = 0   the same, but only if the backend fails
    """

    lifetime: float
    has_explicit_lifetime: bool  # the backend has named it; otherwise `lifetime` is a guess, or 0
    is_for_shared_caches: bool  # as with `public`; it may then be stored although its request had a cookie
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
        """Return the `staleness` that a client accepts, or 0 if no client may ask to get this response stale."""
        # A response that the backend has never declared fresh may be one user's own, so no client gets it unvalidated.
        was_declared_fresh = self.has_explicit_lifetime and self.lifetime > 0
        if self.must_revalidate or not was_declared_fresh:
            return 0
        return staleness


# The lifetime


def freshness_of(head: ResponseHead, directives: Directives, date: int, may_guess: bool = True) -> Freshness:
    """Return the lifetime and the stale windows of a response.

    directives  those of the response, by name; `max-age=60` is {b"max-age": b"60"}
    date        the time in its header Date
    may_guess   whether a response that names no lifetime gets a guessed one
    """
    lifetime = _explicit_lifetime(directives, date)
    has_explicit_lifetime = lifetime is not None
    if lifetime is None:
        lifetime = _guessed_lifetime(head, date) if may_guess else 0.0

    must_revalidate = _says_no_cache(directives) or not FORBID_STALE.isdisjoint(directives)
    return Freshness(
        lifetime=lifetime,
        has_explicit_lifetime=has_explicit_lifetime,
        is_for_shared_caches=addresses_shared_caches(directives),
        must_revalidate=must_revalidate,
        while_revalidating=0 if must_revalidate else seconds(directives.get(b"stale-while-revalidate", b"")),
        if_error=0 if must_revalidate else seconds(directives.get(b"stale-if-error", b"")),
    )


def _says_no_cache(directives: Directives) -> bool:
    """Return whether the response must be validated before each use.  `no-cache="name"` concerns only that header."""
    return directives.get(b"no-cache") == NO_ARGUMENT


def _explicit_lifetime(directives: Directives, date: int) -> float | None:
    """Return the lifetime that the backend has named, or None if it has named none (§4.2.1)."""
    if _says_no_cache(directives):
        return 0
    if b"s-maxage" in directives:  # the max-age for shared caches
        return seconds(directives[b"s-maxage"])
    if b"max-age" in directives:
        return seconds(directives[b"max-age"])
    if EXPIRES_FIELD in directives:  # the header Expires is kept among the directives
        expires = syntax.date(directives[EXPIRES_FIELD], date) or 0  # an invalid date counts as long past
        return max(0, expires - date)
    return None


def _guessed_lifetime(head: ResponseHead, date: int) -> float:
    """Return a heuristic lifetime: what has not changed for long is unlikely to change soon (§4.2.2)."""
    modified = syntax.date(head.values.get(b"last-modified"), date)
    if modified is None:
        return 0.0
    unchanged_for = max(0, date - modified)
    return min(unchanged_for * HEURISTIC_SHARE, HEURISTIC_SECONDS_MAX)


# The age


def initial_age(response: dict[bytes, bytes], date: int, wall: float, delay: float) -> float:
    """Return the age that a response already has when it arrives (§4.2.3).  Its time in this cache is added later.

    response   its headers
    date       the time in its header Date
    wall       the time now, by our own wall clock
    delay      the seconds between our request and this response

    There are two estimates, and the higher one counts, since too low an age would keep a stale response in use.
    """
    apparent_age = int(wall) - date  # this is wrong if the backend's clock is

    # Earlier caches report in the header Age how long they have kept the response.  It has also aged on its way here.
    first_age, _, _ = response.get(b"age", b"").partition(b",")  # a repeated header has been joined by commas
    reported_age = seconds(first_age.strip())
    return max(apparent_age, reported_age + delay)
