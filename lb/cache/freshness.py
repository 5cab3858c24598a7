"""Whether a response may be stored, how long it stays fresh, and which requests it may answer.

    age 0                    lifetime       + stale-while-revalidate       + stale-if-error
     ├────────── fresh ─────────┼───── served while it is fetched again ──┼── served if the fetch fails ──┤

Many backends forget to mark a user's own responses as private, and any field of a request may be a credential.  So the cache
stores only what a backend offers to it, unless `guess_lifetimes` is set.  Even then it guesses nothing about a request that
is visibly *personal*: one that has Cookie or Authorization, or whose client is named by an edit.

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
HEURISTIC_SHARE, HEURISTIC_SECONDS_MAX = 0.1, 86_400
"""What has not changed for ten hours is taken to stay the same for one more, but never for more than a day."""
FORBID_STALE = frozenset((b"must-revalidate", b"proxy-revalidate", b"s-maxage"))
ALLOW_AUTHORIZATION = frozenset((b"public", b"must-revalidate", b"s-maxage"))


@dataclass(frozen=True, slots=True)
class Demands:
    """What the directives of a request ask for (§5.2.1).  Times are in seconds."""

    max_age: float = inf
    min_fresh: float = 0
    max_stale: float = 0
    stale_if_error: float = 0
    no_store: bool = False
    only_if_cached: bool = False


NO_DEMANDS = Demands()


def demands_of(request: dict[bytes, bytes]) -> Demands:
    """Return the demands of a request.  Pragma is read only if there is no Cache-Control (§5.4)."""
    if b"cache-control" not in request:
        return Demands(max_age=0) if b"no-cache" in syntax.directives(request.get(b"pragma", b"")) else NO_DEMANDS
    said = syntax.directives(request[b"cache-control"])
    max_age = seconds(said[b"max-age"]) if b"max-age" in said else inf
    return Demands(
        max_age=0 if b"no-cache" in said or b"no-store" in said else max_age,
        min_fresh=seconds(said.get(b"min-fresh", b"")),
        max_stale=inf if said.get(b"max-stale") == b"" else seconds(said.get(b"max-stale", b"")),
        stale_if_error=seconds(said.get(b"stale-if-error", b"")),
        no_store=b"no-store" in said,
        only_if_cached=b"only-if-cached" in said,
    )


@dataclass(frozen=True, slots=True)
class Freshness:
    """What the fields of a stored response allow.  Times are in seconds."""

    lifetime: float
    is_heuristic: bool  # the response names no lifetime, so `lifetime` is a guess, or 0
    must_revalidate: bool  # it is never served stale
    while_revalidating: int
    if_error: int

    def satisfies(self, age: float, demands: Demands) -> bool:
        """Return whether the response may answer a request without being validated."""
        if age >= demands.max_age:  # the client asks for a younger response, as a browser does when it reloads
            return False
        return age + demands.min_fresh < self.lifetime + self._allowed_staleness(demands.max_stale)

    def serves_while_revalidating(self, age: float, demands: Demands) -> bool:
        """Return whether the stale response may answer a request at once, if it is validated in the background."""
        has_limits = demands.max_age < inf or demands.min_fresh or demands.max_stale
        return not has_limits and age < self.lifetime + self.while_revalidating

    def serves_on_error(self, age: float, demands: Demands) -> bool:
        """Return whether the response may answer a request whose fetch has failed."""
        window = max(self.if_error if age < demands.max_age else 0, self._allowed_staleness(demands.stale_if_error))
        return window > 0 and age < self.lifetime + window

    def _allowed_staleness(self, staleness: float) -> float:
        """Return how much of the staleness that a client accepts is allowed.

        A response that has never been declared fresh may be somebody else's, so no client can ask for it unvalidated.
        """
        return 0 if self.must_revalidate or self.is_heuristic or not self.lifetime else staleness


def directives_of(response: dict[bytes, bytes], is_cdn: bool) -> Directives:
    """Return the directives that a response gives to this cache, with Expires as one of them.

    is_cdn   the cache works for the backend, so a valid CDN-Cache-Control replaces both Cache-Control and Expires
    """
    if is_cdn and (targeted := syntax.targeted_directives(response.get(b"cdn-cache-control", b""))):
        return targeted
    said = syntax.directives(response.get(b"cache-control", b""))
    if b"expires" in response:
        said[b"Expires"] = response[b"expires"]  # no real directive has a capital letter here
    return said


def freshness_of(head: ResponseHead, said: Directives, date: int, guesses: bool = True) -> Freshness:
    """Return what a response allows.  `said` are its directives, and `date` is the time of its Date."""
    lifetime: float
    is_heuristic = False
    if said.get(b"no-cache") == b"":
        lifetime = 0
    elif (explicit := said.get(b"s-maxage", said.get(b"max-age"))) is not None:
        lifetime = seconds(explicit)
    elif b"Expires" in said:
        lifetime = max(0, (syntax.date(said[b"Expires"], date) or 0) - date)
    else:
        modified = syntax.date(head.values.get(b"last-modified"), date)
        is_heuristic = True
        unchanged_for = 0 if modified is None or not guesses else max(0, date - modified)
        lifetime = min(unchanged_for * HEURISTIC_SHARE, HEURISTIC_SECONDS_MAX)
    if said.get(b"no-cache") == b"" or not FORBID_STALE.isdisjoint(said):
        return Freshness(lifetime, is_heuristic, True, 0, 0)
    windows = (seconds(said.get(name, b"")) for name in (b"stale-while-revalidate", b"stale-if-error"))
    return Freshness(lifetime, is_heuristic, False, *windows)


def is_offered(head: ResponseHead, said: Directives, freshness: Freshness) -> bool:
    """Return whether the backend asks for a response to be cached.  `freshness` must hold no guess.

    It would not be safe to store the others and validate them each time: the pages of two users may have the same date.
    """
    asks_for_validation = not freshness.is_heuristic and b"etag" in head.values
    has_window = freshness.while_revalidating or freshness.if_error
    return bool(freshness.lifetime or has_window or b"public" in said or asks_for_validation)


def may_store(head: ResponseHead, said: Directives, freshness: Freshness, authorized: bool, personal: bool) -> bool:
    """Return whether a shared cache may store a response to GET, and could ever use it (§3, §3.5)."""
    values = head.values
    if head.status in NEVER_STORED or said.get(b"private") == b"" or b"set-cookie" in values:
        return False
    if head.status not in KNOWN_STATUSES if b"must-understand" in said else b"no-store" in said:
        return False
    if authorized and ALLOW_AUTHORIZATION.isdisjoint(said):
        return False
    if personal and (freshness.is_heuristic or not (freshness.lifetime or b"public" in said)):
        return False
    names_lifetime = b"s-maxage" in said or b"max-age" in said or b"Expires" in said
    if not (names_lifetime or b"public" in said or head.status in HEURISTIC_STATUSES):
        return False
    has_validator = b"etag" in values or b"last-modified" in values
    return bool(freshness.lifetime or freshness.while_revalidating or freshness.if_error or has_validator)


def initial_age(response: dict[bytes, bytes], date: int, wall: float, delay: float) -> float:
    """Return the age of a response when it arrives, `delay` seconds after it was asked for (§4.2.3).

    Its Date depends on the backend's clock, and its Age on all caches before this one.  The older estimate counts.
    """
    reported = seconds(response.get(b"age", b"").partition(b",")[0].strip())
    return max(int(wall) - date, reported + delay)
