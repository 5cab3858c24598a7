"""The clusters for tests.  The package tooling knows how their nodes find each other, and how to read their state."""

import os
import time
from contextlib import suppress
from typing import Any

from mini_infra.our_packages import our_module
from mini_infra.testing.clock import ClusterWithClock
from mini_infra.testing.cluster import DEADLINE_S, POLL_S, Cluster, Dial
from mini_infra.testing.kafka_security import Security
from mini_infra.testing.server import ServerError, Settings
from mini_infra.testing.servers import Kafka, KeyValueStore, Rabbit

NEW_TOPIC_S = 5.0
"""How long `leader_of` waits for a topic that a healthy cluster does not have.  A client may just be creating it."""


class KafkaCluster(Cluster[Kafka]):
    """Brokers that are also controllers.  A partition has three replicas, and acks=all needs two of them."""

    kind = Kafka
    name = "kafka"
    usual_size = 3
    _needs_majority = True

    @property
    def url(self) -> str:
        """The value for `bootstrap.servers`, which names all brokers."""
        return ",".join(node.address for node in self.nodes)

    @property
    def client_settings(self) -> dict[str, str]:
        """The addresses, the credentials and the certificates, by librdkafka's names."""
        return {**self.nodes[0].client_settings, "bootstrap.servers": self.url}

    def status(self, **options: object) -> Any:
        """Return the state of the cluster as plain data.  tooling/status/kafka.py explains it, and the `options`."""
        properties = Security.of(self.settings).of_java()
        given = [our_module("serving.config").Given(name, [value], "") for name, value in properties.items()]
        return super().status(dialler=our_module("minikafka.security.protection").client_dialler(given), **options)

    def leader_of(self, topic: str, partition: int = 0, *, timeout_s: float = DEADLINE_S) -> Kafka:
        """Return the broker that leads a partition.  Raises ServerError if there is none after `timeout_s`.

        If the leader is dead, paused or isolated from the majority, wait until another one is elected.
        If all brokers answer and the topic does not exist, the error comes after a few seconds.
        """
        must_exist_at = time.monotonic() + NEW_TOPIC_S

        def leader() -> Kafka | None:
            nonlocal must_exist_at
            sides = self._owner._ask_network("sides")
            with suppress(ConnectionError):
                status = self.status(topic=topic, limit=partition + 1)
                answering = {broker["id"] for broker in status["brokers"] if broker["answers"]}
                is_healthy = len(answering) == len(self.nodes) and status["controller"] is not None
                if status["topics"] or not is_healthy:
                    must_exist_at = time.monotonic() + NEW_TOPIC_S
                elif time.monotonic() >= must_exist_at:
                    names = ", ".join(each["name"] for each in self.status()["topics"]) or "none"
                    raise ServerError(f"{self.name}: the topic {topic!r} does not exist; the topics are: {names}")
                for row in status["partitions"]:
                    if row["index"] == partition and row["leader"] in answering:
                        node: Kafka = self.nodes[row["leader"] - 1]
                        its_side = [other for other in self.nodes if sides.get(other.name) == sides.get(node.name)]
                        return node if 2 * len(its_side) > len(self.nodes) else None
            return None

        return self._until(leader, f"partition {partition} of {topic!r} does not exist or has no leader", timeout_s)

    def _ports_of(self, node: Kafka) -> dict[str, int]:
        return {"port": node._own_port(), "port+1": node._port("controller")}

    def _settings_of(self, number: int, dial: Dial) -> Settings:
        kafka_nodes = our_module("tooling.processes.kafka_nodes")
        size = len(self.nodes)
        settings = kafka_nodes.properties_of(0, number, size, self.nodes[number - 1].folder) | kafka_nodes.dialling(
            number, size, dial
        )
        del settings["listeners"]  # those are on neighbouring ports
        dialled = [f"{name}={settings.pop(name)}" for name in list(settings) if name.startswith("mini.dial.")]
        return {**settings, "override": dialled}

    def _is_formed(self) -> bool:
        if Security.of(self.settings).protocol != "PLAINTEXT":
            with suppress(ConnectionError):
                return sum(broker["answers"] for broker in self.status()["brokers"]) == len(self.nodes)
            return False
        brokers_alive = our_module("tooling.processes.kafka").brokers_alive
        return all(brokers_alive(node.port) == len(self.nodes) for node in self.nodes)


