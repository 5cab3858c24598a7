"""A leader is killed or cut off, and its clients go on writing."""

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from redis import Redis, RedisCluster, Sentinel
from redis.backoff import ConstantBackoff
from redis.retry import Retry


def test_no_order_is_lost_when_the_leader_dies(mini_kafka_cluster):
    kafka, acknowledged = mini_kafka_cluster, []
    producer = Producer({"bootstrap.servers": kafka.url, "acks": "all", "enable.idempotence": True})

    def send(numbers):
        for number in numbers:
            producer.produce("orders", str(number), on_delivery=lambda error, _: acknowledged.append(error is None))

    send(range(100))
    producer.flush(60)
    leader = kafka.leader_of("orders")

    send(range(100, 200))  # these are on their way when the leader dies
    kafka.kill(leader)
    send(range(200, 300))
    producer.flush(60)

    assert acknowledged == [True] * 300
    assert kafka.leader_of("orders") is not leader

    consumer = Consumer({"bootstrap.servers": kafka.url, "group.id": "audit", "enable.auto.commit": False})
    consumer.assign([TopicPartition("orders", 0, offset=0)])
    orders = [int(record.value()) for record in consumer.consume(300, timeout=60)]
    consumer.close()
    assert orders == list(range(300))  # each one once, and in order


@pytest.mark.mini_link
def test_the_producer_leaves_a_leader_that_is_cut_off(mini_kafka_cluster):
    kafka, errors = mini_kafka_cluster, []
    timeouts = {
        "socket.timeout.ms": 3000,  # the producer waits so long for a silent broker; the default is 60 s
        "request.timeout.ms": 2000,  # the broker waits so long for its replicas, and thus answers before that
        "topic.metadata.refresh.interval.ms": 2000,  # how often the producer asks who leads; the default is 5 minutes
    }
    producer = Producer({"bootstrap.servers": kafka.url, "acks": "all", "enable.idempotence": True, **timeouts})
    producer.produce("orders", "first")
    producer.flush(60)

    kafka.partition(leader := kafka.leader_of("orders"))
    leader.link.partition()  # or it would go on telling the producer that it leads
    producer.produce("orders", "second", on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)

    assert errors == [None]


def test_a_redis_client_finds_the_new_master(mini_redis_ha):
    redis = mini_redis_ha
    client = Sentinel(redis.sentinels).master_for("mymaster", retry=Retry(ConstantBackoff(0.1), retries=600))
    client.set("before", 1)
    assert client.wait(2, 60_000) == 2  # without this, the write could die with its master

    redis.kill(master := redis.leader_of())
    client.set("after", 2)

    assert client.mget("before", "after") == [b"1", b"2"]
    assert redis.leader_of() is not master


def test_a_cart_survives_its_master(mini_redis_cluster):
    cluster = mini_redis_cluster
    with Redis.from_url(cluster.leader_of("cart").url, socket_timeout=None) as master:
        master.set("cart", "milk")
        master.wait(1, 0)  # until the replica has it

    cluster.kill(cluster.leader_of("cart"))
    new_master = cluster.leader_of("cart")  # this waits for the failover
    with RedisCluster.from_url(new_master.url) as client:
        assert client.get("cart") == b"milk"
