"""Where the links are kept: in the key-value store, with Redis as a cache before it.  This is the cache-aside pattern."""

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

import httpx
from redis.asyncio import BlockingConnectionPool, Redis
from redis.exceptions import RedisError

CACHE_SECONDS = 60
CACHE_TIMEOUT_SECONDS = 0.2
STORE_TIMEOUT_SECONDS = 2.0
POOL_WAIT_SECONDS = 1.0


class Unavailable(Exception):
    """No node of the store has given an answer that can be trusted."""


class Found(NamedTuple):
    url: str
    source: str  # "cache" or "store"


class Links:
    """The links of all users.  A link never changes, so the cache cannot hold a wrong one."""

    def __init__(self, redis_url: str, kv_urls: Sequence[str]) -> None:
        # In a burst, requests wait for a connection.  The default pool would raise, and send them all to the store.
        timeouts = {"socket_timeout": CACHE_TIMEOUT_SECONDS, "socket_connect_timeout": CACHE_TIMEOUT_SECONDS}
        pool = BlockingConnectionPool.from_url(redis_url, decode_responses=True, timeout=POOL_WAIT_SECONDS, **timeouts)
        self._cache = Redis.from_pool(pool)
        self._http = httpx.AsyncClient(timeout=STORE_TIMEOUT_SECONDS, trust_env=False)
        self._nodes = kv_urls
        self._first = 0

    async def add(self, code: str, url: str) -> None:
        """Return when most owners of the key have the link.  Raises Unavailable."""
        await self._ask_store("PUT", f"{code}?pw=quorum", url)

    async def find(self, code: str) -> Found | None:
        """Return the link with this code, or None if there is none.  Raises Unavailable."""
        with suppress(RedisError):  # without its cache the service is only slower
            if cached := await self._cache.get(f"link:{code}"):
                return Found(str(cached), "cache")

        # Most owners are asked too, so at least one of them has seen the write.
        response = await self._ask_store("GET", f"{code}?pr=quorum")
        if response.status_code == 404:
            return None  # a miss is not cached, since the code may be given out a moment later
        with suppress(RedisError):
            await self._cache.set(f"link:{code}", response.text, ex=CACHE_SECONDS)
        return Found(response.text, "store")

    async def _ask_store(self, method: str, key: str, body: str | None = None) -> httpx.Response:
        """Ask one node after another, from the one that has answered last.  Both GET and PUT may be repeated."""
        for index in [*range(self._first, len(self._nodes)), *range(self._first)]:
            with suppress(httpx.TransportError):
                url = f"{self._nodes[index]}/buckets/links/keys/{key}"
                response = await self._http.request(method, url, content=body, headers={"Content-Type": "text/plain"})
                if response.is_success or (method, response.status_code) == ("GET", 404):
                    self._first = index
                    return response
        raise Unavailable

    async def aclose(self) -> None:
        await self._http.aclose()
        await self._cache.aclose()
