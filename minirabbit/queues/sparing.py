"""The ready messages that a length limit spares, because RabbitMQ would have sent them already.

Here they wait while a consumer is paused: its socket is full, it lacks credit, or a long requeue is done in pieces.  That
is our own flow control, and it must not cost messages.

    head [ spared: as many as the consumers have room for | counted against the limit ] tail

Each publish into a full queue asks for these numbers.  So they come from running totals, and need no scan.

Source: `checkout` of RabbitMQ's rabbit_fifo.erl, and UNSENT_MESSAGE_LIMIT of rabbit_queue_consumers.erl.
"""

from array import array
from collections.abc import Iterable
from itertools import accumulate
from typing import Protocol

UNSENT_MAX = 200
"""How many messages RabbitMQ's classic queue sends ahead to a client that does not read."""


class Room:
    """The sum of the spared messages of all consumers of a queue."""

    def __init__(self) -> None:
        self.total = 0
        self._by_consumer: dict[object, int] = {}

    def set(self, consumer: object, messages: int) -> None:
        """Replace the share of one consumer.  One without a share is forgotten."""
        self.total -= self._by_consumer.pop(consumer, 0)
        if messages:
            self._by_consumer[consumer] = messages
            self.total += messages


class Sizes:
    """The sizes of the messages that have entered a line, as prefix sums: the sizes 5, 1, 3 are kept as 0, 5, 6, 9.

    Messages leave a line at its head, so those that still wait are always the last ones here.
    """

    def __init__(self, sizes: Iterable[int]) -> None:
        self._sums = array("Q", accumulate(sizes, initial=0))

    def add(self, size_bytes: int, waiting: int) -> None:
        """Record a message that enters behind `waiting` others.  Forget those that have left, once they are the majority."""
        gone = len(self._sums) - 1 - waiting
        if gone > waiting:
            del self._sums[:gone]
        self._sums.append(self._sums[-1] + size_bytes)

    def of_last(self, count: int) -> int:
        """Return the bytes of the last `count` messages."""
        return self._sums[-1] - self._sums[-1 - count]


class SizedLine(Protocol):
    """The messages of one priority, without those that were returned to its head (ready_messages.py)."""

    @property
    def length(self) -> int: ...
    def bytes_behind(self, count: int) -> int: ...


def counted_bytes(lines: Iterable[SizedLine], ready_count: int, ready_bytes: int, spared: int) -> int:
    """Return the bytes of a queue's ready messages, without `spared` of them."""
    filled = [line for line in lines if line.length]

    # Returned messages leave first.  If only some of them are spared, these count at the average size of all returned ones.
    returned = ready_count - sum(line.length for line in filled)
    if spared <= returned:
        returned_bytes = ready_bytes - sum(line.bytes_behind(0) for line in filled)
        return ready_bytes - returned_bytes * spared // returned
    spared -= returned

    def average_at_head(line: SizedLine) -> float:
        count = min(spared, line.length)
        return (line.bytes_behind(0) - line.bytes_behind(count)) / count

    # RabbitMQ would have sent each message on arrival, whatever its priority.  The lines do not record that order.  So the
    # line with the largest messages is spared first, which drops the fewest.
    counted = 0
    for line in sorted(filled, key=average_at_head, reverse=True):
        spared_here = min(spared, line.length)
        counted += line.bytes_behind(spared_here)
        spared -= spared_here
    return counted
