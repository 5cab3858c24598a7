"""The choice of the next consumer: prefetch limits, turns, priorities, and a single active consumer."""

import pytest

from minirabbit.errors import AccessRefused
from minirabbit.queues.consumers import ChannelPrefetch, end_subscriptions
from tests.minirabbit.queues.rig import Client, Host, drain, publish


@pytest.fixture
def host() -> Host:
    return Host()


def test_a_consumer_holds_no_more_than_its_prefetch(host):
    queue, client = host.queue(), Client(prefetch=2)
    queue.add_consumer(client)
    publish(queue, "a", "b", "c", "d")
    before = list(client.seen)
    client.ack("a")
    assert (before, client.seen) == (["a", "b"], ["a", "b", "c"])


def test_a_stalled_consumer_takes_turns_again_only_when_it_has_room(host):
    queue = host.queue()
    client = Client(prefetch=1)
    queue.add_consumer(client)
    publish(queue, "a", "b")
    queue.purge()
    queue.wake(client)
    before = client.stalled
    client.ack("a")
    assert (before, client.stalled) == (True, False)


def test_no_prefetch_limits_a_consumer_without_acks(host):
    queue, client = host.queue(), Client(no_ack=True, prefetch=1)
    queue.add_consumer(client)
    publish(queue, "a", "b", "c")
    assert client.seen == ["a", "b", "c"]


def test_a_full_channel_prefetch_stops_the_consumers_without_acks_of_its_channel(host):
    """Measured on RabbitMQ 3.10.8."""
    channel_prefetch = ChannelPrefetch(1)
    jobs, mails, limited, free = (
        host.queue("jobs"),
        host.queue("mails"),
        Client(channel_prefetch=channel_prefetch),
        Client(channel_prefetch=channel_prefetch),
    )
    free.no_ack = True
    jobs.add_consumer(limited)
    mails.add_consumer(free)
    publish(jobs, "a")
    publish(mails, "b", "c")
    before = list(free.seen)
    limited.ack("a")
    mails.wake(free)
    assert (before, free.seen) == ([], ["b", "c"])


def test_consumers_of_one_channel_share_its_channel_prefetch_on_different_queues(host):
    """Basic.Qos with global=1."""
    channel_prefetch = ChannelPrefetch(2)
    first, second = (
        Client("first", channel_prefetch=channel_prefetch),
        Client("second", channel_prefetch=channel_prefetch),
    )
    jobs, mails = host.queue("jobs"), host.queue("mails")
    jobs.add_consumer(first)
    mails.add_consumer(second)
    publish(jobs, "a", "b")
    publish(mails, "c")
    before = list(second.seen)
    first.ack("a")
    mails.wake(second)
    assert (before, first.seen, second.seen) == ([], ["a", "b"], ["c"])


def test_a_larger_channel_prefetch_acts_on_running_consumers(host):
    """Celery raises its prefetch by one for each task with an ETA, while its consumer runs."""
    channel_prefetch = ChannelPrefetch(1)
    queue, client = host.queue(), Client(channel_prefetch=channel_prefetch)
    queue.add_consumer(client)
    publish(queue, "a", "b", "c")
    channel_prefetch.limit = 2
    queue.wake(client)
    assert client.seen == ["a", "b"]


def test_consumers_that_are_woken_together_share_the_new_room(host):
    """Measured: the real broker serves them in turn when a common limit is raised."""
    channel_prefetch = ChannelPrefetch(1)
    queue, one, two = (
        host.queue(),
        Client("one", channel_prefetch=channel_prefetch),
        Client("two", channel_prefetch=channel_prefetch),
    )
    queue.add_consumer(one)
    queue.add_consumer(two)
    publish(queue, *"abcde")
    channel_prefetch.limit = 5
    queue.wake(one, two)
    assert sorted([len(one.seen), len(two.seen)]) == [2, 3]


def test_equal_consumers_take_turns(host):
    queue = host.queue()
    clients = [Client(tag) for tag in "xyz"]
    for client in clients:
        queue.add_consumer(client)
    publish(queue, *"abcdef")
    assert [client.seen for client in clients] == [["a", "d"], ["b", "e"], ["c", "f"]]


