"""Messages come, wait in order, are delivered, acknowledged and given back."""

from unittest.mock import Mock, patch

import pytest

from minirabbit.errors import AccessRefused
from minirabbit.queues.paged_out import NUMBER_BYTES
from tests.minirabbit.queues.rig import PLAIN, Client, Host, a_message, drain, publish


@pytest.fixture
def host() -> Host:
    return Host()


def test_messages_leave_in_the_order_in_which_they_came(host):
    queue = host.queue()
    publish(queue, "a", "b", "c")
    assert drain(queue) == ["a", "b", "c"]


def test_a_message_goes_straight_to_a_consumer_that_waits(host):
    queue, client = host.queue(), Client(no_ack=True)
    queue.add_consumer(client)
    publish(queue, "a")
    assert (client.seen, queue.ready_count, queue.unacked) == (["a"], 0, 0)


def test_a_new_consumer_gets_the_waiting_messages_before_newer_ones(host):
    queue, client = host.queue(), Client()
    publish(queue, "a", "b")
    queue.add_consumer(client)
    publish(queue, "c")
    assert client.seen == ["a", "b", "c"]


def test_deliveries_count_as_unacknowledged_until_the_ack(host):
    queue, client = host.queue(), Client()
    queue.add_consumer(client)
    publish(queue, "a", "bcd")
    before = (queue.ready_count, queue.unacked, queue.unacked_bytes)
    client.ack("a")
    assert (before, queue.unacked, queue.unacked_bytes) == ((0, 2, 4), 1, 3)


def test_a_requeued_message_keeps_its_position(host):
    queue, client = host.queue(), Client(prefetch=3)
    publish(queue, "a", "b", "c", "d", "e")
    queue.add_consumer(client)
    client.nack("a")  # it is delivered again, now after b and c
    queue.remove_consumer(client)
    client.nack("b")
    client.nack("c", "a")
    assert drain(queue) == ["a*", "b*", "c*", "d", "e"]


def test_a_requeued_message_goes_to_a_consumer_that_is_below_its_prefetch(host):
    queue, first, second = host.queue(), Client("first", prefetch=1), Client("second", prefetch=1)
    queue.add_consumer(first)
    publish(queue, "a", "b")
    queue.add_consumer(second)
    first.nack("a")
    assert (first.seen, second.seen) == (["a", "a*"], ["b"])


def test_a_message_taken_by_get_can_come_back_too(host):
    queue = host.queue()
    publish(queue, "a", "b")
    queue.requeue([queue.get(no_ack=False)])
    assert drain(queue) == ["a*", "b"]


def test_a_rejected_message_becomes_a_dead_letter_and_an_acknowledged_one_does_not(host):
    queue = host.queue(dead_letter_exchange="dead")
    client = Client()
    queue.add_consumer(client)
    publish(queue, "a", "b")
    client.ack("a")
    client.reject("b")
    assert (host.dead_letters, queue.ready_count, queue.unacked) == ([("jobs", "b", "rejected")], 0, 0)


def test_purge_leaves_what_is_unacknowledged(host):
    queue, client = host.queue(), Client(prefetch=1)
    queue.add_consumer(client)
    publish(queue, "a", "b", "c")
    purged = queue.purge()
    client.nack("a")
    assert (purged, client.seen, queue.ready_count) == (2, ["a", "a*"], 0)


def test_a_deleted_queue_cancels_its_consumers_and_forgets_late_answers(host):
    queue = host.queue(durable=True, dead_letter_exchange="dead")
    client = Client()
    queue.add_consumer(client)
    publish(queue, "a", "b", "c", persistent=True)
    queue.delete()
    client.ack("a")
    client.reject("b")
    client.nack("c")
    assert (client.was_cancelled, queue.ready_count, queue.unacked, host.store.held) == (True, 0, 0, {})
    assert host.dead_letters == []


def test_an_exclusive_consumer_blocks_other_consumers(host):
    queue = host.queue()
    queue.add_consumer(Client(exclusive=True))
    with pytest.raises(AccessRefused, match="queue 'jobs' in vhost '/' in exclusive use"):
        queue.add_consumer(Client())


def test_an_exclusive_consumer_is_refused_if_the_queue_has_consumers(host):
    queue = host.queue()
    queue.add_consumer(Client())
    with pytest.raises(AccessRefused):
        queue.add_consumer(Client(exclusive=True))


def test_an_auto_delete_queue_goes_with_its_last_consumer(host):
    queue, first, second = host.queue(auto_delete=True), Client(), Client()
    queue.add_consumer(first)
    queue.add_consumer(second)
    queue.remove_consumer(first)
    before = list(host.removed)
    queue.remove_consumer(second)
    assert (before, host.removed) == ([], [("jobs", "auto_delete")])


def test_a_queue_knows_its_persistent_messages_and_its_head():
    queue = Host().queue(durable=True)
    assert queue.head is None
    publish(queue, "a", "b", "c", persistent=True)
    publish(queue, "d")
    first, _ = queue.get(no_ack=False), queue.get(no_ack=True)
    assert (queue.persistent_count, queue.head.body) == (2, b"c")
    queue.purge()
    assert queue.persistent_count == 1
    queue.acknowledge(first)
    assert queue.persistent_count == 0


@pytest.mark.parametrize("settle", [Client.ack, Client.reject])
def test_a_persistent_message_stays_in_the_log_until_it_is_acknowledged_or_rejected(host, settle):
    queue = host.queue(durable=True)
    client = Client()
    queue.add_consumer(client)
    publish(queue, "a", "b", persistent=True)
    settle(client, "a")
    assert [message.body for message, _, _ in host.store.held.values()] == [b"b"]


def test_a_waiting_message_leaves_the_log_when_a_consumer_without_acks_gets_it(host):
    queue = host.queue(durable=True)
    publish(queue, "a", persistent=True)
    before = len(host.store.held)
    queue.add_consumer(Client(no_ack=True))
    assert (before, host.store.held) == (1, {})


def test_a_persistent_message_is_not_logged_for_a_queue_that_ends_with_the_broker(host):
    publish(host.queue(durable=False), "a", persistent=True)
    assert host.store.held == {}


def test_a_dead_letter_gets_in_although_the_disk_is_full(host):
    queue = host.queue(durable=True)
    letter = a_message("a", persistent=True)
    letter.dead_letter = True
    host.store.refusing = OSError("disk full")
    assert (queue.publish(letter, PLAIN), drain(queue)) == (True, ["a"])


@pytest.mark.parametrize("overshoots", [False, True])
def test_a_full_quorum_queue_takes_one_more_message_only_in_a_version_that_overshoots(host, overshoots):
    queue = host.queue(durable=True, queue_type="quorum", max_length=1, overflow="reject-publish")
    publish(queue, "a")
    host.version = Mock(overshoots_max_length=overshoots)
    assert queue.accepts(a_message("b")) is overshoots


@pytest.mark.parametrize(("number", "deliveries", "redelivered"), [(5, 0, False), (5, 1, True), (4, 0, True)])
def test_a_message_from_the_log_is_redelivered_only_after_a_delivery_or_a_crash(host, number, deliveries, redelivered):
    host.store.doubtful_below = 5
    message = a_message("a", persistent=True)
    message.number = number
    assert host.queue(durable=True).read_back(message, 0, deliveries, 0).redelivered is redelivered


def test_a_message_that_is_only_in_the_log_takes_just_the_memory_of_its_number(host):
    queue = host.queue()
    publish(queue, "")
    with patch.object(type(queue.ready), "count_paged_out", return_value=1):
        assert queue.memory_bytes == NUMBER_BYTES
