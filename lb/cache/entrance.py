"""Decides whether a request uses the cache of its route, or bypasses it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..fast.repeated_hits import repeat_hit
from .bypass import Bypass
from .caches import Cache
from .step import CachedRequest

if TYPE_CHECKING:
    from ..l7.exchange import Exchange


def use_cache(exchange: Exchange, caches: dict[int, Cache]) -> None:
    """Hand the request to its route's cache, or else to a backend.

    A request that is not cached still passes through `Bypass`, because a write must invalidate cached responses.
    """
    cache = caches.get(id(exchange.handling))
    if cache is not None and not (cache.bypass_cookies and _has_cookie(exchange, cache.bypass_cookies)):
        if exchange.frontend.shared.fast_paths and repeat_hit(exchange, cache):
            return
        request = CachedRequest(exchange, cache)
        if request.is_cacheable():
            exchange.set_upstream(request)
            request.start()
            return

    forward = exchange.new_forward(Bypass(exchange, exchange, cache))
    exchange.set_upstream(forward)
    forward.choose_backend(exchange.frontend.now())


def _has_cookie(exchange: Exchange, beginnings: tuple[bytes, ...]) -> bool:
    """Return whether the client has sent a cookie with one of the `beginnings`, such as `sessionid=`."""
    field = exchange.original_head.values.get(b"cookie", b"").translate(None, b" \t")  # without spaces
    if not field:
        return False
    cookies = b";" + field.replace(b",", b";")  # now a semicolon stands before each cookie
    return any(b";" + beginning in cookies for beginning in beginnings)
