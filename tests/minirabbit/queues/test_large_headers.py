"""Large headers count for the memory alarm, once for each object, and only while they are in memory."""

from random import Random

import pytest

from minirabbit.queues.entry import ENTRY_BYTES
from minirabbit.queues.large_headers import SMALL_HEADER_BYTES
from minirabbit.wire import methods as m
from minirabbit.wire.properties import make_header
from simulation.disk import SimulatedDisk
from tests.minirabbit.brokers import broker_on, make_broker, pass_time, publish, take
from tests.minirabbit.cluster.memory_cluster import Cluster
from tests.minirabbit.memory_client import Client, publishing
from tests.minirabbit.queues.rig import MemoryLog

TRACE = {"trace": "t" * 4000}
EXCESS = len(make_header(1, headers=TRACE, delivery_mode=2, priority=0)) - SMALL_HEADER_BYTES
"""What the header of one message of `fill` adds."""

QUORUM = {"x-queue-type": "quorum"}
KINDS = {"classic": {}, "priorities": {"x-max-priority": 9}, "quorum": QUORUM}
TO_ALL = {"x-dead-letter-exchange": "amq.fanout"}
AT_LEAST_ONCE = {**QUORUM, **TO_ALL, "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
each_kind = pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)


def declared(arguments, broker=None):
    """Return a client of a broker that has the durable queue q."""
    client = Client(broker or make_broker(store=MemoryLog()))
    client.call(m.QueueDeclare(queue="q", durable=True, arguments=arguments))
    return client


def fill(client, count=4, key="q", exchange=""):
    """Publish messages of two priorities, each with a large header of its own."""
    for number in range(count):
        client.publish(b"x", key, exchange, headers=TRACE, delivery_mode=2, priority=number % 2 * 9)


def counted(client):
    return client.broker.large_headers.size_bytes


def page_out_all(client):
    for queue in client.broker.all_queues():
        while queue.page_out():
            pass


# -- what counts --------------------------------------------------------------------------------------------------------


@each_kind
def test_headers_count_for_the_broker_but_not_for_the_sizes_and_limits_of_a_queue(kind):
    client = declared({**kind, "x-max-length-bytes": 4})
    fill(client)
    client.call(m.BasicGet(queue="q"))
    (queue,) = client.broker.all_queues()
    assert (queue.ready_bytes, queue.unacked_bytes, queue.memory_bytes) == (3, 1, 4 + 4 * ENTRY_BYTES)
    assert client.broker.memory_bytes() == queue.memory_bytes + 4 * EXCESS


@pytest.mark.parametrize(("size_bytes", "excess"), [(SMALL_HEADER_BYTES, 0), (SMALL_HEADER_BYTES + 1, 1)])
def test_a_header_counts_by_what_it_exceeds_a_small_one(size_bytes, excess):
    client = declared({})
    client.publish(b"", "q", message_id="i" * (size_bytes - len(make_header(0, message_id=""))))
    assert client.broker.memory_bytes() == ENTRY_BYTES + excess


def test_a_header_in_many_queues_counts_once_until_the_last_queue_lets_it_go():
    client = Client(make_broker())
    for name in "abc":
        client.call(m.QueueDeclare(queue=name), m.QueueBind(queue=name, exchange="amq.fanout"))
    fill(client, 1, exchange="amq.fanout")
    sums = []
    for name in "abc":
        sums.append(counted(client))
        client.call(m.BasicGet(queue=name, no_ack=True))
    assert (sums, counted(client)) == ([EXCESS] * 3, 0)


def test_repeated_messages_share_one_header_which_counts_once():
    client = declared({})
    client.write(publishing(b"x", "q", headers=TRACE, delivery_mode=2, priority=0) * 100)
    assert client.broker.memory_bytes() == 100 * (1 + ENTRY_BYTES) + EXCESS


