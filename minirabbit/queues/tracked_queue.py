"""The bookkeeping of a queue: what its messages take of memory, and what the log on the disk must learn of them.

work_queue.py moves the messages, and calls these methods on the way.  If memory is short, a message is *paged out*: only the
log holds it, and the entry of such a delivery keeps just the length of its body (paged_out.py).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from minirabbit.message import Message
from minirabbit.queues.entry import ENTRY_BYTES
from minirabbit.queues.paged_out import NUMBER_BYTES, PagedDeliveries
from minirabbit.queues.sparing import UNSENT_MAX, Room, counted_bytes
from minirabbit.queues.work_queue import WorkQueue

if TYPE_CHECKING:
    from minirabbit.queues.consumers import Consumer, Subscribers
    from minirabbit.queues.entry import Entry
    from minirabbit.queues.host import QueueHost
    from minirabbit.queues.work_queue import Ready


class TrackedQueue(WorkQueue):
    """The part of `Queue` that counts.  Bytes are always those of the bodies.

    store             the message log.  It knows this queue by `number`, and a message by `entry.log_number`
    survives_restart  whether its persistent messages come back after a restart
    persistent_count  the ready and unacknowledged messages that would survive a restart
    delivered, redelivered   counted since the declaration
    """

    __slots__ = (
        "deleted", "delivered", "large_headers", "logged_unacked", "number", "paged_out_bytes", "paged_unacked",
        "persistent_count", "redelivered", "spared", "store", "survives_restart", "unacked", "unacked_bytes",
    )  # fmt: skip

    def __init__(
        self, ready: Ready, subscribers: Subscribers, host: QueueHost, number: int, survives_restart: bool
    ) -> None:
        super().__init__(ready, subscribers)
        self.store = host.store
        self.large_headers = host.large_headers
        self.number = number
        self.survives_restart = survives_restart
        self.deleted = False
        self.persistent_count = 0
        self.delivered = 0
        self.redelivered = 0

        # The ready messages.
        self.paged_out_bytes = 0  # the part of `ready_bytes` that is not in memory, but only in the log
        self.spared: Room | None = None  # only for a queue that has reached its maximum length: see sparing.py

        # The deliveries that are not settled yet.
        self.unacked = 0
        self.unacked_bytes = 0
        self.logged_unacked: dict[int, Entry] = {}  # those that are in the log and in memory, by their numbers
        self.paged_unacked = PagedDeliveries()  # those that are only in the log

    # -- unacknowledged messages --------------------------------------------------------------------------------------

    def record_delivery_begun(self, entry: Entry) -> None:
        """Add an unacknowledged message to the totals of the queue, and of its consumer's channel."""
        self.unacked += 1
        self.unacked_bytes += len(entry.message.body)
        if entry.redelivered:
            self.redelivered += 1
        consumer = entry.consumer
        if consumer is not None:
            self.delivered += 1
            if consumer.channel_prefetch is not None:  # a limit that all consumers of its channel share
                consumer.channel_prefetch.unacked += 1
            if self.spared is not None:
                self.recount_spared(consumer)
        if entry.log_number:
            self.logged_unacked[entry.log_number] = entry

    def record_delivery_ended(self, entry: Entry) -> None:
        """Take a settled message out of the totals of the queue, and of its consumer's channel."""
        self.unacked -= 1
        self.unacked_bytes -= len(entry.message.body)
        consumer = entry.consumer
        if consumer is not None and consumer.channel_prefetch is not None:
            consumer.channel_prefetch.unacked -= 1
        if self.spared is not None and consumer is not None:
            self.recount_spared(consumer)
        if entry.is_paged_out:
            self.paged_unacked.remove(entry)
        elif entry.log_number:
            del self.logged_unacked[entry.log_number]

    # -- the log ------------------------------------------------------------------------------------------------------

    def log(self, entry: Entry) -> None:
        """Write a message to the log for this queue.  From then on, `entry.log_number` is its number there, and not 0."""
        self.store.keep(entry.message, self.number, entry.expires_at_ms, entry.priority)
        entry.log_number = entry.message.number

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
        """Count a failed delivery, also in the log, and return True.  A deleted queue forgets it, and returns False."""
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

    def purge(self) -> int:
        """Forget the ready messages, and return how many there were.  They do not become dead letters.

        The log removes all messages of a queue with one short note, but a part of them only with a list of their numbers.
        For ten million messages that list has 80 MB.  So if the unacknowledged messages are smaller than the list, one batch
        removes everything and writes them again.
        """
        purged = self.ready_count
        numbers = self.ready.clear()

        unacked_bytes = self.unacked_bytes + self.unacked * ENTRY_BYTES
        list_bytes = len(numbers) * numbers.itemsize
        if unacked_bytes < list_bytes and not self.paged_unacked.count:  # only a message in memory can be written again
            numbers.extend(self.logged_unacked)
            self.store.settle_many(numbers, self.number)
            self._log_unacked_again()
        elif numbers:
            self.store.settle_many(numbers, self.number)

        persistent = [entry for entry in self.logged_unacked.values() if entry.message.persistent]
        self.persistent_count = len(persistent) + self.paged_unacked.persistent if self.survives_restart else 0
        self.ready_count = 0
        self.ready_bytes = 0
        self.may_expire = False
        return purged

    def _log_unacked_again(self) -> None:
        """Write the unacknowledged messages to the log under new numbers, in their old order."""
        unacked = self.logged_unacked
        self.logged_unacked = {}
        for _, entry in sorted(unacked.items()):
            old = entry.message  # other queues may share it, so it has to keep its number
            entry.message = Message(old.address, old.header, old.body, old.persistent)
            entry.message.dead_letter = old.dead_letter
            self.log(entry)
            self.logged_unacked[entry.log_number] = entry
            if entry.delivery_count:
                self.store.note_delivery(entry.log_number, self.number, entry.delivery_count)

    # -- memory -------------------------------------------------------------------------------------------------------

    @property
    def memory_bytes(self) -> int:
        """An estimate of the bytes that the queue's ready and unacknowledged messages take, without large headers."""
        only_in_log = self.ready.count_paged_out()
        in_memory = self.ready_count - only_in_log + self.unacked
        body_bytes = self.ready_bytes - self.paged_out_bytes + self.unacked_bytes - self.paged_unacked.size_bytes
        return body_bytes + in_memory * ENTRY_BYTES + only_in_log * NUMBER_BYTES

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

    # -- the messages that do not count against the length limit, because a paused consumer has room for them ----------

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
