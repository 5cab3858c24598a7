"""Each kind of work that waits in a broker.  If one were not counted, `explore()` would call a waiting job LOST."""

from contextlib import closing

import pika
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from mini_infra.testing.chaos.exploring import backlog

pytestmark = pytest.mark.smoke

STREAM = ["XGROUP CREATE jobs workers 0 MKSTREAM", "XADD jobs 1 job 1", "XADD jobs 2 job 2"]
READ = "XREADGROUP GROUP workers ann STREAMS jobs >"
IN_REDIS = {
    "a list": (["RPUSH jobs 1 2"], {"jobs": 2}),
    "a set": (["SADD jobs 1 2"], {"jobs": 2}),
    "a sorted set": (["ZADD jobs 0 1 0 2"], {"jobs": 2}),
    "another database": (["RPUSH jobs 1", "MOVE jobs 3"], {"jobs of database 3": 1}),
    "unread entries": (STREAM, {"jobs": 2}),
    "pending entries": ([*STREAM, READ], {"jobs": 2}),
    "acknowledged entries": ([*STREAM, READ, "XACK jobs workers 1 2"], {}),
    "a string and a hash": (["SET seen 1", "HSET status 1 done"], {}),
}


@pytest.mark.parametrize("case", IN_REDIS)
def test_the_work_that_waits_in_redis(case, mini_redis, redis_client):
    commands, waiting = IN_REDIS[case]
    for command in commands:
        redis_client.execute_command(*command.split())
    assert backlog.read("redis", [mini_redis]) == waiting


def test_ready_and_unacknowledged_messages_wait_in_rabbit(mini_rabbit):
    with pika.BlockingConnection(pika.URLParameters(mini_rabbit.url)) as connection:
        channel = connection.channel()
        channel.queue_declare("jobs")
        for body in ("acknowledged", "unacknowledged", "ready"):
            channel.basic_publish("", "jobs", body)
        channel.basic_get("jobs", auto_ack=True)
        channel.basic_get("jobs")
        assert backlog.read("amqp", [mini_rabbit]) == {"queue jobs": 2}


@pytest.fixture
def mini_settings():
    return {"kafka": {"num.partitions": 2}}


def test_a_kafka_group_lags_behind_its_offsets_and_by_the_partitions_without_one(mini_kafka):
    producer = Producer({"bootstrap.servers": mini_kafka.url})
    for topic, partition in [("jobs", 0), ("jobs", 0), ("jobs", 0), ("jobs", 1), ("unread", 0)]:
        producer.produce(topic, "job", partition=partition)
    assert producer.flush(30) == 0
    with closing(Consumer({"bootstrap.servers": mini_kafka.url, "group.id": "workers"})) as consumer:
        consumer.commit(offsets=[TopicPartition("jobs", 0, 1)], asynchronous=False)
    assert backlog.read("kafka", [mini_kafka]) == {"the lag of group workers": 3}
