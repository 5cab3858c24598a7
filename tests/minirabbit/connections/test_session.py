"""One connection: what ends a channel, what ends all, and what happens to the rest."""

import pytest

from minirabbit.store.no_log import NoLog
from minirabbit.wire.methods import (
    BasicAck,
    BasicConsume,
    BasicConsumeOk,
    BasicDeliver,
    BasicGet,
    BasicNack,
    BasicPublish,
    ChannelClose,
    ChannelCloseOk,
    ChannelOpen,
    ChannelOpenOk,
    ConfirmSelect,
    ConnectionBlocked,
    ConnectionClose,
    ConnectionCloseOk,
    ConnectionUnblocked,
    QueueDeclare,
    QueueDeclareOk,
    QueuePurge,
    TxCommit,
    TxCommitOk,
    TxSelect,
)
from tests.minirabbit.memory_client import Client, make_broker, publishing


@pytest.fixture
def broker():
    return make_broker()


def test_a_mistake_closes_its_channel_and_no_other(broker):
    client = Client(broker)
    client.call(ChannelOpen(), channel=2)
    text = "NOT_FOUND - no queue 'jobs' in vhost '/'"
    assert client.call(BasicGet(queue="jobs")) == [ChannelClose(404, text, 60, 70)]
    assert client.call(QueueDeclare(queue="jobs"), channel=2) == [(2, QueueDeclareOk("jobs", 0, 0))]


def test_opening_a_channel_before_its_close_was_answered_ends_the_connection(broker):
    client = Client(broker)
    client.call(BasicGet(queue="missing"))
    assert client.call(ChannelOpen()) == [ConnectionClose(504, "CHANNEL_ERROR - second 'channel.open' seen", 20, 10)]


def test_what_follows_a_mistake_on_its_channel_is_dropped(broker):
    """The client sent the later methods before it learned of the error."""
    client = Client(broker)
    client.send(BasicGet(queue="missing"), QueueDeclare(queue="never"))
    client.publish(b"lost")
    client.received()
    assert client.call(ChannelCloseOk(), ChannelOpen()) == [ChannelOpenOk()]
    assert "never" not in broker.virtual_hosts["/"].queues


def test_half_a_content_on_a_closed_channel_is_dropped_too(broker):
    """The publisher stops in the middle, when it hears of the mistake."""
    client = Client(broker)
    half = publishing(b"x" * 100)[:-50]
    client.write(BasicGet(queue="missing").frame(1) + BasicPublish(0, "", "q").frame(1))
    assert [type(each) for each in client.received()] == [ChannelClose]
    del half
    assert client.call(ChannelCloseOk(), ChannelOpen()) == [ChannelOpenOk()]


def test_both_sides_may_close_a_channel_at_the_same_time(broker):
    client = Client(broker)
    client.call(BasicGet(queue="missing"))
    assert client.call(ChannelClose(200, "bye"), ChannelCloseOk()) == [ChannelCloseOk()]
    assert client.call(ChannelOpen()) == [ChannelOpenOk()]


@pytest.mark.parametrize(
    ("channel", "method", "answer"),
    [
        (7, QueueDeclare(queue="q"), ConnectionClose(504, "CHANNEL_ERROR - expected 'channel.open'", 50, 10)), (1,
        ChannelOpen(), ConnectionClose(504, "CHANNEL_ERROR - second 'channel.open' seen", 20, 10)), (1,
        QueueDeclareOk("q"), ConnectionClose(503, "COMMAND_INVALID - unimplemented method", 50, 11)), (0,
        QueueDeclare(queue="q"), ConnectionClose(504, "CHANNEL_ERROR - unexpected method in connection state running",
        50, 10)),
    ],
)  # fmt: skip
def test_a_method_out_of_place_closes_the_connection(broker, channel, method, answer):
    assert Client(broker).call(method, channel=channel) == [answer]


def test_after_the_close_only_its_answer_counts(broker):
    client = Client(broker)
    client.send(ChannelOpen())
    client.send(QueueDeclare(queue="never"))
    assert "never" not in broker.virtual_hosts["/"].queues
    client.send(ConnectionCloseOk(), channel=0)
    assert client.session.ended


def test_there_are_no_more_channels_than_agreed(broker):
    client = Client(broker, channel_max=2)
    text = "NOT_ALLOWED - number of channels opened (2) has reached the negotiated channel_max (2)"
    assert client.call(ChannelOpen(), channel=2) == [(2, ChannelOpenOk())]
    assert client.call(ChannelOpen(), channel=3) == [ConnectionClose(530, text, 0, 0)]


def test_a_frame_that_ends_wrongly_closes_the_connection(broker):
    client = Client(broker)
    client.write(ChannelOpen().frame(2)[:-1] + b"!")
    [close] = client.received()
    assert (close.reply_code, close.class_id, close.method_id) == (501, 0, 0)


