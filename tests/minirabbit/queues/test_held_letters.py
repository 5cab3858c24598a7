"""At-least-once dead-lettering: a quorum queue holds a dead letter until every target has it."""

import asyncio
from random import Random
from unittest.mock import patch

import pytest

from minirabbit.definitions.policies import Policy
from minirabbit.queues.death_history import deaths_of
from minirabbit.queues.held_letters import FAILURES_MAX
from simulation.disk import DiskOptions, SimulatedDisk
from tests.minirabbit.brokers import broker_on, make_broker, pass_time, publish, take
from tests.minirabbit.queues.rig import SAFE, MemoryLog

TO_DEAD = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
ONLY_ONE = {"x-max-length": 1, "x-overflow": "reject-publish"}


@pytest.fixture
def host():
    return make_broker(store=MemoryLog()).virtual_hosts["/"]


def declare(host, name, arguments=None):
    return host.declare_queue(None, name, durable=True, arguments=arguments)


def reject(queue, *bodies, key="work", exchange=""):
    for body in bodies:
        publish(queue.host, key, body, exchange)
        queue.reject(queue.get(no_ack=False))
    queue.host.broker.end_turn()


def collect(host, name):
    """Take messages one by one, and give the broker a second for each."""
    bodies = []
    pass_time(host.broker, 1000)
    while (message := take(host, name)) is not None:
        bodies.append(message.body)
        pass_time(host.broker, 1000)
    return bodies


def test_letters_wait_for_room_in_their_target(host, caplog):
    work = declare(host, "work", SAFE | TO_DEAD)
    declare(host, "dead", ONLY_ONE)
    reject(work, b"1", b"22", b"333")
    assert (work.ready_count, work.held_letters.ready_count, work.held_letters.ready_bytes) == (0, 2, 5)
    assert caplog.text.count("Dead letters of queue 'work' in vhost '/' wait: queue 'dead' is full") == 1
    assert (collect(host, "dead"), host.store.held, len(host.timers)) == ([b"1", b"22", b"333"], {}, 0)


def test_letters_wait_for_their_exchange_and_for_a_route_and_die_only_once(host):
    work = declare(host, "work", SAFE | {"x-dead-letter-exchange": "late", "x-message-ttl": 5})
    publish(host, "work", b"1")
    pass_time(host.broker, 10)
    host.declare_exchange("late")
    declare(host, "dead")
    assert (collect(host, "dead"), work.held_letters.ready_count) == ([], 1)
    host.bind_queue(None, "dead", "late", "work")
    pass_time(host.broker, 1000)
    letter = take(host, "dead")
    history = [(death["reason"], death["count"], death["exchange"]) for death in deaths_of(letter)]
    assert (letter.exchange, letter.routing_key, history) == ("late", "work", [("expired", 1, "")])


@pytest.mark.parametrize("strategy", [{}, SAFE], ids=["at most once", "at least once"])
def test_a_routing_key_that_no_delivery_can_carry_counts_as_no_route(host, caplog, strategy):
    declare(host, "dead")
    host.bind_queue(None, "dead", "amq.fanout", "")
    for name, key in {"fits": "k" * 255, "too long": "é" * 128}.items():
        arguments = {"x-dead-letter-exchange": "amq.fanout", "x-dead-letter-routing-key": key}
        reject(declare(host, name, strategy | arguments), name.encode(), key=name)
    assert collect(host, "dead") == [b"fits"]
    assert caplog.text.count("its dead-letter routing key has more than 255 bytes") == 1
    if strategy:
        assert host.queues["too long"].held_letters.ready_count == 1


def test_a_target_that_has_a_letter_does_not_get_it_again(host):
    work = declare(host, "work", SAFE | {"x-dead-letter-exchange": "amq.fanout"})
    declare(host, "dead")
    for name, arguments in ("wide", {}), ("narrow", TO_DEAD | {"x-max-length": 1, "x-overflow": "reject-publish-dlx"}):
        declare(host, name, arguments)
        host.bind_queue(None, name, "amq.fanout", "")
    reject(work, b"1", b"2")
    assert [collect(host, name) for name in ("wide", "narrow", "dead")] == [[b"1", b"2"], [b"1", b"2"], []]


