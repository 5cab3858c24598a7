"""Long queues: most messages wait in the log as numbers, and come back in order."""

from random import Random

import pytest

from minirabbit.queues import ready_messages
from minirabbit.queues.queue import Queue
from minirabbit.queues.timers import Timers
from minirabbit.store.contract import Recovered
from minirabbit.store.no_log import NoLog
from minirabbit.versions import VERSIONS
from tests.minirabbit.queues.rig import PLAIN, Client, Host, a_message, drain, publish


@pytest.fixture(autouse=True)
def short_lines(monkeypatch):
    """Lines that are long after four messages, in blocks of five."""
    monkeypatch.setattr(ready_messages, "ASK_EVERY", 2)
    monkeypatch.setattr(ready_messages, "RESIDENT_MAX", 4)
    monkeypatch.setattr(ready_messages, "READ_MIN", 2)
    monkeypatch.setattr(ready_messages, "BLOCK", 5)


@pytest.fixture
def host() -> Host:
    return Host()


def bodies(count: int, first: int = 0) -> list[str]:
    return [f"{number:03}" for number in range(first, first + count)]


def paged_out(queue: Queue) -> int:
    """How many messages wait as numbers."""
    return queue.ready.count_paged_out()


def test_a_long_queue_keeps_only_numbers_and_gives_everything_back_in_order(host):
    queue = host.queue(durable=True)
    publish(queue, *bodies(100), persistent=True)
    as_numbers = paged_out(queue)
    assert (as_numbers, drain(queue), host.store.held, queue.paged_out_bytes) == (96, bodies(100), {}, 0)


def test_messages_come_back_by_many_at_a_time(host):
    queue = host.queue(durable=True)
    publish(queue, *bodies(500), persistent=True)
    drain(queue)
    assert host.store.reads < 110  # five at a time here, since a read ends with its block


def test_a_transient_message_behind_numbers_waits_in_the_log_too(host):
    queue = host.queue(durable=True)
    publish(queue, *bodies(6), persistent=True)
    publish(queue, "transient")
    publish(queue, "last", persistent=True)
    assert drain(queue) == [*bodies(6), "transient", "last"]


def test_transient_messages_stay_in_memory_while_there_is_enough(host):
    queue = host.queue()
    publish(queue, *bodies(50))
    assert (paged_out(queue), host.store.held) == (0, {})


def test_a_few_large_messages_are_enough_to_make_a_line_long(host, monkeypatch):
    monkeypatch.setattr(ready_messages, "RESIDENT_BYTES_MAX", 2000)
    queue = host.queue(durable=True)
    publish(queue, *("x" * 1000 for _ in range(4)), persistent=True)
    assert (paged_out(queue), queue.paged_out_bytes) == (2, 2000)


def test_transient_messages_go_to_the_log_when_memory_is_short(host):
    queue = host.queue()
    publish(queue, *bodies(3))
    host.memory_is_short = True
    publish(queue, *bodies(20, first=3))
    as_numbers = paged_out(queue)
    assert (as_numbers, drain(queue), host.store.held) == (20, bodies(23), {})


def test_a_requeued_message_precedes_paged_out_ones(host):
    queue, client = host.queue(durable=True), Client(prefetch=3)
    publish(queue, *bodies(20), persistent=True)
    queue.add_consumer(client)
    queue.remove_consumer(client)
    client.nack("002", "000")
    assert drain(queue)[:4] == ["000*", "002*", "003", "004"]


def test_purging_a_long_queue_tells_the_log_about_every_message(host):
    queue = host.queue(durable=True)
    publish(queue, *bodies(30), persistent=True)
    held = queue.get(no_ack=False)
    purged = queue.purge()
    remains = list(host.store.held)
    publish(queue, "new", persistent=True)
    assert (purged, remains, drain(queue)) == (29, [(queue.number, held.log_number)], ["new"])


def test_paged_out_messages_expire_too(host):
    queue = host.queue(durable=True, message_ttl=100)
    publish(queue, *bodies(20), persistent=True)
    host.pass_time(100)
    assert (queue.ready_count, host.store.held) == (0, {})


def test_each_priority_has_a_long_line_of_its_own(host):
    queue = host.queue(durable=True, max_priority=3)
    for body in bodies(20):
        publish(queue, body, persistent=True, priority=int(body) % 2)
    odd, even = ([body for body in bodies(20) if int(body) % 2 == rest] for rest in (1, 0))
    assert drain(queue) == odd + even


def test_without_a_log_everything_stays_in_memory(host):
    host.store = NoLog()
    queue = host.queue(durable=True)
    publish(queue, *bodies(50), persistent=True)
    assert (paged_out(queue), drain(queue)) == (0, bodies(50))


