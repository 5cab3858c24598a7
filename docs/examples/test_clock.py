"""Tests of things that take hours, without a sleep.  The last one needs `pip install time-machine`."""

from datetime import UTC, datetime, timedelta

import pika
import pytest


def test_a_login_ends_after_two_hours(mini_redis, redis_client):
    redis_client.set("login:ann", "token", ex=7200)
    mini_redis.advance(hours=2)
    assert redis_client.get("login:ann") is None


def test_a_failed_job_is_tried_again_after_ten_minutes(mini_rabbit):
    with pika.BlockingConnection(pika.URLParameters(mini_rabbit.url)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("jobs", durable=True)
        back_to_jobs = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs"}
        channel.queue_declare("later", durable=True, arguments={"x-message-ttl": 600_000, **back_to_jobs})
        channel.basic_publish("", "later", b"send the invoice")

        mini_rabbit.advance(minutes=5)
        assert channel.basic_get("jobs")[2] is None
        mini_rabbit.advance(minutes=5)
        assert channel.basic_get("jobs")[2] == b"send the invoice"


# The fixture returns a function that moves the clock of Redis and the test's own.
@pytest.fixture
def advance(mini_redis, time_machine):
    time_machine.move_to(datetime.now(UTC) + mini_redis.ahead)

    def both(**duration):
        mini_redis.advance(**duration)
        time_machine.shift(timedelta(**duration))

    return both


def test_an_offer_that_is_made_next_week_lasts_a_day(redis_client, advance):
    advance(days=7)
    redis_client.set("offer", "10%", exat=datetime.now(UTC) + timedelta(days=1))  # a date by the test's clock
    advance(hours=23)
    assert redis_client.get("offer") == b"10%"
    advance(hours=2)
    assert redis_client.get("offer") is None
