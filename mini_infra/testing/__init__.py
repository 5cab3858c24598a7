"""Servers and clusters for tests and scripts.

    with Redis() as redis:
        connect(redis.url)
        redis.kill()
        redis.restart()

Importing this package imports none of our other packages, so it works beside a project's own `tooling` or `serving`.
docs/testing.md is the manual, and docs/simulating.md is that of `simulated`.
"""

from mini_infra.testing.cluster import Cluster
from mini_infra.testing.clusters import KafkaCluster, KeyValueCluster, RabbitCluster
from mini_infra.testing.redis_cluster import RedisCluster
from mini_infra.testing.redis_ha import RedisWithSentinels
from mini_infra.testing.server import Server, ServerError
from mini_infra.testing.servers import Kafka, KeyValueStore, LoadBalancer, Rabbit, RateLimiter, Redis
from mini_infra.testing.simulating.decorator import simulated

__all__ = [
    "Cluster",
    "Kafka",
    "KafkaCluster",
    "KeyValueCluster",
    "KeyValueStore",
    "LoadBalancer",
    "Rabbit",
    "RabbitCluster",
    "RateLimiter",
    "Redis",
    "RedisCluster",
    "RedisWithSentinels",
    "Server",
    "ServerError",
    "simulated",
]
