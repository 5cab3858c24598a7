"""Transactions in a cluster: a commit outlives its client, and no ack counts without all messages."""

from collections import deque

import pytest

from minirabbit.cluster import outbox
from minirabbit.cluster.commands import QueueGone
from minirabbit.cluster.queue_server import Origin
from minirabbit.wire import methods as m
from minirabbit.wire.properties import EMPTY
from tests.minirabbit.cluster.memory_cluster import KINDS
from tests.minirabbit.cluster.rig import FULL_AT_ONE, hold_up, refusal
from tests.minirabbit.connections.rig import ENDS
from tests.minirabbit.memory_client import publishing

PARTIAL = "PRECONDITION_FAILED - partial tx completion"
BODIES = [bytes([number]) * 1000 for number in range(6)]


@pytest.fixture
def client(cluster, kind):
    """A client of b.  The queue q is of each kind, and a classic one has its home on c."""
    cluster.c.client().declare("q", kind)
    return cluster.b.client()


@pytest.fixture(params=KINDS)
def worker(request, cluster, client):
    """The same client, in a transaction that has acknowledged the only message of a queue `jobs` of each kind."""
    client.declare("jobs", KINDS[request.param])
    client.fill("jobs", b"job")
    client.call(m.BasicGet(queue="jobs"), m.TxSelect(), m.BasicAck(1))
    return client


@pytest.fixture
def small_outboxes(monkeypatch):
    """An outbox has room for two of BODIES."""
    monkeypatch.setattr(outbox, "MARK_BYTES", 1000)
    monkeypatch.setattr(outbox, "FULL_BYTES", 2000)


@pytest.mark.parametrize(("work", "left"), [(publishing(b"new", "q"), [b"old", b"new"]), (m.BasicAck(1).frame(1), [])])
def test_a_commit_is_answered_only_when_the_queue_has_carried_it_out(cluster, client, work, left):
    client.fill("q", b"old")
    client.call(m.BasicGet(queue="q"), m.TxSelect())
    hold_up(cluster)
    client.write(work)
    assert client.call(m.TxCommit()) == []
    hold_up(cluster, False)
    assert client.call(m.ChannelClose()) == [m.TxCommitOk(), m.ChannelCloseOk()]
    assert cluster.a.client().drain("q") == left


def test_a_commit_that_a_queue_refuses_closes_the_channel(cluster, kind):
    cluster.c.client().declare("q", {**kind, **FULL_AT_ONE})
    client = cluster.b.client()
    client.call(m.TxSelect())
    client.fill("q", b"1", b"2")
    assert refusal(client.call(m.TxCommit())) == PARTIAL


def test_a_commit_fails_if_the_home_is_lost_while_it_waits_for_room(cluster, monkeypatch):
    monkeypatch.setattr(outbox, "MARK_BYTES", 1)
    monkeypatch.setattr(outbox, "FULL_BYTES", 1)
    cluster.c.client().declare("q")
    client, cluster.c.is_frozen = cluster.b.client(), True
    client.call(m.TxSelect())
    client.fill("q", b"1", b"2")
    client.send(m.TxCommit())
    cluster.b.drop(3)
    cluster.settle()
    assert refusal(client.received()) == PARTIAL


def test_a_commit_needs_a_transaction_and_a_transaction_has_no_confirms(cluster):
    assert refusal(cluster.b.client().call(m.TxCommit())) == "PRECONDITION_FAILED - channel is not transactional"
    replies = cluster.b.client().call(m.TxSelect(), m.ConfirmSelect())
    assert refusal(replies[1:]) == "PRECONDITION_FAILED - cannot switch from tx to confirm mode"


# -- the client leaves ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("end", ["the server closes", "the socket dies"])
@pytest.mark.parametrize("bodies", [BODIES[:1], BODIES], ids=["small", "large"])
def test_a_commit_that_has_begun_outlives_its_connection(cluster, worker, small_outboxes, bodies, end):
    worker.fill("q", *bodies)
    hold_up(cluster)
    worker.send(m.TxCommit())
    ENDS[end](worker.session)
    hold_up(cluster, False)
    other = cluster.a.client()
    assert (other.drain("q"), other.drain("jobs"), cluster.b.queue("jobs").unacked) == (bodies, [], 0)


