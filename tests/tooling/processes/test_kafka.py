"""Apache Kafka as a child process.  The tests that start it need `make real-kafka`."""

import socket

import pytest

from tooling.processes import kafka as kafka_peers
from tooling.processes.child import free_port
from tooling.processes.kafka import (
    PeerMissing,
    brokers_alive,
    jars,
    kafka_answers,
    kafka_broker,
    kafka_cluster,
    mini_kafka_cluster,
    tool,
)


@pytest.mark.clients
def test_a_broker_runs_kafkas_tools_survives_a_kill_and_leaves_nothing():
    with kafka_broker("num.partitions=2") as kafka:
        node = kafka.nodes[0]
        server = ("--bootstrap-server", kafka.bootstrap)
        tool("org.apache.kafka.tools.TopicCommand", *server, "--create", "--topic", "greetings")
        node.child.kill()
        assert not kafka_answers(kafka.port)
        node.start()
        described = tool("org.apache.kafka.tools.TopicCommand", *server, "--describe", "--topic", "greetings").stdout
        assert "PartitionCount: 2" in described
        assert (node.data / "greetings-1").is_dir()
    assert not kafka_answers(kafka.port)
    assert not node.directory.exists()


@pytest.mark.clients
def test_three_brokers_know_each_other():
    with kafka_cluster(3) as kafka:
        assert [brokers_alive(node.port) for node in kafka.nodes] == [3, 3, 3]
        assert len(kafka.bootstrap.split(",")) == 3


@pytest.mark.clients
def test_a_wrong_setting_is_reported_in_kafkas_own_words():
    with (
        pytest.raises(kafka_peers.ChildError, match=r"Invalid value none for configuration num\.partitions"),
        kafka_broker("num.partitions=none"),
    ):
        pass


def test_missing_jars_are_named_with_the_remedy(monkeypatch, tmp_path):
    monkeypatch.setenv("REAL_KAFKA", str(tmp_path))
    with pytest.raises(PeerMissing, match=r"holds no Apache Kafka; `make real-kafka` installs it"):
        jars()


@pytest.mark.processes
def test_a_cluster_starts_again_if_its_last_node_has_lost_a_port(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        ports = [free_port() for _ in range(12)]
        ports[4] = taken.getsockname()[1]
        monkeypatch.setattr("tooling.processes.kafka.free_port", lambda: ports.pop(0) if ports else free_port())
        with mini_kafka_cluster(3) as kafka:
            assert brokers_alive(kafka.port) == 3 and not ports
