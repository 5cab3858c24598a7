"""Limits of time, length and size for messages and queues, and how policies change them."""

import pytest

from minirabbit.message import Message, address_of
from minirabbit.wire.properties import make_header
from tests.minirabbit.queues.rig import PLAIN, Client, Host, drain, publish


@pytest.fixture
def host() -> Host:
    return Host()


class TestTimeToLive:
    @pytest.mark.parametrize(("of_queue", "of_message"), [({"message_ttl": 100}, {}), ({}, {"expiration": "100"})])
    def test_a_message_expires_on_time_though_nobody_asks(self, host, of_queue, of_message):
        queue = host.queue(dead_letter_exchange="dead", **of_queue)
        publish(queue, "a", **of_message)
        host.pass_time(99)
        before = queue.ready_count
        host.pass_time(1)
        assert (before, queue.ready_count, host.dead_letters) == (1, 0, [("jobs", "a", "expired")])

    def test_the_shorter_ttl_of_queue_and_message_counts(self, host):
        queue = host.queue(message_ttl=100)
        publish(queue, "a", expiration="30")
        publish(queue, "b", expiration="3000")
        host.pass_time(30)
        before = queue.ready_count
        host.pass_time(70)
        assert (before, queue.ready_count) == (1, 0)

    def test_an_expired_message_behind_a_living_one_is_counted_but_never_delivered(self, host):
        queue = host.queue()
        publish(queue, "lives", expiration="1000")
        publish(queue, "dies", expiration="10")
        publish(queue, "stays")
        host.pass_time(500)
        assert (queue.ready_count, drain(queue)) == (3, ["lives", "stays"])

    def test_with_a_ttl_of_zero_a_message_is_delivered_at_once_or_never(self, host):
        queue, client = host.queue(message_ttl=0), Client(prefetch=1)
        publish(queue, "a")
        queue.add_consumer(client)
        publish(queue, "b", "c")
        client.ack()
        assert (client.seen, queue.ready_count) == (["b"], 0)

    def test_time_goes_on_while_a_consumer_holds_the_message(self, host):
        queue, client = host.queue(message_ttl=100, dead_letter_exchange="dead"), Client(prefetch=1)
        queue.add_consumer(client)
        publish(queue, "a")
        host.pass_time(200)
        held = queue.unacked
        client.nack("a")
        assert (held, client.seen, host.dead_letters) == (1, ["a"], [("jobs", "a", "expired")])

    def test_the_next_message_expires_in_its_turn_after_the_head_was_taken(self, host):
        queue = host.queue()
        publish(queue, "a", expiration="1000")
        publish(queue, "b", expiration="200")
        queue.get(no_ack=True)
        host.pass_time(200)
        assert queue.ready_count == 0

    def test_a_message_also_expires_if_the_clock_begins_at_zero(self, host):
        host.now_ms = 0
        queue = host.queue(message_ttl=0)
        publish(queue, "a")
        host.pass_time(1)
        assert queue.ready_count == 0


class TestLength:
    def test_the_head_is_dropped_to_make_room(self, host):
        queue = host.queue(max_length=2, dead_letter_exchange="dead")
        publish(queue, "a", "b", "c")
        assert (host.dead_letters, drain(queue)) == ([("jobs", "a", "maxlen")], ["b", "c"])

    def test_octets_of_bodies_are_limited_too(self, host):
        queue = host.queue(max_length_bytes=6)
        publish(queue, "aaa", "bbb", "cccc")
        assert drain(queue) == ["cccc"]

    def test_messages_that_consumers_hold_do_not_count(self, host):
        queue, client = host.queue(max_length=1), Client(prefetch=2)
        queue.add_consumer(client)
        publish(queue, "a", "b", "c")
        assert (client.seen, queue.ready_count) == (["a", "b"], 1)

    def test_a_full_queue_can_reject_what_comes(self, host):
        queue = host.queue(max_length=1, overflow="reject-publish", dead_letter_exchange="dead")
        assert (publish(queue, "a", "b"), drain(queue), host.dead_letters) == ([True, False], ["a"], [])

    def test_what_is_rejected_can_become_a_dead_letter(self, host):
        queue = host.queue(max_length=1, overflow="reject-publish-dlx", dead_letter_exchange="dead")
        assert (publish(queue, "a", "b"), host.dead_letters) == ([True, False], [("jobs", "b", "maxlen")])

    def test_a_returned_message_can_push_out_the_first_although_a_consumer_has_room(self, host):
        queue, client = host.queue(max_length=1), Client(prefetch=1)
        queue.add_consumer(client)
        publish(queue, "a", "b")
        client.nack("a")
        assert (client.seen, queue.ready_count) == (["a", "b"], 0)

    def test_a_quorum_queue_delivers_returned_messages_before_its_limit_drops_any(self, host):
        queue = host.queue(durable=True, queue_type="quorum", max_length=1)
        failing = Client("failing")
        queue.add_consumer(failing)
        for body in "abc":
            queue.publish(Message(address_of("", "jobs"), make_header(1), body.encode(), True), PLAIN)
        queue.remove_consumer(failing)
        other = Client("other", no_ack=True, prefetch=1)  # without acks, it has room for more than its prefetch
        queue.add_consumer(other)
        failing.nack()
        assert other.seen == ["a*", "b*", "c*"]

    def test_a_returned_message_is_kept_where_publishes_are_rejected(self, host):
        queue, client = host.queue(max_length=1, overflow="reject-publish"), Client(prefetch=1)
        queue.add_consumer(client)
        publish(queue, "a", "b")
        queue.remove_consumer(client)
        client.nack("a")
        assert drain(queue) == ["a*", "b"]


