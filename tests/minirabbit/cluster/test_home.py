"""The classic queues of a node: which ones it has, and when it carries out and answers commands for them."""

import pytest

from minirabbit.cluster.commands import NodeDown, pack, unpack
from minirabbit.cluster.member import COMMANDS, EVENTS
from minirabbit.cluster.proxies import LOG
from minirabbit.resources.paging import page_out_deliveries
from minirabbit.store.no_log import NoLog
from minirabbit.wire import methods as m
from tests.minirabbit.cluster.memory_cluster import bodies_of
from tests.minirabbit.memory_client import publishing
from tests.minirabbit.queues.rig import MemoryLog


class Store(NoLog):
    """A message log that only notes what it is asked."""

    def __init__(self):
        super().__init__()
        self.kept, self.dropped, self.syncs = [], [], 0

    def keep(self, message, queue, expires_at_ms=0, priority=0):
        self.kept.append(message.body)
        message.number = len(self.kept)

    def drop_queue(self, queue):
        self.dropped.append(queue)

    def sync(self, client=None):
        self.syncs += 1


@pytest.fixture
def store(cluster):
    """The message log of c."""
    cluster.start("c", store=Store())
    cluster.settle()
    return cluster.c.broker.store


def test_a_confirm_waits_for_the_batch_of_its_message_and_is_a_nack_if_the_disk_refuses(cluster, store):
    client, c = cluster.b.client(), cluster.c
    c.client().declare("q")
    client.call(m.ConfirmSelect())
    for store.batch in (5, 6, 7):
        assert client.fill("q", b"x", b"y", delivery_mode=2) == []
    answers = []
    for event in (lambda: c.broker.confirm(4), lambda: c.broker.confirm(6), c.broker.refuse_confirms):
        event()
        cluster.settle()
        answers.append(client.received())
    assert answers == [[], [m.BasicAck(4, True)], [m.BasicNack(5, False, True), m.BasicNack(6, False, True)]]
    assert store.syncs == 3


@pytest.mark.parametrize(
    ("durable", "modes", "waits"),
    [(True, [1, 1], False), (False, [2, 2], False), (True, [2, 1], True), (True, [1, 2], True)],
)
def test_a_command_waits_for_the_disk_only_if_one_of_its_messages_is_stored(cluster, store, durable, modes, waits):
    client = cluster.b.client()
    cluster.c.client().declare("q", durable=durable)
    client.call(m.ConfirmSelect())
    client.write(b"".join(publishing(b"%d" % mode, "q", delivery_mode=mode) for mode in modes))
    assert (client.received(), store.kept) == (([], [b"2"]) if waits else ([m.BasicAck(2, True)], []))


def test_a_publish_without_a_confirm_causes_no_fsync(cluster, store):
    cluster.c.client().declare("q")
    cluster.b.client().fill("q", b"x", delivery_mode=2)
    assert (store.kept, store.syncs) == ([b"x"], 0)


def test_commands_wait_in_their_order_until_the_home_knows_the_queues_that_their_sender_knew(cluster):
    _, b, c = cluster
    c.client().declare("q")
    client, c.lags = b.client(), True
    cluster.a.client().send(m.QueueDeclare(queue="newer"))
    client.fill("q", b"1")
    assert client.call(m.QueuePurge(queue="q")) == []
    c.lags = False
    cluster.settle()
    assert client.received() == [m.QueuePurgeOk(1)]


def test_the_waiting_commands_of_a_lost_link_are_never_carried_out(cluster):
    _, b, c = cluster
    c.client().declare("q")
    client, c.lags = b.client(), True
    cluster.a.client().send(m.QueueDeclare(queue="newer"))
    client.fill("q", b"late")
    b.drop(c.id)
    cluster.settle()
    cluster.link(b, c)
    c.lags = False
    assert client.counts("q") == (0, 0)


