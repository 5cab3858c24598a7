"""Delivery tags and acknowledgements: https://www.rabbitmq.com/docs/confirms."""

import pytest

from minirabbit.wire.methods import (
    BasicAck,
    BasicConsume,
    BasicConsumeOk,
    BasicDeliver,
    BasicGet,
    BasicNack,
    BasicQos,
    BasicQosOk,
    BasicRecover,
    BasicRecoverOk,
    BasicReject,
    ChannelClose,
    QueueBind,
    QueueDeclare,
    QueueDeclareOk,
    QueueDelete,
    TxCommit,
    TxCommitOk,
    TxRollback,
    TxRollbackOk,
    TxSelect,
)
from tests.minirabbit.memory_client import Client, make_broker


def delivered(tag, body, redelivered=False, consumer="c", key="q"):
    return BasicDeliver(consumer, tag, redelivered, "", key), body


def unknown_tag(tag, method_id=80):
    return [ChannelClose(406, f"PRECONDITION_FAILED - unknown delivery tag {tag}", 60, method_id)]


@pytest.fixture
def client():
    """A client with a queue `q` of five messages, "1" to "5"."""
    client = Client(make_broker())
    client.call(QueueDeclare(queue="q"))
    for number in range(1, 6):
        client.publish(b"%d" % number, "q")
    return client


def counts(client):
    queue = client.broker.virtual_hosts["/"].queues["q"]
    return queue.ready_count, queue.unacked


def test_messages_are_delivered_in_order_and_numbered(client):
    assert client.call(BasicConsume(queue="q", consumer_tag="c")) == [
        BasicConsumeOk("c"),
        *(delivered(number, b"%d" % number) for number in range(1, 6)),
    ]


def test_an_ack_settles_one_delivery_and_a_multiple_one_all_up_to_it(client):
    client.call(BasicConsume(queue="q", consumer_tag="c"))
    client.send(BasicAck(2))
    assert list(client.session.channels[1].unacked) == [1, 3, 4, 5]
    client.send(BasicAck(4, True))
    assert (list(client.session.channels[1].unacked), counts(client)) == ([5], (0, 1))


def test_a_multiple_ack_of_few_deliveries_does_not_walk_over_the_slots_of_an_earlier_backlog(client):
    class NotIterable(dict):
        __iter__ = None

    client.call(BasicConsume(queue="q", consumer_tag="c"))
    channel = client.session.channels[1]
    channel.unacked = NotIterable(channel.unacked)
    assert list(channel.take_unacked(5, multiple=True)) == [1, 2, 3, 4, 5]


def test_tag_0_with_multiple_settles_everything(client):
    client.call(BasicConsume(queue="q", consumer_tag="c"))
    assert (client.call(BasicAck(0, True)), counts(client)) == ([], (0, 0))


@pytest.mark.parametrize("methods", [[BasicAck(1), BasicAck(1)], [BasicAck(6)], [BasicAck(6, True)], [BasicAck(0)]])
def test_a_tag_that_is_not_open_closes_the_channel(client, methods):
    client.call(BasicConsume(queue="q", consumer_tag="c"))
    assert client.call(*methods) == unknown_tag(methods[-1].delivery_tag)


def test_deliveries_without_acknowledgement_have_tags_that_cannot_be_acknowledged(client):
    client.call(BasicConsume(queue="q", consumer_tag="c", no_ack=True))
    assert client.call(BasicAck(1)) == unknown_tag(1)


def test_acks_of_a_long_backlog_cost_the_same_whatever_was_settled_before():
    """Three thousand deliveries, settled in steps of ten, some of them one by one."""
    client = Client(make_broker())
    client.call(QueueDeclare(queue="q"))
    for _ in range(3_000):
        client.publish(b"", "q")
    client.call(BasicConsume(queue="q", consumer_tag="c"))
    while client.session.throttled:  # one turn delivers only a part of a backlog
        client.session.resume_output()
        client.received()
    for tag in range(10, 3_001, 10):
        client.send(BasicAck(tag - 5), BasicAck(tag, True))
    assert counts(client) == (0, 0)


