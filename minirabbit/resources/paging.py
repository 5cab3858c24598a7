"""Paging: how much memory messages hold, and how they leave it when it is short.

A queue decides for each new message whether it stays in memory (queues/ready_messages.py).  That is not enough, because
messages already in memory can fill it: many short queues, or all the deliveries that a consumer gave back.  If they stayed,
the memory alarm would last until somebody consumed them.  So the broker pages them out: a queue keeps only the number of
the message, and the log holds the rest.  Unacknowledged messages leave memory too (queues/paged_out.py).

Source: https://www.rabbitmq.com/docs/memory, and `reduce_memory_use` of RabbitMQ 3.11's `rabbit_variable_queue`.
"""

from collections.abc import Iterable
from itertools import chain, islice
from typing import TYPE_CHECKING

from minirabbit.queues.paged_out import page_out_delivery

if TYPE_CHECKING:
    from minirabbit.queues.entry import Entry
    from minirabbit.queues.queue import Queue

PAGE_BYTES = 8 * 1024 * 1024
"""How much one turn pages out.  Each message counts with its content and ENTRY_WORK, which also bounds the turn's time."""
ENTRY_WORK = 8192
DELIVERIES_MAX = 10_000
"""How many deliveries one turn pages out.  Their size does not matter, because the log has them already."""
ENTRIES_COMPARED_MAX = 20_000
"""How many entries are searched for shared bodies.  The others count in full, which can only overstate the memory."""


def holders(all_queues: Iterable[Queue]) -> list[Queue]:
    """Return everything in which messages wait: the queues, and their held dead letters."""
    queues = list(all_queues)
    return queues + [queue.held_letters for queue in queues if queue.held_letters is not None]


def memory_of_messages(all_queues: Iterable[Queue], delivered: Iterable[Iterable[Entry]], paging_limit: float) -> int:
    """Return the bytes that waiting and unacknowledged messages hold in memory, without their large headers.

    delivered   the unacknowledged deliveries of each channel

    If queues share a body, each of them counts it.  Correcting that takes time, so it is done only if memory seems short.
    """
    queues = holders(all_queues)
    size_bytes = sum(queue.memory_bytes for queue in queues)
    if size_bytes < paging_limit:
        return size_bytes

    # Large bodies matter most, so their queues are searched first.
    queues.sort(key=lambda queue: (queue.ready_bytes - queue.paged_out_bytes) / (queue.ready_count or 1), reverse=True)
    waiting = (queue.in_memory() for queue in queues)
    return size_bytes - _counted_twice(chain.from_iterable(chain(waiting, delivered)))


def _counted_twice(entries: Iterable[Entry]) -> int:
    """Return the bytes that the queues count too much together, because several of these entries share one body."""
    seen: set[int] = set()
    size_bytes = 0
    for entry in islice(entries, ENTRIES_COMPARED_MAX):
        body = entry.message.body
        if id(body) in seen:
            size_bytes += len(body)
        else:
            seen.add(id(body))
    return size_bytes


def page_out(queues: Iterable[Queue]) -> bool:
    """Take about PAGE_BYTES of waiting messages out of memory.  Return whether more of them could follow.

    The queues take turns, and each gives up its newest message.  Queues that share a message thus give it up in the same
    turn, so that the log writes it only once and its memory is really free.
    """
    candidates = list(queues)
    seen: dict[int, bytes] = {}  # this keeps the objects alive, so that no other object gets the same id
    size_bytes = 0
    while candidates and size_bytes < PAGE_BYTES:
        this_round = candidates
        candidates = []
        for queue in this_round:
            message = queue.page_out()
            if message is not None:
                candidates.append(queue)
                size_bytes += ENTRY_WORK
                for part in (message.header, message.body):
                    if id(part) not in seen:
                        size_bytes += len(part)
                        seen[id(part)] = part
                if size_bytes > 4 * PAGE_BYTES:  # with very many queues, even one round would take too long
                    return True
    return bool(candidates)


def page_out_deliveries(queues: Iterable[Queue]) -> bool:
    """Take unacknowledged messages out of memory, if the log holds them.  Return whether more of them could follow."""
    left = DELIVERIES_MAX
    for queue in queues:
        while queue.logged_unacked:
            if not left:
                return True
            page_out_delivery(queue)
            left -= 1
    return False
