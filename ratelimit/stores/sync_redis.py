"""The store of redis.py over redis-py, for callers without an event loop: WSGI, threads, scripts.

    store = SyncRedisStore.from_url("redis://127.0.0.1:6379")
    [decision] = store.hit([Ask(Limit.parse("3 per minute"), "user:7")])

It uses the same keys and scripts, so that both kinds of callers share their limits.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from ..decision import Ask, Decision
from ..limit import Limit
from .redis_link import StoreUnavailable
from .redis_script import (
    PREFIX,
    Mode,
    Script,
    Word,
    algorithms_of,
    by_tag,
    closed,
    decisions_of,
    giving_back,
    in_order,
    packed_words,
    script,
    tagged,
    with_closed,
    words_of,
)

if TYPE_CHECKING:
    import redis


class SyncRedisStore:
    """Every limit's keys in Redis, reached through redis-py, for callers without an event loop.

    client  redis.Redis, or redis.RedisCluster with `cluster`.  Its socket_timeout bounds the time of a hit.  Turn off
             its retries (ten by default), or a hit whose reply was lost counts twice
    """

    answers_at_once = True

    def __init__(
        self,
        client: redis.Redis,
        *,
        prefix: str = PREFIX,
        now_ms: Callable[[], int] | None = None,
        cluster: bool = False,
    ) -> None:
        """Check the client.  Raises TypeError for an asyncio client, whose replies nobody would await."""
        import redis.asyncio
        import redis.exceptions

        if isinstance(client, redis.asyncio.Redis | redis.asyncio.RedisCluster) or not hasattr(client, "evalsha"):
            raise TypeError(
                f"a SyncRedisStore asks through redis.Redis, not {client!r}; on an event loop use RedisStore"
            )
        self.client, self.prefix = client, prefix
        self.cluster = cluster or isinstance(client, redis.RedisCluster)
        self._now_ms = now_ms
        self._errors = redis.exceptions

    @classmethod
    def from_url(cls, url: str, *, timeout_ms: int = 100, cluster: bool = False, **options: Any) -> SyncRedisStore:
        """Return a store for the Redis at `url`.  With `cluster`, the URL may name any node of a Redis Cluster.

        Raises ImportError, with what to install, when redis-py is missing.
        """
        try:
            import redis
        except ImportError:
            raise ImportError("SyncRedisStore speaks through redis-py: pip install redis") from None
        from redis.backoff import NoBackoff
        from redis.retry import Retry

        seconds = timeout_ms / 1000
        kind: Any = redis.RedisCluster if cluster else redis.Redis
        client = kind.from_url(url, socket_timeout=seconds, socket_connect_timeout=seconds, retry=Retry(NoBackoff(), 0))
        return cls(client, **options)

    def hit(self, asks: Sequence[Ask], now_ms: int | None = None) -> list[Decision]:
        """Consume from all asks if all allow it, or else from none.  No two asks may have the same limit and key."""
        if closed(asks):
            return with_closed(asks, self.peek([ask for ask in asks if ask.limit.rate], now_ms))
        if self.cluster and len(groups := by_tag(asks)) > 1:
            seen = in_order(asks, groups, [self._decide(group, now_ms, "try") for group in groups])
            if not all(decision.allowed for decision in seen):
                return seen
            return in_order(asks, groups, [self._decide(group, now_ms, "hit") for group in groups])
        return self._decide(asks, now_ms, "hit")

    def peek(self, asks: Sequence[Ask], now_ms: int | None = None) -> list[Decision]:
        """Return what `hit` would decide for each ask alone, without changing anything."""
        if closed(asks):
            return with_closed(asks, self.peek([ask for ask in asks if ask.limit.rate], now_ms))
        if not asks:
            return []
        groups = by_tag(asks) if self.cluster else [list(asks)]
        return in_order(asks, groups, [self._decide(group, now_ms, "peek") for group in groups])

    def reset(self, limit: Limit, key: str) -> bool:
        """Forget what `key` has spent of `limit`, and return whether it was known."""
        if not limit.rate:
            return False
        try:
            return bool(self.client.delete(f"{self.prefix}{tagged(key)}:{limit.fingerprint}"))
        except self._errors.RedisError as error:
            raise StoreUnavailable(f"Redis: {error}", sent=True) from error

    def give_back(self, asks: Sequence[Ask]) -> None:
        """Undo hits that were admitted."""
        try:
            for ask in asks:
                if ask.limit.rate:
                    self.client.eval(*giving_back(self.prefix, ask))
        except self._errors.RedisError as error:
            raise StoreUnavailable(f"Redis: {error}", sent=True) from error

    def _decide(self, asks: Sequence[Ask], now_ms: int | None, mode: Mode) -> list[Decision]:
        if now_ms is None and self._now_ms is not None:
            now_ms = self._now_ms()
        program = script(algorithms_of(asks), mode, now_ms is not None)
        limit_arguments: list[Word] = [
            f"{self.prefix}{tagged(ask.key)}{packed_words(ask.limit, ask.cost)[0]}" for ask in asks
        ]
        limit_arguments.append("" if now_ms is None else now_ms)
        for ask in asks:
            limit_arguments += words_of(ask.limit, ask.cost)
        return decisions_of(self._evaluate(program, len(asks), limit_arguments))

    def _evaluate(self, program: Script, asks: int, limit_arguments: list[Word]) -> Any:
        try:
            return self.client.evalsha(program.sha, asks, *limit_arguments)
        except self._errors.NoScriptError:
            pass
        except self._errors.MovedError as error:
            raise StoreUnavailable(f"Redis is a cluster, and needs a redis.RedisCluster: {error}") from error
        except self._errors.RedisError as error:
            raise StoreUnavailable(f"Redis: {error}", sent=True) from error
        try:
            return self.client.eval(program.text, asks, *limit_arguments)
        except self._errors.RedisError as error:
            raise StoreUnavailable(f"Redis: {error}", sent=True) from error
