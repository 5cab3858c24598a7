"""Waiting and unacknowledged messages leave memory when it is short, and shared bodies count once."""

import asyncio
import errno
from random import Random

import pytest

from minirabbit.resources.alarms import Alarms
from minirabbit.wire.methods import BasicAck, BasicConsume, BasicNack, BasicReject, QueueDeclare, QueuePurge
from minirabbit.wire.properties import properties_of
from simulation.disk import DiskOptions, SimulatedDisk
from tests.minirabbit.brokers import broker_on, make_broker, pass_time, publish, take
from tests.minirabbit.live_server import live_server
from tests.minirabbit.memory_client import Client
from tests.minirabbit.queues.rig import MemoryLog

LIMIT = 100_000


def look(broker):
    """Do what the server does once a second.  Return whether an alarm is on."""
    broker.look_at_alarms(broker.memory_bytes() + sum(session.held_bytes for session in broker.sessions), None)
    pass_time(broker, 1000)
    return bool(broker.alarms)


def small_broker(store=None):
    broker = make_broker(store=store)
    broker.alarms.memory_limit = LIMIT
    return broker, broker.virtual_hosts["/"]


@pytest.mark.parametrize("consumed", [False, True])
def test_a_body_in_many_queues_counts_once(consumed):
    broker, host = small_broker()
    client = Client(broker)
    for number in range(50):
        host.declare_queue(None, f"q{number}")
        host.bind_queue(None, f"q{number}", "amq.fanout", "")
        if consumed:
            client.call(BasicConsume(queue=f"q{number}"))
    publish(host, "", bytes(10_000), "amq.fanout")
    assert (look(broker), broker.memory_bytes()) == (False, 10_000 + 50 * 400)


@pytest.mark.parametrize("delivery_mode", [1, 2])
@pytest.mark.parametrize("arguments", [{}, {"x-max-priority": 3}, {"x-queue-type": "quorum"}])
def test_what_a_lost_consumer_gave_back_leaves_memory_and_keeps_its_order(delivery_mode, arguments):
    broker, host = small_broker(MemoryLog())
    client = Client(broker)
    client.call(QueueDeclare(queue="q", durable=True, arguments=arguments), BasicConsume(queue="q"))
    bodies = [b"%d" % number for number in range(400)]
    for body in bodies:
        publish(host, "q", body, delivery_mode=delivery_mode)
    assert (look(broker), look(broker)) == (True, True)
    client.session.lost()
    look(broker)  # this pages out what was still in memory
    assert not look(broker)
    entries = [host.queues["q"].get(no_ack=True) for _ in bodies]
    assert [(entry.message.body, entry.redelivered) for entry in entries] == [(body, True) for body in bodies]
    assert (broker.memory_bytes(), host.store.held) == (0, {})


def test_many_short_queues_leave_memory_in_several_turns(monkeypatch):
    monkeypatch.setattr("minirabbit.resources.paging.PAGE_BYTES", 10_000)
    broker, host = small_broker(MemoryLog())
    for number in range(30):
        host.declare_queue(None, f"q{number}")
        for letter in b"abcde":
            publish(host, f"q{number}", bytes([letter]) * 1000)
    assert (look(broker), look(broker)) == (True, False)
    assert [take(host, "q7").body[:1] for _ in range(5)] == [b"a", b"b", b"c", b"d", b"e"]


def test_the_message_of_a_blocked_publisher_does_not_keep_the_alarm_on():
    broker, host = small_broker(MemoryLog())
    client = Client(broker)
    client.call(QueueDeclare(queue="q"))
    broker.look_at_alarms(LIMIT, None)  # the server looked while most of the message had arrived
    client.publish(bytes(LIMIT), "q")
    assert client.session.blocked
    assert (look(broker), host.queues["q"].ready_count) == (False, 1)


# -- unacknowledged messages --------------------------------------------------------------------------------------------

BODIES = [b"%05d" % number * 2000 for number in range(30)]
TO_DEAD = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
QUORUM = {"x-queue-type": "quorum"}
ENTRIES_BYTES = len(BODIES) * 400


@pytest.fixture
def disk():
    return SimulatedDisk(Random(1), DiskOptions(stall=0))


def holding(disk, arguments, bodies=BODIES):
    """Return a broker, its virtual host, and a client that holds these bodies of the queue `q`.  Memory is short."""
    broker = broker_on(disk)
    host = broker.virtual_hosts["/"]
    client = Client(broker)
    host.declare_queue(None, "dead", durable=True)
    client.call(QueueDeclare(queue="q", durable=True, arguments=arguments), BasicConsume(queue="q", consumer_tag="c"))
    for body in bodies:
        client.publish(body, "q", delivery_mode=2, headers={"trace": "t" * 500})
    broker.alarms.memory_limit = LIMIT
    look(broker)
    return broker, host, client


def drained(host, name):
    return list(iter(lambda: take(host, name), None))


async def test_deliveries_leave_memory_and_an_ack_reads_nothing(disk):
    broker, host, client = holding(disk, {})
    assert (look(broker), broker.memory_bytes(), host.queues["q"].unacked_bytes) == (False, ENTRIES_BYTES, 300_000)
    client.call(BasicAck(0, multiple=True))
    assert (broker.memory_bytes(), broker.store.read_bytes, host.queues["q"].persistent_count) == (0, 0, 0)
    broker.store.close()
    assert broker_on(disk).virtual_hosts["/"].queues["q"].ready_count == 0


