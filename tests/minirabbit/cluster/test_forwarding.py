"""What the clients of one node see of queues that are in the log or on another node."""

import pytest

from minirabbit.cluster import outbox
from minirabbit.cluster.commands import CREDIT_BYTES, DELIVERY_BYTES
from minirabbit.cluster.outbox import RETURNS_MAX
from minirabbit.connections.direct_replies import PSEUDO_QUEUE
from minirabbit.management.metrics import publishers
from minirabbit.queues.queue import Queue
from minirabbit.resources.counters import OF_A_QUEUE
from minirabbit.wire import methods as m
from minirabbit.wire.properties import make_header, properties_of
from tests.minirabbit.cluster.memory_cluster import LEASE_MS, QUORUM, bodies_of
from tests.minirabbit.cluster.rig import FULL_AT_ONE, hold_up, refusal
from tests.minirabbit.connections.rig import ENDS
from tests.minirabbit.memory_client import publishing


@pytest.fixture
def client(cluster, kind):
    """A client of b.  The queue q is of each kind, and a classic one has its home on c."""
    cluster.c.client().declare("q", kind)
    return cluster.b.client()


# -- publishes ------------------------------------------------------------------------------------------------------------


def test_each_of_several_publishes_in_one_command_gets_its_own_confirm(cluster, kind):
    cluster.c.client().declare("q", {**kind, "x-max-length-bytes": 4, "x-overflow": "reject-publish"})
    client = cluster.b.client()
    client.call(m.ConfirmSelect())
    assert client.fill("q", b"a", b"b", b"too large", b"c") == [
        m.BasicNack(3, False, True),
        m.BasicAck(2, True),
        m.BasicAck(4, False),
    ]
    assert (client.drain("q"), cluster.b.broker.counts.received_confirm) == ([b"a", b"b", b"c"], 4)


def test_the_node_of_a_publisher_counts_it_and_its_acks_but_not_its_nacks(cluster, kind):
    cluster.c.client().declare("q", {**kind, "x-max-length-bytes": 4, "x-overflow": "reject-publish"})
    client = cluster.b.client()
    client.call(m.ConfirmSelect())

    def figures():
        return [(publishers(node.broker), node.broker.counts.confirmed) for node in cluster]

    assert figures() == [(0, 0), (0, 0), (0, 0)]
    client.fill("q", b"a", b"b", b"too large", b"too large", b"c")
    assert figures() == [(0, 0), (1, 3), (0, 0)]


def test_neighbours_that_differ_in_one_field_arrive_as_they_were_sent(cluster, client):
    client.call(m.QueueBind(queue="q", exchange="amq.fanout"))
    usual = {"body": b"x", "key": "q", "exchange": "amq.fanout", "priority": 1}
    others = {"body": b"y", "key": "other", "exchange": "", "priority": 2}
    sent = [each for name in others for each in (usual, {**usual, name: others[name]})]
    client.write(b"".join(publishing(**each) for each in sent))
    messages = [entry.message for entry in cluster.c.queue("q").in_memory()]
    found = [(each.body, each.routing_key, each.exchange, properties_of(each.header).priority) for each in messages]
    assert found == [tuple(each.values()) for each in sent]


def test_a_confirm_never_covers_an_earlier_publish_that_is_still_open(cluster, client):
    client.declare("near")
    client.call(m.ConfirmSelect())
    hold_up(cluster)
    client.write(b"".join(publishing(b"", queue) for queue in ("near", "near", "q", "near", "nowhere", "q")))
    assert client.received() == [m.BasicAck(2, True), m.BasicAck(4, False), m.BasicAck(5, False)]
    hold_up(cluster, False)
    assert client.received() == [m.BasicAck(6, True)]


