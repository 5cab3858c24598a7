"""Clusters as fixtures.  docs/examples/test_failover.py kills a leader under a producer."""

import time
from contextlib import ExitStack
from functools import partial

import pika
import pytest
import redis

from mini_infra.testing import KafkaCluster, KeyValueCluster, Rabbit, ServerError
from tests.testing.rig import add_to_kafka, add_to_kv, http
from tests.waiting import until
from tooling.processes.child import free_port
from tooling.processes.kv import stats_at
from tooling.processes.rabbit import rabbit_answers

KEY = "/buckets/carts/keys/ann"


@pytest.fixture
def mini_settings():
    return {
        "kv": {"allow-mult": True, "failure-timeout": 1, "gossip-interval": 0.1, "hint-interval": 0.2},
        "rabbit": {"default_user": "ann", "default_pass": "a: secret"},
        "redis": {"requirepass": 'a "secret"', "maxmemory": "64mb"},
    }


async def test_kafka_replaces_an_isolated_leader_or_paused(mini_kafka_cluster, monkeypatch):
    """This is a coroutine, because `leader_of` must also work while the test's event loop runs."""
    kafka = mini_kafka_cluster
    assert [node.name for node in kafka.nodes] == ["kafka-1", "kafka-2", "kafka-3"]
    assert add_to_kafka(kafka.url) == 1

    kafka.partition(first := kafka.leader_of("topic"))
    second = kafka.leader_of("topic")
    assert second is not first
    kafka.heal()
    until(lambda: len(kafka.status()["partitions"][0]["isr"]) == 3)

    kafka.pause(second.name)
    assert kafka.leader_of("topic") is not second
    kafka.resume()
    assert add_to_kafka(kafka.url) == 2

    with pytest.raises(ServerError, match="partition 7 of 'topic' does not exist"):
        kafka.leader_of("topic", 7, timeout_s=0)
    monkeypatch.setattr("mini_infra.testing.clusters.NEW_TOPIC_S", 0)
    with pytest.raises(ServerError, match=r"the topic 'topci' does not exist; the topics are: topic$"):
        kafka.leader_of("topci")
    with pytest.raises(ValueError, match="'kafka-4' is no node of this cluster"):
        kafka.kill("kafka-1", "kafka-4")
    assert all(node.pid for node in kafka.nodes)


@pytest.mark.mini_link
def test_redis_promotes_a_replica_when_the_master_is_isolated_and_remembers_that(mini_redis_ha):
    ha = mini_redis_ha
    assert [node.name for node in ha.nodes] == ["ha-1", "ha-2", "ha-3", "sentinel-1", "sentinel-2", "sentinel-3"]

    ha.partition(old := ha.leader_of())
    assert redis.from_url(old.url).set("lost", 1)
    new = ha.leader_of()
    assert new is not old and redis.from_url(new.url).get("lost") is None

    ha.kill(*ha.nodes)
    ha.heal()
    ha.start()
    assert ha.leader_of() is new


