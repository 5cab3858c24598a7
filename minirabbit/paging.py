"""Paging: how much memory messages hold, and how waiting messages leave it when it is short.

A queue decides for each new message whether it stays in memory (queues/waiting.py).  That is not enough, because messages
that are in memory already can fill it: many short queues, or all the deliveries that a consumer gave back.  If they stayed,
the memory alarm would last until somebody consumed them.  So the broker pages them out: a queue keeps only the number of
the message, and the log holds the rest.

Source: https://www.rabbitmq.com/docs/memory, and `reduce_memory_use` of RabbitMQ 3.11's `rabbit_variable_queue`.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import TYPE_CHECKING

from minirabbit.queues.queue import ENTRY_OCTETS

if TYPE_CHECKING:
    from minirabbit.queues.entry import Entry
    from minirabbit.queues.queue import Queue

PAGE_OCTETS = 8 * 1024 * 1024
"""How much memory one turn frees.  With small messages, this limit also bounds the time that the turn takes."""
ENTRIES_COMPARED_MAX = 20_000
"""How many entries are searched for shared bodies.  The others count in full, which can only overstate the memory."""


def counted_twice(entries: Iterable[Entry]) -> int:
    """Return the octets that the queues count too much together, because several of these entries share one body."""
    seen: set[int] = set()
    octets = 0
    for entry in islice(entries, ENTRIES_COMPARED_MAX):
        body = entry.message.body
        if id(body) in seen:
            octets += len(body)
        else:
            seen.add(id(body))
    return octets


def page_out(queues: Iterable[Queue]) -> bool:
    """Take about PAGE_OCTETS of waiting messages out of memory.  Return whether more of them could follow.

    The queues take turns, and each gives up its newest message.  Queues that share a message thus give it up in the same
    turn, so that the log writes it only once and its memory is really free.
    """
    willing = list(queues)
    seen: dict[int, bytes] = {}  # this keeps the bodies alive, so that no other object gets the same id
    octets = 0
    while willing and octets < PAGE_OCTETS:
        asked, willing = willing, []
        for queue in asked:
            message = queue.page_out()
            if message is not None:
                willing.append(queue)
                octets += ENTRY_OCTETS + (0 if id(message.body) in seen else len(message.body))
                seen[id(message.body)] = message.body
    return bool(willing)
