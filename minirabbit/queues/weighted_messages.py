"""The two priorities of a quorum queue in RabbitMQ 4.2: a message is high if its priority is above 4, and else normal.

    published   0 1 9 5 0 9
    delivered   9 5 0 9 1 0     every third turn goes to the oldest message, so that the normal ones do not starve

Returned messages come before both lines.  A queue has this object only while it has high messages.

Source: https://www.rabbitmq.com/docs/quorum-queues#priorities, and RabbitMQ's `rabbit_fifo_q`.
"""

from array import array
from bisect import bisect
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import TYPE_CHECKING

from minirabbit.queues.ready_messages import ReadyMessages

if TYPE_CHECKING:
    from minirabbit.message import Message
    from minirabbit.queues.entry import Entry
    from minirabbit.queues.queue import Queue

NORMAL_MAX = 4
NORMAL = 0
"""The priority in the log of every message that is not HIGH."""
HIGH = 2
"""The priority of a high message in the log, where 1 marks a held dead letter."""
TURNS = 3


def _is_normal_turn(turn: int, normal_taken: int, high_comes_after: int) -> bool:
    """Return whether a normal message leaves before the first high one: at every third turn, if it is the older."""
    return turn % TURNS == TURNS - 1 and normal_taken < high_comes_after


class WeightedMessages:
    """The ready messages of a quorum queue, with the methods of a `ReadyMessages`.

    normal        the queue's own line, which also has all returned messages
    turn          counts the messages that leave, modulo TURNS
    normal_taken  how many normal messages have left
    comes_after   for each high message: the value of `normal_taken` at which it is the oldest
    """

    __slots__ = ("_queue", "comes_after", "high", "normal", "normal_taken", "turn")

    def __init__(self, queue: Queue, normal: ReadyMessages, turn: int) -> None:
        self._queue = queue
        self.normal = normal
        self.high = ReadyMessages(queue, HIGH)
        self.turn = turn % TURNS
        self.normal_taken = 0
        self.comes_after: deque[int] = deque()

    def _next_line(self) -> ReadyMessages:
        """Return the line whose first message leaves next."""
        if self.normal.returned or self.normal.returned_paged_out or not self.comes_after:
            return self.normal
        return self.normal if _is_normal_turn(self.turn, self.normal_taken, self.comes_after[0]) else self.high

    def add(self, entry: Entry) -> None:
        """Put a message at the end of its line."""
        if entry.priority == HIGH:
            self.comes_after.append(self.normal_taken + len(self.normal.resident) + self.normal.paged_out.count)
            self.high.add(entry)
        else:
            self.normal.add(entry)

    def put_back(self, entry: Entry) -> None:
        """Put a message that was delivered before ahead of both lines."""
        self.normal.put_back(entry)

    def recover(self, numbers: array[int], priority: int = 0) -> None:
        """Take over the normal messages that the log held when the server stopped."""
        self.normal.recover(numbers)

    def recover_high(self, numbers: array[int], normal: Sequence[int]) -> None:
        """Take over the high ones.  Their numbers in the log say which of the `normal` ones are older."""
        self.high.recover(numbers)
        self.comes_after.extend(bisect(normal, number) for number in numbers)

    def first(self) -> Entry:
        """Return the message that leaves next.  At least one must be waiting."""
        return self._next_line().first()

    def take(self) -> Entry:
        """Remove the message that leaves next, and return it.  At least one must be waiting."""
        line = self._next_line()
        if not (line.returned or line.returned_paged_out):
            self.turn = (self.turn + 1) % TURNS
            if line is self.high:
                self.comes_after.popleft()
            else:
                self.normal_taken += 1
        if not self.comes_after:
            self._queue.ready = self.normal
        return line.take()

    def page_out(self) -> Message | None:
        """Page out one message, a normal one if possible.  Return it, or None if none is in memory."""
        return self.normal.page_out() or self.high.page_out()

    def in_memory(self) -> Iterator[Entry]:
        """Return the entries that are in memory."""
        return chain(self.normal.in_memory(), self.high.in_memory())

    def peek(self) -> Entry | None:
        """Return the message that leaves next, or None if there is none or if only the log holds it."""
        return self._next_line().peek()

    def first_few(self, count: int) -> list[Entry]:
        """Return the `count` messages that leave next, or all if there are fewer.  They stay in their lines."""
        of_normal_line = self.normal.first_few(count)
        returned_count = len(self.normal.returned) + len(self.normal.returned_paged_out)
        entries = of_normal_line[:returned_count]
        normal = deque(of_normal_line[returned_count:])

        # The turns of `take` are played through on copies of its counters.
        turn = self.turn
        normal_taken = self.normal_taken
        for high_entry, comes_after in zip(self.high.first_few(count), self.comes_after, strict=False):
            if normal and _is_normal_turn(turn, normal_taken, comes_after):
                entries.append(normal.popleft())
                normal_taken += 1
                turn += 1
            entries.append(high_entry)
            turn += 1
        return [*entries, *normal][:count]

    def count_paged_out(self) -> int:
        """How many messages wait as numbers."""
        return self.normal.count_paged_out() + self.high.count_paged_out()

    def all_lines(self) -> list[ReadyMessages]:
        """Return the line of each priority."""
        return [self.high, self.normal]

    def clear(self) -> array[int]:
        """Remove all messages.  Return the numbers of those that the log holds."""
        self._queue.ready = self.normal
        return self.normal.clear() + self.high.clear()