def test_a_refused_message_returns_to_its_place_and_is_marked(client):
    client.call(BasicQos(prefetch_count=2), BasicConsume(queue="q", consumer_tag="c"))
    assert client.call(BasicNack(2, True, True)) == [delivered(3, b"1", True), delivered(4, b"2", True)]


def test_a_rejected_message_without_a_dead_letter_exchange_is_gone(client):
    client.call(BasicQos(prefetch_count=1), BasicConsume(queue="q", consumer_tag="c"))
    assert client.call(BasicReject(1, False)) == [delivered(2, b"2")]


def test_recover_answers_before_it_delivers_again(client):
    client.call(BasicQos(prefetch_count=2), BasicConsume(queue="q", consumer_tag="c"))
    assert client.call(BasicRecover(True)) == [BasicRecoverOk(), delivered(3, b"1", True), delivered(4, b"2", True)]


def test_a_prefetch_counts_for_each_consumer_that_starts_after_it(client):
    client.call(BasicConsume(queue="q", consumer_tag="free"), BasicQos(prefetch_count=1))
    for body in (b"6", b"7"):
        client.publish(body, "q")
    client.call(QueueDeclare(queue="r"), BasicConsume(queue="r", consumer_tag="one"))
    client.publish(b"8", "r")
    assert client.publish(b"9", "r") == []
    assert client.call(BasicAck(8)) == [delivered(9, b"9", consumer="one", key="r")]


def test_a_prefetch_of_the_channel_is_shared_and_holds_for_running_consumers(client):
    """Celery raises the prefetch count by one for each task that it keeps for later, and lowers it again."""
    assert client.call(BasicQos(prefetch_count=2, global_=True), BasicConsume(queue="q", consumer_tag="c")) == [
        BasicQosOk(),
        BasicConsumeOk("c"),
        delivered(1, b"1"),
        delivered(2, b"2"),
    ]
    assert client.call(BasicQos(prefetch_count=3, global_=True)) == [BasicQosOk()]
    client.broker.clock.now += 5
    client.broker.begin_turn()
    client.broker.timers.run_due(client.broker.now_ms)
    assert client.received() == [delivered(3, b"3")]
    assert client.call(BasicQos(prefetch_count=1, global_=True), BasicAck(1), BasicAck(2)) == [BasicQosOk()]
    assert client.call(BasicAck(3)) == [delivered(4, b"4")]


def test_a_prefetch_for_each_consumer_ends_the_one_of_the_channel(client):
    client.call(BasicQos(prefetch_count=2, global_=True), BasicConsume(queue="q", consumer_tag="c"))
    client.call(BasicQos(prefetch_count=1))
    client.broker.clock.now += 5
    client.broker.begin_turn()
    client.broker.timers.run_due(client.broker.now_ms)
    assert client.received() == [delivered(number, b"%d" % number) for number in (3, 4, 5)]


def test_consumers_that_share_a_limit_are_served_in_turn_when_it_is_raised(client):
    client.call(BasicQos(prefetch_count=1, global_=True))
    client.call(BasicConsume(queue="q", consumer_tag="one"), BasicConsume(queue="q", consumer_tag="two"))
    client.call(BasicQos(prefetch_count=3, global_=True))
    client.broker.clock.now += 5
    client.broker.begin_turn()
    client.broker.timers.run_due(client.broker.now_ms)
    assert {delivery.consumer_tag for delivery, _ in client.received()} == {"one", "two"}


def test_room_made_by_one_consumer_serves_the_others_of_its_channel(client):
    client.call(QueueDeclare(queue="r"), BasicQos(prefetch_count=1, global_=True))
    client.publish(b"other", "r")
    assert len(client.call(BasicConsume(queue="r", consumer_tag="r"), BasicConsume(queue="q", consumer_tag="c"))) == 3
    assert client.call(BasicAck(1)) == [delivered(2, b"1")]


def test_a_global_prefetch_counts_what_is_open_already(client):
    client.call(BasicConsume(queue="q", consumer_tag="c"))
    client.call(BasicQos(prefetch_count=5, global_=True))
    assert client.publish(b"6", "q") == []
    assert client.call(BasicAck(1)) == [delivered(6, b"6")]