def test_a_shared_body_still_counts_once_if_only_the_headers_make_memory_short():
    client = Client(make_broker())
    for name in "ab":
        client.call(m.QueueDeclare(queue=name), m.QueueBind(queue=name, exchange="amq.fanout"))
    client.publish(bytes(500), "", "amq.fanout", headers=TRACE, delivery_mode=2, priority=0)
    client.broker.alarms.memory_limit = 2 * EXCESS
    assert client.broker.memory_bytes() == 500 + 2 * ENTRY_BYTES + EXCESS


# -- every way out ------------------------------------------------------------------------------------------------------

GET_ALL = [m.BasicGet(queue="q")] * 4
REQUEUE_ALL = m.BasicNack(0, True, True)
ACK_ALL = m.BasicAck(0, True)
PURGE = m.QueuePurge(queue="q")
DELETE = m.QueueDelete(queue="q")
CLOSE = m.ChannelClose(200, "", 0, 0)
WAYS_OUT = {
    "get without acks": [m.BasicGet(queue="q", no_ack=True)] * 4,
    "consume without acks": [m.BasicConsume(queue="q", no_ack=True)],
    "ack each": [m.BasicConsume(queue="q"), *(m.BasicAck(tag, False) for tag in range(1, 5))],
    "ack all": [*GET_ALL, ACK_ALL],
    "ack in a transaction": [m.TxSelect(), *GET_ALL, ACK_ALL, m.TxRollback(), ACK_ALL, m.TxCommit()],
    "reject": [*GET_ALL, m.BasicNack(0, True, False)],
    "requeue, then ack": [*GET_ALL, REQUEUE_ALL, *GET_ALL, ACK_ALL],
    "purge": [PURGE],
    "requeue, then purge": [*GET_ALL, REQUEUE_ALL, PURGE],
    "purge, then ack": [m.BasicGet(queue="q"), PURGE, ACK_ALL],
    "delete": [DELETE],
    "delete, then ack": [*GET_ALL, DELETE, ACK_ALL],
    "delete, then requeue": [*GET_ALL, DELETE, REQUEUE_ALL],
    "delete, then close": [*GET_ALL, DELETE, CLOSE],
    "delete, then close in a transaction": [m.TxSelect(), *GET_ALL, ACK_ALL, DELETE, CLOSE],
}
each_way_out = pytest.mark.parametrize("methods", WAYS_OUT.values(), ids=WAYS_OUT)


@each_kind
@each_way_out
@pytest.mark.parametrize("is_paged_out", [False, True])
def test_the_sum_returns_to_zero_whatever_a_client_does_with_the_messages(kind, methods, is_paged_out):
    client = declared(kind)
    fill(client)
    if is_paged_out:
        page_out_all(client)
    before = counted(client)
    for method in methods:
        client.call(method)
    assert (before, client.broker.memory_bytes()) == (0 if is_paged_out else 4 * EXCESS, 0)


@pytest.mark.parametrize(
    "rule",
    [
        {"x-message-ttl": 500},
        {"x-expires": 500},
        {"x-max-length": 0},
        {"x-max-length": 0, "x-overflow": "reject-publish"},
        {"x-message-ttl": 500, **TO_ALL},
        {"x-message-ttl": 500, **QUORUM},
    ],
)
def test_the_sum_returns_to_zero_when_a_rule_drops_the_messages(rule):
    client = declared(rule)
    fill(client)
    pass_time(client.broker, 1000)
    assert client.broker.memory_bytes() == 0


def test_the_sum_returns_to_zero_at_the_delivery_limit():
    client = declared({**QUORUM, "x-delivery-limit": 1})
    fill(client)
    client.call(*GET_ALL, REQUEUE_ALL)
    count_bytes = len(b"\x10x-delivery-countl") + 8
    assert counted(client) == 4 * (EXCESS + count_bytes)
    client.call(*GET_ALL, REQUEUE_ALL)
    assert client.broker.memory_bytes() == 0


def test_the_sum_returns_to_zero_when_a_virtual_host_is_deleted():
    client = declared({})
    fill(client)
    client.call(m.BasicGet(queue="q"))
    client.broker.delete_virtual_host("/")
    assert client.broker.memory_bytes() == 0