def test_rabbit_replaces_an_isolated_leader_and_keeps_its_messages_when_all_nodes_are_killed(mini_rabbit_cluster):
    rabbit = mini_rabbit_cluster
    with pika.BlockingConnection(pika.URLParameters(rabbit.url)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("orders", durable=True, arguments={"x-queue-type": "quorum"})
        channel.basic_publish("", "orders", b"kept")

    rabbit.partition(first := rabbit.leader_of())
    assert rabbit.leader_of() is not first
    rabbit.kill(*rabbit.nodes)
    rabbit.heal()
    for node in rabbit.nodes:
        rabbit.start(node)
    assert [node["name"] for node in rabbit.status(timeout_s=60)["cluster"]["nodes"]] == [
        "rabbit-1",
        "rabbit-2",
        "rabbit-3",
    ]
    with pika.BlockingConnection(pika.URLParameters(first.url)) as connection:
        assert connection.channel().basic_get("orders")[2] == b"kept"


def test_kv_takes_writes_on_both_sides_of_a_network_partition_and_keeps_both(mini_kv_cluster):
    kv = mini_kv_cluster
    one, other, _ = kv.owners_of("carts", "ann")
    assert len(kv.nodes) == 5 and kv.leader_of("carts", "ann") is one

    kv.partition(one)
    assert http(one.url, "PUT", f"{KEY}?w=1&dw=1", b"milk")[0] == 204
    assert http(other.url, "PUT", KEY, b"eggs")[0] == 204
    kv.heal()

    def has_both():
        body = http(other.url, "GET", f"{KEY}?r=all", headers={"Accept": "multipart/mixed"})[1]
        return b"milk" in body and b"eggs" in body

    until(has_both)
    kv.kill(one)
    assert kv.leader_of("carts", "ann") is other
    kv.start()
    assert kv.leader_of("carts", "ann") is one


@pytest.mark.parametrize("mini_kv_cluster", [2], indirect=True)
def test_the_next_cluster_has_the_size_that_is_asked_for_no_data_and_links_to_slow_down(mini_kv_cluster):
    one, other = mini_kv_cluster.nodes
    mini_kv_cluster.slow(other, delay_ms=50)
    since = time.monotonic()
    assert http(one.url, "GET", f"{KEY}?r=all")[0] == 404
    assert time.monotonic() - since >= 0.098  # each of the two timers may be a millisecond early


@pytest.mark.parametrize(
    ("cluster", "error", "text"),
    [
        (KafkaCluster(0), ValueError, "a cluster has 1 to 15 nodes"),
        (KeyValueCluster(2, {"http": free_port()}), ValueError, "cannot name a port"),
        (KafkaCluster(2, {"num.partitions": "many"}), ServerError, "(?s)kafka-1: .*num.partitions"),
    ],
)
def test_a_cluster_that_cannot_start_says_why(cluster, error, text):
    with pytest.raises(error, match=text), cluster:
        pass


@pytest.mark.parametrize(("kind", "add"), [("kafka", add_to_kafka), ("kv", add_to_kv)])
def test_a_dead_cluster_starts_one_node_after_the_other(request, kind, add):
    cluster = request.getfixturevalue(f"mini_{kind}_cluster")
    assert add(cluster.url) == 1
    cluster.kill(*cluster.nodes)
    first, *others = cluster.nodes
    first.restart()
    if kind == "kv":  # a lone member answers, although it is not ready for the default quorums
        assert http(first.url, "GET", "/stats")[0] == 200
    for node in others:
        cluster.start(node)
    assert add(first.url) == 2


@pytest.mark.parametrize("mini_kv_cluster", [2], indirect=True)
def test_a_fault_without_a_node_is_for_all_nodes(mini_kv_cluster):
    kv = mini_kv_cluster
    kv.slow(delay_ms=600_000)
    until(lambda: all(stats_at(node.port, 30)["up"] == [node.name] for node in kv.nodes))
    for everybody in (False, True):
        kv.reset()
        kv.partition(*kv.nodes if everybody else ())
        until(lambda: all(stats_at(node.port, 30)["up"] == [node.name] for node in kv.nodes))
    kv.pause()
    assert [stats_at(node.port, 0.1) for node in kv.nodes] == [None, None]
    kv.kill()
    assert [node.pid for node in kv.nodes] == [None, None]


@pytest.mark.parametrize("mini_kv_cluster", [1], indirect=True)
def test_a_fault_that_cannot_be_made_is_refused(mini_kv_cluster):
    for fault in (mini_kv_cluster.partition, partial(mini_kv_cluster.slow, delay_ms=1)):
        with pytest.raises(ValueError, match="a cluster of one has no links"):
            fault("kv-1")
    mini_kv_cluster.kill()
    with pytest.raises(ServerError, match="not running"):
        mini_kv_cluster.pause()
    with pytest.raises(ServerError, match="has no nodes"):
        KeyValueCluster().kill()


def test_single_servers_can_be_made_a_cluster_one_after_the_other():
    members = ",".join(f"{name}=127.0.0.1:{free_port()}" for name in "abc")
    with ExitStack() as stack:
        nodes = [stack.enter_context(Rabbit({"cluster": members, "node-name": name})) for name in "abc"]
        until(lambda: all(rabbit_answers(node.port) for node in nodes))
