"""A queue keeps each message until a consumer has finished with it.

    publish ──▶ ready ── a consumer has room ──▶ unacknowledged ── acknowledge ──▶ forgotten
                │   ▲                               │     │
                │   └─────────── requeue ───────────┘     │ reject
                │ expired, or too many                    ▼
                └─────────────────────────────────────▶ dropped, perhaps as a dead letter

A delivery stays in the queue as an `Entry`.  The client's channel files it under a delivery tag, and hands it back to
`acknowledge`, `reject` or `requeue`.  If the channel closes first, all its deliveries are requeued, so none is lost.

A consumer has *room* while it holds fewer unacknowledged messages than its prefetch limit allows, and reads its socket.
The consumers take turns: `subscribers.next()` returns the next one with room, or None.  It marks those that it skips as
*stalled*, and they get no further turn until `wake` or a requeue gives them room again.

The rule: a message waits only while no consumer has room.  So each step that makes room ends with `deliver_ready`; after
acknowledgements and rejections, the caller does that by `wake`.  A new message goes straight through if none is ready.

A message that must survive a restart is also *logged* on the disk.  Counters such as `acked` only serve statistics.

The first three sections follow a message: it is published, delivered, and settled.  consumers.py says whose turn it is,
ready_messages.py keeps the ready messages in order, and limits.py enforces the maximum length and the time to live.
The subclass in quorum_queue.py adds a delivery limit.

The `host` is the queue's virtual host, which publishes its dead letters.  One may come back to this same queue, so the
queue updates its counts before it hands one over.

Source: RabbitMQ 3.13, `rabbit_amqqueue_process` and `rabbit_queue_consumers`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from minirabbit.errors import AccessRefused
from minirabbit.message import Message
from minirabbit.queues import lifecycle, limits, paged_out
from minirabbit.queues.arguments import CLASSIC
from minirabbit.queues.base_queue import BaseQueue
from minirabbit.queues.consumers import Consumer, Subscribers
from minirabbit.queues.dead_letters import MAXLEN, REJECTED
from minirabbit.queues.entry import Entry
from minirabbit.queues.host import QueueHost
from minirabbit.queues.large_headers import SMALL_HEADER_BYTES
from minirabbit.queues.paged_out import read_paged_out
from minirabbit.queues.ready_messages import PriorityMessages, ReadyMessages
from minirabbit.queues.rules import REJECT_AND_DEAD_LETTER

if TYPE_CHECKING:
    from minirabbit.wire.properties import Properties


class Queue(BaseQueue):
    """A classic queue.  It wraps each message in an `Entry`, which has the state of that message in this queue.

    ready        the messages that wait for a consumer, in the order in which they leave
    subscribers  the consumers
    rules        the maximum length, the time to live and the dead-letter exchange, from its arguments and its policy

    The base class (base_queue.py) keeps the books of memory and disk.  `_count_unacked` enters a delivery there.
    `_end_delivery` takes it out, which gives its consumer room again.  `_forget` says that a message is gone for good.
    """

    __slots__ = ("_last_position",)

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
        super().__init__(host, name, durable, owner, auto_delete, arguments or {}, number)
        self.ready = PriorityMessages(self) if self.max_priority else ReadyMessages(self)
        single_active = bool(self.arguments.get("x-single-active-consumer"))
        self.subscribers = Subscribers(single_active, by_priority=self.kind == CLASSIC)
        self._last_position = 0  # delivered messages get the positions 1, 2, 3, ... in the queue's order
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
            self._deliver_unacked(entry, consumer)
        else:
            self._append(entry)
            if entry.expires_at_ms or self.rules.has_message_limits:
                limits.after_publish(self, message)
        return True

    def _admit(self, message: Message, properties: Properties) -> Entry | None:
        """Return the entry for a new message, and log it if it must survive a restart.  Return None if the disk is full."""
        entry = Entry(message, self)

        # Most messages are `plain`: they have neither a time to live nor a priority of their own.
        if self.rules.has_message_limits or not properties.plain:
            entry.expires_at_ms = self.rules.expiry_of(properties, self.host.now_ms)
            entry.priority = self._effective_priority(properties.priority) if properties.priority else 0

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

    def _append(self, entry: Entry) -> None:
        """Let a message wait behind all others."""
        self.ready_count += 1
        self.ready_bytes += len(entry.message.body)
        if entry.expires_at_ms:
            self.may_expire = True
        self.ready.add(entry)

    # -- it is delivered ----------------------------------------------------------------------------------------------

    def deliver_ready(self) -> None:
        """Deliver as long as messages are ready and a consumer has room."""
        while self.ready_count:
            if self.may_expire:
                has_dropped_all = limits.drop_expired(self)  # if there are too many, a timer drops the rest later
                if not has_dropped_all or not self.ready_count:
                    return
            consumer = self.subscribers.next()
            if consumer is None:
                return
            entry = self.take()
            if consumer.no_ack:
                self.delivered_no_ack += 1
                self._forget(entry)
                consumer.deliver(entry.message, entry.redelivered, None)
            else:
                self._deliver_unacked(entry, consumer)

    def take(self) -> Entry:
        """Remove the first ready message, and return it."""
        entry = self.ready.take()
        self.ready_count -= 1
        self.ready_bytes -= len(entry.message.body)
        if not self.ready_count:
            self.may_expire = False
        return entry

    def _deliver_unacked(self, entry: Entry, consumer: Consumer | None) -> None:
        """Deliver a message and track it as unacknowledged.  `consumer` is None for Basic.Get."""
        # The first delivery sets the message's position in the queue.  A requeue puts the message back there.
        if not entry.position:
            self._last_position += 1
            entry.position = self._last_position

        if consumer is None:
            self._count_unacked(entry, None)
            return
        entry.consumer = consumer
        consumer.unacked += 1
        if consumer.channel_prefetch is not None:  # a limit that all consumers of its channel share
            consumer.channel_prefetch.unacked += 1
        self._count_unacked(entry, consumer)
        consumer.deliver(entry.message, entry.redelivered, entry)

    # -- it is settled: acknowledged, rejected or requeued ------------------------------------------------------------

    def acknowledge(self, entry: Entry) -> None:
        """Forget a delivery that the client has finished.  The caller calls `wake` later, once for a whole run of acks."""
        self.acked += 1
        self._end_delivery(entry)
        self._forget(entry)

    def wake(self, *consumers: Consumer) -> None:
        """Let stalled consumers take turns again if they have room, and let deliveries go on.

        Consumers that share the limit of a channel are woken together, so that each gets its share.
        """
        for consumer in consumers:
            if consumer.stalled and consumer.queue is self and consumer.has_room():
                self.subscribers.join(consumer)
        self.deliver_ready()

    def reject(self, entry: Entry) -> None:
        """Drop a delivery that the client rejected without requeue.  The caller calls `wake` later, as after an ack."""
        self._end_delivery(entry)
        self.drop(entry, REJECTED)

    def drop(self, entry: Entry, reason: str) -> None:
        """Remove a message for good, and dead-letter it if the queue has a dead-letter exchange."""
        if self.rules.dead_letter_exchange is not None and not self.deleted:
            if entry.is_paged_out:  # memory was short, so only the log has its body
                self._drop_paged_out(entry, reason)
                return
            self._dead_letter(entry.message, reason)
        self._forget(entry)

    def _dead_letter(self, message: Message, reason: str) -> None:
        """Hand a message to the host, which publishes it to the dead-letter exchange."""
        if self.rules.dead_letter_exchange is not None:
            self.dead_lettered += 1
            self.host.dead_letter(self, message, reason)

    def requeue(self, entries: Iterable[Entry], *, channel_closed: bool = False) -> None:
        """Put deliveries back in their old positions, and deliver them to consumers that have room.

        channel_closed   the client did not ask for the requeue.  Only a quorum queue treats such messages differently
        """
        stalled: dict[Consumer, None] = {}  # a dict keeps the order, so that a simulation can be repeated
        for entry in entries:
            self._end_delivery(entry)
            if entry.consumer is not None and entry.consumer.stalled:
                stalled[entry.consumer] = None
            if self.deleted:
                self._forget(entry)
            else:
                self._put_back(entry, channel_closed)
            entry.consumer = None

        for consumer in stalled:  # they may have room now; if not, `subscribers.next()` stalls them again
            if consumer.queue is self:  # otherwise it was cancelled
                self.subscribers.join(consumer)
        limits.after_requeue(self)  # the returned messages may have expired, or may make the queue too long
        self.deliver_ready()

    def _put_back(self, entry: Entry, channel_closed: bool) -> None:
        """Put a failed delivery back, ahead of all messages that were never delivered."""
        self._mark_redelivered(entry)
        self.ready_count += 1
        self.ready_bytes += len(entry.message.body)
        if entry.expires_at_ms:
            self.may_expire = True
        self.ready.put_back(entry)

    # -- consumers come and go ----------------------------------------------------------------------------------------

    def add_consumer(self, consumer: Consumer) -> None:
        """Start deliveries to a consumer.  Raises AccessRefused if that conflicts with exclusive use."""
        if self.subscribers.refuses(consumer):
            raise AccessRefused(f"queue '{self.name}' in vhost '{self.host.name}' in exclusive use")
        consumer.queue = self
        self.subscribers.add(consumer)
        self.recount_spared(consumer)  # the maximum length allows for the room of consumers (sparing.py)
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

    def get(self, no_ack: bool) -> Entry | None:
        """Take the first message for Basic.Get, or None if no message is ready.  With `no_ack` it is settled already.

        The result is None too if more messages have expired than may be dropped at once.  Then `ready_count` is not 0.
        """
        self.touch()
        if self.may_expire and not limits.drop_expired(self):
            return None
        if not self.ready_count:
            self.get_empty += 1
            return None
        entry = self.take()
        if no_ack:
            self.got_no_ack += 1
            self._forget(entry)
        else:
            self.got += 1
            self._deliver_unacked(entry, None)
        if self.may_expire:  # the new head may have expired, or needs a timer
            limits.drop_expired(self)
        return entry

    # -- rare cases, and the queue as a whole --------------------------------------------------------------------------

    def _drop_paged_out(self, entry: Entry, reason: str) -> None:
        """Dead-letter a delivery that only the log holds.  If the log cannot be read now, the message stays in the queue."""
        message = read_paged_out(entry)
        if message is None:
            # Not `self._put_back`: a quorum queue's drops a message that was delivered too often, and would come here again.
            Queue._put_back(self, entry, channel_closed=False)
        else:
            self._dead_letter(message, reason)
            self._forget(entry)

    # These methods are functions of other files, which take the queue as their first argument.
    use_policy = lifecycle.use_policy
    purge = lifecycle.purge
    delete = lifecycle.delete
    delete_when_unused = lifecycle.delete_when_unused
    recover = paged_out.recover
    read_back = paged_out.read_back
    memory_bytes = property(paged_out.memory_bytes)
