"""Access control on the links between nodes: what an unauthenticated client can try in each cluster.

Such a client knows the names and ports of the nodes, and no secret.  lb has no such links: its registry is a Redis or a
kvstore, behind that server's own access control.
"""

from contextlib import closing, suppress
from dataclasses import dataclass

import msgpack

from mini_infra.testing import KafkaCluster, Rabbit, RabbitCluster, RedisWithSentinels
from minikafka.wire.frame import request_frame
from minikafka.wire.messages.controller import EnvelopeRequest
from minikafka.wire.messages.fetch import FetchRequest
from minikafka.wire.messages.metadata_log import MetadataFetchRequest
from raft.transport import EMPTY, VERSION, frame
from tests.contracts.access_control.cases import CANARY
from tests.contracts.access_control.ports import Port
from tests.contracts.cases import Exempt
from tests.minikafka.security.clients import Caller
from tests.waiting import until

WARNING = "can pose as"
"""These words are in the log of a node whose links are open."""


@dataclass(frozen=True)
class Links:
    """The links of one kind of cluster.

    fixture    returns a cluster whose clients need a password, and which has not been started
    pose       gets the cluster, and returns for each way to pose as a node whether it works
    unlocked   gets a node, and returns the settings that put the fault back
    """

    fixture: object
    pose: object
    unlocked: object


# RabbitMQ


def joins_as_rabbit_1(ports):
    """Return whether a new node is taken for rabbit-1, which is dead.  `ports` are the cluster ports of the others."""
    with closing(Rabbit()) as impostor:
        members = [f"rabbit-{n}=127.0.0.1:{port}" for n, port in enumerate([impostor._port("cluster"), *ports], 1)]
        impostor.settings = {"node-name": "rabbit-1", "cluster": ",".join(members)}
        impostor._clear()
        impostor._fork()
        until(lambda: "has joined" in impostor.log or impostor.log.count("cluster_secret differs") >= len(ports))
        return "has joined" in impostor.log


def impersonate_in_rabbit(cluster):
    cluster.kill("rabbit-1")
    return {"member": joins_as_rabbit_1([node._port("cluster") for node in cluster.nodes[1:]])}


# Kafka


def is_answered(port, ask):
    with closing(Caller(port)) as caller, suppress(ConnectionError):
        return bool(ask(caller))
    return False


def impersonate_in_kafka(cluster):
    node, hello = cluster.nodes[0], frame(msgpack.packb(["mini-raft", VERSION, "metadata", 2, 1]))
    fetch_log = MetadataFetchRequest(broker_id=2, epoch=0, max_wait_ms=0, max_bytes=1000)
    envelope = EnvelopeRequest(
        request_data=request_frame(fetch_log, 0, 1)[4:], request_principal=None, client_host_address=b""
    )
    fetch = FetchRequest(max_wait_ms=0, min_bytes=0, topics=[])
    cluster.kill("kafka-2")
    return {
        "voter": is_answered(node._port("controller"), lambda caller: caller.exchange(hello) == EMPTY),
        "broker": is_answered(node._port("controller"), lambda caller: caller.ask(envelope)),
        "fetcher": is_answered(node.port, lambda caller: caller.ask(fetch)),
    }


def unlocked_kafka(node):
    """The brokers keep their listener, without authentication.  The clients get another one."""
    return {
        "listeners": f"{node._usual_listeners()},CLIENTS://127.0.0.1:{node._port('logins')}",
        "listener.security.protocol.map": "SASL_PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENTS:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
    }


# Redis


def impersonate_in_redis(cluster):
    def is_obeyed(node, command):
        return not Port(node.port, has_tls=False).exchange(f"{command}\r\n".encode(), b"\r\n").startswith(b"-NOAUTH")

    master, replica, sentinel, *_ = cluster.nodes
    hello = f"127.0.0.1,{sentinel._port('stranger')},{'a' * 40},0,mymaster,127.0.0.1,{master.port},0"
    servers = master, replica
    return {
        "replica": any(is_obeyed(node, command) for node in servers for command in ("PSYNC ? -1", "SYNC")),
        "sentinel at a server": any(is_obeyed(node, f"PUBLISH __sentinel__:hello {hello}") for node in servers),
        "sentinel at a sentinel": is_obeyed(sentinel, f"PUBLISH __sentinel__:hello {hello}"),
        "candidate": is_obeyed(sentinel, f"SENTINEL is-master-down-by-addr 127.0.0.1 {master.port} 1 {'a' * 40}"),
    }


LINKS = {
    "kafka": Links(
        lambda: KafkaCluster(3, {"security.protocol": "SASL_PLAINTEXT"}), impersonate_in_kafka, unlocked_kafka
    ),
    "kv": Exempt("clients need no password either"),
    # With a password of its own, this cluster would not even start without its secret.
    "rabbit-cluster": Links(lambda: RabbitCluster(3), impersonate_in_rabbit, lambda node: {"cluster_secret": ""}),
    "redis-cluster": Exempt("the real cluster bus has no authentication; test_redis_cluster.py checks the warning"),
    "redis-ha": Links(
        lambda: RedisWithSentinels(2, {"requirepass": CANARY}),
        impersonate_in_redis,
        lambda node: {} if node.name == "ha-1" else {"requirepass": ""},
    ),
}
