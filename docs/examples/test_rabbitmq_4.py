"""What an upgrade to RabbitMQ 4.4 would break."""

import pika
import pytest


@pytest.fixture
def mini_settings():
    return {"rabbit": {"rabbitmq_version": "4.4"}}


def test_a_queue_that_is_not_durable_is_refused(rabbit_url):
    channel = pika.BlockingConnection(pika.URLParameters(rabbit_url)).channel()
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="transient_nonexcl_queues"):
        channel.queue_declare("jobs")
