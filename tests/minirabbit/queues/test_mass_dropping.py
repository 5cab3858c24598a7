"""A queue that must drop a whole backlog does so in many turns, and loses nothing on the way."""

from random import Random

import pytest

from minirabbit.definitions.policies import Policy
from minirabbit.queues.timers import TURN_WORK
from minirabbit.wire.methods import BasicGet, BasicGetEmpty
from simulation.disk import DiskOptions, SimulatedDisk
from tests.minirabbit.brokers import broker_on, make_broker, pass_time, publish, take
from tests.minirabbit.memory_client import Client as Connection
from tests.minirabbit.queues.rig import Client, MemoryLog

TO_DEAD = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
BODY, COUNT = bytes(100_000), 300
MOST = TURN_WORK // len(BODY)


def backlog(broker, names=("work",), **properties):
    host = broker.virtual_hosts["/"]
    host.declare_queue(None, "dead", durable=True)
    for name in names:
        host.declare_queue(None, name, durable=True, arguments=TO_DEAD)
        for _ in range(COUNT // len(names)):
            publish(host, name, BODY, **properties)
    broker.end_turn()
    return host, host.queues[names[0]], host.queues["dead"]


@pytest.mark.parametrize("names", [["work"], [f"work{number}" for number in range(30)]], ids=["one", "many"])
def test_a_lower_limit_takes_effect_in_several_turns(names):
    broker = make_broker(store=MemoryLog())
    _, _, dead = backlog(broker, names)
    broker.put_policy(Policy("/", "p", "^work", {"max-length": 1}))
    broker.end_turn()
    assert 0 < dead.ready_count < MOST
    pass_time(broker, 100)
    assert dead.ready_count == COUNT - len(names)


def test_a_consumer_gets_no_expired_message_and_then_the_one_behind_them():
    broker = make_broker(store=MemoryLog())
    host, work, dead = backlog(broker, expiration="5")
    publish(host, "work", b"fresh")
    broker.clock.ms += 10
    broker.begin_turn()
    assert work.get(no_ack=True) is None
    work.add_consumer(consumer := Client())
    publish(host, "work", b"later")  # it must not overtake the waiting messages
    assert (consumer.seen, work.ready_count > COUNT - 2 * MOST) == ([], True)
    pass_time(broker, 100)
    assert (consumer.seen, dead.ready_count) == (["fresh", "later"], COUNT)


def test_other_queues_keep_their_limits_meanwhile():
    broker = make_broker(store=MemoryLog())
    host, _, _ = backlog(broker)
    short = host.declare_queue(None, "short", arguments={"x-max-length": 1})
    broker.put_policy(Policy("/", "p", "^work", {"max-length": 1}))
    for number in range(5000):
        publish(host, "short", b"%d" % number)
    assert (short.ready_count, take(host, "short").body) == (1, b"4999")


def test_transient_dead_letters_do_not_fill_the_memory():
    broker = make_broker(store=MemoryLog())
    broker.alarms.memory_limit = TURN_WORK
    _, _, dead = backlog(broker, expiration="5")
    pass_time(broker, 100)
    assert (dead.ready_count, broker.memory_bytes() < TURN_WORK) == (COUNT, True)


@pytest.mark.heavy
async def test_a_start_after_the_time_to_live_is_bounded_and_may_be_interrupted():
    disk = SimulatedDisk(Random(1), DiskOptions())
    backlog(broker_on(disk), expiration="5", delivery_mode=2)
    disk.crash()
    assert 0 < broker_on(disk, after_ms=10).virtual_hosts["/"].queues["dead"].ready_count < MOST
    disk.crash()
    broker = broker_on(disk, after_ms=10)
    pass_time(broker, 100)
    assert [queue.ready_count for queue in broker.all_queues()] == [COUNT, 0]


def test_basic_get_waits_for_the_live_message_behind_expired_ones():
    broker = make_broker(store=MemoryLog())
    host, work, dead = backlog(broker, expiration="5")
    publish(host, "work", b"fresh")
    broker.clock.ms += 10
    client = Connection(broker)
    assert client.call(*[BasicGet(queue="work", no_ack=True)] * 2) == []
    assert 0 < dead.ready_count <= MOST
    broker.finish_work()
    (_, body), empty = client.received()
    assert (body, empty, dead.ready_count, work.get_empty) == (b"fresh", BasicGetEmpty(), COUNT, 1)