def test_the_higher_priority_is_served_as_long_as_it_has_room(host):
    queue, low, high = host.queue(), Client("low"), Client("high", priority=10, prefetch=2)
    queue.add_consumer(low)
    queue.add_consumer(high)
    publish(queue, "a", "b", "c")
    high.ack()
    publish(queue, "d")
    assert (high.seen, low.seen) == (["a", "b", "d"], ["c"])


def test_a_client_that_does_not_read_gets_nothing_until_it_reads_again(host):
    queue, client = host.queue(), Client()
    queue.add_consumer(client)
    client.paused = True
    publish(queue, "a")
    before = list(client.seen)
    client.paused = False
    queue.wake(client)
    assert (before, client.seen) == ([], ["a"])


def test_an_ack_after_the_cancel_still_makes_room_in_the_channel_prefetch(host):
    channel_prefetch = ChannelPrefetch(1)
    queue, client = host.queue(), Client(channel_prefetch=channel_prefetch)
    queue.add_consumer(client)
    publish(queue, "a")
    queue.remove_consumer(client)
    client.ack("a")
    assert (channel_prefetch.unacked, queue.unacked) == (0, 0)


def test_waking_a_consumer_that_left_gives_it_nothing(host):
    queue, client = host.queue(), Client(prefetch=1)
    queue.add_consumer(client)
    publish(queue, "a", "b")
    queue.remove_consumer(client)
    client.ack("a")
    queue.wake(client)
    assert (client.seen, queue.ready_count) == (["a"], 1)


class TestASingleActiveConsumer:
    def test_a_single_active_consumer_gets_everything_until_the_next_takes_over(self, host):
        queue, first, second = host.queue(single_active_consumer=True), Client("first"), Client("second")
        queue.add_consumer(first)
        queue.add_consumer(second)
        publish(queue, "a", "b")
        queue.remove_consumer(first)
        publish(queue, "c")
        assert (first.seen, second.seen, queue.active) == (["a", "b"], ["c"], second)

    def test_what_a_lost_channel_held_comes_before_what_came_later(self, host):
        queue, first, second = host.queue(single_active_consumer=True), Client("first", prefetch=2), Client("second")
        queue.add_consumer(first)
        queue.add_consumer(second)
        publish(queue, "a", "b", "c")
        end_subscriptions([first], list(first.holds.values()))
        assert second.seen == ["a*", "b*", "c"]

    def test_nobody_else_is_served_while_the_active_one_has_no_room(self, host):
        queue, first, second = host.queue(single_active_consumer=True), Client("first", prefetch=1), Client("second")
        queue.add_consumer(first)
        queue.add_consumer(second)
        publish(queue, "a", "b")
        first.nack("a")
        assert (first.seen, second.seen) == (["a", "a*"], [])

    def test_an_exclusive_consumer_is_refused(self, host):
        with pytest.raises(AccessRefused, match="in exclusive use"):
            host.queue(single_active_consumer=True).add_consumer(Client(exclusive=True))


def test_a_lost_channel_gives_back_what_it_held_on_all_queues(host):
    jobs, mails, client, other = host.queue("jobs"), host.queue("mails"), Client("lost"), Client("other")
    jobs.add_consumer(client)
    publish(jobs, "a", "b")
    publish(mails, "c")
    taken = mails.get(no_ack=False)
    jobs.add_consumer(other)
    end_subscriptions([client], [*client.holds.values(), taken])
    assert (other.seen, jobs.consumers, drain(mails)) == (["a*", "b*"], [other], ["c*"])


def test_a_consumer_leaves_without_a_search_among_the_others(host):
    compared = []

    class Counting(Client):
        __hash__ = Client.__hash__

        def __eq__(self, other):
            compared.append(other)
            return self is other

    queue, clients = host.queue(), [Counting() for _ in range(100)]
    for client in clients:
        queue.add_consumer(client)
    for client in reversed(clients):
        queue.remove_consumer(client)
    assert (len(compared), queue.consumers) == (0, [])