def test_methods_before_corrupt_octets_still_count(broker):
    client = Client(broker)
    client.write(QueueDeclare(queue="jobs").frame(1) + b"corrupt octets, many of them")
    assert [type(each) for each in client.received()] == [QueueDeclareOk, ConnectionClose]


def test_arguments_that_cannot_be_decoded_close_the_connection(broker):
    client = Client(broker)
    payload = QueuePurge.ID + b"\x00\x00\xff"
    client.write(b"\x01\x00\x01" + len(payload).to_bytes(4, "big") + payload + b"\xce")
    [close] = client.received()
    assert (close.reply_code, close.class_id, close.method_id) == (501, 50, 30)


def test_an_internal_error_closes_only_one_connection(broker, monkeypatch):
    client, other = Client(broker), Client(broker)
    monkeypatch.setattr(type(broker.virtual_hosts["/"]), "purge", lambda *arguments: 1 / 0)
    assert client.call(QueuePurge(queue="q")) == [ConnectionClose(541, "INTERNAL_ERROR", 50, 30)]
    assert other.call(QueueDeclare(queue="q")) == [QueueDeclareOk("q", 0, 0)]


def test_a_lost_connection_takes_its_exclusive_queues_along_and_gives_the_rest_back(broker):
    client, other = Client(broker), Client(broker)
    client.call(QueueDeclare(queue="mine", exclusive=True), QueueDeclare(queue="ours"))
    client.publish(b"job", "ours")
    client.call(BasicConsume(queue="ours", consumer_tag="c"))
    client.session.lost()
    assert list(broker.virtual_hosts["/"].queues) == ["ours"]
    other.call(BasicConsume(queue="ours", consumer_tag="c"))
    assert other.received() == []


def test_consumers_of_a_connection_that_ends_get_nothing_back_from_each_other(broker):
    client, other = Client(broker), Client(broker)
    client.call(QueueDeclare(queue="jobs"), ChannelOpen())
    client = Client(broker)
    client.call(ChannelOpen(), channel=2)
    client.call(BasicConsume(queue="jobs", consumer_tag="first"))
    client.call(BasicConsume(queue="jobs", consumer_tag="second"), channel=2)
    other.publish(b"one", "jobs")
    client.call(ConnectionClose(200, "bye"), channel=0)
    assert other.call(BasicConsume(queue="jobs", consumer_tag="c")) == [
        BasicConsumeOk("c"),
        (BasicDeliver("c", 1, True, "", "jobs"), b"one"),
    ]


# -- a client that does not read -----------------------------------------------------------------------------------------


def test_one_turn_delivers_a_limited_amount_and_the_next_goes_on(broker):
    client = Client(broker)
    client.call(QueueDeclare(queue="long"))
    for _ in range(40):
        client.publish(b"x" * 100_000, "long")
    client.send(BasicConsume(queue="long", consumer_tag="c", no_ack=True))
    counts = [len(client.received()) - 1]
    while client.session.throttled:
        client.session.resume_output()
        counts.append(len(client.received()))
    assert counts == [11, 11, 11, 7]


def test_a_client_that_does_not_read_gets_no_deliveries_but_is_heard(broker):
    client = Client(broker)
    client.call(QueueDeclare(queue="q"), BasicConsume(queue="q", consumer_tag="c"))
    client.publish(b"1", "q")
    client.session.pause_output()
    assert client.publish(b"2", "q") == []
    assert client.call(BasicAck(1)) == []
    client.session.resume_output()
    assert client.received() == [(BasicDeliver("c", 2, False, "", "q"), b"2")]


# -- alarms ---------------------------------------------------------------------------------------------------------------


def test_an_alarm_holds_a_publisher_at_its_next_publish_and_nobody_else(broker):
    client, consumer = Client(broker), Client(broker)
    client.call(QueueDeclare(queue="q"))
    broker.look_at_alarms(memory_used=2**62, disk_free=None)
    assert consumer.call(QueueDeclare(queue="r")) == [QueueDeclareOk("r", 0, 0)]
    client.write(ConfirmSelect().frame(1) + publishing(b"held", "q") + QueueDeclare(queue="s").frame(1))
    assert client.received()[1:] == [ConnectionBlocked("low on memory")]
    assert client.call(QueueDeclare(queue="t")) == []
    broker.look_at_alarms(memory_used=0, disk_free=None)
    assert client.received() == [
        ConnectionUnblocked(),
        QueueDeclareOk("s", 0, 0),
        QueueDeclareOk("t", 0, 0),
        BasicAck(1),
    ]


# -- time -----------------------------------------------------------------------------------------------------------------


def test_a_delivery_that_is_never_acknowledged_closes_its_channel(broker):
    client = Client(broker)
    client.call(QueueDeclare(queue="q"), BasicConsume(queue="q", consumer_tag="c"))
    client.publish(b"1", "q")
    for _ in range(32):
        assert client.received() in ([], [])
        broker.clock.now += 60_000
        broker.begin_turn()
        client.session.tick()
    text = (
        "PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value used: 1800000 ms. "
        "This timeout value can be configured, see consumers doc guide to learn more"
    )
    assert client.received() == [ChannelClose(406, text, 0, 0)]


