"""The broker closes a consumer's channel if the consumer takes too long, or if it may no longer read its queue."""

import pytest

from minirabbit.definitions.access import Permission
from minirabbit.definitions.policies import Policy
from minirabbit.wire.methods import BasicConsume, ChannelClose, ChannelOpen, QueueDeclare
from tests.minirabbit.memory_client import Client, make_broker


def minutes_until_closed(client):
    for minute in range(100):
        client.broker.begin_turn()
        client.session.tick()
        if client.received():
            return minute
        client.broker.clock.now += 60_000
    return None


@pytest.mark.parametrize(
    ("argument", "policy", "minutes"),
    [(5_000, None, 1), (3_600_000, None, 61), (None, 3_600_000, 61), (3_600_000, 120_000, 3), (None, None, 31)],
)
def test_a_queue_has_its_own_consumer_timeout(argument, policy, minutes):
    broker = make_broker()
    if policy:
        broker.put_policy(Policy("/", "p", "", {"consumer-timeout": policy}))
    client = Client(broker)
    arguments = {"x-consumer-timeout": argument} if argument else {}
    client.call(QueueDeclare(queue="q", arguments=arguments), BasicConsume(queue="q"))
    client.publish(b"1", "q")
    assert minutes_until_closed(client) == minutes


def test_a_short_timeout_is_not_hidden_by_an_older_delivery_from_another_queue():
    client = Client(make_broker())
    for name, timeout_ms in ("slow", 3_600_000), ("quick", 5_000):
        client.call(QueueDeclare(queue=name, arguments={"x-consumer-timeout": timeout_ms}), BasicConsume(queue=name))
        client.publish(b"1", name)
    assert minutes_until_closed(client) == 1


def test_consumers_stop_when_the_right_to_read_their_queue_is_taken_away():
    broker = make_broker()
    client = Client(broker)
    for number, name in (1, "secret"), (2, "secret"), (3, "public"):
        if number > 1:
            client.call(ChannelOpen(), channel=number)
        client.call(QueueDeclare(queue=name), BasicConsume(queue=name), channel=number)
    client.publish(b"1", "secret")

    broker.put_permission("guest", "/", Permission(".*", ".*", "^public$"))
    text = "ACCESS_REFUSED - access to queue 'secret' in vhost '/' refused for user 'guest'"
    assert client.received() == [ChannelClose(403, text, 60, 20), (2, ChannelClose(403, text, 60, 20))]
    queues = broker.virtual_hosts["/"].queues
    assert (queues["secret"].ready_count, len(queues["public"].consumers)) == (1, 1)

    broker.delete_permission("guest", "/")
    assert not queues["public"].consumers
