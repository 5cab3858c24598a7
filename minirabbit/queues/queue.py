"""A queue keeps each message until a consumer has finished with it.

    publish ──▶ ready ── a consumer has room ──▶ unacknowledged ── acknowledge ──▶ forgotten
                  ▲                                 │     │
                  └─────────── requeue ─────────────┘     └─────── reject ───────▶ dropped, perhaps as a dead letter

The client's channel keeps each unacknowledged message, until the client *settles* it in one of these three ways.  If the
channel closes first, its messages are requeued.  So a consumer that dies loses none of them.

A consumer's *prefetch* limits how many unacknowledged messages it may hold.  It has *room* for one more while
`consumer.unacked < consumer.prefetch`.  With a prefetch of 2:

                         ready    the consumer holds
    three messages come  c        a b                  it has no room for c
    it acknowledges a             b c
    its channel closes   b c                           the next consumer gets both, marked as redelivered

The rule: a message waits only while no consumer has room.  So a new message goes straight through if none is ready, and
each step that makes room ends with `deliver_ready`.

The first three sections follow a message: it is published, delivered, and settled.  The rest can wait for a second reading.

Source: RabbitMQ 3.13, `rabbit_amqqueue_process` and `rabbit_queue_consumers`.
Next: consumers.py says whose turn it is.  quorum_queue.py has a subclass with a delivery limit.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from minirabbit.errors import AccessRefused
from minirabbit.message import Message
from minirabbit.queues import limits
from minirabbit.queues.arguments import CLASSIC
from minirabbit.queues.consumers import Consumer, Subscribers
from minirabbit.queues.dead_letters import EXPIRED, MAXLEN, REJECTED
from minirabbit.queues.entry import ENTRY_BYTES, Entry
from minirabbit.queues.host import QueueHost
from minirabbit.queues.large_headers import SMALL_HEADER_BYTES
from minirabbit.queues.paged_out import NUMBER_BYTES, PagedDeliveries, read_paged_out
from minirabbit.queues.purging import log_purge
from minirabbit.queues.ready_messages import PriorityMessages, ReadyMessages
from minirabbit.queues.rules import DROP_HEAD, REJECT, REJECT_AND_DEAD_LETTER, Rules
from minirabbit.queues.sparing import UNSENT_MAX, Room, counted_bytes
from serving.garbage import count_ended

if TYPE_CHECKING:
    from minirabbit.queues.held_letters import HeldLetters
    from minirabbit.queues.weighted_messages import WeightedMessages
    from minirabbit.store.contract import Recovered
    from minirabbit.wire.properties import Properties

    type Ready = ReadyMessages | PriorityMessages | WeightedMessages


class Queue:
    """A classic queue.  It wraps each message in an `Entry`, which has the state of that message in this queue.

    Bytes are always those of the bodies.  If memory is short, a message is *paged out*: only the log on the disk holds it.
    """

    kind = CLASSIC
    overflows: tuple[str, ...] = (DROP_HEAD, REJECT, REJECT_AND_DEAD_LETTER)
    """The overflow modes that this type of queue supports.  The first one replaces an unsupported mode."""
    policy_wins: tuple[str, ...] = ()
    """The settings for which a policy replaces the queue's own argument."""

    __slots__ = (
        "_last_position", "acked", "arguments", "auto_delete", "dead_lettered", "deleted", "delivered",
        "delivered_no_ack", "durable", "expiry_at_ms", "get_empty", "got", "got_no_ack", "has_refused_letter",
        "has_unrouted_letter", "held_letters", "host", "large_headers", "logged_unacked", "max_priority", "may_expire",
        "name", "number", "owner", "paged_out_bytes", "paged_unacked", "persistent_count", "published", "ready",
        "ready_bytes", "ready_count", "redelivered", "rules", "spared", "store", "subscribers", "survives_restart",
        "timers", "unacked", "unacked_bytes", "used_at",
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
        # What Queue.Declare has asked for.
        self.name = name
        self.durable = durable
        self.owner = owner  # the session that an exclusive queue belongs to
        self.auto_delete = auto_delete
        self.arguments = dict(arguments or {})
        self.survives_restart = durable and owner is None
        self.max_priority = int(self.arguments.get("x-max-priority", 0))  # 0 in a queue without priorities
        self.rules = self._rules_with({})  # the maximum length, the time to live and the dead-letter exchange
        self.deleted = False

        # The virtual host, and what all of its queues share.
        self.host = host
        self.timers = host.timers
        self.large_headers = host.large_headers
        self.store = host.store  # the message log
        self.number = number  # the log knows the queue by this, and a message by `entry.log_number`

        # The ready messages, in the order in which they leave.
        self.ready: Ready = PriorityMessages(self) if self.max_priority else ReadyMessages(self)
        self.ready_count = 0
        self.ready_bytes = 0
        self.paged_out_bytes = 0  # the part of `ready_bytes` that is not in memory
        self.may_expire = False  # whether one of them may have a time to live
        self.expiry_at_ms = 0  # the moment for which the timer `limits.on_expiry` is set
        self.spared: Room | None = None  # only for a queue that has reached its maximum length: see sparing.py

        # The consumers, which take turns, and the messages that they have not settled yet.
        single_active = bool(self.arguments.get("x-single-active-consumer"))
        self.subscribers = Subscribers(single_active, by_priority=self.kind == CLASSIC)
        self.unacked = 0
        self.unacked_bytes = 0
        self.logged_unacked: dict[int, Entry] = {}  # those that are in the log and in memory, by their numbers
        self.paged_unacked = PagedDeliveries()  # those that are only in the log
        self._last_position = 0  # the messages get the positions 1, 2, 3, ... when they are first delivered

        # Dead letters.
        self.held_letters: HeldLetters | None = None  # those that a quorum queue keeps until they have arrived
        self.has_unrouted_letter = False  # whether the server has warned that one from this queue found no route
        self.has_refused_letter = False  # whether it has warned that this queue refused one

        # Statistics.
        self.published = self.delivered = self.delivered_no_ack = self.redelivered = self.acked = self.dead_lettered = 0
        self.got = self.got_no_ack = self.get_empty = 0  # the results of Basic.Get
        self.persistent_count = 0  # the ready and unacknowledged messages that would survive a restart

        self.used_at = host.now_ms
        self.delete_when_unused()  # sets a timer, if the queue has the argument `x-expires`

    # -- a message is published ----------------------------------------------------------------------------------------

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
            self._begin_delivery(entry, consumer)
            consumer.deliver(message, False, entry)
        else:
            self.enqueue(entry)
            if entry.expires_at_ms or self.rules.has_message_limits:
                limits.after_publish(self, message)
        return True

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

    def log(self, entry: Entry) -> None:
        """Write a message to the log for this queue.  From then on, `entry.log_number` is its number there, and not 0."""
        self.store.keep(entry.message, self.number, entry.expires_at_ms, entry.priority)
        entry.log_number = entry.message.number

    def enqueue(self, entry: Entry) -> None:
        """Let a message wait: a new one behind all others, and a requeued one at its old position."""
        self.ready_count += 1
        self.ready_bytes += len(entry.message.body)
        if entry.expires_at_ms:
            self.may_expire = True
        if entry.position:  # it was delivered before
            self.ready.put_back(entry)
        else:
            self.ready.add(entry)

    # -- it is delivered -----------------------------------------------------------------------------------------------

    def deliver_ready(self) -> None:
        """Deliver as long as a message is ready and a consumer has room."""
        while self.ready_count:
            if self.may_expire:
                has_live_message = self.drop_expired()
                if not has_live_message:
                    return

            # Find the next consumer with room.  Those without room are *stalled*: they get no turn until `wake`.
            consumer = self.subscribers.next()
            if consumer is None:
                return

            entry = self.take()
            if consumer.no_ack:  # this consumer sends no acks, so the queue forgets the message at once
                self.delivered_no_ack += 1
                self.forget(entry)
                consumer.deliver(entry.message, entry.redelivered, None)
            else:
                self._begin_delivery(entry, consumer)
                consumer.deliver(entry.message, entry.redelivered, entry)  # its channel keeps the entry

    def take(self) -> Entry:
        """Remove the first ready message, and return it."""
        entry = self.ready.take()
        self.ready_count -= 1
        self.ready_bytes -= len(entry.message.body)
        if not self.ready_count:
            self.may_expire = False
        return entry

    def _begin_delivery(self, entry: Entry, consumer: Consumer | None) -> None:
        """Count a message as unacknowledged, which takes room in its consumer's prefetch.  Basic.Get has no consumer."""
        self.unacked += 1
        self.unacked_bytes += len(entry.message.body)
        if entry.log_number:
            self.logged_unacked[entry.log_number] = entry
        if entry.redelivered:
            self.redelivered += 1

        if not entry.position:  # remember its place in the order, for a requeue
            self._last_position += 1
            entry.position = self._last_position

        if consumer is not None:
            self.delivered += 1
            entry.consumer = consumer
            consumer.unacked += 1
            if consumer.channel_prefetch is not None:  # a limit that all consumers of its channel share
                consumer.channel_prefetch.unacked += 1
            if self.spared is not None:
                self.recount_spared(consumer)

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
            self._begin_delivery(entry, None)
        if self.may_expire:  # the new head may have expired, or needs a timer
            self.drop_expired()
        return entry

    # -- it is settled: acknowledged, rejected or requeued -------------------------------------------------------------

    def acknowledge(self, entry: Entry) -> None:
        """Forget a message that the client has finished."""
        self._end_delivery(entry)
        self.acked += 1
        self.forget(entry)

    def reject(self, entry: Entry) -> None:
        """Drop a message that the client has refused for good."""
        self._end_delivery(entry)
        self.drop(entry, REJECTED)

    def requeue(self, entries: Iterable[Entry], *, channel_closed: bool = False, nacked: bool = False) -> None:
        """Make messages ready again, because the client has given them back or its channel has closed.

        They are delivered at once.  That cannot wait for `wake`, which a closed channel does not call.
        """
        consumers: dict[Consumer, None] = {}  # a dict keeps the order, so that a simulation can be repeated
        for entry in entries:
            self._end_delivery(entry)
            if entry.consumer is not None:
                consumers[entry.consumer] = None
                entry.consumer = None
            gets_retry = self.handle_failure(entry, channel_closed, nacked)
            if gets_retry:
                entry.redelivered = True  # warns the next consumer that the work may have been done already
                self.enqueue(entry)

        # Their consumers compete for them too.  If one has no room after all, `subscribers.next()` stalls it again.
        for consumer in consumers:
            if consumer.stalled and consumer.queue is self:
                self.subscribers.join(consumer)

        if self.spares_consumers:  # a quorum queue delivers before its limit drops messages
            self.deliver_ready()
        limits.enforce(self)  # the returned messages may have expired, or may make the queue too long
        self.deliver_ready()

    def _end_delivery(self, entry: Entry) -> None:
        """Stop counting a message as unacknowledged, which gives its consumer room again."""
        self.unacked -= 1
        self.unacked_bytes -= len(entry.message.body)
        if entry.is_paged_out:
            self.paged_unacked.remove(entry)
        elif entry.log_number:
            del self.logged_unacked[entry.log_number]

        consumer = entry.consumer
        if consumer is not None:
            consumer.unacked -= 1
            if consumer.channel_prefetch is not None:
                consumer.channel_prefetch.unacked -= 1
            if self.spared is not None:
                self.recount_spared(consumer)

    def wake(self, *consumers: Consumer) -> None:
        """Let stalled consumers take turns again if they have room, and go on delivering.

        After a client has settled messages, its connection calls this once for all of them.
        """
        for consumer in consumers:
            # A consumer that was cancelled has no queue, but may still settle the messages that it holds.
            if consumer.stalled and consumer.queue is self and consumer.has_room():
                self.subscribers.join(consumer)
        self.deliver_ready()

    def forget(self, entry: Entry) -> None:
        """Record that this queue no longer holds the message: for the memory alarm, and in the log if it is there."""
        if entry.large_header is not None:
            self.large_headers.remove(entry)
        if entry.log_number and not self.deleted:
            self.store.settle(entry.log_number, self.number)
            # This count is for statistics.  It leaves out transient messages, which are logged only to free memory.
            if self.persistent_count and entry.message.persistent:
                self.persistent_count -= 1

    def handle_failure(self, entry: Entry, channel_closed: bool, nacked: bool) -> bool:
        """Count a failed delivery, and return whether the message gets a retry.

        A classic queue never gives up, unless it was deleted.  Only a quorum queue asks why the message came back.
        """
        if self.deleted:
            self.forget(entry)
            return False
        self.set_delivery_count(entry, entry.delivery_count + 1)
        return True

    def set_delivery_count(self, entry: Entry, delivery_count: int) -> None:
        """Record how often a message has come back, also in the log."""
        entry.delivery_count = delivery_count
        if entry.log_number:
            self.store.note_delivery(entry.log_number, self.number, delivery_count)

    # -- dead letters, and the time to live ----------------------------------------------------------------------------

    def drop(self, entry: Entry, reason: str) -> None:
        """Remove a message for good, and dead-letter it if the queue has a dead-letter exchange."""
        if self.rules.dead_letter_exchange is not None and not self.deleted:
            if entry.is_paged_out:  # memory was short, so only the log has its body
                self._drop_paged_out(entry, reason)
                return
            self._dead_letter(entry.message, reason)
        self.forget(entry)

    def _dead_letter(self, message: Message, reason: str) -> None:
        """Hand a message to the host, which publishes it to the dead-letter exchange.

        The letter may come back to this same queue, so the caller has updated all counts before.
        """
        if self.rules.dead_letter_exchange is not None:
            self.dead_lettered += 1
            self.host.dead_letter(self, message, reason)

    def _drop_paged_out(self, entry: Entry, reason: str) -> None:
        """Dead-letter a delivery that only the log holds.  If the log cannot be read now, the message stays in the queue."""
        message = read_paged_out(entry)
        if message is None:
            # This does not call `handle_failure`, because that of a quorum queue might drop the message again.
            self.set_delivery_count(entry, entry.delivery_count + 1)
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

    # -- consumers come and go -----------------------------------------------------------------------------------------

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

    # -- the length limit (limits.py), and priorities ------------------------------------------------------------------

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

    @property
    def spares_consumers(self) -> bool:
        """Whether the length limit spares all messages that consumers have room for.  Only a quorum queue does."""
        return False

    def spared_for(self, consumer: Consumer) -> int:
        """Return how many ready messages the length limit spares for a consumer (sparing.py)."""
        if not consumer.paused or consumer.is_closing:
            return 0
        if consumer.no_ack:
            return UNSENT_MAX
        channel_limit = 0 if consumer.channel_prefetch is None else consumer.channel_prefetch.limit
        free_places = [max(0, limit - consumer.unacked) for limit in (consumer.prefetch, channel_limit) if limit]
        return min([UNSENT_MAX, *free_places])

    def recount_spared(self, consumer: Consumer) -> None:
        """Update the sum of the spared messages, because a consumer has come, changed or gone."""
        if self.spared is not None:
            spared = self.spared_for(consumer) if consumer.queue is self else 0
            self.spared.set(consumer, spared)

    def bytes_without(self, spared: int) -> int:
        """Return the bytes of the ready messages that the length limit does not spare."""
        return counted_bytes(self.ready.all_lines(), self.ready_count, self.ready_bytes, spared)

    def _effective_priority(self, priority: int) -> int:
        """Return the priority with which a new message waits."""
        return min(priority, self.max_priority)

    # -- the queue as a whole: its policy, a purge, and its end --------------------------------------------------------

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

    def purge(self) -> int:
        """Forget the ready messages, and return how many there were.  They do not become dead letters."""
        ready_count = self.ready_count
        log_numbers = self.ready.clear()
        log_purge(self, log_numbers)
        self.ready_count = 0
        self.ready_bytes = 0
        self.may_expire = False
        return ready_count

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

    # -- messages that only the log holds: after a restart, or if memory is short (paged_out.py) -----------------------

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

    def page_out(self) -> Message | None:
        """Take one ready message out of memory, and return it.  Return None if there is none, or no log."""
        return self.ready.page_out()

    def in_memory(self) -> Iterator[Entry]:
        """Return the entries of the ready messages that are in memory."""
        return self.ready.in_memory()

    @property
    def head(self) -> Message | None:
        """The ready message that leaves next, if it is in memory."""
        entry = self.ready.peek()
        return None if entry is None else entry.message

    @property
    def memory_bytes(self) -> int:
        """An estimate of the bytes that the queue's ready and unacknowledged messages take, without large headers."""
        only_in_log = self.ready.count_paged_out()
        in_memory = self.ready_count - only_in_log + self.unacked
        body_bytes = self.ready_bytes - self.paged_out_bytes + self.unacked_bytes - self.paged_unacked.size_bytes
        return body_bytes + in_memory * ENTRY_BYTES + only_in_log * NUMBER_BYTES
