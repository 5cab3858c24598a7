"""The bookkeeping of a queue: what its messages take of memory, and what the log on the disk must learn of them.

queue.py moves the messages, and calls these methods on the way.  If memory is short, a message is *paged out*: only the log
holds it, and the entry of such a delivery keeps just the length of its body (paged_out.py).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from minirabbit.queues.limits import LimitedQueue
from minirabbit.queues.paged_out import PagedDeliveries

if TYPE_CHECKING:
    from minirabbit.message import Message
    from minirabbit.queues.consumers import Consumer, Subscribers
    from minirabbit.queues.entry import Entry
    from minirabbit.queues.host import QueueHost


class BaseQueue(LimitedQueue):
    """The part of `Queue` that counts.  Bytes are always those of the bodies.

    store   the message log.  It knows this queue by `self.number`, and a message by `entry.log_number`
    """

    __slots__ = (
        "host", "large_headers", "logged_unacked", "paged_out_bytes", "paged_unacked", "ready", "ready_bytes",
        "ready_count", "store", "subscribers", "timers", "unacked", "unacked_bytes", "used_at",
    )  # fmt: skip

    subscribers: Subscribers  # `Queue` sets this, and `ready`

    def __init__(
        self,
        host: QueueHost,
        name: str,
        durable: bool,
        owner: object | None,
        auto_delete: bool,
        arguments: Mapping[str, Any],
        number: int,
    ) -> None:
        super().__init__(name, durable, owner, auto_delete, arguments, number)
        self.host = host
        self.store = host.store
        self.timers = host.timers
        self.large_headers = host.large_headers
        self.used_at = host.now_ms

        # The ready messages.
        self.ready_count = 0
        self.ready_bytes = 0
        self.paged_out_bytes = 0  # the part of `ready_bytes` that is not in memory, but only in the log

        # The deliveries that are not settled yet.
        self.unacked = 0
        self.unacked_bytes = 0
        self.logged_unacked: dict[int, Entry] = {}  # those that are in the log and in memory, by their numbers
        self.paged_unacked = PagedDeliveries()  # those that are only in the log

    def _count_unacked(self, entry: Entry, consumer: Consumer | None) -> None:
        """Record that a delivery has begun."""
        self.unacked += 1
        self.unacked_bytes += len(entry.message.body)
        if entry.log_number:
            self.logged_unacked[entry.log_number] = entry
        if entry.redelivered:
            self.redelivered += 1
        if consumer is not None:
            self.delivered += 1
            if self.spared is not None:  # a full queue must know how much room its consumers have
                self.recount_spared(consumer)

    def _end_delivery(self, entry: Entry) -> None:
        """Stop tracking a delivery as unacknowledged, which makes room in its consumer's prefetch."""
        self.unacked -= 1
        self.unacked_bytes -= len(entry.message.body)
        consumer = entry.consumer
        if consumer is not None:
            consumer.unacked -= 1
            if consumer.channel_prefetch is not None:
                consumer.channel_prefetch.unacked -= 1
            if self.spared is not None:
                self.recount_spared(consumer)
        if entry.is_paged_out:
            self.paged_unacked.remove(entry)
        elif entry.log_number:
            del self.logged_unacked[entry.log_number]

    def _effective_priority(self, priority: int) -> int:
        """Return the priority with which a new message waits."""
        return min(priority, self.max_priority)

    def log(self, entry: Entry) -> None:
        """Write a message to the log for this queue.  From then on, `entry.log_number` is its number there, and not 0."""
        self.store.keep(entry.message, self.number, entry.expires_at_ms, entry.priority)
        entry.log_number = entry.message.number

    def _forget(self, entry: Entry) -> None:
        """Record that this queue no longer holds the message: for the memory alarm, and in the log if it is there."""
        if entry.large_header is not None:
            self.large_headers.remove(entry)
        if entry.log_number and not self.deleted:
            self.store.settle(entry.log_number, self.number)
            # This count is for statistics.  It leaves out transient messages, which are logged only to free memory.
            if self.persistent_count and entry.message.persistent:
                self.persistent_count -= 1

    def _mark_redelivered(self, entry: Entry) -> None:
        """Mark a message as redelivered, and count its failed delivery.  The log records that too."""
        entry.redelivered = True
        entry.delivery_count += 1
        if entry.log_number:
            self.store.note_delivery(entry.log_number, self.number, entry.delivery_count)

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

    def touch(self) -> None:
        """Record that the queue was used: `x-expires` counts from now."""
        self.used_at = self.host.now_ms

    def redeclare(self) -> None:
        """Record that a client has declared the queue again, which counts as a use."""
        self.touch()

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
