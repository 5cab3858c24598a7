"""Whether a shared cache may store a response.

Many backends forget to mark a user's own responses as private.  So the more a request shows of its user, the more the
response must say before it is stored.  A request is *personal* if it has a credential, such as a cookie (personal.py).

    the request          its response must ...                                       checked by
    any                  not forbid it, and be of use                                `may_store`
    any                  ask to be cached, unless `guess_lifetimes` is set           `is_offered`
    personal             name a lifetime, and if that is 0, say `public` too         `may_store`
    personal             also address shared caches, or name the credential in Vary  `may_share` in base_request.py
    with Authorization   say `public` or `s-maxage`                                  `may_store`

Source: RFC 9111 §3 (storing).  freshness.py says for how long a stored response may be used.
"""

from http import HTTPStatus

from ..wire.heads import ResponseHead
from .directives import EXPIRES_FIELD, NO_ARGUMENT
from .freshness import Freshness
from .syntax import Directives

KNOWN_STATUSES = frozenset(HTTPStatus)
HEURISTIC_STATUSES = frozenset((200, 203, 204, 300, 301, 308, 404, 405, 410, 414, 501))
"""Responses with these may be stored although they say nothing about caching (RFC 9110 §15.1)."""
NEVER_STORED = frozenset((206, 304, 407, 412, 416, 417, 428, 429, 431, 511))
"""Responses with these speak about one request or one client, and not about the resource (see also RFC 6585)."""
ALLOW_AUTHORIZATION = frozenset((b"public", b"s-maxage"))
"""The response to a request with Authorization is stored only if it has one of these directives.

§3.5 names must-revalidate too, but backends write that for browsers.
"""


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
    has_lifetime_field = b"s-maxage" in directives or b"max-age" in directives or EXPIRES_FIELD in directives
    if not (has_lifetime_field or is_public or head.status in HEURISTIC_STATUSES):
        return False

    # A copy is useless if it can be neither served nor validated.
    can_be_served = freshness.lifetime or freshness.while_revalidating or freshness.if_error
    has_validator = b"etag" in values or b"last-modified" in values
    return bool(can_be_served or has_validator)