@pytest.mark.parametrize("end", ["forwarded", "deleted"])
def test_held_dead_letters_count_until_they_leave(end):
    client = declared(AT_LEAST_ONCE)
    fill(client)
    client.call(*GET_ALL, m.BasicNack(0, True, False))
    pass_time(client.broker, 1000)
    assert 4 * EXCESS < counted(client) < 5 * EXCESS  # they have gained the header x-death
    if end == "deleted":
        client.call(DELETE)
    else:
        client.call(m.QueueDeclare(queue="dead"), m.QueueBind(queue="dead", exchange="amq.fanout"))
        client.call(m.BasicConsume(queue="dead", no_ack=True))
    pass_time(client.broker, 2000)
    assert client.broker.memory_bytes() == 0


# -- paging, restarts and clusters --------------------------------------------------------------------------------------


@each_kind
def test_headers_alone_raise_the_alarm_and_paging_ends_it(kind):
    client = declared(kind)
    broker = client.broker
    broker.alarms.memory_limit = 10 * EXCESS
    fill(client, 10)
    alarms = []
    for _ in range(2):
        broker.look_at_alarms(broker.memory_bytes(), None)
        alarms.append(list(broker.alarms))
        pass_time(broker, 1000)
    assert (alarms, counted(client)) == ([["memory"], []], 0)


@each_kind
def test_messages_that_go_straight_to_the_log_do_not_count(kind):
    client = declared(kind)
    fill(client, 2)
    page_out_all(client)
    fill(client)
    assert counted(client) == 0


def test_a_returned_message_that_goes_straight_to_the_log_does_not_count():
    client = declared({**QUORUM, "x-delivery-limit": -1})
    fill(client, 1)
    client.call(m.BasicGet(queue="q"))
    fill(client, 1)
    page_out_all(client)
    client.call(REQUEUE_ALL)
    assert counted(client) == 0


@each_kind
def test_after_a_restart_headers_count_once_they_are_read_back_a_few_at_a_time(kind):
    disk = SimulatedDisk(Random(1))
    broker = broker_on(disk)
    host = broker.virtual_hosts["/"]
    host.declare_queue(None, "q", durable=True, arguments=kind)
    large = {"headers": {"trace": "t" * 100_000}, "delivery_mode": 2}
    for _ in range(6):
        publish(host, "q", b"x", **large)
    broker.end_turn()

    broker = broker_on(disk)
    in_memory = []
    for _ in range(6):
        take(broker.virtual_hosts["/"], "q")
        in_memory.append(broker.large_headers.size_bytes / (len(make_header(1, **large)) - SMALL_HEADER_BYTES))
    assert in_memory == [1, 3, 2, 1, 1, 0]  # the reads bring two, three and one


@pytest.mark.heavy
@each_way_out
@pytest.mark.parametrize(("kind", "copies"), [({}, [4, 0, 0]), (QUORUM, [4, 4, 4])], ids=["classic", "quorum"])
def test_in_a_cluster_each_node_counts_the_headers_of_the_queues_that_it_has(kind, copies, methods):
    cluster = Cluster()
    cluster.a.client().declare("q", kind)
    client = cluster.b.client()
    fill(client)
    assert [node.broker.memory_bytes() / (1 + ENTRY_BYTES + EXCESS) for node in cluster] == copies
    for method in methods:
        client.call(method)
    cluster.tick()
    assert [node.broker.memory_bytes() for node in cluster] == [0, 0, 0]


def test_the_headers_of_a_snapshot_replace_those_that_a_node_has_counted():
    cluster = Cluster()
    client = cluster.b.client()
    client.declare("q", QUORUM)
    fill(client)
    client.call(m.BasicGet(queue="q"))
    cluster.c.member.restore(cluster.a.snapshot())
    assert cluster.c.broker.memory_bytes() == 4 * (1 + ENTRY_BYTES + EXCESS)
    client.call(ACK_ALL, PURGE)
    assert cluster.c.broker.memory_bytes() == 0
