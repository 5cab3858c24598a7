"""Quorum queues: deliveries are counted, and a message that comes back too often is given up."""

import pytest

from minirabbit.errors import NotImplemented_
from minirabbit.message import Message, address_of
from minirabbit.queues.consumers import ChannelPrefetch, end_subscriptions
from minirabbit.queues.queue import Queue
from minirabbit.versions import VERSIONS
from minirabbit.wire.properties import make_header, properties_of
from tests.minirabbit.queues.rig import Client, Host, drain


@pytest.fixture
def host() -> Host:
    return Host()


def quorum(host: Host, **settings) -> Queue:
    return host.queue(durable=True, queue_type="quorum", **settings)


def publish(queue: Queue, *bodies: str, **properties) -> list[Message]:
    messages = [Message(address_of("", "jobs"), make_header(1, **properties), body.encode()) for body in bodies]
    for message in messages:
        queue.publish(message, properties_of(message.header))
    return messages


def seen(queue: Queue) -> tuple[str, bool, dict]:
    """Take a message and keep it."""
    entry = queue.get(no_ack=True)
    return entry.message.body.decode(), entry.redelivered, properties_of(entry.message.header).headers


def test_a_consumer_is_told_how_often_a_message_came_back(host):
    queue = quorum(host)
    publish(queue, "a", headers={"own": 1})
    queue.requeue([queue.get(no_ack=False)])
    queue.requeue([queue.get(no_ack=False)])
    assert seen(queue) == ("a", True, {"own": 1, "x-delivery-count": 2})


def test_the_first_delivery_has_no_count(host):
    queue = quorum(host)
    publish(queue, "a", headers={"own": 1})
    assert seen(queue) == ("a", False, {"own": 1})


def test_a_limit_of_two_means_three_deliveries(host):
    queue = quorum(host, delivery_limit=2, dead_letter_exchange="dead")
    publish(queue, "a")
    deliveries = 0
    while (entry := queue.get(no_ack=False)) is not None:
        deliveries += 1
        queue.requeue([entry])
    assert (deliveries, host.dead_letters, host.store.held) == (3, [("jobs", "a", "delivery_limit")], {})


def test_minus_one_is_no_limit(host):
    queue = quorum(host, delivery_limit=-1)
    publish(queue, "a")
    for _ in range(30):
        queue.requeue([queue.get(no_ack=False)])
    assert queue.ready_count == 1


def test_with_a_limit_returned_messages_come_first_in_the_order_of_their_return(host):
    queue = quorum(host, delivery_limit=9)
    publish(queue, *"abcd")
    a, b, c = (queue.get(no_ack=False) for _ in range(3))
    for entry in (b, a, c):
        queue.requeue([entry])
    assert [seen(queue)[0] for _ in range(4)] == ["b", "a", "c", "d"]


def test_without_a_limit_returned_messages_go_to_the_end(host):
    queue = quorum(host)
    publish(queue, *"abc")
    queue.requeue([queue.get(no_ack=False)])
    assert [seen(queue)[0] for _ in range(3)] == ["b", "c", "a"]


def test_without_a_limit_a_lost_channel_gives_back_to_the_front(host):
    queue, client = quorum(host), Client(prefetch=2)
    publish(queue, *"abc")
    queue.add_consumer(client)
    end_subscriptions([client], list(client.holds.values()))
    assert [seen(queue)[0] for _ in range(3)] == ["a", "b", "c"]


def test_every_message_is_written_whatever_its_delivery_mode(host):
    queue = quorum(host)
    (message,) = publish(queue, "a", delivery_mode=1)
    held = [kept.persistent for kept, _, _ in host.store.held.values()]
    assert (held, message.number > 0) == ([True], True)


@pytest.mark.parametrize(("options", "left"), [({}, 1), ({"prefetch": 3000}, 0), ({"no_ack": True}, 0)])
def test_a_consumer_without_a_prefetch_limit_holds_at_most_2000_deliveries(host, options, left):
    queue = quorum(host)
    queue.add_consumer(Client(**options))
    publish(queue, *"x" * 2001)
    assert queue.ready_count == left


def test_a_common_limit_of_the_channel_is_refused(host):
    """The error text was recorded from RabbitMQ."""
    text = "NOT_IMPLEMENTED - queue 'jobs' in vhost '/' does not support global qos"
    with pytest.raises(NotImplemented_) as caught:
        quorum(host).add_consumer(Client(channel_prefetch=ChannelPrefetch(3)))
    assert caught.value.text == text


def test_a_full_queue_drops_its_head_where_it_cannot_dead_letter_what_comes(host):
    queue = quorum(host, max_length=2, overflow="reject-publish-dlx")
    publish(queue, *"wxyz")
    assert [seen(queue)[0] for _ in range(2)] == ["y", "z"]


def test_the_next_single_active_consumer_is_the_one_that_came_first(host):
    queue = quorum(host, single_active_consumer=True)
    clients = [Client("one"), Client("two"), Client("three", priority=5)]
    for client in clients:
        queue.add_consumer(client)
    queue.remove_consumer(clients[0])
    assert queue.active is clients[1]


def test_normal_messages_outside_memory_keep_every_third_turn():
    host = Host()
    host.version = VERSIONS["4.2"]
    queue = host.queue(durable=True, queue_type="quorum")
    publish(queue, *"abc")
    while queue.page_out():
        pass
    assert queue.ready.count_paged_out() == 3
    publish(queue, *"123456", priority=9)
    assert "".join(drain(queue)) == "12a34b56c"
