"""Publish, return, get, cancel: what clients see of class `basic` when nothing is wrong."""

import pytest

from minirabbit.definitions.access import Permission
from minirabbit.wire.methods import (
    BasicAck,
    BasicCancel,
    BasicCancelOk,
    BasicConsume,
    BasicConsumeOk,
    BasicDeliver,
    BasicGet,
    BasicGetEmpty,
    BasicGetOk,
    BasicNack,
    BasicReturn,
    ConfirmSelect,
    ConfirmSelectOk,
    ExchangeDeclare,
    QueueBind,
    QueueDeclare,
    QueueDeclareOk,
    QueueDelete,
    QueueDeleteOk,
)
from tests.minirabbit.memory_client import Client, make_broker


@pytest.fixture
def client():
    client = Client(make_broker())
    client.call(QueueDeclare(queue="q"))
    return client


def test_get_says_how_many_messages_remain(client):
    client.publish(b"1", "q")
    client.publish(b"2", "q")
    assert client.call(BasicGet(queue="q")) == [(BasicGetOk(1, False, "", "q", 1), b"1")]
    assert client.call(BasicGet(queue="q", no_ack=True)) == [(BasicGetOk(2, False, "", "q", 0), b"2")]
    assert client.call(BasicGet(queue="q")) == [BasicGetEmpty()]


def test_a_mandatory_message_that_nobody_takes_comes_back_before_its_confirm(client):
    assert client.call(ConfirmSelect()) == [ConfirmSelectOk()]
    assert client.publish(b"lost", "nowhere", mandatory=True) == [
        (BasicReturn(312, "NO_ROUTE", "", "nowhere"), b"lost"),
        BasicAck(1),
    ]


def test_a_publish_that_a_full_queue_refuses_is_nacked(client):
    client.call(QueueDeclare(queue="small", arguments={"x-max-length": 1, "x-overflow": "reject-publish"}))
    client.call(ConfirmSelect())
    assert client.publish(b"1", "small") + client.publish(b"2", "small") == [BasicAck(1), BasicNack(2)]


def test_confirms_are_sent_once_for_all_that_came_together(client):
    client.call(ConfirmSelect())
    from tests.minirabbit.memory_client import publishing

    client.write(publishing(b"1", "q") * 50)
    assert client.received() == [BasicAck(50, True)]


def test_a_remembered_route_is_forgotten_when_a_binding_changes(client):
    client.call(ExchangeDeclare(exchange="x"))
    client.publish(b"lost", "k", "x")
    client.call(QueueBind(queue="q", exchange="x", routing_key="k"))
    client.publish(b"kept", "k", "x")
    assert client.call(BasicGet(queue="q")) == [(BasicGetOk(1, False, "x", "k", 0), b"kept")]


def test_a_remembered_right_is_forgotten_when_it_is_taken(client):
    client.publish(b"1", "q")
    client.broker.delete_permission("guest", "/")
    [close] = client.publish(b"2", "q")
    assert close.reply_code == 403


def test_cc_and_bcc_add_routing_keys(client):
    client.call(QueueDeclare(queue="r"), QueueDeclare(queue="s"))
    client.publish(b"all", "q", headers={"CC": ["r"], "BCC": ["s"], "n": 1})
    for queue in ("q", "r", "s"):
        assert client.call(BasicGet(queue=queue))[0][1] == b"all"


def test_the_end_of_a_queue_is_told_to_its_consumers_after_the_answer(client):
    client.call(BasicConsume(queue="q", consumer_tag="c"))
    assert client.call(QueueDelete(queue="q")) == [QueueDeleteOk(0), BasicCancel("c", True)]


def test_a_cancelled_consumer_keeps_its_open_deliveries(client):
    client.publish(b"1", "q")
    client.call(BasicConsume(queue="q", consumer_tag="c"))
    assert client.call(BasicCancel("c")) == [BasicCancelOk("c")]
    assert (client.publish(b"2", "q"), client.call(BasicAck(1))) == ([], [])


def test_cancelling_an_unknown_consumer_is_no_error(client):
    assert client.call(BasicCancel("nobody")) == [BasicCancelOk("nobody")]


def test_no_wait_means_no_answer(client):
    methods = [QueueDeclare(queue="r", no_wait=True), BasicConsume(queue="r", consumer_tag="c", no_wait=True)]
    assert client.call(*methods, QueueDelete(queue="r", no_wait=True)) == [BasicCancel("c", True)]


def test_an_empty_name_means_the_last_queue_that_was_declared(client):
    [declared] = client.call(QueueDeclare())
    assert declared.queue.startswith("amq.gen-")
    client.call(QueueBind(exchange="amq.direct"))  # with both names empty the key becomes the queue's name
    client.publish(b"1", declared.queue, "amq.direct")
    assert client.call(BasicGet())[0][1] == b"1"


def test_direct_replies_need_no_right_to_read(client):
    client.broker.put_permission("guest", "/", Permission("", "", ""))
    name = "amq.rabbitmq.reply-to"
    assert client.call(QueueDeclare(queue=name)) == [QueueDeclareOk(name, 0, 1)]
    assert client.call(BasicConsume(queue=name, consumer_tag="c", no_ack=True)) == [BasicConsumeOk("c")]
    assert client.call(BasicConsume(queue=f"{name}.other", no_ack=True))[0].reply_code == 403


def test_an_impersonator_may_publish_with_the_name_of_another_user(client):
    client.broker.put_user("guest", "guest", tags=["impersonator"])
    assert client.publish(b"hello", "q", user_id="ann") == []
    assert client.broker.virtual_hosts["/"].queues["q"].ready_count == 1


def test_direct_replies_need_no_queue(client):
    responder = Client(client.broker)
    responder.call(BasicConsume(queue="q", consumer_tag="r", no_ack=True))
    assert client.call(BasicConsume(queue="amq.rabbitmq.reply-to", consumer_tag="c", no_ack=True)) == [
        BasicConsumeOk("c")
    ]
    client.publish(b"question", "q", reply_to="amq.rabbitmq.reply-to")
    responder.received()
    [name] = client.broker.virtual_hosts["/"].reply_channels
    assert name.startswith("amq.rabbitmq.reply-to.")
    assert responder.call(QueueDeclare(queue=name, passive=True)) == [QueueDeclareOk(name, 0, 1)]
    responder.publish(b"answer", name)
    assert client.received() == [(BasicDeliver("c", 1, False, "", name), b"answer")]
    client.session.lost()
    assert responder.call(QueueDeclare(queue=name, passive=True))[0].reply_code == 404


def test_a_quorum_queue_admits_a_second_exclusive_consumer(client):
    client.call(QueueDeclare(queue="quorum", durable=True, arguments={"x-queue-type": "quorum"}))
    replies = client.call(*(BasicConsume(queue="quorum", consumer_tag=tag, exclusive=True) for tag in "ab"))
    assert replies == [BasicConsumeOk("a"), BasicConsumeOk("b")]