# -- the disk -------------------------------------------------------------------------------------------------------------


class SlowDisk(NoLog):
    """A log whose batches become durable when the test says so."""

    def keep(self, message, queue, expires_at_ms=0, priority=0):
        message.number = message.number or 1

    def flush(self):
        self.batch += 1


def test_a_confirm_waits_for_the_disk_and_holds_nothing_else_back():
    client = Client(make_broker(SlowDisk()))
    client.call(QueueDeclare(queue="q", durable=True), ConfirmSelect())
    assert client.publish(b"1", "q", delivery_mode=2) == []
    assert client.publish(b"2", "q") == [BasicAck(2)]
    assert client.call(QueueDeclare(queue="q", passive=True)) == [QueueDeclareOk("q", 2, 0)]
    client.broker.store.on_durable(client.broker.store.batch)
    assert (client.received(), client.broker.waiting_for_disk) == ([BasicAck(1)], {})


def test_a_commit_is_answered_when_its_messages_are_on_the_disk():
    client = Client(make_broker(SlowDisk()))
    client.call(QueueDeclare(queue="q", durable=True), TxSelect())
    client.publish(b"1", "q", delivery_mode=2)
    assert client.call(TxCommit()) == []
    client.broker.store.on_durable(client.broker.store.batch)
    assert client.received() == [TxCommitOk()]


def test_between_a_commit_and_its_answer_the_client_waits():
    client = Client(make_broker(SlowDisk()))
    client.call(QueueDeclare(queue="q", durable=True), TxSelect())
    client.publish(b"1", "q", delivery_mode=2)
    text = "CHANNEL_ERROR - unexpected command while processing 'tx.commit'"
    assert client.call(TxCommit(), QueuePurge(queue="q")) == [ConnectionClose(504, text, 50, 30)]


@pytest.mark.parametrize("multiple", [False, True])
def test_an_ack_during_a_commit_is_refused_and_its_delivery_is_requeued(multiple):
    client = Client(make_broker(SlowDisk()))
    client.call(QueueDeclare(queue="jobs"), QueueDeclare(queue="q", durable=True))
    client.publish(b"job", "jobs")
    client.call(BasicGet(queue="jobs"), TxSelect())
    client.publish(b"1", "q", delivery_mode=2)
    (close,) = client.call(TxCommit(), BasicAck(1, multiple))
    jobs = client.broker.virtual_hosts["/"].queues["jobs"]
    assert (close.reply_code, jobs.ready_count, jobs.unacked) == (504, 1, 0)


def test_when_the_disk_is_full_publishers_are_told():
    client = Client(make_broker(SlowDisk()))
    client.call(QueueDeclare(queue="q", durable=True), ConfirmSelect())
    client.publish(b"1", "q", delivery_mode=2)
    client.session.channels[1].on_refused()
    assert (client.received(), client.broker.waiting_for_disk) == ([BasicNack(1)], {})


def test_a_commit_that_waits_for_a_full_disk_fails():
    client = Client(make_broker(SlowDisk()))
    client.call(QueueDeclare(queue="q", durable=True), TxSelect())
    client.publish(b"1", "q", delivery_mode=2)
    client.send(TxCommit())
    client.session.channels[1].on_refused()
    assert client.received() == [ChannelClose(406, "PRECONDITION_FAILED - partial tx completion", 90, 20)]


# -- the end, from outside ------------------------------------------------------------------------------------------------


def test_an_operator_ends_a_connection_with_a_reason(broker):
    client = Client(broker)
    client.call(QueueDeclare(queue="mine", exclusive=True))
    client.session.close(320, "CONNECTION_FORCED - shutdown")
    assert client.received() == [ConnectionClose(320, "CONNECTION_FORCED - shutdown", 0, 0)]
    assert (client.session.state, broker.virtual_hosts["/"].queues) == ("closing", {})


def test_a_client_that_sends_corrupt_frames_while_closing_is_disconnected(broker):
    client = Client(broker)
    client.send(ChannelOpen())
    client.write(b"corrupt octets instead of Connection.CloseOk")
    assert client.session.ended


def test_an_acknowledgement_that_is_cut_short_closes_the_connection(broker):
    client = Client(broker)
    client.write(b"\x01\x00\x01\x00\x00\x00\x06" + BasicAck.ID + b"\x00\x00\xce")
    [close] = client.received()
    assert (close.reply_code, close.class_id, close.method_id) == (501, 60, 80)


def test_a_consumer_that_keeps_acknowledging_is_never_too_old(broker):
    client = Client(broker)
    client.call(QueueDeclare(queue="q"), BasicConsume(queue="q", consumer_tag="c"))
    client.publish(b"", "q")
    for tag in range(1, 60):
        client.publish(b"", "q")
        client.send(BasicAck(tag))
        broker.clock.now += 60_000
        broker.begin_turn()
        client.session.tick()
    assert all(isinstance(answer, tuple) for answer in client.received())
