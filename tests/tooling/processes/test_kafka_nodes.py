"""The layout of a minikafka cluster on one machine."""

from pathlib import Path

from tooling.processes.kafka_nodes import properties_of


def test_a_node_dials_the_brokers_of_its_own_cluster_whatever_its_metadata_says():
    """tests/minikafka/test_copied_cluster.py shows that a copy reaches its original otherwise."""
    dialled = {key: value for key, value in properties_of(9092, 2, 3, Path("data")).items() if "dial" in key}
    assert dialled == {"mini.dial.1": "127.0.0.1:9092", "mini.dial.3": "127.0.0.1:9096"}
