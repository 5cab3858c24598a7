"""A queue beside an obvious model, under random calls.

The model is one sorted list.  Whenever the queue delivers a message, the model checks that this message leaves next, that it
is marked as redelivered if and only if it was delivered before, and that the right consumer gets it.  After each call both
count the same messages, so none is lost and none appears twice.
"""

from array import array
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from minirabbit.message import Message, address_of
from minirabbit.queues import ready_messages
from minirabbit.queues.consumers import Consumer, end_subscriptions
from minirabbit.queues.entry import Entry
from minirabbit.queues.large_headers import SMALL_HEADER_BYTES
from minirabbit.queues.timers import Timers
from minirabbit.store.contract import Recovered
from minirabbit.wire.properties import make_header, properties_of
from tests.minirabbit.queues.rig import Host

ANSWERS = st.sampled_from(["nack", "nack", "ack", "reject"])


@dataclass
class Record:
    """What the model knows about a message.  Messages leave in the order of their keys."""

    body: str
    key: tuple[int, ...]
    priority: int
    expires_at_ms: int | None
    persistent: bool
    redelivered: bool = False


@dataclass
class Model:
    """The queue as one would explain it on a blackboard."""

    ready: dict[str, Record] = field(default_factory=dict)
    held: dict[str, Record] = field(default_factory=dict)
    dead: list[tuple[str, str]] = field(default_factory=list)
    max_length: int | None = None
    rejects: bool = False

    def first(self) -> Record:
        return min(self.ready.values(), key=lambda record: record.key)

    def drop_expired(self, now_ms: int) -> None:
        while self.ready and (expires := self.first().expires_at_ms) is not None and expires <= now_ms:
            self.die("expired")

    def tidy(self, now_ms: int) -> None:
        while self.max_length is not None and not self.rejects and len(self.ready) > self.max_length:
            self.die("maxlen")
        self.drop_expired(now_ms)

    def die(self, reason: str) -> None:
        body = self.first().body
        del self.ready[body]
        self.dead.append((body, reason))


class CheckedConsumer(Consumer):
    """A consumer that asks the model about each message that it gets."""

    def __init__(self, test: QueueMachine, **settings: Any) -> None:
        super().__init__("tag", **settings)
        self.test = test
        self.entries: dict[str, Entry] = {}

    def deliver(self, message: Message, redelivered: bool, entry: Entry | None) -> None:
        test, body = self.test, message.body.decode()
        assert self in test.consumers, "a consumer that left gets nothing"
        assert self.no_ack or not self.prefetch or len(self.entries) < self.prefetch, "it had no room"
        assert all(other.is_full for other in test.consumers if other.priority > self.priority)
        test.leaves(body, redelivered)
        assert (entry is None) == self.no_ack
        if entry is not None:
            self.entries[body] = entry
            test.model.held[body] = test.last

    @property
    def is_full(self) -> bool:
        return not self.no_ack and 0 < self.prefetch <= len(self.entries)


