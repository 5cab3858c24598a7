"""A long queue on a real message log is purged while some of its messages are not acknowledged."""

import pytest

from tests.minirabbit.queues.rig import PLAIN, Host, a_message, publish


@pytest.fixture
async def queue(folder):
    """Queue 1 of the log.  It shares its 3,000 messages with queue 2."""
    host = Host()
    host.store = folder.open()
    first, second = host.queue(durable=True, max_priority=1), host.queue(durable=True)
    for number in range(3000):
        message = a_message(str(number), persistent=True)
        first.publish(message, PLAIN)
        second.publish(message, PLAIN)
    host.store.flush()
    return first


def after_a_kill(folder, queue=1):
    """End the turn and start again.  Returns the body and the count of failed deliveries for each message of the queue."""
    folder.log.flush()
    log = folder.open()
    return [(message.body, deliveries) for message, _, deliveries in log.read(folder.found[queue], queue)]


async def test_the_purged_messages_are_not_listed_in_the_log(folder, queue):
    queue.get(no_ack=False)
    size = len(folder.octets())
    assert queue.purge() == 2999
    folder.log.flush()
    assert len(folder.octets()) - size < 200


async def test_unacknowledged_messages_keep_their_order_and_their_counts(folder, queue):
    first, _ = queue.get(no_ack=False), queue.get(no_ack=False)
    queue.requeue([first])
    queue.get(no_ack=False)
    queue.purge()
    publish(queue, "after", persistent=True)
    assert after_a_kill(folder) == [(b"0", 1), (b"1", 0), (b"after", 0)]


@pytest.mark.parametrize("same_turn", [True, False])
async def test_deliveries_can_be_answered_after_the_purge(folder, queue, same_turn):
    first, second, third = (queue.get(no_ack=False) for _ in range(3))
    queue.purge()
    if not same_turn:
        folder.log.flush()
    queue.acknowledge(first)
    queue.requeue([second])
    queue.reject(third)
    assert after_a_kill(folder) == [(b"1", 1)]


async def test_a_message_that_came_and_was_delivered_in_the_turn_of_the_purge_stays(folder, queue):
    publish(queue, "delivered", "waiting", persistent=True, priority=1)
    queue.get(no_ack=False)
    queue.purge()
    assert after_a_kill(folder) == [(b"delivered", 0)]


async def test_another_queue_keeps_the_messages_that_it_shares(folder, queue):
    queue.get(no_ack=False)
    queue.purge()
    assert after_a_kill(folder, 2) == [(b"%d" % number, 0) for number in range(3000)]


async def test_a_large_unacknowledged_message_is_not_written_again(folder, queue):
    publish(queue, "x" * 50_000, persistent=True, priority=1)
    queue.get(no_ack=False)
    folder.log.flush()
    queue.purge()
    assert after_a_kill(folder) == [(b"x" * 50_000, 0)]
    assert folder.octets().count(b"x" * 50_000) == 1