def test_a_home_that_has_not_joined_refuses_at_once_what_needs_an_answer(cluster):
    c = cluster.start("c")
    cluster.b.inbox.clear()
    c.member.receive(2, COMMANDS + (9).to_bytes(8) + pack([("count", 5, 9), ("pause", 0, 1)]))
    c.member.exchange()
    ((name, ticket, error),) = unpack(cluster.b.inbox[-1][1].removeprefix(EVENTS))
    assert (name, ticket, type(error)) == ("answer", 5, NodeDown)


def test_a_start_opens_the_stored_queues_that_still_exist_and_drops_the_others(cluster, store, caplog):
    client = cluster.c.client()
    cluster.a.client().declare("elsewhere")
    for name in ("deleted earlier", "deleted meanwhile", "kept"):
        client.declare(name)
    client.declare("transient", durable=False)
    client.call(m.QueueDelete(queue="deleted earlier"))
    stored, cluster_id = cluster.c.definitions.kept, cluster.c.replica.cluster_id
    cluster.c.is_frozen = True
    cluster.a.outboxes[LOG].tell("remove", 3)
    cluster.settle()
    c = cluster.start("c", store=Store())
    c.definitions.kept = stored
    assert c.home.recover() == {cluster_id}
    cluster.settle()
    assert stored == {("queue", ("/", "kept")): {"number": 3, "queue": 4, "cluster": cluster_id}}
    assert ({number: queue.number for number, queue in c.home.queues.items()}, c.broker.store.dropped) == ({4: 3}, [2])
    assert caplog.messages == []


def test_a_queue_has_its_policy_again_after_a_start(cluster):
    cluster.c.client().declare("q")
    cluster.a.change("put_policy", "/", "short", ".*", {"max-length": 1}, 0, "all")
    cluster.start("c")
    cluster.settle()
    client = cluster.b.client()
    client.fill("q", b"1", b"2")
    assert client.drain("q") == [b"2"]


def test_a_start_names_the_durable_queues_that_its_folder_lacks(cluster, caplog):
    for name in ("first", "second"):
        cluster.c.client().declare(name)
    cluster.start("c")
    cluster.settle()
    cluster.c.member.pause("of a test")
    cluster.settle()
    assert [line for line in caplog.messages if "pauses" not in line] == [
        "Durable classic queues that are not in this folder, and so begin empty: 2, such as 'first'"
    ]


def test_only_the_home_keeps_the_body_of_a_delivery_and_counts_a_shared_one_once(cluster):
    owner, client = cluster.a.client(), cluster.b.client()
    for name in "qr":
        owner.declare(name)
        owner.call(m.QueueBind(queue=name, exchange="amq.fanout"))
    body = bytes(10_000)
    owner.publish(body, "", "amq.fanout")
    assert client.consume("q") == bodies_of(client.call(m.BasicGet(queue="r"))) == [body]
    assert [entry.message.body == body for entry in client.session.channels[1].unacked.values()] == [False, False]
    cluster.a.broker.alarms.memory_limit = 1
    assert cluster.a.broker.memory_bytes() == len(body) + 2 * 400


def test_a_home_reads_back_only_a_part_of_many_rejected_deliveries_in_one_turn(cluster):
    home = cluster.start("a", store=MemoryLog())
    cluster.settle()
    owner, client = home.client(), cluster.b.client()
    owner.declare("dead")
    owner.declare("q", {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    client.consume("q")
    for _ in range(300):
        owner.fill("q", bytes(120_000), delivery_mode=2)
        client.received()
        client.session.resume_output()
    page_out_deliveries([home.queue("q")])

    home.is_frozen = True  # so all rejections reach it in one turn
    client.call(m.BasicNack(0, multiple=True, requeue=False))
    cluster.wait(2000)
    home.is_frozen = False
    home.turn()
    assert 0 < home.queue("dead").ready_count < 150
    cluster.wait(2000)
    assert home.queue("dead").ready_count == 300