# -- transactions ---------------------------------------------------------------------------------------------------------


def test_nothing_of_a_transaction_is_seen_before_its_commit(client):
    client.call(TxSelect())
    client.publish(b"6", "q")
    client.call(BasicGet(queue="q"))
    client.send(BasicAck(1))
    assert counts(client) == (4, 1)
    assert client.call(TxCommit()) == [TxCommitOk()]
    assert counts(client) == (5, 0)


def test_recover_does_not_wait_for_the_commit(client):
    client.call(TxSelect(), BasicGet(queue="q"))
    assert (client.call(BasicRecover(True)), counts(client)) == ([BasicRecoverOk()], (5, 0))


def test_after_a_rollback_deliveries_can_be_acknowledged_again(client):
    client.call(TxSelect(), BasicConsume(queue="q", consumer_tag="c"))
    client.publish(b"never", "q")
    assert client.call(BasicAck(2), BasicNack(4, True, False), TxRollback()) == [TxRollbackOk()]
    assert counts(client) == (0, 5)
    assert client.call(BasicAck(5, True), TxCommit()) == [TxCommitOk()]
    assert counts(client) == (0, 0)


def test_a_channel_that_ends_gives_back_what_its_transaction_had_acknowledged(client):
    client.call(TxSelect(), BasicConsume(queue="q", consumer_tag="c"), BasicAck(1))
    client.call(ChannelClose(200, "bye"))
    assert counts(client) == (5, 0)


PARTIAL = [ChannelClose(406, "PRECONDITION_FAILED - partial tx completion", 90, 20)]


@pytest.mark.parametrize("is_declared_again", [False, True])
def test_a_commit_for_a_deleted_queue_fails_and_changes_nothing(client, is_declared_again):
    client.call(QueueDeclare(queue="results"), TxSelect(), BasicGet(queue="q"), BasicAck(1))
    client.publish(b"6", "q")
    client.publish(b"result", "results")
    client.call(QueueDelete(queue="results"), *[QueueDeclare(queue="results")] * is_declared_again)
    assert (client.call(TxCommit()), counts(client)) == (PARTIAL, (5, 0))


@pytest.mark.parametrize("flag", ["exclusive", "auto_delete"])
def test_a_subscriber_that_leaves_fails_no_commit(client, flag):
    client.call(QueueDeclare(queue="events", **{flag: True}), TxSelect())
    client.publish(b"6", "q")
    client.publish(b"event", "events")
    client.call(QueueDelete(queue="events"))
    assert (client.call(TxCommit()), counts(client)) == ([TxCommitOk()], (6, 0))


def test_a_commit_succeeds_if_a_message_has_lost_only_some_of_its_queues(client):
    client.call(QueueDeclare(queue="other"), *(QueueBind(queue=name, exchange="amq.fanout") for name in ("q", "other")))
    client.call(TxSelect())
    client.publish(b"6", exchange="amq.fanout")
    client.call(QueueDelete(queue="other"))
    assert (client.call(TxCommit()), counts(client)) == ([TxCommitOk()], (6, 0))


def test_a_commit_that_a_full_queue_refuses_acknowledges_nothing(client):
    client.call(QueueDeclare(queue="full", arguments={"x-max-length": 0, "x-overflow": "reject-publish"}))
    client.call(TxSelect(), BasicGet(queue="q"), BasicAck(1))
    client.publish(b"result", "full")
    assert (client.call(TxCommit()), counts(client)) == (PARTIAL, (5, 0))


def test_a_commit_returns_unroutable_messages_first(client):
    client.call(TxSelect())
    assert client.publish(b"lost", "nowhere", mandatory=True) == []
    returned, committed = client.call(TxCommit())
    assert (returned[1], committed) == (b"lost", TxCommitOk())


def test_a_passive_declaration_sees_what_acks_before_it_set_free(client):
    """The ack makes room, and the next message leaves before the count is taken."""
    client.call(BasicQos(prefetch_count=1), BasicConsume(queue="q", consumer_tag="c"))
    assert QueueDeclareOk("q", 3, 1) in client.call(BasicAck(1), QueueDeclare(queue="q", passive=True))
