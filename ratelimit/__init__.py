"""The textbook's rate limiters, over memory or Redis: as a library, as middleware, or as a service.

The middleware and the Redis stores are imported at first use, since a plain `Limiter` needs none of their dependencies.
"""

import sys
from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any

from .decision import Ask, CostTooHigh, Decision
from .limit import Limit, LimitError
from .limiter import AsyncLimiter, Limiter, RateLimited
from .stores.memory import MemoryStore

if TYPE_CHECKING:
    from .asgi import RateLimitMiddleware
    from .routes import RouteLimit, RouteLimitHeaders
    from .stores.redis import RedisStore
    from .stores.sync_redis import SyncRedisStore


__all__ = [
    "Ask", "AsyncLimiter", "CostTooHigh", "Decision", "Limit", "LimitError", "Limiter", "MemoryStore", "RateLimitMiddleware",
    "RateLimited", "RedisStore", "RouteLimit", "RouteLimitHeaders", "SyncRedisStore",
]  # fmt: skip

LATER = {
    "RateLimitMiddleware": ".asgi",
    "RedisStore": ".stores.redis",
    "RouteLimit": ".routes",
    "RouteLimitHeaders": ".routes",
    "SyncRedisStore": ".stores.sync_redis",
}


def _import_lazily(name: str) -> Any:
    """Import and return a name that is listed in LATER."""
    if name not in LATER:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(LATER[name], __name__), name)


def _has_starlette() -> bool:
    """Return whether Starlette can be imported, without importing it."""
    try:
        return "starlette" in sys.modules or find_spec("starlette") is not None
    except ImportError:  # an import hook forbids it
        return False


if not TYPE_CHECKING:  # a type checker would accept any misspelled name
    __getattr__ = _import_lazily
    if not _has_starlette():
        # `from ratelimit import *` imports every name of `__all__`, and routes.py needs Starlette.
        __all__ = [name for name in __all__ if LATER.get(name) != ".routes"]
