"""The store of redis.py over redis-py, for callers without an event loop: WSGI, threads, scripts.

    store = SyncRedisStore.from_url("redis://127.0.0.1:6379")
    [decision] = store.hit([Ask(Limit.parse("3 per minute"), "user:7")])

It uses the same keys and scripts, so that both kinds of callers share their limits.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from types import MethodType
from typing import TYPE_CHECKING, Any

from ..decision import Ask, Decision
from ..limit import Limit
from .redis_link import StoreUnavailable
from .redis_script import (
    ALONE,
    PREFIX,
    Mode,
    Script,
    Word,
    algorithms_of,
    by_tag,
    closed,
    decision_of,
    decisions_of,
    giving_back,
    in_order,
    moment,
    named,
    packed_head,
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
        self._plain_client: object = None  # a client that `_hit_one` may bypass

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
        store = cls(client, **options)
        # A URL's query may change how keys are encoded.  Before 5.3, the pool has another interface.
        if not cluster and "?" not in url and redis.VERSION >= (5, 3):
            store._plain_client = client
        return store

    def hit(self, asks: Sequence[Ask], now_ms: int | None = None) -> list[Decision]:
        """Consume from all asks if all allow it, or else from none.  No two asks may have the same limit and key."""
        if len(asks) == 1 and self.client is self._plain_client and asks[0].limit.rate and _is_unpatched(self.client):
            return self._hit_one(asks[0], now_ms)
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
        except self._errors.RedisError as error:
            raise self._unavailable(error) from error
        try:
            return self.client.eval(program.text, asks, *limit_arguments)
        except self._errors.RedisError as error:
            raise self._unavailable(error) from error

    def _unavailable(self, error: Exception) -> StoreUnavailable:
        if isinstance(error, self._errors.MovedError):
            return StoreUnavailable(f"Redis is a cluster, and needs a redis.RedisCluster: {error}")
        return StoreUnavailable(f"Redis: {error}", sent=True)

    # The fast path

    def _hit_one(self, ask: Ask, now_ms: int | None) -> list[Decision]:
        """Send the same command as `_decide`, but from cached bytes, and directly on a connection of the client's pool.

        That skips redis-py's encoding and retries.  So a client that the caller has made or patched never comes here.
        """
        if now_ms is None and self._now_ms is not None:
            now_ms = self._now_ms()
        head = packed_head(script(ALONE[ask.limit.algorithm], "hit", now_ms is not None), 1, 1, False)
        key, limit_arguments = named(self.prefix, ask)
        pool: Any = self.client.connection_pool
        try:
            connection = pool.get_connection()
            try:
                connection.send_packed_command([head + key + moment(now_ms) + limit_arguments])
                return [decision_of(connection.read_response())]
            finally:
                pool.release(connection)
        except self._errors.NoScriptError:
            return self._decide([ask], now_ms, "hit")
        except self._errors.RedisError as error:
            raise self._unavailable(error) from error


def _is_unpatched(client: Any) -> bool:
    """Return whether no tracer and no test has replaced a method that the fast path skips."""
    return all(
        type(method) is MethodType and getattr(method, "__globals__", {}).get("__name__", "").startswith("redis.")
        for method in (client.evalsha, client.execute_command)
    )
