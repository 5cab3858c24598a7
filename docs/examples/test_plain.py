"""Ordinary clients against the fixtures, and what they see when a server fails."""

import pytest
import redis
from confluent_kafka import Consumer, Producer
from redis.backoff import NoBackoff
from redis.retry import Retry


def test_an_order_goes_through_kafka_into_redis(kafka_bootstrap, redis_client):
    producer = Producer({"bootstrap.servers": kafka_bootstrap})
    producer.produce("orders", key="42", value="two books")
    producer.flush(30)

    consumer = Consumer({"bootstrap.servers": kafka_bootstrap, "group.id": "shop", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    order = consumer.poll(30)
    consumer.close()

    redis_client.set(order.key(), order.value())
    assert redis_client.get("42") == b"two books"


def test_a_write_survives_a_crash(mini_redis, redis_client):
    redis_client.set("stock", 7)
    mini_redis.kill()
    mini_redis.restart()
    assert redis_client.get("stock") == b"7"


def test_a_frozen_server_makes_the_client_time_out(mini_redis):
    client = redis.Redis.from_url(mini_redis.url, socket_timeout=0.1, retry=Retry(NoBackoff(), 0))
    mini_redis.pause()
    with pytest.raises(redis.TimeoutError):
        client.ping()


@pytest.mark.mini_link
def test_a_slow_network_makes_the_client_time_out(mini_redis):
    client = redis.Redis.from_url(mini_redis.url, socket_timeout=0.1, retry=Retry(NoBackoff(), 0))
    mini_redis.link.slow(delay_ms=60_000)
    with pytest.raises(redis.TimeoutError):
        client.ping()
