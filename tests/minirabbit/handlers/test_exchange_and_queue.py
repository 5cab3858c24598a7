"""Exchanges and queues through a channel: each method does its work and is answered."""

import pytest

from minirabbit.wire.methods import (
    AccessRequest,
    AccessRequestOk,
    BasicConsume,
    BasicGet,
    BasicGetOk,
    ChannelFlow,
    ChannelFlowOk,
    ExchangeBind,
    ExchangeBindOk,
    ExchangeDeclare,
    ExchangeDelete,
    ExchangeDeleteOk,
    ExchangeUnbind,
    ExchangeUnbindOk,
    QueueBind,
    QueueDeclare,
    QueuePurge,
    QueuePurgeOk,
    QueueUnbind,
    QueueUnbindOk,
)
from tests.minirabbit.memory_client import Client, make_broker


@pytest.fixture
def client():
    """A client with two fanout exchanges and a queue behind the second."""
    client = Client(make_broker())
    client.call(
        ExchangeDeclare(exchange="first", type="fanout"),
        ExchangeDeclare(exchange="second", type="fanout"),
        QueueDeclare(queue="q"),
        QueueBind(queue="q", exchange="second"),
    )
    return client


def ready(client):
    return client.broker.virtual_hosts["/"].queues["q"].ready_count


def test_an_exchange_hands_messages_to_another_until_it_is_unbound(client):
    assert client.call(ExchangeBind(source="first", destination="second")) == [ExchangeBindOk()]
    client.publish(b"1", exchange="first")
    assert client.call(ExchangeUnbind(source="first", destination="second")) == [ExchangeUnbindOk()]
    client.publish(b"2", exchange="first")
    assert ready(client) == 1


def test_a_queue_gets_nothing_more_after_it_is_unbound(client):
    assert client.call(QueueUnbind(queue="q", exchange="second")) == [QueueUnbindOk()]
    client.publish(b"1", exchange="second")
    assert ready(client) == 0


def test_a_deleted_exchange_is_gone_and_deleting_it_again_is_no_error(client):
    assert client.call(ExchangeDelete(exchange="first"), ExchangeDelete(exchange="first")) == [ExchangeDeleteOk()] * 2
    assert client.publish(b"1", exchange="first")[0].reply_code == 404


def test_a_purge_says_how_many_messages_it_removed(client):
    client.publish(b"1", "q")
    client.publish(b"2", "q")
    assert (client.call(QueuePurge(queue="q")), ready(client)) == ([QueuePurgeOk(2)], 0)


def test_a_headers_exchange_looks_at_each_message(client):
    client.call(ExchangeDeclare(exchange="h", type="headers"), QueueBind(queue="q", exchange="h", arguments={"n": 1}))
    for number in (1, 2, 1):
        client.publish(b"%d" % number, exchange="h", headers={"n": number})
    assert ready(client) == 2


def test_a_fanout_to_many_queues_reaches_those_that_have_room(client):
    client.call(QueueDeclare(queue="full", arguments={"x-max-length": 0, "x-overflow": "reject-publish"}))
    client.call(QueueBind(queue="full", exchange="second"))
    client.publish(b"1", exchange="second")
    assert client.call(BasicGet(queue="q")) == [(BasicGetOk(1, False, "second", "", 0), b"1")]


def test_what_is_obsolete_is_still_answered(client):
    assert client.call(AccessRequest("/data"), ChannelFlow(True)) == [AccessRequestOk(1), ChannelFlowOk(True)]


def test_a_consumer_tag_is_made_up_if_none_is_given(client):
    [answer] = client.call(BasicConsume(queue="q"))
    assert answer.consumer_tag.startswith("amq.ctag-")
