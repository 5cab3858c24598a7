"""How the message log learns of a purge, which forgets a queue's ready messages and keeps its unacknowledged ones.

The log removes all messages of a queue with one short note, but a part of them only with a list of their numbers.  For ten
million messages that list has 80 MB.  So if the unacknowledged messages are smaller than the list, one batch removes
everything and writes them again.
"""

from array import array
from typing import TYPE_CHECKING

from minirabbit.message import Message
from minirabbit.queues.entry import ENTRY_BYTES

if TYPE_CHECKING:
    from minirabbit.queues.queue import Queue


def log_purge(queue: Queue, numbers: array[int]) -> None:
    """Record in the log that the queue no longer holds the ready messages with these numbers."""
    unacked_bytes = queue.unacked_bytes + queue.unacked * ENTRY_BYTES
    list_bytes = len(numbers) * numbers.itemsize
    if unacked_bytes < list_bytes and not queue.paged_unacked.count:  # only a message in memory can be written again
        numbers.extend(queue.logged_unacked)
        queue.store.settle_many(numbers, queue.number)
        _log_unacked_again(queue)
    elif numbers:
        queue.store.settle_many(numbers, queue.number)

    persistent = [entry for entry in queue.logged_unacked.values() if entry.message.persistent]
    queue.persistent_count = len(persistent) + queue.paged_unacked.persistent if queue.survives_restart else 0


def _log_unacked_again(queue: Queue) -> None:
    """Write the unacknowledged messages to the log under new numbers, in their old order."""
    unacked = queue.logged_unacked
    queue.logged_unacked = {}
    for _, entry in sorted(unacked.items()):
        old = entry.message  # other queues may share it, so it has to keep its number
        entry.message = Message(old.address, old.header, old.body, old.persistent)
        entry.message.dead_letter = old.dead_letter
        queue.log(entry)
        queue.logged_unacked[entry.log_number] = entry
        if entry.delivery_count:
            queue.store.note_delivery(entry.log_number, queue.number, entry.delivery_count)