class KeyValueCluster(Cluster[KeyValueStore]):
    """Nodes of kvstore on one ring.  Each key is on three of them, and any node takes any request."""

    kind = KeyValueStore
    name = "kv"
    usual_size = 5

    def owners_of(self, bucket: str, key: str) -> list[KeyValueStore]:
        """Return the nodes that own a key, dead or alive, in the order of the ring.  Raises ServerError."""
        return self._find(self._locate(bucket, key)["owners"])

    def leader_of(self, bucket: str, key: str) -> KeyValueStore:
        """Return the first node in a key's preference list that answers.  That is all that Dynamo has of a leader."""
        return self._find([node["name"] for node in self._locate(bucket, key)["nodes"] if node["answers"]])[0]

    def _locate(self, bucket: str, key: str) -> Any:
        locate = our_module("tooling.status.kv").locate
        addresses = [node.address for node in self.nodes]
        return self._until(lambda: locate(addresses, bucket, key), "no node answers")

    def _ports_of(self, node: KeyValueStore) -> dict[str, int]:
        return {"peer": node._port("peer")}

    def _settings_of(self, number: int, dial: Dial) -> Settings:
        settings: dict[str, list[str]] = {"name": [self.nodes[number - 1].name]}
        for word in our_module("tooling.processes.kv").dialling(number, len(self.nodes), dial):
            name, _, value = word.removeprefix("--").partition("=")
            settings.setdefault(name, []).append(value)
        return settings

    def _is_formed(self) -> bool:
        stats = [our_module("tooling.processes.kv").stats_at(node.port) for node in self.nodes]
        return all(each and each["ring_stable"] and len(each["up"]) == len(self.nodes) for each in stats)


class RabbitNode(Rabbit):
    """A member of a cluster.  It is ready only when it has joined, however long its peers take."""

    preloaded = ("minirabbit.cluster.server", "minirabbit.management.site")

    def _wait_ready(self) -> None:
        super()._wait_ready()
        answers = our_module("tooling.processes.rabbit").rabbit_answers
        deadline = time.monotonic() + DEADLINE_S
        while not answers(self._own_port()):
            if not self.pid or time.monotonic() > deadline:
                raise ServerError("\n".join([f"{self.name} has joined no majority", *self.log.splitlines()[-10:]]))
            time.sleep(POLL_S)


class RabbitCluster(ClusterWithClock[RabbitNode]):
    """Three or five nodes of minirabbit.  Each has its own `url` and `management_url`, and serves all queues."""

    kind = RabbitNode
    name = "rabbit"
    usual_size = 3
    _needs_majority = True

    def reset(self) -> None:
        if self.real:
            from unittest import SkipTest

            raise SkipTest("the fixtures cannot form a cluster of the real RabbitMQ")
        self._secret = os.urandom(32).hex()
        super().reset()

    def status(self, **options: object) -> Any:
        """Return the state of the cluster as plain data.  tooling/status/rabbit.py explains it, and the `options`."""
        return our_module("tooling.status.rabbit").read([node.management_url for node in self.nodes], **options)

    def leader_of(self, *, timeout_s: float = DEADLINE_S) -> RabbitNode:
        """Return the leader, which all quorum queues share.  Raises ServerError if there is none after `timeout_s`.

        If the leader is dead, paused or isolated from the majority, wait until another one is elected.
        """

        def leader() -> str | None:
            cut_off = self._owner._ask_network("sides")
            sides = [cut_off.get(node.name) for node in self.nodes]
            largest_side = max(sides, key=sides.count)
            sites = [node.management_url for node in self.nodes if cut_off.get(node.name) == largest_side]
            name: str | None = our_module("tooling.processes.rabbit_cluster").agreed_leader(sites, len(self.nodes))
            return name

        return self._find([self._until(leader, "no majority has a leader", timeout_s)])[0]

    def _move_clock(self, jump_ms: int) -> None:
        """First wait for the nodes that are about to join, so that their queues take part in each step."""
        self._wait_for([node for node in self.nodes if node._ask("is_awake")])
        super()._move_clock(jump_ms)

    def _ports_of(self, node: RabbitNode) -> dict[str, int]:
        return {"cluster": node._port("cluster")}

    def _settings_of(self, number: int, dial: Dial) -> Settings:
        """Settings reach a forked node through a pipe, so `ps` does not show the secret."""
        membership = our_module("tooling.processes.rabbit_cluster").membership
        own_port = self.nodes[number - 1]._port("cluster")
        return {**membership(number, own_port, len(self.nodes), dial), "cluster_secret": self._secret}

    def _is_formed(self) -> bool:
        return True  # a node is ready only when it has joined
