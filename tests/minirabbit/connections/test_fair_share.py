"""Work that does not fit into a session's share of a turn is done later, and the clients see no difference."""

import pytest

from minirabbit.wire.methods import (
    BasicAck,
    BasicConsume,
    BasicGet,
    BasicNack,
    BasicQos,
    ChannelClose,
    ChannelCloseOk,
    QueueBind,
    QueueDeclare,
    QueueDeclareOk,
    QueueDelete,
)
from tests.minirabbit.connections.rig import ENDS
from tests.minirabbit.memory_client import Client, make_broker, publishing

COUNT = 50
BODIES = [b"%d" % number for number in range(COUNT + 1)]


@pytest.fixture
def client(monkeypatch):
    """A single active consumer with COUNT deliveries, which are several shares of work.  One more message is ready."""
    client = Client(make_broker())
    client.call(QueueDeclare(queue="q", arguments={"x-single-active-consumer": True}))
    for body in BODIES:
        client.publish(body, "q")
    client.call(BasicQos(prefetch_count=COUNT), BasicConsume(queue="q", consumer_tag="c"))
    monkeypatch.setattr("minirabbit.connections.fair_share.SHARE", 32)
    return client


def turns_until_idle(broker):
    turns = 0
    while broker.busy:
        broker.begin_turn()
        broker.go_on()
        broker.end_turn()
        turns += 1
    return turns


def bodies_of(client):
    return [item[1] for item in client.received() if isinstance(item, tuple)]


def test_a_method_waits_until_an_earlier_requeue_is_whole(client):
    assert client.call(BasicNack(COUNT, True, True), QueueDeclare(queue="q", passive=True)) == []
    assert turns_until_idle(client.broker) > 2
    assert client.received() == [QueueDeclareOk("q", COUNT + 1, 1)]
    client.session.resume_output()
    assert bodies_of(client) == BODIES[:COUNT]


def test_the_next_single_active_consumer_gets_the_returned_messages_first(client):
    successor = Client(client.broker)
    successor.call(BasicConsume(queue="q"))
    client.session.lost()
    assert turns_until_idle(client.broker) > 2
    assert bodies_of(successor) == BODIES


def test_a_closed_channel_is_not_told_that_its_queue_was_deleted_meanwhile(client):
    client.send(ChannelClose(200, "", 0, 0))
    Client(client.broker).call(QueueDelete(queue="q"))
    turns_until_idle(client.broker)
    assert client.received() == [ChannelCloseOk()]


def test_a_stop_finishes_the_acknowledgements(client):
    queue = client.broker.virtual_hosts["/"].queues["q"]
    client.send(BasicAck(COUNT, True))
    client.session.close(320, "shutdown")
    assert queue.unacked == COUNT
    client.broker.finish_work()
    assert (queue.unacked, queue.ready_count) == (0, 1)


def test_postponed_publishes_keep_their_order_and_are_counted_once(client):
    for name in "ab":
        client.call(QueueDeclare(queue=name), QueueBind(queue=name, exchange="amq.fanout"))
    received = client.broker.counts.received
    client.write(b"".join(publishing(body, exchange="amq.fanout") for body in BODIES))
    assert turns_until_idle(client.broker) > 2
    assert [client.call(BasicGet(queue="b"))[0][1] for _ in BODIES] == BODIES
    assert client.broker.counts.received - received == len(BODIES)


def test_many_exclusive_queues_are_deleted_in_pieces_and_the_first_at_once(client):
    queues = client.broker.virtual_hosts["/"].queues
    client.call(*(QueueDeclare(queue=f"q{number}", exclusive=True) for number in range(150)))
    turns_until_idle(client.broker)
    client.session.lost()
    assert "q0" not in queues and "q149" in queues
    turns_until_idle(client.broker)
    assert list(queues) == ["q"]


@pytest.mark.parametrize("end", ENDS)
def test_an_exclusive_queue_outlives_its_connection_until_a_large_nack_has_made_its_dead_letters(client, end):
    queues = client.broker.virtual_hosts["/"].queues
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
    owner = Client(client.broker)
    owner.call(QueueDeclare(queue="dead"))
    owner.call(QueueDeclare(queue="own", exclusive=True, arguments=arguments))
    owner.call(BasicConsume(queue="own"))
    for body in BODIES:
        owner.publish(body, "own")
    owner.send(BasicNack(0, True, False))
    ENDS[end](owner.session)
    turns_until_idle(client.broker)
    assert (queues["dead"].ready_count, "own" in queues) == (len(BODIES), False)
