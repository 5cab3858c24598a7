"""Finds the client, the settings and the experiments of each server.  Their modules are imported lazily."""

from functools import cache
from importlib import import_module

from lab.up.traffic.client import Client
from lab.up.traffic.knobs import Knob
from lab.up.traffic.loops import Loop

CLIENTS = {
    "redis": "lab.up.traffic.redis.Redis",
    "kafka": "lab.up.traffic.kafka.Kafka",
    "rabbit": "lab.up.traffic.rabbit.Rabbit",
    "kv": "lab.up.traffic.kv.KeyValueStore",
    "ratelimit": "lab.up.traffic.ratelimit.RateLimiter",
    "lb": "lab.up.traffic.lb.LoadBalancer",
    "redis-ha": "lab.up.traffic.redis_ha.RedisWithSentinels",
    "redis-cluster": "lab.up.traffic.redis_cluster.RedisCluster",
    "rabbit-cluster": "lab.up.traffic.rabbit_cluster.RabbitCluster",
}
"""The client of each server."""
LOOP_MODULES = ("kafka", "redis_ha", "rabbit", "kv", "lb", "ratelimit")


def client_of(server: str) -> type[Client]:
    """Return the class of a server's client."""
    module, _, name = CLIENTS[server].rpartition(".")
    kind: type[Client] = getattr(import_module(module), name)
    return kind


@cache
def all_knobs() -> dict[str, Knob]:
    """Return the settings of all clients by their names."""
    return {knob.name: knob for server in CLIENTS for knob in client_of(server).KNOBS}


@cache
def all_loops() -> dict[str, Loop]:
    """Return the experiments of all servers by their names."""
    return {loop.name: loop for name in LOOP_MODULES for loop in import_module(f"lab.up.traffic.loops.{name}").LOOPS}