class QueueMachine(RuleBasedStateMachine):
    """Random calls to a classic queue with priorities, whose lines are long after three messages."""

    arguments: dict[str, Any] = {"max_priority": 3}  # noqa: RUF012

    def __init__(self) -> None:
        super().__init__()
        self.limits = (
            ready_messages.ASK_EVERY,
            ready_messages.RESIDENT_MAX,
            ready_messages.READ_MIN,
            ready_messages.BLOCK,
        )
        ready_messages.ASK_EVERY, ready_messages.RESIDENT_MAX, ready_messages.READ_MIN, ready_messages.BLOCK = (
            2,
            3,
            2,
            4,
        )
        self.host = Host()
        self.queue = self.host.queue(durable=True, dead_letter_exchange="dead", **self.arguments)
        self.model = Model()
        self.consumers: list[CheckedConsumer] = []
        self.taken: dict[str, Entry] = {}  # by Basic.Get
        self.count = 0
        self.arriving = ""
        self.last: Record

    def teardown(self) -> None:
        ready_messages.ASK_EVERY, ready_messages.RESIDENT_MAX, ready_messages.READ_MIN, ready_messages.BLOCK = (
            self.limits
        )

    # -- what the queue is compared with ------------------------------------------------------------------------------

    def leaves(self, body: str, redelivered: bool) -> None:
        """The queue hands out a message: the model says whether it is the right one."""
        if body != self.arriving:  # with no time to live a message may still be delivered at once
            self.model.drop_expired(self.host.now_ms)
        self.last = self.model.first()
        assert (body, redelivered) == (self.last.body, self.last.redelivered)
        del self.model.ready[body]

    def key_of_new(self, priority: int) -> tuple[int, ...]:
        return (-priority, self.count)

    def returns(self, body: str, channel_closed: bool) -> None:
        """A delivery goes back to its old place."""
        record = self.model.held.pop(body)
        record.redelivered = True
        self.model.ready[body] = record

    def requeue(self, in_the_queue: Callable[[], None]) -> None:
        """The length limit drops messages before the returned ones are delivered again."""
        self.model.tidy(self.host.now_ms)
        in_the_queue()
        self.model.drop_expired(self.host.now_ms)

    # -- calls --------------------------------------------------------------------------------------------------------

    @rule(
        persistent=st.booleans(),
        priority=st.sampled_from([0, 0, 0, 2, 5]),
        expiration=st.sampled_from([None, None, None, None, 0, 10, 50]),
        times=st.integers(1, 6),
    )
    def publish(self, persistent: bool, priority: int, expiration: int | None, times: int) -> None:
        for _ in range(times):
            self.count += 1
            model, now_ms, body = self.model, self.host.now_ms, f"m{self.count}"
            full = model.rejects and model.max_length is not None and len(model.ready) >= model.max_length
            if not full:
                level = min(priority, self.queue.max_priority)
                expires = None if expiration is None else now_ms + expiration
                model.ready[body] = Record(body, self.key_of_new(level), level, expires, persistent)
            text = None if expiration is None else str(expiration)
            mode = 2 if persistent else None
            trace = "t" * (self.count % 200)  # some headers are large, and some only with a delivery count
            header = make_header(len(body), priority=priority or None, expiration=text, delivery_mode=mode, type=trace)
            message = Message(address_of("", "jobs"), header, body.encode(), persistent)
            self.arriving = body
            assert self.queue.publish(message, properties_of(header)) is not full
            self.arriving = ""
            model.tidy(now_ms)

    @precondition(lambda self: len(self.consumers) < 3)
    @rule(
        prefetch=st.sampled_from([1, 1, 2, 2, 4, 0]),
        no_ack=st.sampled_from([False] * 5 + [True]),
        priority=st.integers(0, 1),
    )
    def consume(self, prefetch: int, no_ack: bool, priority: int) -> None:
        consumer = CheckedConsumer(self, prefetch=prefetch, no_ack=no_ack, priority=priority)
        self.consumers.append(consumer)
        self.queue.add_consumer(consumer)
        self.model.drop_expired(self.host.now_ms)

    @precondition(lambda self: self.consumers)
    @rule(data=st.data())
    def lose_a_channel(self, data: st.DataObject) -> None:
        consumer = self.consumers.pop(data.draw(st.integers(0, len(self.consumers) - 1)))
        for body in consumer.entries:
            self.returns(body, channel_closed=True)
        self.requeue(lambda: end_subscriptions([consumer], list(consumer.entries.values())))

    @precondition(lambda self: any(consumer.entries for consumer in self.consumers))
    @rule(data=st.data(), answer=ANSWERS)
    def answer(self, data: st.DataObject, answer: str) -> None:
        consumer = data.draw(st.sampled_from([consumer for consumer in self.consumers if consumer.entries]))
        bodies = data.draw(st.lists(st.sampled_from(sorted(consumer.entries)), min_size=1, unique=True))
        entries = [consumer.entries.pop(body) for body in bodies]
        self.settle(answer, bodies, entries)
        self.queue.wake(consumer)
        self.model.drop_expired(self.host.now_ms)

    def settle(self, answer: str, bodies: list[str], entries: list[Entry]) -> None:
        """Answer these deliveries, in the model and in the queue."""
        if answer == "nack":
            for body in bodies:
                self.returns(body, channel_closed=False)
            self.requeue(lambda: self.queue.requeue(entries))
            return
        for body, entry in zip(bodies, entries, strict=True):
            del self.model.held[body]
            if answer == "reject":
                self.model.dead.append((body, "rejected"))
                self.queue.reject(entry)
            else:
                self.queue.acknowledge(entry)

    @precondition(lambda self: self.queue.ready_count)
    @rule(no_ack=st.sampled_from([False, False, True]), times=st.integers(1, 6))
    def get_some(self, no_ack: bool, times: int) -> None:
        for _ in range(times):
            self.get(no_ack)

    def get(self, no_ack: bool) -> None:
        entry = self.queue.get(no_ack)
        self.model.drop_expired(self.host.now_ms)
        if entry is None:
            assert not self.model.ready
            return
        body = entry.message.body.decode()
        self.leaves(body, entry.redelivered)
        if not no_ack:
            self.taken[body] = entry
            self.model.held[body] = self.last
        self.model.drop_expired(self.host.now_ms)

    @precondition(lambda self: self.taken)
    @rule(answer=ANSWERS)
    def answer_what_was_taken(self, answer: str) -> None:
        bodies, entries = list(self.taken), list(self.taken.values())
        self.taken.clear()
        self.settle(answer, bodies, entries)

    @rule(milliseconds=st.sampled_from([1, 10, 30]))
    def pass_time(self, milliseconds: int) -> None:
        self.host.pass_time(milliseconds)
        self.model.drop_expired(self.host.now_ms)

    @rule(max_length=st.sampled_from([None, None, 0, 3, 6]), rejects=st.booleans())
    def change_the_policy(self, max_length: int | None, rejects: bool) -> None:
        self.model.max_length, self.model.rejects = max_length, rejects
        definition: dict[str, Any] = {"overflow": "reject-publish"} if rejects else {}
        self.queue.use_policy(definition if max_length is None else definition | {"max-length": max_length})
        self.model.tidy(self.host.now_ms)

    @rule(is_short=st.booleans())
    def run_short_of_memory(self, is_short: bool) -> None:
        self.host.memory_is_short = is_short

    @rule(count=st.sampled_from([1, 3, 100]))
    def page_out(self, count: int) -> None:
        for _ in range(count):
            self.queue.page_out()

    @precondition(lambda self: self.queue.ready_count > 12)
    @rule()
    def purge(self) -> None:
        assert self.queue.purge() == len(self.model.ready)
        self.model.ready.clear()

    # -- what is always true ------------------------------------------------------------------------------------------

    @invariant()
    def both_hold_the_same_messages(self) -> None:
        queue, model = self.queue, self.model
        found = (queue.ready_count, queue.ready_bytes, queue.unacked, queue.unacked_bytes)
        assert found == (len(model.ready), sum(map(len, model.ready)), len(model.held), sum(map(len, model.held)))

    @invariant()
    def the_large_headers_in_memory_are_counted(self) -> None:
        consumed = [entry for consumer in self.consumers for entry in consumer.entries.values()]
        entries = [*self.queue.in_memory(), *self.taken.values(), *consumed]
        sizes = [max(0, len(entry.message.header) - SMALL_HEADER_BYTES) for entry in entries]
        assert self.queue.large_headers.size_bytes == sum(sizes)

    @invariant()
    def the_same_messages_died_for_the_same_reasons(self) -> None:
        assert [(body, reason) for _, body, reason in self.host.dead_letters] == self.model.dead

    @invariant()
    def no_message_waits_while_a_consumer_has_room(self) -> None:
        assert not self.queue.ready_count or all(consumer.is_full for consumer in self.consumers)

    @invariant()
    def the_log_holds_what_must_survive_and_nothing_that_is_gone(self) -> None:
        logged = {message.body.decode() for message, _, _ in self.host.store.held.values()}
        alive = self.model.ready | self.model.held
        assert {body for body, record in alive.items() if record.persistent} <= logged <= alive.keys()


