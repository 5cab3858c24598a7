"""Only the creation of a queue or exchange needs the right to write to its dead-letter or alternate exchange.

RabbitMQ 3.13.7 does the same.
"""

from copy import copy

import pytest

from minirabbit.definitions.access import Permission
from minirabbit.wire import methods as m
from tests.minirabbit.cluster.memory_cluster import QUORUM, Cluster
from tests.minirabbit.memory_client import Client, make_broker

TO_DLX = {"x-dead-letter-exchange": "dlx"}
DECLARATIONS = {
    "classic": m.QueueDeclare(queue="jobs", durable=True, arguments=TO_DLX),
    "quorum": m.QueueDeclare(queue="jobs", durable=True, arguments=TO_DLX | QUORUM),
    "exchange": m.ExchangeDeclare(exchange="jobs", type="direct", arguments={"alternate-exchange": "dlx"}),
}
RESTRICTED = Permission("^jobs", "", "^jobs")
DELETIONS = m.QueueDelete(queue="jobs"), m.ExchangeDelete(exchange="jobs")


def code_of(replies):
    (reply,) = replies
    return getattr(reply, "reply_code", 200)


@pytest.mark.parametrize("place", ["one node", "cluster"])
@pytest.mark.parametrize("kind", DECLARATIONS)
def test_a_restricted_worker_may_redeclare_but_neither_change_nor_create(place, kind):
    node = Cluster().b if place == "cluster" else None
    broker = node.broker if node else make_broker()
    connect = node.client if node else lambda: Client(broker)
    same = DECLARATIONS[kind]
    different = copy(same)
    different.durable = not same.durable
    connect().call(same)
    broker.put_permission("guest", "/", RESTRICTED)

    codes = [code_of(connect().call(each)) for each in (same, different)]
    connect().call(*DELETIONS)
    assert (codes, code_of(connect().call(same))) == ([200, 406], 403)


@pytest.mark.parametrize(("kind", "code"), [("classic", 403), ("quorum", 403), ("exchange", 200)])
def test_a_redeclaration_that_a_deletion_overtakes_creates_nothing(kind, code):
    cluster = Cluster()
    cluster.a.client().call(DECLARATIONS[kind])
    cluster.a.change("put_permission", "guest", "/", *RESTRICTED)
    worker = cluster.b.client()
    cluster.b.lags = True
    for deletion in DELETIONS:
        cluster.a.client().send(deletion)
    worker.send(DECLARATIONS[kind])
    cluster.b.lags = False
    cluster.wait(1000)

    host = cluster.a.broker.virtual_hosts["/"]
    assert (code_of(worker.received()), host.queues, "jobs" in host.routing.exchanges) == (code, {}, False)