@pytest.mark.parametrize("full", ["quorum", "near", "far"])
def test_a_message_for_several_servers_is_nacked_if_any_queue_refuses_it(cluster, full):
    client, far = cluster.b.client(), cluster.c.client()
    for name, owner, arguments in (
        ("quorum", client, QUORUM),
        ("near", client, {}),
        ("far", far, {}),
        ("last", far, {}),
    ):
        owner.declare(name, {**arguments, **(FULL_AT_ONE if name == full else {})})
        owner.call(m.QueueBind(queue=name, exchange="amq.fanout"))
    client.call(m.ConfirmSelect())
    confirms = [client.publish(body, exchange="amq.fanout") for body in (b"1", b"2")]
    assert confirms == [[m.BasicAck(1, False)], [m.BasicNack(2, False, True)]]
    assert (client.drain(full), client.drain("last")) == ([b"1"], [b"1", b"2"])


def test_a_second_confirm_select_does_not_begin_the_numbers_again(client):
    for tag in (1, 2):
        client.call(m.ConfirmSelect())
        assert client.fill("q", b"x") == [m.BasicAck(tag, False)]


def test_a_message_without_a_confirm_goes_once_to_each_server_and_asks_for_no_answer(cluster):
    client = cluster.b.client()
    for name, arguments in (("x", QUORUM), ("y", QUORUM), ("near", {})):
        client.declare(name, arguments)
        client.call(m.QueueBind(queue=name, exchange="amq.fanout"))
    client.session.receive(publishing(b"x", exchange="amq.fanout"))
    sent = [
        [(name, ticket, sorted(queues)) for name, ticket, queues, _ in each.take()]
        for each in cluster.b.outboxes.values()
    ]
    assert sent == [[("publish", 0, [1, 2])], [], [("publish", 0, [3])], []]


def test_an_unroutable_mandatory_message_is_returned_and_then_confirmed(cluster):
    client = cluster.b.client()
    client.call(m.ConfirmSelect())
    returned = m.BasicReturn(routing_key="nowhere"), b"x"
    assert client.publish(b"x", "nowhere", mandatory=True) == [returned, m.BasicAck(1, False)]


def test_a_late_confirm_does_not_reach_a_new_channel_with_the_same_number(cluster, client):
    client.call(m.ConfirmSelect())
    hold_up(cluster)
    client.publish(b"x", "q")
    assert client.call(m.ChannelClose(), m.ChannelOpen()) == [m.ChannelCloseOk(), m.ChannelOpenOk()]
    hold_up(cluster, False)
    assert (client.received(), cluster.b.member.forwarder.confirms_due) == ([], {})


@pytest.mark.parametrize("in_a_transaction", [False, True])
def test_a_publisher_waits_while_the_outbox_is_full_and_loses_nothing(cluster, client, monkeypatch, in_a_transaction):
    monkeypatch.setattr(outbox, "MARK_BYTES", 1000)
    monkeypatch.setattr(outbox, "FULL_BYTES", 2000)
    bodies = [bytes([number]) * 1000 for number in range(6)]
    client.call(*[m.TxSelect()] * in_a_transaction)
    hold_up(cluster)
    client.fill("q", *bodies)
    assert client.call(m.TxCommit() if in_a_transaction else m.BasicQos()) == []
    cluster.c.is_frozen = False
    cluster.c.turn()
    assert cluster.c.queue("q").ready_count == 2
    hold_up(cluster, False)
    assert (client.received(), client.drain("q")) == ([m.TxCommitOk() if in_a_transaction else m.BasicQosOk()], bodies)


# -- consumers ------------------------------------------------------------------------------------------------------------


