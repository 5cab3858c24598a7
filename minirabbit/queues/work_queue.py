"""Acknowledgements: a queue keeps each message until a consumer has finished with it.

    enqueue ──▶ ready ── a consumer has room ──▶ unacknowledged ── acknowledge ──▶ forgotten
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

Source: RabbitMQ 3.13, `rabbit_amqqueue_process` and `rabbit_queue_consumers`.
Next: queue.py has the subclass `Queue`, which adds publishing, limits and dead letters.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterable
from typing import TYPE_CHECKING

from minirabbit.queues.dead_letters import REJECTED

if TYPE_CHECKING:
    from minirabbit.queues.consumers import Consumer, Subscribers
    from minirabbit.queues.entry import Entry
    from minirabbit.queues.ready_messages import PriorityMessages, ReadyMessages
    from minirabbit.queues.weighted_messages import WeightedMessages

    type Ready = ReadyMessages | PriorityMessages | WeightedMessages


class WorkQueue:
    """Moves messages between the states above.  An `Entry` is one message, with its state in this queue."""

    __slots__ = (
        "_last_position", "acked", "delivered_no_ack", "may_expire", "ready", "ready_bytes", "ready_count", "subscribers",
    )  # fmt: skip

    def __init__(self, ready: Ready, subscribers: Subscribers) -> None:
        self.subscribers = subscribers  # the consumers, which take turns
        self.ready = ready  # the messages that wait for a consumer, in the order in which they leave
        self.ready_count = 0
        self.ready_bytes = 0
        self.may_expire = False  # whether one of them may have a time to live
        self._last_position = 0  # the messages get the positions 1, 2, 3, ... when they are first delivered
        self.acked = 0  # for statistics: the messages that were finished with an ack
        self.delivered_no_ack = 0  # for statistics: the messages that needed no ack

    # -- a message is ready -------------------------------------------------------------------------------------------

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

    def take(self) -> Entry:
        """Remove the first ready message, and return it."""
        entry = self.ready.take()
        self.ready_count -= 1
        self.ready_bytes -= len(entry.message.body)
        if not self.ready_count:
            self.may_expire = False
        return entry

    # -- it is delivered ----------------------------------------------------------------------------------------------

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
                self.begin_delivery(entry, consumer)
                consumer.deliver(entry.message, entry.redelivered, entry)  # its channel keeps the entry

    def begin_delivery(self, entry: Entry, consumer: Consumer | None) -> None:
        """Count a message against its consumer's prefetch.  There is no consumer if a client fetches it with Basic.Get."""
        if not entry.position:  # remember its place in the order, for a requeue
            self._last_position += 1
            entry.position = self._last_position
        if consumer is not None:
            entry.consumer = consumer
            consumer.unacked += 1
        self.record_delivery_begun(entry)

    # -- it is settled, which gives its consumer room again -----------------------------------------------------------

    def acknowledge(self, entry: Entry) -> None:
        """Forget a message that the client has finished."""
        if entry.consumer is not None:
            entry.consumer.unacked -= 1
        self.record_delivery_ended(entry)
        self.acked += 1
        self.forget(entry)

    def reject(self, entry: Entry) -> None:
        """Drop a message that the client has refused for good."""
        if entry.consumer is not None:
            entry.consumer.unacked -= 1
        self.record_delivery_ended(entry)
        self.drop(entry, REJECTED)

    def requeue(self, entries: Iterable[Entry], *, channel_closed: bool = False, nacked: bool = False) -> None:
        """Make messages ready again, because the client has given them back or its channel has closed."""
        for entry in entries:
            if entry.consumer is not None:
                entry.consumer.unacked -= 1
            self.record_delivery_ended(entry)
            entry.consumer = None
            gets_retry = self.handle_failure(entry, channel_closed, nacked)
            if gets_retry:
                entry.redelivered = True  # warns the next consumer that the work may have been done already
                self.enqueue(entry)

    def wake(self, *consumers: Consumer) -> None:
        """Let stalled consumers take turns again if they have room, and go on delivering.

        After a client has settled messages, its connection calls this once for all of them.
        """
        for consumer in consumers:
            # A consumer that was cancelled has no queue, but may still settle the messages that it holds.
            if consumer.stalled and consumer.queue is self and consumer.has_room():
                self.subscribers.join(consumer)
        self.deliver_ready()

    # -- what a subclass provides -------------------------------------------------------------------------------------

    @abstractmethod
    def record_delivery_begun(self, entry: Entry) -> None:
        """Add an unacknowledged message to the queue's totals, such as those of memory."""

    @abstractmethod
    def record_delivery_ended(self, entry: Entry) -> None:
        """Take a settled message out of the queue's totals."""

    @abstractmethod
    def forget(self, entry: Entry) -> None:
        """Remove a message for good, also from the disk."""

    @abstractmethod
    def drop(self, entry: Entry, reason: str) -> None:
        """Send a message to the dead-letter exchange, if the queue has one, and then forget it."""

    @abstractmethod
    def drop_expired(self) -> bool:
        """Drop the first messages if their time to live has ended.  Return whether a live one is first now."""

    @abstractmethod
    def handle_failure(self, entry: Entry, channel_closed: bool, nacked: bool) -> bool:
        """Count a failed delivery, and return True.  Or give up on the message, remove it, and return False."""
