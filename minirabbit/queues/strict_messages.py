"""The priorities of a quorum queue since RabbitMQ 4.3: there are 32, and a higher one always leaves first.

    published   0 1 9 5 - 9     the fifth message has no priority, which counts as 4
    delivered   9 9 5 - 1 0

Returned messages come before all others.  A queue gets this object with its first message of another priority than 4.

Source: https://www.rabbitmq.com/docs/quorum-queues#priorities, and RabbitMQ's rabbit_fifo_v8.erl.
"""

from typing import TYPE_CHECKING

from minirabbit.queues.ready_messages import PriorityMessages, ReadyMessages
from minirabbit.queues.weighted_messages import HIGH, NORMAL

if TYPE_CHECKING:
    from minirabbit.queues.entry import Entry
    from minirabbit.queues.queue import Queue

DEFAULT = 4
HIGHEST = 31
STRICT = 32
"""The log has a priority with this offset, because the small numbers mean NORMAL, HIGH or a held dead letter."""
RETURNED = STRICT + HIGHEST + 1

ORDER = (*range(STRICT, STRICT + DEFAULT), NORMAL, HIGH, *range(STRICT + DEFAULT + 1, RETURNED), RETURNED)
"""The lines, from the last to leave to the first.  HIGH has the messages that were published under the rules of 4.2."""
RANKS = {priority: rank for rank, priority in enumerate(ORDER)}


def stored_priority(priority: int) -> int:
    """Return the number that entries and the log have for a publisher's priority."""
    return NORMAL if priority == DEFAULT else STRICT + min(priority, HIGHEST)


class StrictMessages(PriorityMessages):
    """The lines of a classic priority queue, by their RANKS, with one more line on top for the returned messages."""

    __slots__ = ()

    def __init__(self, queue: Queue) -> None:
        """Take over the lines that the queue has had so far."""
        super().__init__(queue)
        for line in queue.ready.all_lines():
            if line.returned or line.returned_paged_out:
                line.move_returned_to(self._line(RETURNED))
            if line.length:
                self.lines[RANKS[line.priority]] = line
                self.filled |= 1 << RANKS[line.priority]

    def _rank_of(self, priority: int) -> int:
        return RANKS[priority]

    def put_back(self, entry: Entry) -> None:
        """Put a message that was delivered before ahead of all priorities."""
        self._line(RETURNED).put_back(entry)

    def all_lines(self) -> list[ReadyMessages]:
        """Return the lines in the order in which they leave.  That order is the same on all nodes of a cluster."""
        return [self.lines[rank] for rank in sorted(self.lines, reverse=True)]