def test_neighbouring_settlements_each_have_their_own_effect_and_each_node_counts_its_own_clients(cluster, kind):
    cluster.c.client().declare("q", {**kind, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    client = cluster.b.client()
    client.declare("dead", QUORUM)
    client.fill("q", b"acked", b"rejected", b"requeued", b"other channel")
    client.call(*[m.BasicGet(queue="q")] * 3)
    client.call(m.ChannelOpen(), m.BasicGet(queue="q"), channel=2)
    settlements = (m.BasicAck(1), 1), (m.BasicAck(1), 2), (m.BasicReject(2, False), 1), (m.BasicReject(3, True), 1)
    client.write(b"".join(method.frame(channel) for method, channel in settlements))
    assert client.call(m.BasicGet(queue="q"), m.BasicGet(queue="q")) == [
        (m.BasicGetOk(4, True, "", "q", 0), b"requeued"),
        m.BasicGetEmpty(),
    ]
    client.consume("q")
    assert client.call(m.BasicReject(4, True)) == [(m.BasicDeliver("c", 5, True, "", "q"), b"requeued")]
    client.call(m.BasicCancel("c"), m.BasicAck(5))
    client.fill("q", b"1", b"2", b"3")
    client.call(m.BasicGet(queue="q", no_ack=True))
    assert client.consume("q", no_ack=True) == [b"2", b"3"]
    assert (client.drain("dead"), cluster.c.queue("q").unacked) == ([b"rejected"], 0)
    counts = [[getattr(node.replica.proxies[1], name) for name in OF_A_QUEUE] for node in (cluster.a, cluster.b)]
    wanted = dict(
        published=0, delivered=1, delivered_no_ack=2, redelivered=2, acked=3, got=5, got_no_ack=1, get_empty=1
    )
    assert counts == [[0] * len(wanted), list(wanted.values())]


@pytest.mark.parametrize(("ending", "order"), [(m.BasicReject(1, True), b"21"), (m.ChannelClose(), b"12")])
def test_in_a_quorum_queue_only_the_deliveries_of_a_closed_channel_come_first_again(cluster, ending, order):
    client = cluster.b.client()
    client.declare("q", QUORUM)
    client.fill("q", b"1", b"2")
    client.call(m.BasicGet(queue="q"), ending)
    assert b"".join(cluster.a.client().drain("q")) == order


def test_more_returned_deliveries_than_one_batch_takes_all_come_back_in_order(cluster, client):
    bodies = [b"%d" % number for number in range(RETURNS_MAX + 1)]
    client.fill("q", *bodies)
    assert client.consume("q") == bodies
    client.call(m.BasicCancel("c"), m.BasicNack(0, True, True))
    assert client.consume("q") == bodies


@pytest.mark.parametrize(("excess", "count"), [(-1, 9), (0, 8), (1, 8)])
def test_a_queue_sends_a_consumer_that_does_not_read_only_its_credit(cluster, client, excess, count):
    size = CREDIT_BYTES // 8 - DELIVERY_BYTES - len(make_header(0))
    bodies = [bytes([number]) * (size + (excess if number == 7 else 0)) for number in range(11)]
    client.consume("q", no_ack=True)
    consumer = client.session.channels[1].subscriptions["c"]
    consumer.paused = True
    first = bodies_of(client.fill("q", *bodies))
    assert len(first) == count
    consumer.paused = False
    consumer.queue.wake(consumer)
    cluster.settle()
    assert first + bodies_of(client.received()) == bodies


@pytest.mark.parametrize(("credit", "ready"), [(-1, 1), (0, 1), (1, 0)])
def test_deliveries_go_on_only_if_new_credit_covers_more_than_the_debt(cluster, client, credit, ready):
    client.consume("q")
    consumer = client.session.channels[1].subscriptions["c"]
    for size_bytes in (-CREDIT_BYTES - 5, 5 + credit):
        consumer.queue.outbox.tell("credit", consumer.channel_number, consumer.number, size_bytes)
    client.fill("q", b"x")
    assert client.counts("q") == (ready, 1)


@pytest.mark.parametrize(("excess", "owed"), [(-1, CREDIT_BYTES // 2 - 1), (0, 0), (1, 0)])
def test_credit_is_given_back_whole_each_time_that_half_of_it_is_used(cluster, client, excess, owed):
    size = CREDIT_BYTES // 8 - DELIVERY_BYTES - len(make_header(0))
    client.consume("q", no_ack=True)
    consumer, (stand_in,) = client.session.channels[1].subscriptions["c"], cluster.c.queue("q").consumers
    for last in (size, size + excess):
        client.fill("q", *[bytes(size)] * 3, bytes(last))
    consumer.queue.wake(consumer)
    cluster.settle()
    assert stand_in.credit == CREDIT_BYTES - owed


@pytest.mark.parametrize(
    ("arguments", "asked", "prefetch"), [(QUORUM, 0, 2000), (QUORUM, 3, 3), ({}, 0, 0), ({}, 3, 3)]
)
def test_the_options_of_a_consumer_reach_its_queue(cluster, arguments, asked, prefetch):
    cluster.c.client().declare("q", arguments)
    client = cluster.b.client()
    client.call(m.BasicQos(prefetch_count=asked))
    (reply,) = client.call(m.BasicConsume(queue="q", exclusive=True, arguments={"x-priority": 7}))
    (there,), (here,) = cluster.c.queue("q").consumers, client.session.channels[1].subscriptions.values()
    assert (there.tag, there.no_ack, there.exclusive, there.prefetch) == (
        reply.consumer_tag,
        False,
        not arguments,
        prefetch,
    )
    assert (there.priority, here.priority, here.tag[:9]) == (7, 7, "amq.ctag-")


def test_an_ack_makes_room_for_the_next_delivery(client):
    client.fill("q", b"1", b"2", b"3")
    client.call(m.BasicQos(prefetch_count=1))
    assert [client.consume("q"), bodies_of(client.call(m.BasicAck(1)))] == [[b"1"], [b"2"]]


def test_the_limit_of_a_channel_reaches_the_home_with_a_consumer_and_when_it_changes(cluster):
    cluster.c.client().declare("q")
    client = cluster.b.client()
    client.declare("quorum", QUORUM)
    client.fill("q", b"1", b"2", b"3")
    client.call(m.BasicGet(queue="quorum"), m.BasicQos(prefetch_count=1, global_=True))
    assert client.consume("q") == [b"1"]
    assert client.call(m.BasicQos(prefetch_count=2, global_=True)) == [m.BasicQosOk()]
    cluster.tick()
    assert bodies_of(client.received()) == [b"2"]
    why = "NOT_IMPLEMENTED - queue 'quorum' in vhost '/' does not support global qos"
    assert refusal(client.call(m.BasicConsume(queue="quorum"))) == why


def test_a_consumer_is_refused_for_a_tag_in_use_and_beside_an_exclusive_one(cluster):
    cluster.c.client().declare("q")
    client = cluster.b.client()
    client.consume("q", exclusive=True)
    other = cluster.a.client().call(m.BasicConsume(queue="q"))
    assert refusal(other) == "ACCESS_REFUSED - queue 'q' in vhost '/' in exclusive use"
    again = client.call(m.BasicConsume(queue="q", consumer_tag="c"))
    assert refusal(again) == "NOT_ALLOWED - attempt to reuse consumer tag 'c'"


def test_deliveries_on_their_way_arrive_before_the_reply_to_a_cancel_and_nothing_is_left(cluster, client):
    client.consume("q")
    hold_up(cluster)
    client.fill("q", b"x")
    assert client.call(m.BasicCancel("c"), m.BasicCancel("unknown")) == []
    hold_up(cluster, False)
    assert client.received() == [
        (m.BasicDeliver("c", 1, False, "", "q"), b"x"),
        m.BasicCancelOk("c"),
        m.BasicCancelOk("unknown"),
    ]
    assert (client.counts("q"), [each.consumers for each in cluster.b.outboxes.values()]) == ((0, 0), [{}] * 4)


@pytest.mark.parametrize(
    ("close", "channel", "reply"),
    [(m.ChannelClose(), 1, m.ChannelCloseOk()), (m.ConnectionClose(), 0, m.ConnectionCloseOk())],
)
def test_a_close_is_answered_when_its_deliveries_are_back_and_nothing_is_left(cluster, client, close, channel, reply):
    client.consume("q")
    client.fill("q", b"held")
    hold_up(cluster)
    assert client.call(close, channel=channel) == []
    hold_up(cluster, False)
    assert client.received() == [reply]
    assert [(each.message.body, each.delivery_count) for each in cluster.c.queue("q").in_memory()] == [(b"held", 1)]
    assert [(each.channels, each.consumers) for each in cluster.b.outboxes.values()] == [({}, {})] * 4
    assert (cluster.c.home.origins[2].channels, cluster.c.replica.machine.incarnations[2].clients.channels) == ({}, {})


def test_a_deleted_queue_cancels_its_consumers_after_the_reply_and_a_late_ack_does_no_harm(cluster, client):
    other = cluster.a.client()
    other.consume("q", "other", arguments={"x-priority": -1})
    client.consume("q")
    client.fill("q", b"held")
    assert client.call(m.QueueDelete(queue="q")) == [m.QueueDeleteOk(0), m.BasicCancel("c", True)]
    assert other.received() == [m.BasicCancel("other", True)]
    assert client.call(m.BasicAck(1), m.ChannelClose()) == [m.ChannelCloseOk()]
    assert [(node.replica.proxies, node.replica.queues, node.home.queues) for node in cluster] == [({}, {}, {})] * 3


def test_a_consumer_whose_home_is_lost_during_its_cancel_is_not_cancelled_twice(cluster):
    cluster.c.client().declare("q")
    client = cluster.b.client()
    client.consume("q")
    cluster.c.is_frozen = True
    client.send(m.BasicCancel("c"))
    cluster.b.drop(3)
    cluster.settle()
    assert client.received() == [m.BasicCancelOk("c")]


def test_an_ack_for_a_delivery_of_an_earlier_link_settles_nothing(cluster):
    _, b, c = cluster
    c.client().declare("q")
    client = b.client()
    client.fill("q", b"x")
    for tag in (1, 2, 3):
        assert client.call(m.BasicGet(queue="q")) == [(m.BasicGetOk(tag, tag > 1, "", "q", 0), b"x")]
        client.call(*[m.BasicAck(tag - 1)] * (tag > 1))
        b.drop(c.id)
        cluster.settle()
        cluster.link(b, c)
    assert client.drain("q") == [b"x"]


# -- declaring and deleting -----------------------------------------------------------------------------------------------


def test_methods_take_effect_in_their_order_and_no_wait_gets_no_reply(client):
    client.write(
        m.QueueBind(queue="q", exchange="amq.fanout", no_wait=True).frame(1)
        + publishing(b"x", exchange="amq.fanout") * 2
        + m.QueuePurge(queue="q").frame(1)
        + publishing(b"y", exchange="amq.fanout")
        + m.QueueDelete(queue="q\n").frame(1)
        + m.QueueDelete(queue="q").frame(1)
    )
    assert client.received() == [m.QueuePurgeOk(2), m.QueueDeleteOk(1), m.QueueDeleteOk(0)]


def test_a_passive_declaration_of_an_exchange_needs_no_entry(cluster):
    client, entries = cluster.b.client(), len(cluster.log)
    assert client.call(m.ExchangeDeclare(exchange="amq.direct", passive=True)) == [m.ExchangeDeclareOk()]
    assert len(cluster.log) == entries


def test_a_missing_queue_is_not_found_and_a_plain_connection_ends_without_an_entry(cluster):
    client, entries = cluster.b.client(), len(cluster.log)
    assert refusal(client.call(m.QueueDeclare(queue="q", passive=True))) == "NOT_FOUND - no queue 'q' in vhost '/'"
    assert (client.call(m.ConnectionClose(), channel=0), len(cluster.log)) == ([m.ConnectionCloseOk()], entries)


@pytest.mark.parametrize(("name", "reply"), [("q", m.QueueDeclareOk), ("", m.ChannelClose)])
def test_a_queue_that_expires_during_its_declaration_is_declared_again_only_if_it_has_a_name(cluster, name, reply):
    client, cluster.c.lags = cluster.b.client(), True
    client.send(m.QueueDeclare(queue=name, arguments={"x-expires": 1}))
    cluster.tick()
    cluster.c.lags = False
    cluster.settle()
    assert ([type(each) for each in client.received()], cluster.b.replica.last_queue) == ([reply], 2 if name else 1)


@pytest.mark.parametrize(("flag", "why"), [("if_unused", "in use"), ("if_empty", "not empty")])
def test_the_home_refuses_a_conditional_deletion(cluster, flag, why):
    owner = cluster.c.client()
    owner.declare("q")
    owner.consume("q") if flag == "if_unused" else owner.fill("q", b"x")
    replies = cluster.b.client().call(m.QueueDelete(queue="q", **{flag: True}))
    assert (refusal(replies), cluster.a.queue_names()) == (f"PRECONDITION_FAILED - queue 'q' in vhost '/' {why}", ["q"])


def test_a_repeated_deletion_waits_until_the_first_one_holds_everywhere(cluster, client):
    cluster.a.lags = True
    other = cluster.b.client()
    assert [each.call(m.QueueDelete(queue="q")) for each in (client, other)] == [[], []]
    cluster.a.lags = False
    cluster.settle()
    assert [each.received() for each in (client, other)] == [[m.QueueDeleteOk(0)]] * 2


@pytest.fixture
def half_deleted(cluster):
    """A client of b.  The home c has deleted the queue q, and the log does not know that yet."""
    cluster.c.client().declare("q")
    cluster.c.is_muted = True
    cluster.c.home.remove(cluster.c.replica.proxies[1])
    return cluster.b.client()


@pytest.mark.parametrize(
    "method", [m.QueueDeclare(queue="q", passive=True), m.BasicGet(queue="q"), m.QueuePurge(queue="q")]
)
def test_a_queue_that_its_home_has_deleted_is_not_found(half_deleted, method):
    assert refusal(half_deleted.call(method)) == "NOT_FOUND - no queue 'q' in vhost '/'"


def test_a_queue_that_its_home_has_deleted_drops_messages_and_can_be_deleted_again(cluster, half_deleted):
    half_deleted.call(m.ConfirmSelect())
    assert half_deleted.fill("q", b"x") == [m.BasicAck(1, False)]
    assert (half_deleted.call(m.QueueDelete(queue="q")), cluster.a.queue_names()) == ([m.QueueDeleteOk(0)], [])


def test_a_queue_that_its_home_has_deleted_is_declared_anew_once_the_log_knows(cluster, half_deleted):
    half_deleted.session.receive(m.QueueDeclare(queue="q", durable=True).frame(1))
    for _ in range(5):
        for node in cluster:
            node.turn()
    assert half_deleted.received() == []
    cluster.append(cluster.c.proposed[-1])
    cluster.settle()
    assert (half_deleted.received(), list(cluster.b.home.queues)) == ([m.QueueDeclareOk("q", 0, 0)], [2])


@pytest.mark.parametrize(("durable", "wait_ms", "words"), [(True, 0, "durable queue"), (False, LEASE_MS, "queue")])
def test_only_the_declaration_of_a_transient_queue_waits_for_a_home_without_a_link(cluster, durable, wait_ms, words):
    cluster.c.client().declare("q", durable=durable)
    client = cluster.b.client()
    cluster.b.drop(3)
    client.send(m.QueueDeclare(queue="q", durable=durable))
    if wait_ms:
        cluster.wait(wait_ms - 1)
        assert client.received() == []
        cluster.tick(1)
    assert (
        refusal(client.received()) == f"NOT_FOUND - home node 'c' of {words} 'q' in vhost '/' is down or inaccessible"
    )


def test_a_declaration_goes_on_as_soon_as_the_transient_queue_has_vanished_with_its_node(cluster):
    cluster.c.client().declare("q", durable=False)
    client = cluster.b.client()
    cluster.b.drop(3)
    client.send(m.QueueDeclare(queue="q"))
    cluster.c.member.begin_to_stop()
    cluster.c.member.leave()
    cluster.settle()
    cluster.tick()
    assert (client.received(), list(cluster.b.home.queues)) == ([m.QueueDeclareOk("q", 0, 0)], [2])


def test_a_method_that_waits_gets_no_reply_if_its_channel_was_closed_meanwhile(cluster, client):
    client.consume("q")
    cluster.b.is_muted = cluster.c.is_frozen = True
    client.write(m.QueuePurge(queue="q").frame(1) + m.ChannelOpen().frame(2))
    cluster.a.change("put_permission", "guest", "/", "", "", "")
    cluster.b.is_muted = cluster.c.is_frozen = False
    cluster.wait(1000)
    close, opened = client.received()
    assert (close.reply_code, opened) == (403, (2, m.ChannelOpenOk()))


# -- bugs end no node -----------------------------------------------------------------------------------------------------


def test_a_bug_in_a_queue_nacks_a_publish_and_refuses_a_request(cluster, client, monkeypatch, caplog):
    client.call(m.ConfirmSelect())
    monkeypatch.setattr(Queue, "publish", None)
    monkeypatch.setattr(Queue, "purge", None)
    assert client.fill("q", b"1", b"2") == [m.BasicNack(1, False, True), m.BasicNack(2, False, True)]
    assert client.call(m.QueuePurge(queue="q"))[0].reply_code == 541
    assert {"The command publish failed", "The command purge failed"} <= set(caplog.messages)
    caplog.clear()


def test_a_bug_in_a_handler_that_has_waited_closes_its_connection(cluster, client, monkeypatch, caplog):
    monkeypatch.setattr("minirabbit.handlers.basic.send_got", None)
    client.fill("q", b"x")
    assert client.call(m.BasicGet(queue="q"))[0].reply_code == 541
    assert caplog.messages[0] == f"{client.session.name}: basic.get failed"
    caplog.clear()


# -- direct replies -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("node", "abc")
def test_a_direct_reply_finds_its_client_through_any_node_and_only_while_it_waits(cluster, node):
    requester = cluster.b.client()
    responder = getattr(cluster, node).client()
    requester.consume(PSEUDO_QUEUE, no_ack=True)
    name = requester.session.channels[1].reply_name
    assert responder.counts(name) == (0, 1)
    responder.publish(b"not a reply", name, "amq.direct")
    responder.publish(b"reply", name)
    assert requester.call(m.BasicCancel("c")) == [
        (m.BasicDeliver("c", 1, False, "", name), b"reply"),
        m.BasicCancelOk("c"),
    ]
    assert responder.call(m.QueueDeclare(queue=name, passive=True))[0].reply_code == 404


def test_a_reply_for_a_virtual_host_that_is_gone_finds_nobody(cluster):
    answer = cluster.b.outboxes[3].ask("reply", "gone", PSEUDO_QUEUE, b"\0\0", make_header(0), b"")
    cluster.settle()
    assert answer.value is False


def test_late_commands_for_a_channel_or_a_consumer_that_is_gone_have_no_effect(cluster, client):
    client.consume("q")
    client.fill("q", b"held")
    box = cluster.b.replica.proxies[1].outbox
    (channel,) = box.channels.values()
    late = [("cancel", 99, 1), ("cancel", channel, 99), ("credit", 99, 1, 1), ("credit", channel, 99, 1)]
    late += [("settle", 99, "ack", [1]), ("close", [99])]
    answers = [box.ask(*command) for command in late]
    cluster.settle()
    assert [answer.value for answer in answers] == [None] * 5 + [True]
    assert (client.counts("q"), cluster.c.queue("q").unacked) == ((0, 1), 1)
    box.tell("settle", channel, "ack", [99, 1])
    cluster.settle()
    assert cluster.c.queue("q").unacked == 0


@pytest.mark.parametrize("end", ENDS)
@pytest.mark.parametrize("share", [32, 2000], ids=["in pieces", "at once"])
def test_an_exclusive_queue_outlives_its_connection_until_a_large_nack_has_made_its_dead_letters(
    cluster, client, monkeypatch, share, end
):
    bodies = [b"%d" % number for number in range(20)]
    client.declare("own", {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}, exclusive=True)
    client.fill("own", *bodies)
    client.consume("own")
    monkeypatch.setattr("minirabbit.connections.fair_share.SHARE", share)
    monkeypatch.setattr(outbox, "RETURNS_MAX", 1)
    client.session.receive(m.BasicNack(0, True, False).frame(1))
    ENDS[end](client.session)
    cluster.settle()
    monkeypatch.undo()
    assert (cluster.a.client().drain("q"), cluster.b.queue_names()) == (bodies, ["q"])
