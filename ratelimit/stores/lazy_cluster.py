"""A client of a Redis Cluster that was down when the store was created.

redis-py's `RedisCluster` connects in its constructor, and raises if it cannot.  But a worker must be able to start during
an outage of its rate limiter's store.
"""

import logging
from collections.abc import Callable
from typing import Any, Self

import redis
from redis.exceptions import RedisClusterException

logger = logging.getLogger("ratelimit")


class LazyCluster:
    """Stands in for the `RedisCluster` that `connect` returns.  Each use tries to connect, until one has succeeded."""

    def __init__(self, connect: Callable[[], redis.RedisCluster]) -> None:
        self._connect = connect
        self._clients: list[redis.RedisCluster] = []

    def __getattr__(self, name: str) -> Any:
        """Return a method of the client.  The attempt to connect is a part of calling it."""
        if name.startswith("_") or not (self._clients or hasattr(redis.RedisCluster, name)):
            raise AttributeError(name)
        if self._clients:
            return getattr(self._clients[0], name)
        return lambda *arguments, **options: getattr(self._client(), name)(*arguments, **options)

    def _client(self) -> redis.RedisCluster:
        """Connect if need be.  Threads do so side by side, so that none waits for another's timeout.  The first wins."""
        if not self._clients:
            self._clients.append(self._connect())
        return self._clients[0]

    def close(self) -> None:
        """Close the connections, if there are any."""
        for client in self._clients:
            client.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def cluster_client(connect: Callable[[], redis.RedisCluster]) -> redis.RedisCluster | LazyCluster:
    """Connect now, or later if the cluster is down.  Raises redis-py's error for a mistake, such as a wrong password."""
    try:
        return connect()
    except (RedisClusterException, redis.RedisError) as error:
        if not _is_outage(error):
            raise
        logger.warning("The Redis Cluster does not answer, so the first hits will connect: %s", error)
        return LazyCluster(connect)


def _is_outage(error: Exception) -> bool:
    """Return whether the error of an attempt to connect may pass by itself."""
    reason: BaseException = error
    if isinstance(error, RedisClusterException):
        reason = error.__cause__ or error
    if isinstance(reason, redis.AuthenticationError):
        return False
    is_forming = str(reason).startswith(("All slots are not covered", "startup_nodes could not agree"))
    return is_forming or isinstance(reason, redis.ConnectionError | redis.TimeoutError)