class TestPriorities:
    def test_higher_priorities_leave_first_and_equal_ones_in_order(self, host):
        queue = host.queue(max_priority=5)
        for body, priority in (("a1", 1), ("b5", 5), ("c0", 0), ("d5", 5), ("e9", 9)):
            publish(queue, body, priority=priority)
        assert drain(queue) == ["b5", "d5", "e9", "a1", "c0"]

    def test_a_returned_message_keeps_its_priority_and_its_place(self, host):
        queue = host.queue(max_priority=5)
        for body, priority in (("a", 1), ("b", 5), ("c", 5), ("d", 1)):
            publish(queue, body, priority=priority)
        held = [queue.get(no_ack=False) for _ in range(3)]
        queue.requeue(reversed(held))
        assert drain(queue) == ["b*", "c*", "a*", "d"]

    def test_without_the_argument_priorities_mean_nothing(self, host):
        queue = host.queue()
        publish(queue, "a")
        publish(queue, "b", priority=9)
        assert drain(queue) == ["a", "b"]

    def test_a_full_queue_drops_the_message_that_would_be_delivered_first(self, host):
        queue = host.queue(max_priority=5, max_length=1)
        publish(queue, "low", priority=1)
        publish(queue, "high", priority=5)
        assert drain(queue) == ["low"]


class TestTheEndOfAQueue:
    def test_an_unused_queue_goes_after_its_time(self, host):
        host.queue(expires=100)
        host.pass_time(99)
        before = list(host.removed)
        host.pass_time(1)
        assert (before, host.removed) == ([], [("jobs", "expired")])

    def test_each_use_of_a_queue_restarts_its_expiry(self, host):
        queue = host.queue(expires=100)
        host.pass_time(1)
        queue.get(no_ack=True)
        host.pass_time(99)
        queue.redeclare()
        host.pass_time(99)
        before = list(host.removed)
        host.pass_time(1)
        assert (before, host.removed) == ([], [("jobs", "expired")])

    def test_a_consumer_keeps_the_queue_alive(self, host):
        queue, client = host.queue(expires=100), Client()
        queue.add_consumer(client)
        host.pass_time(500)
        before = list(host.removed)
        queue.remove_consumer(client)
        host.pass_time(100)
        assert (before, host.removed) == ([], [("jobs", "expired")])

    def test_publishing_does_not_count_as_use(self, host):
        queue = host.queue(expires=100)
        host.pass_time(60)
        publish(queue, "a")
        host.pass_time(40)
        assert host.removed == [("jobs", "expired")]


class TestPolicies:
    """Measured: how a living queue takes a new policy."""

    def test_the_max_length_of_a_new_policy_trims_the_queue_at_once(self, host):
        queue = host.queue()
        publish(queue, "a", "b", "c")
        queue.use_policy({"max-length": 1})
        assert drain(queue) == ["c"]

    def test_a_time_to_live_counts_for_later_messages_only(self, host):
        queue = host.queue()
        publish(queue, "old")
        queue.use_policy({"message-ttl": 10})
        publish(queue, "new")
        host.pass_time(20)
        assert (queue.ready_count, drain(queue)) == (2, ["old"])

    def test_the_queue_expiry_of_a_new_policy_starts_at_once(self, host):
        queue = host.queue()
        host.pass_time(1000)
        queue.use_policy({"expires": 100})
        host.pass_time(99)
        before = list(host.removed)
        host.pass_time(1)
        assert (before, host.removed) == ([], [("jobs", "expired")])

    def test_of_policy_and_argument_the_smaller_number_wins_and_otherwise_the_argument(self, host):
        queue = host.queue(max_length=3, dead_letter_exchange="own")
        queue.use_policy({"max-length": 2, "message-ttl": 5, "dead-letter-exchange": "other"})
        rules = queue.rules
        assert (rules.max_length, rules.message_ttl, rules.dead_letter_exchange) == (2, 5, "own")

    def test_a_policy_that_ends_leaves_only_the_arguments(self, host):
        queue = host.queue(max_length=3)
        queue.use_policy({"max-length": 1})
        queue.use_policy({})
        assert queue.rules.max_length == 3
