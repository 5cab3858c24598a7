"""Transactions of the Java client, Kafka Streams and franz-go; kafka-transactions.sh and kafka-delete-records.sh."""

import json
import shutil
import subprocess
from pathlib import Path

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient

from tests.clients import programs
from tests.clients.programs import TIMEOUT_S
from tooling.processes.kafka import Kafka

HERE = Path(__file__).parent


@pytest.mark.parametrize(("brokers", "copies"), [("kafka", "1"), ("three", "3")])
def test_the_java_client_and_streams_count_each_committed_word_once(request, brokers: str, copies: str):
    printed = programs.java_source(str(HERE / "Transactions.java"), request.getfixturevalue(brokers).bootstrap, copies)
    assert printed == ["fenced", "a b a", "a1 b1 a2", "a1 b1 a2 b2 a3"]


@pytest.fixture(scope="module")
def franz_go(tmp_path_factory) -> Path:
    """The compiled client.  Its download and its first compilation must not count against the test's timeout."""
    assert shutil.which("go"), "franz-go needs Go, in the version that franz-go/go.mod names"
    program = tmp_path_factory.mktemp("franz-go") / "client"
    subprocess.run(["go", "build", "-buildvcs=false", "-o", program, "."], cwd=HERE / "franz-go", check=True)
    return program


@pytest.mark.parametrize("brokers", ["kafka", "three"])
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_franz_go_copies_only_committed_records(request, franz_go: Path, brokers: str, protocol: str):
    kafka = request.getfixturevalue(brokers)
    command = [franz_go, kafka.bootstrap, protocol]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert ended.stdout.split() == ["first", "last"], ended.stderr
    groups = AdminClient({"bootstrap.servers": kafka.bootstrap})
    [group] = [each for each in groups.list_consumer_groups().result().valid if each.group_id == f"franz-{protocol}"]
    assert group.type.name.lower() == protocol


def test_an_open_transaction_is_described_and_aborted_by_hand(kafka: Kafka, topic: str):
    programs.topics(kafka, "--create", "--topic", topic, "--partitions", "1")
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": kafka.bootstrap, "transactional.id": topic, "transaction.timeout.ms": 900_000}
    )
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce(topic, b"open", timestamp=1)
    producer.flush(TIMEOUT_S)
    programs.console_producer(kafka, topic, ["behind it"])
    assert [line.split()[-1] for line in programs.transactions(kafka, "list") if topic in line.split()] == ["Ongoing"]
    assert programs.transactions(kafka, "describe", "--transactional-id", topic)[1].split()[-1] == f"{topic}-0"
    assert programs.transactions(kafka, "find-hanging", "--topic", topic)[1:] == []  # its coordinator knows it
    programs.transactions(kafka, "abort", "--topic", topic, "--partition", "0", "--start-offset", "0")
    assert programs.console_consumer(kafka, topic, 1, "--isolation-level", "read_committed") == ["behind it"]
    producer.abort_transaction(TIMEOUT_S)


def test_records_are_deleted_up_to_an_offset(kafka: Kafka, topic: str, tmp_path: Path):
    programs.topics(kafka, "--create", "--topic", topic, "--partitions", "1")
    programs.console_producer(kafka, topic, ["one", "two", "three"])
    wanted = tmp_path / "offsets.json"
    wanted.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "offset": 2}]}))
    assert programs.delete_records(kafka, "--offset-json-file", str(wanted))[-1].endswith("low_watermark: 2")
    assert programs.console_consumer(kafka, topic, 1) == ["three"]