async def test_deliveries_leave_memory_in_several_turns_even_if_the_disk_is_low(disk, monkeypatch):
    monkeypatch.setattr("minirabbit.resources.paging.DELIVERIES_MAX", 7)
    broker, _, client = holding(disk, {}, [])
    for body in BODIES:
        client.publish(body, "q", delivery_mode=2)
    broker.alarms.disk_limit = 2
    broker.look_at_alarms(broker.memory_bytes(), 1)
    pass_time(broker, 1)
    assert broker.memory_bytes() == ENTRIES_BYTES + 2 * 10_000  # memory is no longer short after four turns


@pytest.mark.parametrize("is_lost", [False, True])
@pytest.mark.parametrize("arguments", [{}, {"x-max-priority": 3}, QUORUM, {**QUORUM, "x-delivery-limit": 5}])
async def test_paged_out_deliveries_are_requeued_in_order_without_a_read(disk, arguments, is_lost):
    broker, host, client = holding(disk, arguments)
    queue = host.queues["q"]
    if is_lost:
        client.session.lost()
    else:
        queue.remove_consumer(queue.consumers[0])
        client.call(BasicNack(0, multiple=True, requeue=True))
    assert (broker.memory_bytes(), broker.store.read_bytes) == (len(BODIES) * 8, 0)
    entries = [queue.get(no_ack=True) for _ in BODIES]
    assert [(entry.message.body, entry.redelivered) for entry in entries] == [(body, True) for body in BODIES]
    count = {"x-delivery-count": 1} if "x-queue-type" in arguments else {}
    assert properties_of(entries[0].message.header).headers == {"trace": "t" * 500, **count}
    assert broker.memory_bytes() == 0


@pytest.mark.parametrize(("arguments", "requeue"), [({}, False), ({**QUORUM, "x-delivery-limit": 0}, True)])
async def test_a_paged_out_delivery_becomes_a_whole_dead_letter(disk, arguments, requeue):
    broker, _, client = holding(disk, {**TO_DEAD, **arguments})
    client.call(BasicNack(0, multiple=True, requeue=requeue))
    broker.store.close()
    host = broker_on(disk).virtual_hosts["/"]
    letters = drained(host, "dead")
    assert ([letter.body for letter in letters], host.queues["q"].ready_count) == (BODIES, 0)
    assert {properties_of(letter.header).headers["trace"] for letter in letters} == {"t" * 500}


async def test_one_turn_reads_back_only_a_part_of_many_rejected_deliveries(disk, monkeypatch):
    monkeypatch.setattr("minirabbit.connections.fair_share.READ_BYTES", 20)  # a share then reads 40 kB
    broker, host, client = holding(disk, TO_DEAD)
    entries = list(client.session.channels[1].unacked.values())
    client.call(BasicNack(0, multiple=True, requeue=False))
    broker.go_on()
    assert 0 < broker.store.read_bytes <= 40_000
    broker.finish_work()
    assert [letter.body for letter in drained(host, "dead")] == BODIES
    assert not any(isinstance(entry.message.body, bytes) for entry in entries)


async def test_a_rejected_delivery_that_cannot_be_read_is_requeued(disk, monkeypatch):
    broker, host, client = holding(disk, TO_DEAD)
    failures = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(context["exception"].errno))

    def fail_once(*_):
        monkeypatch.undo()
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(broker.store, "read", fail_once)
    [(again, body)] = client.call(BasicReject(3, requeue=False))
    assert (again.redelivered, body, failures, host.queues["dead"].ready_count) == (True, BODIES[2], [errno.EIO], 0)


async def test_a_purge_keeps_paged_out_deliveries_in_their_order(disk):
    broker, host, client = holding(disk, {}, [])
    queue = host.queues["q"]
    broker.alarms.memory_limit = 1
    client.publish(b"paged out", "q", delivery_mode=2)
    look(broker)
    broker.alarms.memory_limit = LIMIT
    look(broker)
    client.publish(b"in memory", "q", delivery_mode=2)
    queue.remove_consumer(queue.consumers[0])
    for _ in range(200):
        publish(host, "q", b"purged", delivery_mode=2)
    client.call(QueuePurge(queue="q"))
    assert (queue.paged_unacked.count, queue.persistent_count) == (1, 2)
    broker.store.close()
    assert [each.body for each in drained(broker_on(disk).virtual_hosts["/"], "q")] == [b"paged out", b"in memory"]


async def test_the_server_notices_at_once_that_a_consumer_takes_a_backlog(disk, monkeypatch):
    monkeypatch.setattr("minirabbit.server.LOOK_SECONDS", 3600)  # no regular check helps
    alarms = Alarms(memory_limit=8_000_000, paging_ratio=0.5, disk_limit=0)
    async with live_server(disk=disk, dir="data", alarms=alarms) as live:
        client = await live.client()
        await client.call(QueueDeclare(queue="q", durable=True))
        alarms.memory_is_short = True
        for _ in range(300):
            publish(live.broker.virtual_hosts["/"], "q", bytes(100_000), delivery_mode=2)
        await client.call(QueueDeclare(queue="q", passive=True))
        await client.call(BasicConsume(queue="q"))
        peak_bytes = 0
        for _ in range(300):
            await client.next()
            peak_bytes = max(peak_bytes, live.broker.memory_bytes())
        assert peak_bytes < 15_000_000  # of 30 MB
