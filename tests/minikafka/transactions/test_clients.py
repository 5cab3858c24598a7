"""Transactions of confluent-kafka and aiokafka, unchanged, against a broker of ours."""

import asyncio

import aiokafka
import confluent_kafka
import pytest

from tests.minikafka.live_broker import TIMEOUT_S, kcat

COURSE = ((b"first", True), (b"aborted", False), (b"second", True), (b"aborted too", False))


def read(kafka, topic, isolation):
    return kcat(kafka, "-C", "-t", topic, "-p", "0", "-e", "-X", f"isolation.level={isolation}").splitlines()


def confluent_producer(kafka, name):
    producer = confluent_kafka.Producer({"bootstrap.servers": kafka.bootstrap, "transactional.id": name})
    producer.init_transactions(TIMEOUT_S)
    return producer


def with_confluent(kafka, name, consumer):
    producer = confluent_producer(kafka, name)
    for offset, (value, commit) in enumerate(COURSE):
        producer.begin_transaction()
        producer.produce(name, value, partition=0)
        producer.flush(TIMEOUT_S)
        offsets = [confluent_kafka.TopicPartition(name, 0, offset)]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT_S)
        (producer.commit_transaction if commit else producer.abort_transaction)(TIMEOUT_S)


def with_aiokafka(kafka, name, consumer):
    async def run():
        async with aiokafka.AIOKafkaProducer(bootstrap_servers=kafka.bootstrap, transactional_id=name) as producer:
            for offset, (value, commit) in enumerate(COURSE):
                await producer.begin_transaction()
                await producer.send_and_wait(name, value, partition=0)
                await producer.send_offsets_to_transaction({aiokafka.TopicPartition(name, 0): offset}, name)
                await (producer.commit_transaction if commit else producer.abort_transaction)()

    asyncio.run(asyncio.wait_for(run(), TIMEOUT_S))


@pytest.mark.processes
@pytest.mark.parametrize("write", [with_confluent, with_aiokafka])
def test_only_committed_records_and_offsets_count(kafka, write):
    name = write.__name__
    consumer = confluent_kafka.Consumer({"bootstrap.servers": kafka.bootstrap, "group.id": name})
    write(kafka, name, consumer)
    assert consumer.committed([confluent_kafka.TopicPartition(name, 0)], TIMEOUT_S)[0].offset == 2
    consumer.close()
    assert read(kafka, name, "read_committed") == [b"first", b"second"]
    assert read(kafka, name, "read_uncommitted") == [value for value, _ in COURSE]


@pytest.mark.processes
def test_a_second_producer_fences_the_first(kafka):
    zombie = confluent_producer(kafka, "fenced")
    zombie.begin_transaction()
    zombie.produce("fenced", b"of the zombie", partition=0)
    zombie.flush(TIMEOUT_S)
    confluent_producer(kafka, "fenced")
    with pytest.raises(confluent_kafka.KafkaException, match="FENCED"):
        zombie.commit_transaction(TIMEOUT_S)
    assert read(kafka, "fenced", "read_committed") == []
