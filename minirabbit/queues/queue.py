"""A classic queue: what it was declared as, which messages it lets in, and by which rules they leave.

Read work_queue.py first, which has the way of a message from its delivery to its acknowledgement.  The class is built in
layers, and each one has its own state:

    WorkQueue      work_queue.py     ready, unacknowledged, and settled; prefetch
    TrackedQueue   tracked_queue.py  the bookkeeping of memory and of the log on the disk
    Queue          this file         publishing, dead letters, consumers, policies and deletion
    QuorumQueue    quorum_queue.py   a delivery limit

The rule: a message waits only while no consumer has room.  So a new message goes straight through if none is ready, and
each step that makes room ends with `deliver_ready`.  limits.py enforces the maximum length and the time to live.

The `host` is the queue's virtual host, which publishes its dead letters.  One may come back to this same queue, so the
queue updates its counts before it hands one over.

Source: RabbitMQ 3.13, `rabbit_amqqueue_process`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from minirabbit.errors import AccessRefused
from minirabbit.message import Message
from minirabbit.queues import limits
from minirabbit.queues.arguments import CLASSIC
from minirabbit.queues.consumers import Consumer, Subscribers
from minirabbit.queues.dead_letters import EXPIRED, MAXLEN
from minirabbit.queues.entry import Entry
from minirabbit.queues.host import QueueHost
from minirabbit.queues.large_headers import SMALL_HEADER_BYTES
from minirabbit.queues.paged_out import read_paged_out
from minirabbit.queues.ready_messages import PriorityMessages, ReadyMessages
from minirabbit.queues.rules import DROP_HEAD, REJECT, REJECT_AND_DEAD_LETTER, Rules
from minirabbit.queues.tracked_queue import TrackedQueue
from serving.garbage import count_ended

if TYPE_CHECKING:
    from minirabbit.queues.held_letters import HeldLetters
    from minirabbit.store.contract import Recovered
    from minirabbit.wire.properties import Properties


class Queue(TrackedQueue):
    """A classic queue.

    name, durable, auto_delete, arguments   as Queue.Declare gave them
    owner         the session that an exclusive queue belongs to, or None
    max_priority  0 in a queue without priorities
    rules         the maximum length, the time to live and the dead-letter exchange, from its arguments and its policy
    published, got, got_no_ack, get_empty, dead_lettered
                  counted since the declaration
    has_unrouted_letter, has_refused_letter
                  whether the log has warned that a dead letter of this queue found no route, or that it refused one
    """

    kind = CLASSIC
    overflows: tuple[str, ...] = (DROP_HEAD, REJECT, REJECT_AND_DEAD_LETTER)
    """The overflow modes that this type of queue supports.  The first one replaces an unsupported mode."""
    policy_wins: tuple[str, ...] = ()
    """The settings for which a policy replaces the queue's own argument."""

    __slots__ = (
        "arguments", "auto_delete", "dead_lettered", "durable", "expiry_at_ms", "get_empty", "got", "got_no_ack",
        "has_refused_letter", "has_unrouted_letter", "held_letters", "host", "max_priority", "name", "owner", "published",
        "rules", "timers", "used_at",
    )  # fmt: skip

    def __init__(
        self,
        host: QueueHost,
        name: str,
        *,
        durable: bool = False,
        owner: object | None = None,
        auto_delete: bool = False,
        arguments: Mapping[str, Any] | None = None,
        number: int = 0,
    ) -> None:
        self.host = host
        self.timers = host.timers
        self.name = name
        self.durable = durable
        self.owner = owner
        self.auto_delete = auto_delete
        self.arguments = dict(arguments or {})
        self.max_priority = int(self.arguments.get("x-max-priority", 0))
        self.rules = self._rules_with({})

        ready = PriorityMessages(self) if self.max_priority else ReadyMessages(self)
        single_active = bool(self.arguments.get("x-single-active-consumer"))
        subscribers = Subscribers(single_active, by_priority=self.kind == CLASSIC)
        super().__init__(ready, subscribers, host, number, survives_restart=durable and owner is None)

        self.published = self.got = self.got_no_ack = self.get_empty = self.dead_lettered = 0
        self.has_unrouted_letter = False
        self.has_refused_letter = False
        self.held_letters: HeldLetters | None = None  # dead letters that a quorum queue keeps until they have arrived
        self.expiry_at_ms = 0  # the moment for which the timer `limits.on_expiry` is set
        self.used_at = host.now_ms
        self.delete_when_unused()  # sets a timer, if the queue has the argument `x-expires`

    # -- a message is published ---------------------------------------------------------------------------------------

    def publish(self, message: Message, properties: Properties) -> bool:
        """Hand the message to a consumer with room, or let it wait.  Return False if the queue refuses it."""
        self.published += 1
        if self.rules.has_message_limits and not self.accepts(message):
            if self.rules.overflow == REJECT_AND_DEAD_LETTER:
                self._dead_letter(message, MAXLEN)
            return False

        consumer = None if self.ready_count else self.subscribers.next()  # a new message must not overtake older ones
        if consumer is not None and consumer.no_ack:  # no ack will come, so there is nothing to remember
            self.delivered_no_ack += 1
            consumer.deliver(message, False, None)  # not redelivered, and without an entry
            return True

        entry = self._admit(message, properties)
        if entry is None:
            return False
        if consumer is not None:
            self.begin_delivery(entry, consumer)
            consumer.deliver(message, False, entry)
        else:
            self.enqueue(entry)
            if entry.expires_at_ms or self.rules.has_message_limits:
                limits.after_publish(self, message)
        return True

    def accepts(self, message: Message) -> bool:
        """Return whether the queue would accept the message.  Dead letters that it holds count against its limits."""
        if self.rules.overflow == DROP_HEAD:  # the oldest message will make room
            return True
        messages = self.ready_count
        size_bytes = self.ready_bytes

        # The new message counts too, except in a quorum queue of RabbitMQ 4, which overshoots its limit by one message.
        if self.kind == CLASSIC or not self.host.version.overshoots_max_length:
            messages += 1
            size_bytes += len(message.body)
        if self.held_letters is not None:
            messages += self.held_letters.ready_count
            size_bytes += self.held_letters.ready_bytes
        return not self.rules.exceeded_by(messages, size_bytes)

    def _admit(self, message: Message, properties: Properties) -> Entry | None:
        """Return the entry for a new message, and log it if it must survive a restart.  Return None if the disk is full."""
        entry = Entry(message, self)

        # Most messages are `plain`: they have neither a time to live nor a priority of their own.
        if self.rules.has_message_limits or not properties.plain:
            entry.expires_at_ms = self.rules.expiry_of(properties, self.host.now_ms)
            entry.priority = self._effective_priority(properties.priority) if properties.has_priority else 0

        # While the disk is full, the log refuses messages.  A dead letter still gets in: no publisher would send it again.
        if self.survives_restart and message.persistent:
            if self.store.refusing is not None and not message.dead_letter:
                return None
            self.log(entry)
            if entry.log_number:  # 0 in a broker that has no log
                self.persistent_count += 1

        if len(message.header) > SMALL_HEADER_BYTES:  # a large header counts for the memory alarm
            self.large_headers.add(entry)
        return entry

    def _effective_priority(self, priority: int) -> int:
        """Return the priority with which a new message waits."""
        return min(priority, self.max_priority)

    # -- it is fetched, or requeued ------------------------------------------------------------------------------------

    def get(self, no_ack: bool) -> Entry | None:
        """Take the first message for Basic.Get, or None if no message is ready.  With `no_ack` it is settled already.

        The result is None too if more messages have expired than may be dropped at once.  Then `ready_count` is not 0.
        """
        self.touch()
        if self.may_expire:
            has_live_message = self.drop_expired()
            if self.ready_count and not has_live_message:
                return None
        if not self.ready_count:
            self.get_empty += 1
            return None
        entry = self.take()
        if no_ack:
            self.got_no_ack += 1
            self.forget(entry)
        else:
            self.got += 1
            self.begin_delivery(entry, None)
        if self.may_expire:  # the new head may have expired, or needs a timer
            self.drop_expired()
        return entry

    def requeue(self, entries: Iterable[Entry], *, channel_closed: bool = False, nacked: bool = False) -> None:
        """Make messages ready again, and deliver them at once.  That cannot wait for `wake`: a closed channel calls none."""
        returned = list(entries)
        consumers = {entry.consumer: None for entry in returned}  # in order, so that a simulation can be repeated
        super().requeue(returned, channel_closed=channel_closed, nacked=nacked)

        # Their consumers compete for them too.  If one has no room after all, `subscribers.next()` stalls it again.
        for consumer in consumers:
            if consumer is not None and consumer.stalled and consumer.queue is self:
                self.subscribers.join(consumer)
        limits.after_requeue(self)  # the returned messages may have expired, or may make the queue too long
        self.deliver_ready()

    # -- it is dropped -------------------------------------------------------------------------------------------------

    def drop(self, entry: Entry, reason: str) -> None:
        """Remove a message for good, and dead-letter it if the queue has a dead-letter exchange."""
        if self.rules.dead_letter_exchange is not None and not self.deleted:
            if entry.is_paged_out:  # memory was short, so only the log has its body
                self._drop_paged_out(entry, reason)
                return
            self._dead_letter(entry.message, reason)
        self.forget(entry)

    def _dead_letter(self, message: Message, reason: str) -> None:
        """Hand a message to the host, which publishes it to the dead-letter exchange."""
        if self.rules.dead_letter_exchange is not None:
            self.dead_lettered += 1
            self.host.dead_letter(self, message, reason)

    def _drop_paged_out(self, entry: Entry, reason: str) -> None:
        """Dead-letter a delivery that only the log holds.  If the log cannot be read now, the message stays in the queue."""
        message = read_paged_out(entry)
        if message is None:
            # A quorum queue's `handle_failure` might drop the message again, so the plain one counts the failure.
            TrackedQueue.handle_failure(self, entry, channel_closed=False, nacked=False)
            self.enqueue(entry)  # `read_back` will mark it as redelivered
        else:
            self._dead_letter(message, reason)
            self.forget(entry)

    def drop_expired(self, spare: int = 0) -> bool:
        """Drop expired messages from the head, and set a timer for the next one.  Return whether a live one is first now.

        If too many have expired for one turn, a timer drops the rest later.  limits.py explains that, and `spare`.
        """
        now_ms = self.host.now_ms
        if self.expiry_at_ms <= now_ms:
            self.expiry_at_ms = 0  # that timer is due, so none is set for the future
        while self.ready_count:
            expires_at_ms = self.ready.first().expires_at_ms
            if not expires_at_ms:
                return True
            if expires_at_ms > now_ms:
                if not self.expiry_at_ms or expires_at_ms < self.expiry_at_ms:
                    self.expiry_at_ms = expires_at_ms
                    self.timers.at(expires_at_ms, self, limits.on_expiry)
                return True
            if not limits.drop_head(self, EXPIRED, spare):
                break
        return False

    # -- consumers come and go ----------------------------------------------------------------------------------------

    def add_consumer(self, consumer: Consumer) -> None:
        """Start deliveries to a consumer.  Raises AccessRefused if that conflicts with exclusive use."""
        if self.subscribers.refuses(consumer):
            raise AccessRefused(f"queue '{self.name}' in vhost '{self.host.name}' in exclusive use")
        consumer.queue = self
        self.subscribers.add(consumer)
        self.recount_spared(consumer)  # a full queue does not drop the messages that this consumer has room for
        self.deliver_ready()

    def remove_consumer(self, consumer: Consumer) -> None:
        """Stop deliveries to a consumer, which keeps what it holds.  An auto-delete queue is deleted with its last one."""
        if consumer.queue is not self:
            return
        consumer.queue = None
        self.subscribers.remove(consumer)
        self.recount_spared(consumer)
        self.deliver_ready()  # another one may have become the single active consumer
        limits.after_cancel(self)
        if not self.subscribers.consumers:
            self.touch()
            if self.auto_delete:
                self.host.remove_queue(self, "auto_delete")
            else:
                self.delete_when_unused()

    @property
    def consumers(self) -> list[Consumer]:
        """A new list of all consumers, in the order in which they came."""
        return list(self.subscribers.consumers)

    @property
    def consumer_count(self) -> int:
        """The number of consumers that Queue.DeclareOk reports."""
        return len(self.subscribers.consumers)

    @property
    def active(self) -> Consumer | None:
        """The consumer that gets all messages, if `x-single-active-consumer` is set."""
        return self.subscribers.active

    # -- the queue as a whole ------------------------------------------------------------------------------------------

    def use_policy(self, definition: Mapping[str, Any]) -> None:
        """Apply a policy's definition ({} for none) together with the queue's own arguments."""
        old_rules = self.rules
        self.rules = self._rules_with(definition)
        if self.rules.expires != old_rules.expires:
            self.touch()
        limits.catch_up(self)  # drops the messages that the new limits do not allow
        self.delete_when_unused()

    def _rules_with(self, policy: Mapping[str, Any]) -> Rules:
        """Return the rules that follow from the queue's arguments and the definition of a policy."""
        rules = Rules(self.arguments, policy, self.policy_wins)
        if rules.overflow not in self.overflows:
            rules.overflow = self.overflows[0]
        return rules

    @property
    def dead_letter_exchange(self) -> str | None:
        """The exchange to which this queue dead-letters messages, or None."""
        return self.rules.dead_letter_exchange

    @property
    def dead_letter_routing_key(self) -> str | None:
        """The routing key of dead letters, or None if they keep their own."""
        return self.rules.dead_letter_routing_key

    def touch(self) -> None:
        """Record that the queue was used: `x-expires` counts from now."""
        self.used_at = self.host.now_ms

    def redeclare(self) -> None:
        """Record that a client has declared the queue again, which counts as a use."""
        self.touch()

    def delete_when_unused(self) -> None:
        """Delete the queue if it was unused for as long as `x-expires` says; otherwise set a timer to check again."""
        if self.rules.expires is None or self.consumers or self.deleted:
            return
        due_at = self.used_at + self.rules.expires
        if due_at <= self.host.now_ms:
            self.host.remove_queue(self, "expired")
        else:
            self.timers.at(due_at, self, Queue.delete_when_unused)

    def delete(self) -> int:
        """Forget the messages and cancel the consumers of a queue that is gone.  Return how many messages were ready."""
        ready_count = self.ready_count
        self.deleted = True
        self.ready.clear()
        self.ready_count = 0
        self.ready_bytes = 0
        self.store.drop_queue(self.number)

        for callback in (limits.on_expiry, limits.catch_up, Queue.delete_when_unused):
            self.timers.cancel(self, callback)
        if self.held_letters is not None:
            self.held_letters.delete()

        consumers = self.consumers
        self.subscribers = Subscribers()
        self.spared = None
        for consumer in consumers:
            consumer.queue = None
            consumer.cancelled()
        count_ended()  # tells the garbage collector that there is work
        return ready_count

    # -- messages that only the log holds (paged_out.py) ---------------------------------------------------------------

    def recover(self, recovered: Recovered) -> None:
        """Take over what the log held for the queue when the server stopped."""
        for priority, numbers in recovered.numbers.items():
            self.ready.recover(numbers, priority)
            self.ready_count += len(numbers)
        self.ready_bytes = recovered.bytes
        self.paged_out_bytes = recovered.bytes
        self.persistent_count = self.ready_count
        self.may_expire = self.ready_count > 0  # a message's time to live is unknown until it is read back
        limits.catch_up(self)  # drops the messages that have expired meanwhile

    def read_back(self, message: Message, expires_at_ms: int, delivery_count: int, priority: int) -> Entry:
        """Return the entry for a ready message that was read back from the log."""
        entry = Entry(message, self, expires_at_ms, priority)
        entry.log_number = message.number
        entry.delivery_count = delivery_count
        if len(message.header) > SMALL_HEADER_BYTES:
            self.large_headers.add(entry)

        # A first delivery is not logged.  So after a crash, any message from before it may have been delivered.
        # Those are the messages with a number below `doubtful_below`.
        may_have_been_delivered = message.number < self.store.doubtful_below
        entry.redelivered = delivery_count > 0 or may_have_been_delivered
        return entry
