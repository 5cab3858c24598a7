"""Finds the client, the settings and the experiments of each server.  Their modules are imported lazily."""

from functools import cache
from importlib import import_module

from lab.traffic.client import Client
from lab.traffic.experiments import Experiment
from lab.traffic.settings import Setting

CLIENTS = {
    "redis": "lab.traffic.redis.Redis",
    "kafka": "lab.traffic.kafka.Kafka",
    "rabbit": "lab.traffic.rabbit.Rabbit",
    "kv": "lab.traffic.kv.KeyValueStore",
    "ratelimit": "lab.traffic.ratelimit.RateLimiter",
    "lb": "lab.traffic.lb.LoadBalancer",
    "redis-ha": "lab.traffic.redis_ha.RedisWithSentinels",
    "redis-cluster": "lab.traffic.redis_cluster.RedisCluster",
    "rabbit-cluster": "lab.traffic.rabbit_cluster.RabbitCluster",
}
"""The client of each server."""
EXPERIMENT_MODULES = ("kafka", "redis_ha", "rabbit", "kv", "lb", "ratelimit")


def client_of(server: str) -> type[Client]:
    """Return the class of a server's client."""
    module, _, name = CLIENTS[server].rpartition(".")
    kind: type[Client] = getattr(import_module(module), name)
    return kind


@cache
def all_settings() -> dict[str, Setting]:
    """Return the settings of all clients by their names."""
    return {setting.name: setting for server in CLIENTS for setting in client_of(server).SETTINGS}


@cache
def all_experiments() -> dict[str, Experiment]:
    """Return the experiments of all servers by their names."""
    modules = [import_module(f"lab.traffic.experiments.{name}") for name in EXPERIMENT_MODULES]
    return {experiment.name: experiment for module in modules for experiment in module.EXPERIMENTS}