def test_a_letter_without_a_route_does_not_delay_the_next(host):
    work = declare(host, "work", SAFE | {"x-dead-letter-exchange": ""})
    host.bind_queue(None, "work", "amq.fanout", "")
    declare(host, "dead")
    reject(work, *[b"astray"] * (FAILURES_MAX - 1), key="nowhere", exchange="amq.fanout")
    reject(work, b"1", key="dead", exchange="amq.fanout")
    assert take(host, "dead").body == b"1"


def test_held_letters_count_against_the_limit_and_go_only_with_their_queue(host):
    work = declare(host, "work", SAFE | TO_DEAD | {"x-max-length": 2})
    reject(work, b"1", b"2")
    assert (publish(host, "work"), work.purge(), work.held_letters.ready_count) == ((["work"], False), 0, 2)
    host.delete_queue(None, "work")
    assert (host.store.held, len(host.timers)) == ({}, 0)


def test_a_letter_can_return_to_its_own_full_queue(host):
    work = declare(host, "work", SAFE | ONLY_ONE | {"x-dead-letter-exchange": ""})
    reject(work, b"1")
    assert (work.ready_count, work.held_letters.ready_count) == (1, 0)


def test_a_policy_can_redirect_held_letters_or_end_the_guarantee(host, caplog):
    def policy(key, strategy):
        definition = {"dead-letter-exchange": "", "dead-letter-routing-key": key, "dead-letter-strategy": strategy}
        host.broker.put_policy(Policy("/", "p", "^work$", definition))

    policy("misspelt", "at-least-once")
    work = declare(host, "work", {"x-queue-type": "quorum", "x-overflow": "reject-publish"})
    declare(host, "dead", ONLY_ONE)
    reject(work, b"1", b"2")
    policy("dead", "at-least-once")
    pass_time(host.broker, 1000)
    policy("dead", "at-most-once")
    pass_time(host.broker, 1000)
    assert (collect(host, "dead"), host.store.held) == ([b"1"], {})
    assert "are dropped, because its strategy is no longer at-least-once" in caplog.text


def test_the_strategy_without_reject_publish_is_named_in_the_log(host, caplog):
    declare(host, "good", SAFE | TO_DEAD)
    declare(host, "work", SAFE | TO_DEAD | {"x-overflow": "drop-head"})
    host.apply_policies()
    assert [record.getMessage()[:47] for record in caplog.records] == [
        "Queue 'work' in vhost '/' may lose dead letters"
    ]


async def test_held_letters_survive_a_crash_and_reach_no_consumer_of_their_queue():
    disk = SimulatedDisk(Random(1), DiskOptions())
    bodies = [b"small", b"large" * 2000]
    host = broker_on(disk).virtual_hosts["/"]
    work = declare(host, "work", SAFE | TO_DEAD)
    for body in *bodies, b"alive":
        publish(host, "work", body)
    host.broker.end_turn()
    for _ in bodies:
        work.reject(work.get(no_ack=False))
    host.broker.end_turn()
    disk.crash()

    host = broker_on(disk).virtual_hosts["/"]
    work = host.queues["work"]
    assert (work.ready_count, work.ready_bytes, work.held_letters.ready_bytes) == (1, 5, 10_005)
    declare(host, "dead")
    pass_time(host.broker, 1000)
    disk.crash()

    host = broker_on(disk).virtual_hosts["/"]
    assert (collect(host, "dead"), collect(host, "work"), host.queues["work"].held_letters) == (
        bodies,
        [b"alive"],
        None,
    )


async def test_letters_that_were_paged_out_arrive_once_the_log_can_be_read_again(host):
    failures = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.append(type(context["exception"])))
    work = declare(host, "work", SAFE | TO_DEAD)
    reject(work, b"1", b"2", b"3")
    assert all([work.held_letters.page_out(), work.held_letters.page_out()])
    with patch.object(host.store, "read", side_effect=OSError):
        pass_time(host.broker, 3000)
    declare(host, "dead")
    assert (set(failures), collect(host, "dead")) == ({OSError}, [b"1", b"2", b"3"])
