"""What happens to a queue as a whole: it gets a policy, is purged, or is deleted.  `Queue` has these functions as methods.

A purge forgets the ready messages and keeps the unacknowledged ones.
The log removes all messages of a queue with one short note, but a part of them only with a list of their numbers.  For ten
million messages that list has 80 MB.  So if the unacknowledged messages are smaller than the list, one batch removes
everything and writes them again.
"""

from __future__ import annotations

from array import array
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from minirabbit.message import Message
from minirabbit.queues import limits
from minirabbit.queues.consumers import Subscribers
from minirabbit.queues.entry import ENTRY_BYTES
from serving.garbage import count_ended

if TYPE_CHECKING:
    from minirabbit.queues.queue import Queue


def use_policy(queue: Queue, definition: Mapping[str, Any]) -> None:
    """Apply a policy's definition ({} for none) together with the queue's own arguments."""
    old_rules = queue.rules
    queue.rules = queue.rules_with(definition)
    if queue.rules.expires != old_rules.expires:
        queue.touch()
    limits.catch_up(queue)  # drops the messages that the new limits do not allow
    queue.delete_when_unused()


def delete_when_unused(queue: Queue) -> None:
    """Delete the queue if it was unused for as long as `x-expires` says; otherwise set a timer to check again."""
    if queue.rules.expires is None or queue.consumers or queue.deleted:
        return
    due_at = queue.used_at + queue.rules.expires
    if due_at <= queue.host.now_ms:
        queue.host.remove_queue(queue, "expired")
    else:
        queue.timers.at(due_at, queue, delete_when_unused)


def delete(queue: Queue) -> int:
    """Forget the messages and cancel the consumers of a queue that is gone.  Return how many messages were ready."""
    ready_count = queue.ready_count
    queue.deleted = True
    queue.ready.clear()
    queue.ready_count = 0
    queue.ready_bytes = 0
    queue.store.drop_queue(queue.number)

    for callback in (limits.on_expiry, limits.catch_up, delete_when_unused):
        queue.timers.cancel(queue, callback)
    if queue.held_letters is not None:
        queue.held_letters.delete()

    consumers = queue.consumers
    queue.subscribers = Subscribers()
    queue.spared = None
    for consumer in consumers:
        consumer.queue = None
        consumer.cancelled()
    count_ended()  # tells the garbage collector that there is work
    return ready_count


def purge(queue: Queue) -> int:
    """Forget the ready messages, and return how many there were.  They do not become dead letters."""
    ready_count = queue.ready_count
    log_purge(queue, queue.ready.clear())
    queue.ready_count = 0
    queue.ready_bytes = 0
    queue.may_expire = False
    return ready_count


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
