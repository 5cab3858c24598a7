"""The memory alarm ends without a consumer: waiting messages leave memory, and shared bodies count once."""

import pytest

from minirabbit.wire.methods import BasicConsume, QueueDeclare
from tests.minirabbit.brokers import make_broker, pass_time, publish, take
from tests.minirabbit.memory_client import Client
from tests.minirabbit.queues.queue_fixtures import MemoryLog

LIMIT = 100_000


def look(broker):
    """Do what the server does once a second.  Return whether an alarm is on."""
    broker.look_at_alarms(broker.memory_bytes() + sum(session.held_bytes for session in broker.sessions), None)
    pass_time(broker, 1000)
    return bool(broker.alarms)


def small_broker(store=None):
    broker = make_broker(store=store)
    broker.alarms.memory_limit = LIMIT
    return broker, broker.virtual_hosts["/"]


@pytest.mark.parametrize("consumed", [False, True])
def test_a_body_in_many_queues_counts_once(consumed):
    broker, host = small_broker()
    client = Client(broker)
    for number in range(50):
        host.declare_queue(None, f"q{number}")
        host.bind_queue(None, f"q{number}", "amq.fanout", "")
        if consumed:
            client.call(BasicConsume(queue=f"q{number}"))
    publish(host, "", bytes(10_000), "amq.fanout")
    assert (look(broker), broker.memory_bytes()) == (False, 10_000 + 50 * 400)


@pytest.mark.parametrize("delivery_mode", [1, 2])
@pytest.mark.parametrize("arguments", [{}, {"x-max-priority": 3}, {"x-queue-type": "quorum"}])
def test_what_a_lost_consumer_gave_back_leaves_memory_and_keeps_its_order(delivery_mode, arguments):
    broker, host = small_broker(MemoryLog())
    client = Client(broker)
    client.call(QueueDeclare(queue="q", durable=True, arguments=arguments), BasicConsume(queue="q"))
    bodies = [b"%d" % number for number in range(400)]
    for body in bodies:
        publish(host, "q", body, delivery_mode=delivery_mode)
    assert (look(broker), look(broker)) == (True, True)
    client.session.lost()
    assert (look(broker), look(broker)) == (True, False)
    entries = [host.queues["q"].get(no_ack=True) for _ in bodies]
    assert [(entry.message.body, entry.redelivered) for entry in entries] == [(body, True) for body in bodies]
    assert (broker.memory_bytes(), host.store.held) == (0, {})


def test_many_short_queues_leave_memory_in_several_turns(monkeypatch):
    monkeypatch.setattr("minirabbit.resources.paging.PAGE_BYTES", 10_000)
    broker, host = small_broker(MemoryLog())
    for number in range(30):
        host.declare_queue(None, f"q{number}")
        for letter in b"abcde":
            publish(host, f"q{number}", bytes([letter]) * 1000)
    assert (look(broker), look(broker)) == (True, False)
    assert [take(host, "q7").body[:1] for _ in range(5)] == [b"a", b"b", b"c", b"d", b"e"]


def test_the_message_of_a_blocked_publisher_does_not_keep_the_alarm_on():
    broker, host = small_broker(MemoryLog())
    client = Client(broker)
    client.call(QueueDeclare(queue="q"))
    broker.look_at_alarms(LIMIT, None)  # the server looked while most of the message had arrived
    client.publish(bytes(LIMIT), "q")
    assert client.session.blocked
    assert (look(broker), host.queues["q"].ready) == (False, 1)
