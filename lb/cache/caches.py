"""All caches of a balancer: which route uses which, what a reload keeps, and purging.

Each `cache` table of the configuration is one store.  The listener's store serves the routes that have no table of their own.
A reload keeps a store if the settings of its listener, apart from the routes, are the same.  A route that has changed gets a
new number, which is part of every cache key (variants.py).  So it never finds what was fetched under its old settings.
"""

import re
from collections import Counter
from collections.abc import Hashable, Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import count
from typing import TYPE_CHECKING
from urllib.parse import unquote_to_bytes

from ..config.listeners import Handling, ListenerSettings
from ..wire.heads import Field
from ..wire.http1 import encode_fields
from .personal import EditedFields, edited_fields
from .store import Store
from .variants import reported_origin, url_of

if TYPE_CHECKING:
    from ..l7.request import Request
    from .fetch import Fetch

OUTCOMES = ("hits", "misses", "stale", "revalidated")
"""Each request that a cache may answer is counted as one of these."""
PURGED_AT_ONCE = 500
PATTERN = re.compile(rb"(?:(https?://)?([\w.~%:\[\]-]+))?(/[^#*\r\n]*)?(\**)", re.IGNORECASE)
"""What may be purged.  The groups are the scheme, the authority, the target, and the stars at the end."""


@dataclass(frozen=True, slots=True)
class Cache:
    """A store as one route uses it."""

    store: Store[Fetch]
    route: int  # the route's number, which changes with its settings
    name: bytes
    counts: Counter[str]
    edited: EditedFields
    trusts_proxies: bool
    is_cdn: bool  # the cache works for the backends, and not for the clients
    guesses: bool  # a response without a lifetime gets one
    bypass_cookies: tuple[bytes, ...]  # a request goes past the cache if a cookie has one of these prefixes

    def status(self, outcome: bytes) -> Field:
        """Return the Cache-Status field that reports `outcome`."""
        return b"Cache-Status", b"%b; %b" % (self.name, outcome)


def key_of(request: Request, cache: Cache) -> tuple[bytes, Hashable, bytes]:
    """Return the URL of a request, its scope, and the field lines that a backend would get, each after a line feed."""
    head = request.original_head
    caller = request.caller
    url = url_of(head.authority or caller.own_authority, head.target, caller.secure)
    lines = b"\n" + (request.block or encode_fields(request.fields))
    origin = reported_origin(lines) if cache.trusts_proxies else b""
    scope = (cache.route, request.pool, caller.secure, origin)
    return url, scope, lines


class Caches:
    """The caches of all listeners.  This object outlives every reload."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        # Both are found by the settings of a listener and of a route.
        self._stores: dict[Hashable, Store[Fetch]] = {}  # by the route that has the table
        self._routes: dict[Hashable, Cache] = {}  # by the route that uses it
        self._numbers = count()

    def of_listener(self, listener: ListenerSettings) -> dict[int, Cache] | None:
        """Return the caches of a listener and its routes, by the `id` of their settings, or None if it has none."""
        caches = {}
        if listener.cache_of(listener):
            caches[id(listener)] = self._of_route(listener, None)
        for route in listener.routes:
            if listener.cache_of(route):
                caches[id(route)] = self._of_route(listener, route)
        return caches or None

    def _of_route(self, listener: ListenerSettings, route: Handling | None) -> Cache:
        """Return the cache of a route, or with None that of the listener.  Unchanged settings keep their cache."""
        without_routes = replace(listener, routes=())
        if (without_routes, route) in self._routes:
            return self._routes[without_routes, route]

        owner = route if route and route.cache else None  # None means that the store is the listener's
        settings = (owner or listener).cache
        assert settings
        new_store: Store[Fetch] = Store(settings.size, settings.max_object or settings.size // 8)
        edits = [each.request_headers for each in (listener, route) if each and each.request_headers]
        # The name "sessionid" gives the prefix "sessionid=", and "wp_*" gives "wp_".
        cookie_prefixes = [f"{name}=".removesuffix("*=").encode() for name in settings.bypass_cookies]
        cache = Cache(
            store=self._stores.setdefault((without_routes, owner), new_store),
            route=next(self._numbers),
            name=settings.name.encode(),
            counts=self.counts,
            edited=edited_fields(edits),
            trusts_proxies=bool(listener.trusted_proxies),
            is_cdn=listener.forward_proxy is None,
            guesses=settings.guess_lifetimes,
            bypass_cookies=tuple(cookie_prefixes),
        )
        self._routes[without_routes, route] = cache
        return cache

    def keep_only(self, listeners: Iterable[dict[int, Cache] | None]) -> None:
        """Drop what none of the `listeners` uses any more.  Requests that began before the reload then store nothing."""
        routes_in_use: set[int] = set()
        for caches in listeners:
            if caches:
                routes_in_use.update(cache.route for cache in caches.values())
        self._routes = {key: cache for key, cache in self._routes.items() if cache.route in routes_in_use}

        for key, store in list(self._stores.items()):
            if not any(cache.store is store for cache in self._routes.values()):
                self._stores.pop(key).close()

    def invalidate(self, url: bytes) -> None:
        """Forget the responses for `url` in all caches."""
        for store in self._stores.values():
            store.invalidate(url)

    def purge(self, pattern: bytes) -> Iterator[int]:
        """Forget the responses whose URLs match `pattern`, in short steps.  Yields the count of each.  Raises ValueError.

        A pattern is a URL, or a path on any host.  If it ends with `*`, it matches all that begins like it.  Each byte
        matches with and without an escape, so `/café` finds `/caf%C3%A9`.
        """
        expression = _expression_for(pattern)
        for store in list(self._stores.values()):
            urls = [*store.entries, *store.fetches]
            for start in range(0, len(urls), PURGED_AT_ONCE):
                matching = filter(expression.fullmatch, urls[start : start + PURGED_AT_ONCE])
                yield sum(store.invalidate(url) for url in matching)

    def totals(self) -> dict[str, int] | None:
        """Return the figures of all caches together, or None if there is no cache."""
        stores = self._stores.values()
        if not stores:
            return None
        return {
            **{outcome: self.counts[outcome] for outcome in OUTCOMES},
            "evictions": sum(store.evictions for store in stores),
            "objects": sum(map(len, stores)),
            "bytes": sum(store.used for store in stores),
            "size": sum(store.size for store in stores),
        }


def _expression_for(pattern: bytes) -> re.Pattern[bytes]:
    """Return the regular expression for the URLs that a purge of `pattern` removes.  Raises ValueError."""
    if b"*" in pattern.rstrip(b"*"):
        raise ValueError("a * can stand only at the end, as in /img/*; write %2A for a star in the URL itself")
    match = PATTERN.fullmatch(pattern)
    if not pattern or match is None:
        raise ValueError("expected a URL or a path, which may end with *, or * alone for everything")
    scheme, authority, target, is_prefix = match.groups(b"")

    host = url_of(authority, b"", secure=scheme.lower() == b"https://")
    parts = [re.escape(host) if host else rb"[^/]*", b"/"]
    for byte in unquote_to_bytes(target.removeprefix(b"/")):
        literal = re.escape(bytes([byte]))
        percent_encoded = b"(?i:%%%02x)" % byte
        parts.append(b"(?:%b|%b)" % (literal, percent_encoded))
    if is_prefix:
        parts.append(b".*")
    return re.compile(b"".join(parts), re.DOTALL)