def test_memory_is_counted_by_what_lies_in_it(host):
    queue, client = host.queue(durable=True), Client(prefetch=1)
    queue.add_consumer(client)
    empty = queue.memory_bytes
    publish(queue, "x" * 1000, persistent=True)
    one = queue.memory_bytes
    publish(queue, *("x" * 1000 for _ in range(4)), persistent=True)
    five = queue.memory_bytes
    publish(queue, *("x" * 1000 for _ in range(10)), persistent=True)
    assert (empty, five - 5 * one, queue.memory_bytes - five) == (0, 0, 80)


class TestAfterARestart:
    def restart(self, host: Host, old: Queue, **settings) -> Queue:
        """A new process finds what the log holds for the old queue."""
        held = [(number, record) for (queue, number), record in host.store.held.items() if queue == old.number]
        recovered = Recovered()
        for number, (message, _, _) in held:
            recovered.numbers.setdefault(0, ready_messages.array("Q")).append(number)
            recovered.bytes += len(message.body)
        host.timers = Timers()
        host.queues -= 1
        queue = host.queue(durable=True, **settings)
        queue.recover(recovered)
        return queue

    def test_messages_are_back_in_order(self, host):
        old = host.queue(durable=True)
        publish(old, *bodies(20), persistent=True)
        queue = self.restart(host, old)
        assert (queue.ready_count, queue.ready_bytes, drain(queue)) == (20, 60, bodies(20))

    def test_after_a_crash_each_may_have_been_delivered(self, host):
        old = host.queue(durable=True)
        publish(old, "a", "b", persistent=True)
        host.store.doubtful_below = 3
        queue = self.restart(host, old)
        publish(queue, "c", persistent=True)
        assert drain(queue) == ["a*", "b*", "c"]

    def test_what_came_back_once_is_still_marked(self, host):
        old = host.queue(durable=True)
        publish(old, "a", "b", persistent=True)
        old.requeue([old.get(no_ack=False)])
        assert drain(self.restart(host, old)) == ["a*", "b"]

    def test_time_went_on_meanwhile(self, host):
        old = host.queue(durable=True, message_ttl=100)
        publish(old, "a", persistent=True)
        host.pass_time(50)
        publish(old, "b", persistent=True)
        host.now_ms += 50
        queue = self.restart(host, old)
        before = queue.ready_count
        host.pass_time(50)
        assert (before, queue.ready_count) == (1, 0)


def test_a_message_that_nobody_has_to_keep_is_never_written(host):
    queue, client = host.queue(durable=True), Client(no_ack=True)
    queue.add_consumer(client)
    publish(queue, "a", persistent=True)
    assert host.store.last_number == 0


def test_two_queues_settle_one_message_each_for_itself(host):
    durable, transient = host.queue("one", durable=True), host.queue("two")
    message = a_message("shared", persistent=True)
    durable.publish(message, PLAIN)
    transient.publish(message, PLAIN)
    drain(transient)
    before = list(host.store.held)
    drain(durable)
    assert (before, host.store.held) == ([(durable.number, message.number)], {})


def test_a_disk_that_takes_nothing_refuses_persistent_messages_only(host):
    queue = host.queue(durable=True)
    host.store.refusing = OSError("disk full")
    assert [*publish(queue, "a", persistent=True), *publish(queue, "b")] == [False, True]


LIMITED = {"queue_type": "quorum", "delivery_limit": 9}


@pytest.mark.parametrize(
    ("arguments", "version"), [({}, "4.2"), ({"max_priority": 9}, "4.2"), (LIMITED, "4.2"), (LIMITED, "4.4")]
)
def test_the_first_few_are_those_that_leave_next_and_they_stay(host, arguments, version, monkeypatch):
    monkeypatch.setattr("minirabbit.queues.quorum_queue.counted", lambda message, _: message)  # these have no header
    host.version = VERSIONS[version]
    for seed in range(200):
        random = Random(seed)
        queue = host.queue(durable=True, **arguments)
        for body in bodies(random.randrange(20)):
            publish(queue, body, persistent=True, priority=random.choice([0, 1, 9]))
        delivered = [queue.get(no_ack=False) for _ in range(random.randint(0, queue.ready_count // 2))]
        queue.requeue(random.sample(delivered, random.randint(0, len(delivered))))
        for _ in range(random.randrange(20)):
            queue.page_out()

        ready = queue.ready_count
        first_few = [entry.message.body.decode() + "*" * entry.redelivered for entry in queue.ready.first_few(5)]
        drained = drain(queue)
        assert (first_few, len(drained), queue.paged_out_bytes) == (drained[:5], ready, 0), seed
