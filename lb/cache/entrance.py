"""Where a request of a listener with caches goes: to the cache of its route, or past it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .bypass import Bypass
from .caches import Cache
from .repeated_hits import repeat_hit
from .step import CachedRequest

if TYPE_CHECKING:
    from ..l7.exchange import Exchange


def ask_cache(exchange: Exchange, caches: dict[int, Cache]) -> None:
    """Begin the next step of `exchange`.  A route without a cache has a step too, since its writes invalidate."""
    cache = caches.get(id(exchange.handling))
    if cache is not None and repeat_hit(exchange, cache):
        return
    if cache is not None and (request := CachedRequest(exchange, cache)).is_cacheable():
        exchange.go_on_with(request)
        request.start()
    else:
        exchange.go_on_with(forward := exchange.forward(Bypass(exchange, exchange, cache)))
        forward.seek(exchange.frontend.now())
