"""kombu, Celery's messaging library: it uses py-amqp and has its own model of exchanges."""

import pytest
from kombu import Connection, Consumer, Exchange, Queue

DEADLINE_S = 20


@pytest.fixture
def connection(url):
    with Connection(url, connect_timeout=DEADLINE_S) as connection:
        yield connection


def test_a_simple_queue_gives_back_what_was_put(connection, name):
    with connection.SimpleQueue(name) as queue:
        queue.put({"hello": "world"}, compression="zlib")
        message = queue.get(timeout=DEADLINE_S)
        message.ack()
        assert message.payload == {"hello": "world"}


def test_a_consumer_gets_what_its_binding_asks_for(connection, name):
    news = Exchange(name, "topic", durable=False, auto_delete=True)
    queue = Queue(name, news, "weather.#", auto_delete=True)
    got = []
    with Consumer(connection, queue, callbacks=[lambda body, message: (got.append(body), message.ack())]):
        producer = connection.Producer(exchange=news, serializer="json")
        producer.publish("rain", routing_key="weather.today.vienna", declare=[queue])
        producer.publish("goal", routing_key="sports")
        producer.publish("sun", routing_key="weather")
        while len(got) < 2:
            connection.drain_events(timeout=DEADLINE_S)
    assert got == ["rain", "sun"]


def test_priorities_decide_the_order(connection, name):
    queue = Queue(name, routing_key=name, max_priority=5)
    with connection.SimpleQueue(queue) as simple:
        for priority in (1, 5, 3):
            simple.put(priority, priority=priority)
        assert [simple.get(timeout=DEADLINE_S).payload for _ in range(3)] == [5, 3, 1]


def test_confirms_are_waited_for(url, name):
    with (
        Connection(url, transport_options={"confirm_publish": True}) as connection,
        connection.SimpleQueue(name) as queue,
    ):
        queue.put("sure")
        assert queue.qsize() == 1