class RestartedQueueMachine(QueueMachine):
    """Random calls with crashes: every persistent message is back in order, and marked as redelivered."""

    @rule()
    def crash(self) -> None:
        recovered = Recovered()
        for message, _, _ in self.host.store.held.values():
            if message.persistent:
                priority = self.model_record(message).priority
                recovered.numbers.setdefault(priority, array("Q")).append(message.number)
                recovered.bytes += len(message.body)
        self.host.store.held = {key: kept for key, kept in self.host.store.held.items() if kept[0].persistent}
        self.host.store.doubtful_below = self.host.store.last_number + 1
        alive = self.model.ready | self.model.held
        self.model.ready = {body: record for body, record in alive.items() if record.persistent}
        for record in self.model.ready.values():
            record.redelivered = True
        self.model.held, self.model.max_length, self.model.rejects = {}, None, False
        self.consumers, self.taken = [], {}

        self.host.timers = Timers()
        self.host.queues -= 1
        self.queue = self.host.queue(durable=True, dead_letter_exchange="dead", **self.arguments)
        self.queue.recover(recovered)
        self.model.drop_expired(self.host.now_ms)

    def model_record(self, message: Message) -> Record:
        return (self.model.ready | self.model.held)[message.body.decode()]


class QuorumQueueMachine(QueueMachine):
    """A quorum queue with a limit: returned messages come first, in the order of their return, and die at the limit."""

    arguments: dict[str, Any] = {"queue_type": "quorum", "delivery_limit": 1}  # noqa: RUF012

    @initialize()
    def begin(self) -> None:
        self.returned: dict[str, int] = {}
        self.return_number = 0

    def key_of_new(self, priority: int) -> tuple[int, ...]:
        return (1, self.count)

    def returns(self, body: str, channel_closed: bool) -> None:
        super().returns(body, channel_closed)
        self.returned[body] = self.returned.get(body, 0) + 1
        self.return_number += 1
        self.model.ready[body].key = (0, self.return_number)
        if self.returned[body] > 1:
            del self.model.ready[body]
            self.model.dead.append((body, "delivery_limit"))

    def requeue(self, in_the_queue: Callable[[], None]) -> None:
        """The length limit drops only what no consumer has room for."""
        in_the_queue()
        self.model.drop_expired(self.host.now_ms)
        self.model.tidy(self.host.now_ms)


def test_the_model_knows_that_a_quorum_queue_delivers_a_returned_message_before_its_limit_drops_it():
    machine = QuorumQueueMachine()
    try:
        machine.begin()
        machine.consume(prefetch=1, no_ack=False, priority=0)
        machine.publish(persistent=False, priority=0, expiration=None, times=1)
        machine.change_the_policy(max_length=0, rejects=False)
        machine.settle("nack", ["m1"], [machine.consumers[0].entries.pop("m1")])
        machine.both_hold_the_same_messages()
        assert list(machine.model.held) == ["m1"]
    finally:
        machine.teardown()


TestQueueBesideAModel = RestartedQueueMachine.TestCase
TestQuorumQueueBesideAModel = QuorumQueueMachine.TestCase
TestQueueBesideAModel.settings = settings(max_examples=50, stateful_step_count=40, deadline=None)
TestQuorumQueueBesideAModel.settings = settings(max_examples=30, stateful_step_count=40, deadline=None)
