"""Messages that are paged out, which means that only the log holds them: after a restart, or if memory is short.

Of a ready message, the queue keeps just the number (`Queue.read_back`).  Of an unacknowledged one, it keeps the entry.

A consumer without a prefetch limit takes a whole backlog at once.  Stopping its deliveries is no remedy, because one that
acknowledges in batches would wait forever.  So deliveries are paged out when memory is short (resources/paging.py).

    the client's decision   what the queue does
    acknowledge             it settles the number in the log, and reads nothing
    requeue                 the number waits in its line, like any that was paged out there (ready_messages.py)
    reject                  it reads the message back, if that is to become a dead letter
"""

from typing import TYPE_CHECKING, cast

from minirabbit.message import Message
from minirabbit.queues.entry import Entry
from minirabbit.wire.properties import EMPTY
from serving.background import report

if TYPE_CHECKING:
    from minirabbit.queues.queue import Queue
    from minirabbit.store.contract import Store

NUMBER_BYTES = 8
"""The memory of a ready message that only the log holds.  The queue keeps just its number."""


class PagedDeliveries:
    """The deliveries of one queue that are paged out.

    count       how many there are
    persistent  how many of them are persistent
    size_bytes  the size of their bodies
    """

    __slots__ = ("count", "persistent", "size_bytes")

    def __init__(self) -> None:
        self.count = 0
        self.persistent = 0
        self.size_bytes = 0

    def add(self, entry: Entry) -> None:
        """Take the message of a logged delivery out of memory."""
        message = entry.message
        self.count += 1
        self.persistent += message.persistent
        self.size_bytes += len(message.body)
        entry.message = placeholder_for(message)
        entry.is_paged_out = True

    def remove(self, entry: Entry) -> None:
        """Stop counting a delivery, because it is settled."""
        self.count -= 1
        self.persistent -= entry.message.persistent
        self.size_bytes -= len(entry.message.body)


def placeholder_for(message: Message) -> Message:
    """Return a message without content.  It has only what a queue counts: the size of the body, and `persistent`."""
    body = cast(bytes, _AbsentBody(len(message.body)))
    return Message(b"", EMPTY, body, message.persistent)


class _AbsentBody:
    """The length of a body that only the log holds.  It is not `bytes`, so it cannot be sent or stored by mistake."""

    __slots__ = ("_size",)

    def __init__(self, size: int) -> None:
        self._size = size

    def __len__(self) -> int:
        return self._size


def page_out_delivery(queue: Queue) -> None:
    """Page out the newest of `queue.logged_unacked`, which its consumer will probably settle last."""
    _, entry = queue.logged_unacked.popitem()
    queue.large_headers.remove(entry)
    queue.paged_unacked.add(entry)


def read_paged_out(entry: Entry) -> Message | None:
    """Return the message of a delivery that is paged out, or None if the log cannot be read.

    The entry does not get it back, because a long nack holds all its entries until it has ended.
    """
    queue = entry.queue
    store: Store = queue.store
    try:
        [(message, _, _)] = store.read([entry.log_number], queue.number)
    except OSError as error:
        report(f"Cannot read a message of queue '{queue.name}' to dead-letter it, so it is requeued", error)
        return None
    queue.timers.work_left -= len(message.body)
    return message
