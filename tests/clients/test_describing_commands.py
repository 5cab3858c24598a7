"""kafka-log-dirs.sh, kafka-metadata-quorum.sh, kafka-cluster.sh, kafka-features.sh and kafka-transactions.sh."""

import json
import re

import pytest

from tests.clients import programs
from tooling.processes.child import ChildError
from tooling.processes.kafka import Kafka


def test_the_sizes_of_partitions_are_told_by_folder(kafka: Kafka, topic: str):
    programs.topics(kafka, "--create", "--topic", topic, "--partitions", "2")
    programs.console_producer(kafka, topic, ["one"], "--property", "parse.key=false")
    described = json.loads(programs.log_dirs(kafka, "--describe", "--topic-list", topic)[-1])
    [folder] = described["brokers"][0]["logDirs"]
    sizes = [partition["size"] for partition in folder["partitions"]]
    assert folder["error"] is None and folder["logDir"] == str(kafka.nodes[0].data)
    assert (sorted(sizes)[0], sorted(sizes)[1] > 0) == (0, True)


def test_a_cluster_tells_its_id_and_its_brokers(kafka: Kafka):
    assert re.fullmatch(r"Cluster ID: [\w-]{22}", programs.cluster(kafka, "cluster-id")[0])
    endpoints = programs.cluster(kafka, "list-endpoints")
    assert [line.split()[:3] for line in endpoints[1:]] == [["1", "127.0.0.1", str(kafka.port)]]


def test_the_metadata_quorum_is_described(kafka: Kafka):
    status = dict(line.split(":", 1) for line in programs.metadata_quorum(kafka, "describe", "--status"))
    assert (status["LeaderId"].strip(), status["MaxFollowerLag"].strip()) == ("1", "0")
    [_, leader] = programs.metadata_quorum(kafka, "describe", "--replication")
    assert (leader.split()[0], leader.split()[-1]) == ("1", "Leader")


def test_a_broker_that_was_never_there_cannot_be_unregistered(kafka: Kafka):
    with pytest.raises(ChildError, match="Broker ID 99 is not currently registered"):
        programs.cluster(kafka, "unregister", "--id", "99")


def test_the_features_of_a_cluster_are_described(kafka: Kafka):
    levels = {line.split()[1]: line for line in programs.features(kafka, "describe")}
    assert "FinalizedVersionLevel: 4.1-IV1" in levels["metadata.version"]


def test_producers_are_described_and_no_transaction_is_open(kafka: Kafka, topic: str):
    programs.topics(kafka, "--create", "--topic", topic, "--partitions", "1")
    programs.console_producer(kafka, topic, ["one", "two"])
    [_, producer] = programs.transactions(kafka, "describe-producers", "--topic", topic, "--partition", "0")
    assert producer.split()[-1] == "None"
    assert [line for line in programs.transactions(kafka, "list") if "Ongoing" in line] == []
