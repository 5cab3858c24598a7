"""librdkafka with group.protocol=consumer, and our tools, against a broker in its own process."""

from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.terminal import Terminal
from tests.waiting import until
from tooling.processes.kafka import Kafka, mini_kafka_cluster

pytestmark = pytest.mark.processes

QUICK = (
    "group.consumer.heartbeat.interval.ms=100",
    "group.consumer.min.heartbeat.interval.ms=100",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
)


@pytest.fixture(scope="module")
def kafka() -> Iterator[Kafka]:
    with mini_kafka_cluster(1, *QUICK) as running:
        yield running


class Readers(ExitStack):
    """The consumers of one group, with the records and the errors that they have polled."""

    def __init__(self, kafka: Kafka, group: str) -> None:
        super().__init__()
        self.settings = {"bootstrap.servers": kafka.bootstrap, "group.id": group, "auto.offset.reset": "earliest"}
        self.consumers: list[Consumer] = []
        self.values: list[bytes] = []
        self.errors: list[str] = []

    def add(self, topic: str, protocol: str = "consumer", **more: object) -> Consumer:
        settings = {name.replace("_", "."): value for name, value in more.items()}
        consumer = self.enter_context(closing(Consumer(self.settings | {"group.protocol": protocol} | settings)))
        consumer.subscribe([topic])
        self.consumers.append(consumer)
        return consumer

    def stop(self, consumer: Consumer) -> None:
        self.consumers.remove(consumer)
        consumer.close()

    def poll_until(self, condition) -> None:
        def polled() -> bool:
            for message in [message for each in self.consumers for message in each.consume(10, 0.02)]:
                if message.error():
                    self.errors.append(message.error().str())
                else:
                    self.values.append(message.value())
            return condition()

        until(polled, 30)

    def counts(self) -> list[int]:
        return [len(each.assignment()) for each in self.consumers]


def create(kafka: Kafka, topic: str, partitions: int, *values: bytes) -> None:
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
    admin.create_topics([NewTopic(topic, partitions)])[topic].result()
    producer = Producer({"bootstrap.servers": kafka.bootstrap})
    for number, value in enumerate(values):
        producer.produce(topic, value, partition=number % partitions)
    assert producer.flush(30) == 0


def test_members_share_a_topic_and_tools_show_them(kafka: Kafka):
    mini = Terminal(f"kafka {{}} --bootstrap-server {kafka.bootstrap}")
    create(kafka, "shared", 4, b"a", b"b", b"c", b"d")
    with Readers(kafka, "sharing") as readers:
        first = readers.add("shared")
        readers.poll_until(lambda: len(readers.values) == 4)
        readers.add("shared")
        readers.poll_until(lambda: readers.counts() == [2, 2])
        assert {"group": "sharing", "state": "Stable", "type": "consumer"} in mini.json("groups list")
        assert [row["partitions"] for row in mini.json("groups describe sharing --members")] == [2, 2]
        [shown] = [each for each in mini.json("status")["groups"] if each["name"] == "sharing"]
        assert (shown["type"], shown["state"], shown["members"]) == ("consumer", "Stable", 2)
        readers.stop(first)
        readers.poll_until(lambda: readers.counts() == [4])
        assert [row["lag"] for row in mini.json("groups describe sharing")] == [0] * 4
        assert (sorted(readers.values), readers.errors) == ([b"a", b"b", b"c", b"d"], [])


def test_a_pattern_finds_a_topic_that_is_created_later(kafka: Kafka):
    create(kafka, "logs-1", 1, b"one")
    with Readers(kafka, "logs") as readers:
        readers.add(r"^logs-\d+", group_instance_id="static")
        readers.poll_until(lambda: readers.values == [b"one"])
        create(kafka, "logs-2", 1, b"two")
        readers.poll_until(lambda: readers.values == [b"one", b"two"])


def test_a_transaction_commits_the_offsets_of_a_member(kafka: Kafka):
    create(kafka, "input", 1, b"a")
    producer = Producer({"bootstrap.servers": kafka.bootstrap, "transactional.id": "copier"})
    producer.init_transactions(30)
    with Readers(kafka, "copying") as readers:
        consumer = readers.add("input", enable_auto_commit=False)
        readers.poll_until(lambda: readers.values)
        producer.begin_transaction()
        producer.send_offsets_to_transaction([TopicPartition("input", 0, 1)], consumer.consumer_group_metadata(), 30)
        producer.commit_transaction(30)
        assert consumer.committed([TopicPartition("input", 0)], 30)[0].offset == 1


@pytest.mark.parametrize(("present", "newcomer"), [("classic", "consumer"), ("consumer", "classic")])
def test_a_member_of_the_other_protocol_gets_an_error(kafka: Kafka, present: str, newcomer: str):
    create(kafka, present, 1)
    with Readers(kafka, present) as readers:
        readers.add(present, present)
        readers.poll_until(lambda: readers.counts() == [1])
        readers.add(present, newcomer)
        readers.poll_until(lambda: readers.errors)
        assert "Inconsistent group protocol" in readers.errors[0]


def test_a_consumer_gets_an_error_if_the_protocol_is_turned_off():
    with (
        mini_kafka_cluster(1, *QUICK, "group.coordinator.rebalance.protocols=classic") as kafka,
        Readers(kafka, "g") as readers,
    ):
        readers.add("any")
        readers.poll_until(lambda: any("version not supported" in error for error in readers.errors))
