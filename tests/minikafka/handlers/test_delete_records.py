"""DeleteRecords deletes and refuses as Apache Kafka 4.1.1 does."""

from collections.abc import Iterator

import kafka as kafka_python
import pytest

from minikafka.wire.compile import decode
from minikafka.wire.messages.topics import DeleteRecordsRequest, DeleteRecordsResponse
from tests.minikafka.live_broker import ask
from tooling.processes.kafka import Kafka, mini_kafka_cluster

pytestmark = pytest.mark.processes

Topic = DeleteRecordsRequest.Topic
OFFSET_OUT_OF_RANGE, UNKNOWN_TOPIC_OR_PARTITION, POLICY_VIOLATION = 1, 3, 44


@pytest.fixture(scope="module")
def topics(kafka: Kafka) -> Iterator[None]:
    """Create the topics `plain`, `compacted` and `both`, named after their cleanup.policy, with three records each."""
    policies = {"plain": "delete", "compacted": "compact", "both": "compact,delete"}
    admin = kafka_python.KafkaAdminClient(bootstrap_servers=kafka.bootstrap)
    admin.create_topics(
        [
            kafka_python.admin.NewTopic(name, 1, 1, topic_configs={"cleanup.policy": policy})
            for name, policy in policies.items()
        ]
    )
    admin.close()
    producer = kafka_python.KafkaProducer(bootstrap_servers=kafka.bootstrap)
    for name in policies:
        for _ in range(3):
            producer.send(name, b"x", key=b"k").get(timeout=30)
    producer.close()
    yield


def delete(kafka: Kafka, topic: str, partition: int, offset: int) -> tuple[int, int]:
    """Send a DeleteRecords.  Return the low watermark and the error."""
    requested = Topic(name=topic, partitions=[Topic.Partition(partition_index=partition, offset=offset)])
    answer = ask(kafka, DeleteRecordsRequest(topics=[requested], timeout_ms=10_000), 1)
    told = decode(DeleteRecordsResponse, 1, answer, 4)[0].topics[0].partitions[0]
    return told.low_watermark, told.error_code


def test_a_log_starts_where_it_was_told_to_and_never_goes_back(kafka: Kafka, topics):
    everything = -1
    assert delete(kafka, "plain", 0, 1) == (1, 0)
    assert delete(kafka, "plain", 0, 0) == (1, 0)
    consumer = kafka_python.KafkaConsumer(bootstrap_servers=kafka.bootstrap)
    assert consumer.beginning_offsets([kafka_python.TopicPartition("plain", 0)]).popitem()[1] == 1
    consumer.close()
    assert delete(kafka, "plain", 0, everything) == (3, 0)


@pytest.mark.parametrize(
    "topic, partition, offset, answer",
    [
        ("plain", 0, 4, (-1, OFFSET_OUT_OF_RANGE)),
        ("plain", 0, -2, (-1, OFFSET_OUT_OF_RANGE)),
        ("plain", 9, 0, (-1, UNKNOWN_TOPIC_OR_PARTITION)),
        ("gone", 0, 0, (-1, UNKNOWN_TOPIC_OR_PARTITION)),
        ("compacted", 0, 1, (-1, POLICY_VIOLATION)),
        ("both", 0, 1, (1, 0)),
    ],
)
def test_what_is_refused_deletes_nothing(kafka: Kafka, topics, topic, partition, offset, answer):
    assert delete(kafka, topic, partition, offset) == answer


def test_every_replica_has_deleted_the_records_when_the_answer_comes():
    with mini_kafka_cluster(3) as three:
        admin = kafka_python.KafkaAdminClient(bootstrap_servers=three.bootstrap)
        admin.create_topics([kafka_python.admin.NewTopic("copied", 1, 3)])
        producer = kafka_python.KafkaProducer(bootstrap_servers=three.bootstrap, acks="all")
        for _ in range(3):
            producer.send("copied", b"x").get(timeout=30)
        producer.close()
        partition = kafka_python.TopicPartition("copied", 0)
        told = admin.delete_records({partition: 2}, timeout_ms=20_000)
        admin.close()
    assert told == {partition: {"partition_index": 0, "low_watermark": 2, "error_code": 0}}
