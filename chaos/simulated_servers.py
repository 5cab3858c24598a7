"""The simulated servers and clusters for a user's own tests: with the user's settings, and without the scenarios' checkers.

Their hosts have the names that the fixtures give their nodes, so several of them fit into one world.  Each class starts
its hosts when it is made.  `arguments` are words of the server's command line.
Next: mini_infra/testing/simulating/sim.py offers them.
"""

import asyncio
import json
import signal
from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import closing
from functools import partial
from typing import Any

import kvstore.api.sites  # noqa: F401  servers import these three late, and so would do it again in each run
import miniredis.scripting.scripts  # noqa: F401
import serving.rewrite  # noqa: F401
from chaos.kafka import simulated_cluster as kafka
from chaos.kafka import wire
from chaos.kafka.invariants import newest_image
from chaos.kv import simulated_cluster as kv
from chaos.rabbit import host as rabbit
from chaos.redis import host as redis
from chaos.redis_ha.simulated import configured_sentinel
from chaos.simulated import stop_request
from durable.replace_file import replace_file
from kvstore.keys import DEFAULT_TYPE, partition_of, prefix_of
from minikafka.settings.options import OPTIONS as KAFKA_OPTIONS
from serving.readers import read_arguments
from simulation.world import Host, World
from tooling.processes.redis_ha import SENTINEL_TIMEOUTS, SERVER_LINES

MASTER_NAME = "mymaster"
SENTINEL_PORT = 26379
RIAK_PORT = 8098


class Servers(ABC):
    """A server alone, or the nodes of a cluster.  `hosts` are their names."""

    def __init__(self, world: World, hosts: Sequence[str]) -> None:
        self.world = world
        self.hosts = list(hosts)
        self.running: dict[str, Any] = {}  # the newest server object of each host, even if it is dead

    @abstractmethod
    def is_ready(self) -> bool:
        """Return whether all nodes serve clients and know each other."""

    def leader(self) -> str | None:
        """Return the host that leads now, or None."""
        return self.hosts[0]

    def leaders(self) -> list[str]:
        """Return the hosts whose loss clients would notice most."""
        return [leader] if (leader := self.leader()) else self.hosts

    def _leads(self, name: str, voters: Sequence[str] = ()) -> bool:
        """Return whether a host is awake, and reaches most of `voters`.  By default, those are all nodes."""
        host = self.world.host(name)
        voters = voters or self.hosts
        reached = sum(not self.world.network.is_blocked((name, voter)) for voter in voters)
        return host.running and not host.process.paused and 2 * reached > len(voters)


def numbered(name: str, size: int) -> list[str]:
    return [f"{name}-{number}" for number in range(1, size + 1)]


class Brokers(kafka.SimulatedCluster):
    """The scenario's Kafka cluster, with minikafka's default timeouts."""

    prefix = "kafka-"

    def __init__(self, world: World, size: int, arguments: Sequence[str]) -> None:
        shape = kafka.Shape(world.random("shape"), flushed=False)
        shape.nodes = shape.voters = tuple(range(1, size + 1))
        super().__init__(world, shape)
        self._arguments = arguments

    def settings_of(self, number: int) -> Any:
        copies = min(len(self.nodes()), 3)
        voters = [f"{each}@{self.host_name(each)}:{kafka.CONTROLLERS}" for each in self.nodes()]
        given = {
            "node.id": number,
            "process.roles": "broker,controller",
            "listeners": f"PLAINTEXT://:{kafka.CLIENTS},CONTROLLER://:{kafka.CONTROLLERS}",
            "advertised.listeners": f"PLAINTEXT://{self.host_name(number)}:{kafka.CLIENTS}",
            "controller.quorum.voters": ",".join(voters),
            "log.dirs": kafka.DATA,
            "default.replication.factor": copies,
            "min.insync.replicas": max(copies - 1, 1),
            "offsets.topic.replication.factor": copies,
            "offsets.topic.num.partitions": 1,
            "transaction.state.log.replication.factor": copies,
            "transaction.state.log.min.isr": max(copies - 1, 1),
            "transaction.state.log.num.partitions": 1,
            "group.initial.rebalance.delay.ms": 0,
        }
        words = [word for name, value in given.items() for word in (f"--{name}", str(value))]
        return KAFKA_OPTIONS.load(read_arguments([*words, *self._arguments]).given)


class Kafka(Servers):
    """Brokers that are also controllers."""

    def __init__(self, world: World, size: int, arguments: Sequence[str]) -> None:
        super().__init__(world, numbered("kafka", size))
        self._brokers = Brokers(world, size, arguments)
        for node in self._brokers.nodes():
            self._brokers.start(node)

    def is_ready(self) -> bool:
        return self._brokers.all_in_sync()

    async def create_topic(self, topic: str) -> str | None:
        """Create a topic with the brokers' defaults.  Return None, or the reason for which they refuse it."""
        with closing(wire.Connection(await self._brokers.connect(1), "setup")) as connection:
            request = wire.create_topics_request(topic, -1, -1, {}, 10_000)
            code, reason = wire.create_topics(await connection.ask(wire.CREATE_TOPICS, request, 20))
        return f"{reason}" if code else None

    def leader(self, topic: str | None = None, partition: int = 0) -> str | None:
        """Return the leader of a partition.  Without a topic, return the active controller."""
        number = self._brokers.controller() if topic is None else self._partition_leaders().get((topic, partition))
        name = self._brokers.host_name(number)
        return name if name in self.hosts and self._leads(name) else None

    def leaders(self) -> list[str]:
        names = map(self._brokers.host_name, self._partition_leaders().values())
        return [name for name in names if name in self.hosts] or self.hosts

    def _partition_leaders(self) -> dict[tuple[str, int], int]:
        image = newest_image(self._brokers.live())
        return {(topic.name, index): each.leader for topic, index, each in image.partitions()} if image else {}


