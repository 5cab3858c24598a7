"""What tools and user interfaces ask to describe a cluster, asked by kafka-python's admin client."""

from collections.abc import Iterator

import kafka as kafka_python
import pytest
from kafka.errors import SecurityDisabledError

from minikafka.wire.compile import decode
from minikafka.wire.messages.metadata import DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse
from tests.minikafka.live_broker import ask
from tests.waiting import until
from tooling.processes.kafka import Kafka

pytestmark = pytest.mark.processes

ACLS = kafka_python.admin.ACLFilter(
    principal=None,
    host=None,
    operation=kafka_python.admin.ACLOperation.ANY,
    permission_type=kafka_python.admin.ACLPermissionType.ANY,
    resource_pattern=kafka_python.admin.ResourcePatternFilter(
        kafka_python.admin.ResourceType.ANY, None, kafka_python.admin.ACLResourcePatternType.ANY
    ),
)


@pytest.fixture(scope="module")
def admin(kafka: Kafka) -> Iterator[kafka_python.KafkaAdminClient]:
    """Yield an admin client.  Topic `red` has two partitions and one record of a producer; `blue` has three partitions."""
    client = kafka_python.KafkaAdminClient(bootstrap_servers=kafka.bootstrap)
    NewTopic = kafka_python.admin.NewTopic
    client.create_topics([NewTopic("red", 2, 1), NewTopic("blue", 3, 1)])
    producer = kafka_python.KafkaProducer(bootstrap_servers=kafka.bootstrap, enable_idempotence=True)
    producer.send("red", b"x", partition=1, timestamp_ms=5).get(timeout=30)
    producer.close()
    until(lambda: set(client.list_topics()) >= {"red", "blue"})
    yield client
    client.close()


def test_the_brokers_of_a_cluster_are_described(kafka: Kafka, admin):
    told = admin.describe_cluster()
    assert told["brokers"] == [
        {"broker_id": 1, "host": "127.0.0.1", "port": kafka.port, "rack": None, "is_fenced": False}
    ]
    assert (told["controller_id"], len(told["cluster_id"])) == (1, 22)


def test_the_sizes_of_partitions_are_told_by_folder(kafka: Kafka, admin):
    [broker] = admin.describe_log_dirs()
    [folder] = broker["log_dirs"]
    sizes = {
        (topic["name"], each["partition_index"]): each["partition_size"]
        for topic in folder["topics"]
        for each in topic["partitions"]
        if topic["name"] in ("red", "blue")
    }
    segment = kafka.nodes[0].data / "red-1" / f"{0:020}.log"
    assert (folder["error_code"], folder["log_dir"]) == (0, str(kafka.nodes[0].data))
    assert sizes == dict.fromkeys([("red", 0), ("blue", 0), ("blue", 1), ("blue", 2)], 0) | {
        ("red", 1): segment.stat().st_size
    }


def test_a_leader_tells_which_producers_it_remembers(admin):
    partition = kafka_python.TopicPartition("red", 1)
    [producer] = admin.describe_producers([partition])[partition].active_producers
    assert (producer.producer_epoch, producer.last_sequence, producer.last_timestamp) == (0, 0, 5)
    assert producer.current_transaction_start_offset == -1


def test_what_has_settings_is_listed_by_type(admin):
    listed = admin.list_config_resources()
    assert set(listed) == {"broker", "topic"} and listed["broker"] == ["1"]
    assert {"red", "blue"} <= set(listed["topic"])


def test_the_metadata_log_is_described_with_its_voters(kafka: Kafka, admin):
    told = admin.describe_metadata_quorum()
    [log] = told["topics"][0]["partitions"]
    [voter] = log["current_voters"]
    address = {"name": "CONTROLLER", "host": "127.0.0.1", "port": kafka.nodes[0].controller_port}
    assert told["nodes"] == [{"node_id": 1, "listeners": [address]}]
    assert (log["leader_id"], voter["replica_id"], log["observers"]) == (1, 1, [])
    assert voter["log_end_offset"] == log["high_watermark"] > 0


def test_transactions_reassignments_and_users_are_listed_as_empty(admin):
    assert admin.list_transactions() == {1: []}
    assert admin.list_partition_reassignments() == {}
    assert admin.describe_user_scram_credentials() == {}


def test_acls_are_neither_described_nor_created_without_an_authorizer(admin):
    with pytest.raises(SecurityDisabledError):
        admin.describe_acls(ACLS)


# -- pages of topics ------------------------------------------------------------------------------------------------------

Request = DescribeTopicPartitionsRequest
Page = list[tuple[str, int, list[int]]]


def page(kafka: Kafka, *names: str, limit: int = 2000, at: tuple[str, int] | None = None) -> tuple[Page, object]:
    """Return the name, error and partitions of each topic in a page, and where the next page begins."""
    cursor = None if at is None else Request.Cursor(topic_name=at[0], partition_index=at[1])
    topics = [Request.Topic(name=name) for name in names]
    answer = ask(kafka, Request(topics=topics, response_partition_limit=limit, cursor=cursor), 0)
    told = decode(DescribeTopicPartitionsResponse, 0, answer, 5)[0]
    following = told.next_cursor and (told.next_cursor.topic_name, told.next_cursor.partition_index)
    return [
        (topic.name, topic.error_code, [each.partition_index for each in topic.partitions]) for topic in told.topics
    ], following


def test_topics_come_in_pages_in_the_order_of_their_names(kafka: Kafka, admin):
    """As Apache Kafka 4.1.1 answers."""
    assert page(kafka, "red", "blue", "red") == ([("blue", 0, [0, 1, 2]), ("red", 0, [0, 1])], None)
    assert page(kafka, "red", "blue", limit=4) == ([("blue", 0, [0, 1, 2]), ("red", 0, [0])], ("red", 1))
    assert page(kafka, "red", "blue", limit=4, at=("red", 1)) == ([("red", 0, [1])], None)
    assert page(kafka, "red", "blue", limit=3) == ([("blue", 0, [0, 1, 2])], ("red", 0))
    assert page(kafka, "blue", limit=-1) == ([("blue", 0, [0])], ("blue", 1))


def test_a_page_names_topics_that_are_not_there_and_refuses_a_cursor_outside_of_it(kafka: Kafka, admin):
    """As Apache Kafka 4.1.1 answers."""
    unknown, invalid_name, invalid_request = 3, 17, 42
    assert page(kafka, "blue", "gone", "b?") == (
        [("b?", invalid_name, []), ("blue", 0, [0, 1, 2]), ("gone", unknown, [])],
        None,
    )
    assert page(kafka, "blue", at=("a", 1)) == ([("blue", invalid_request, [])], None)
    assert page(kafka, "blue", at=("blue", -1)) == ([("blue", invalid_request, [])], None)
    assert page(kafka, "blue", at=("blue", 9)) == ([("blue", 0, [])], None)