def test_an_exclusive_queue_waits_for_the_commit_of_its_dead_client(cluster, worker, small_outboxes):
    worker.declare("own", exclusive=True)
    worker.fill("q", *BODIES)
    worker.fill("own", b"last")
    cluster.c.is_frozen = True
    worker.session.receive(m.TxCommit().frame(1))
    worker.session.lost()
    cluster.settle()
    hold_up(cluster, False)
    assert (cluster.a.client().drain("jobs"), cluster.b.queue_names()) == ([], ["jobs", "q"])


def test_no_message_is_returned_after_the_end_of_its_channel(cluster, client, small_outboxes):
    client.call(m.TxSelect())
    client.fill("q", *BODIES)
    client.publish(b"unroutable", "nowhere", mandatory=True)
    hold_up(cluster)
    client.send(m.TxCommit())
    client.session.close(320, "by an operator")
    hold_up(cluster, False)
    assert client.received() == [m.ConnectionClose(320, "by an operator")]


# -- a message reaches no queue -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_declared_again", [False, True])
def test_a_commit_for_a_deleted_queue_fails_and_changes_nothing(cluster, worker, kind, is_declared_again):
    worker.fill("jobs", b"next job")
    worker.fill("q", b"result")
    other = cluster.c.client()
    other.call(m.QueueDelete(queue="q"))
    if is_declared_again:
        other.declare("q", kind)
    assert (refusal(worker.call(m.TxCommit())), other.drain("jobs")) == (PARTIAL, [b"job"])


def test_a_commit_fails_if_its_node_does_not_know_yet_that_the_queue_is_deleted(cluster, worker):
    worker.fill("q", b"result")
    cluster.b.lags = True
    cluster.c.client().send(m.QueueDelete(queue="q"))
    worker.send(m.TxCommit())
    hold_up(cluster, False)
    assert (refusal(worker.received()), cluster.a.client().drain("jobs")) == (PARTIAL, [b"job"])


@pytest.mark.parametrize("lags", [False, True])
def test_a_subscriber_that_leaves_fails_no_commit(cluster, worker, lags):
    subscriber = cluster.c.client()
    subscriber.declare("events", auto_delete=True)
    worker.fill("q", b"result")
    worker.fill("events", b"event")
    cluster.b.lags = lags
    subscriber.send(m.QueueDelete(queue="events"))
    worker.send(m.TxCommit())
    hold_up(cluster, False)
    assert (worker.received(), worker.drain("q"), worker.drain("jobs")) == ([m.TxCommitOk()], [b"result"], [])


def test_a_commit_fails_if_the_home_of_its_ack_is_lost_while_it_waits_for_its_messages(cluster):
    cluster.a.client().declare("jobs")
    cluster.c.client().declare("q")
    worker = cluster.b.client()
    worker.fill("jobs", b"job")
    worker.call(m.BasicGet(queue="jobs"), m.TxSelect(), m.BasicAck(1))
    worker.fill("q", b"result")
    cluster.c.is_frozen = True
    worker.send(m.TxCommit())
    cluster.b.drop(1)
    hold_up(cluster, False)
    assert refusal(worker.received()) == PARTIAL


def test_a_home_answers_a_publish_to_a_deleted_queue_with_queue_gone(cluster):
    member = cluster.c.member
    origin = Origin(deque())
    member.home.run(origin, [("publish", 7, [404], [(b"", EMPTY, b"late", False)])])
    [(_, _, value)] = origin.events
    assert isinstance(value, QueueGone)


def test_a_commit_succeeds_if_a_message_has_lost_only_some_of_its_queues(cluster, worker):
    cluster.a.client().declare("other")
    worker.call(*(m.QueueBind(queue=name, exchange="amq.fanout") for name in ("q", "other")))
    worker.publish(b"result", exchange="amq.fanout")
    worker.call(m.QueueDelete(queue="other"))
    assert (worker.call(m.TxCommit()), worker.drain("q")) == ([m.TxCommitOk()], [b"result"])


def test_a_commit_that_a_full_queue_refuses_acknowledges_nothing(cluster, worker, kind):
    cluster.c.client().declare("full", {**kind, **FULL_AT_ONE})
    worker.fill("full", b"1", b"2")
    assert (refusal(worker.call(m.TxCommit())), cluster.a.client().drain("jobs")) == (PARTIAL, [b"job"])


def test_outside_of_a_transaction_a_message_for_a_deleted_queue_is_confirmed(cluster, client):
    client.call(m.ConfirmSelect())
    cluster.b.lags = True
    cluster.c.client().send(m.QueueDelete(queue="q"))
    client.publish(b"late", "q")
    hold_up(cluster, False)
    assert client.session.channels[1].confirms.answered == client.broker.counts.confirmed == 1