class Redis(Servers):
    """Redis servers, of which the first is the master, and the sentinels that watch them."""

    def __init__(
        self, world: World, servers: Sequence[str], sentinels: Sequence[str], arguments: Sequence[str], password: str
    ) -> None:
        super().__init__(world, [*servers, *sentinels])
        self._servers = servers
        self._sentinels = sentinels
        secret = json.dumps(password, ensure_ascii=False)
        master = f"{servers[0]} {redis.PORT}"
        lines = ['save ""', *(SERVER_LINES if sentinels else ["appendonly yes"])]
        for name in servers:
            role = [f"replicaof {master}"] if name != servers[0] else []
            self._write(name, "redis.conf", [*lines, f"masterauth {secret}", *role])
            started = partial(self._started, name)
            world.start(name, partial(redis.configured_miniredis, started=started, arguments=arguments))
        watching = [
            "resolve-hostnames yes",
            f"monitor {MASTER_NAME} {master} 2",
            *SENTINEL_TIMEOUTS,
            *(f"known-replica {MASTER_NAME} {name} {redis.PORT}" for name in servers[1:]),
            *([f"auth-pass {MASTER_NAME} {secret}"] if password else []),
        ]
        for name in sentinels:
            own = [f"port {SENTINEL_PORT}", "bind *", *([f"requirepass {secret}"] if password else [])]
            self._write(name, "sentinel.conf", [*own, *(f"sentinel {line}" for line in watching)])
            world.start(name, partial(configured_sentinel, started=partial(self.running.__setitem__, name)))

    def _started(self, name: str, server: Any) -> None:
        self.running[name] = server

    def _write(self, name: str, path: str, lines: list[str]) -> None:
        replace_file(self.world.host(name).disk, path, "\n".join([*lines, ""]).encode())

    def is_ready(self) -> bool:
        if len(self.running) < len(self.hosts):
            return False
        return all(len(group.sentinels) == len(self._sentinels) - 1 for group in self._groups())

    def leader(self) -> str | None:
        """Return the master that most sentinels name."""
        if not self._sentinels:
            return self.hosts[0]
        named = [group.master.address.host for group in self._groups()]
        masters = [name for name in self._servers if 2 * named.count(name) > len(named)]
        return next((name for name in masters if self._leads(name, self._sentinels)), None)

    def _groups(self) -> list[Any]:
        return [self.running[name].sentinel.groups[MASTER_NAME] for name in self._sentinels]


class Rabbit(Servers):
    """RabbitMQ on one host, or a cluster on several."""

    def __init__(self, world: World, hosts: Sequence[str], arguments: Sequence[str]) -> None:
        super().__init__(world, hosts)
        members = ",".join(f"{name}={name}:25672" for name in hosts)
        for name in hosts:
            cluster = ["--node-name", name, "--cluster", members, "--cluster-secret", "known-to-all-simulated-nodes"]
            world.start(name, partial(self._serve, [*(cluster if len(hosts) > 1 else []), *arguments]))

    async def _serve(self, arguments: Sequence[str], host: Host) -> None:
        server = rabbit.server_on(host, arguments)
        server.request_stop, stopping = stop_request()
        await server.start()
        self.running[host.name] = server
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, server.request_stop)
        exit_code = await stopping
        await server.stop()
        raise SystemExit(exit_code)

    def is_ready(self) -> bool:
        if len(self.running) < len(self.hosts):
            return False
        return len(self.hosts) == 1 or all(server.broker.cluster.serving for server in self.running.values())

    def leader(self) -> str | None:
        """Return the leader, which all quorum queues share."""
        if len(self.hosts) == 1:
            return self.hosts[0]
        members = [server.broker.cluster for name, server in self.running.items() if self._leads(name)]
        named = [member.names.get(member.leader) for member in members]
        return next(
            (name for name in self.hosts if 2 * named.count(name) > len(self.hosts) and self._leads(name)), None
        )


class KeyValue(Servers):
    """Nodes of kvstore on one ring.  Each serves Riak's HTTP API, and Redis clients."""

    def __init__(self, world: World, size: int, arguments: Sequence[str]) -> None:
        super().__init__(world, numbered("kv", size))
        self._cluster = kv.SimulatedCluster(world, self.hosts, ["--http", f"0.0.0.0:{RIAK_PORT}", *arguments])
        self._forming = asyncio.create_task(self._cluster.formed(size))

    def is_ready(self) -> bool:
        return self._forming.done()

    def leader(self, bucket: str = "", key: str = "") -> str | None:
        """Return the first owner of a key that answers."""
        view = self._cluster.nodes[self.hosts[0]].view
        prefix = prefix_of(DEFAULT_TYPE, bucket.encode())
        owners = view.preference(partition_of(prefix + key.encode()), view.properties(prefix)["n_val"]).owners
        return next((name for name in owners if self._leads(name, [name])), None)

    def leaders(self) -> list[str]:
        return self.hosts
