"""The messages of a queue that wait for a consumer, in the order in which they will leave.

    returned           resident                      paged_out
    a heap of Entry    a deque of Entry              numbers of the message log, 8 bytes each
    [3 5]              [7 8 9 ... 4,000 more]        [4711 4712 4713 ... ten million more]
    came back          next in line                  read back by some hundreds when `resident` is empty

A message gets its `Entry.position` when it is delivered for the first time.  Messages leave in order, so such a
message comes before all that were never delivered.  A requeued message therefore only has to find its position among the
other requeued ones, and the long line behind them is never searched.

When memory is short, `page_out` moves messages from the end of `resident` to the beginning of `paged_out`.  A returned
message is paged out together with its position, into a second heap.

RabbitMQ's classic queue has the same two parts (`rabbit_variable_queue`: a list of messages in memory before a queue index
on disk), and sorts returned messages into them.
"""

from array import array
from collections import deque
from collections.abc import Iterator, Sequence
from heapq import heappop, heappush
from itertools import chain, islice, repeat
from operator import attrgetter
from typing import TYPE_CHECKING

from minirabbit.queues.entry import Entry
from minirabbit.queues.sparing import Sizes

if TYPE_CHECKING:
    from minirabbit.message import Message
    from minirabbit.queues.queue import Queue

RESIDENT_MAX = 4096
"""Messages that a long queue keeps in memory as objects; the log holds the others."""
RESIDENT_BYTES_MAX = 16 * 1024 * 1024
"""The limit for the total size of the bodies that a long queue keeps in memory."""
ASK_EVERY = 64
"""Messages that a queue takes into memory before it asks whether memory is short."""

READ_MIN = 16
READ_MAX = 512
"""Messages that are read back together: few at first, since a queue may only want to know when its first message expires, and
twice as many each time.  They are neighbours in the log, so this is one or a few reads."""
READ_BYTES_EACH = 8192
"""A read ends early if the messages are larger than this on average."""

BLOCK = 8192
"""Numbers in one array.  Memory is given back block by block."""


class PagedOutNumbers:
    """A line of message numbers that grows at its end and is read from its beginning."""

    __slots__ = ("_blocks", "_start", "count")

    def __init__(self) -> None:
        self._blocks: deque[array[int]] = deque()
        self._start = 0  # numbers of the first block that were taken already
        self.count = 0

    def append(self, number: int) -> None:
        """Put a number at the end."""
        if not self._blocks or len(self._blocks[-1]) >= BLOCK:
            self._blocks.append(array("Q"))
        self._blocks[-1].append(number)
        self.count += 1

    def extend(self, numbers: array[int]) -> None:
        """Put many numbers at the end, in their order."""
        for start in range(0, len(numbers), BLOCK):
            self._blocks.append(numbers[start : start + BLOCK])
        self.count += len(numbers)

    def prepend(self, number: int) -> None:
        """Put a number at the beginning."""
        if self._start:
            self._start -= 1
            self._blocks[0][self._start] = number
        elif self._blocks and len(self._blocks[0]) < BLOCK:
            self._blocks[0].insert(0, number)
        else:
            self._blocks.appendleft(array("Q", (number,)))
        self.count += 1

    def first(self, count: int) -> array[int]:
        """Return up to `count` numbers from the beginning, and at least one, without removing them."""
        return self._blocks[0][self._start : self._start + count]

    def drop(self, count: int) -> None:
        """Forget numbers at the beginning; no more than `first` returned."""
        self._start += count
        self.count -= count
        if self._start >= len(self._blocks[0]):
            self._blocks.popleft()
            self._start = 0

    def move_into(self, numbers: array[int]) -> None:
        """Append all numbers to an array, and forget them here."""
        while self._blocks:
            numbers += self._blocks.popleft()[self._start :]
            self._start = 0
        self.count = 0


class ReadyMessages:
    """The ready messages of a queue, or of one priority in it, as one line."""

    __slots__ = ("_at_once", "_queue", "_sizes", "paged_out", "priority", "resident", "returned", "returned_paged_out")

    def __init__(self, queue: Queue, priority: int = 0) -> None:
        self._queue = queue
        self.priority = priority
        self._at_once = READ_MIN
        self.returned: list[Entry] = []
        self.returned_paged_out: list[tuple[int, int]] = []  # a heap of the positions and numbers of those paged out
        self.resident: deque[Entry] = deque()
        self.paged_out = PagedOutNumbers()
        self._sizes: Sizes | None = None  # of `resident` and `paged_out`; None until a limit of bytes needs them

    def add(self, entry: Entry) -> None:
        """Put a message at the end of the queue.

        It stays in memory (`resident`), unless the queue is long or memory is short.  Then it may be paged out: only its
        number in the log is kept (`paged_out`).
        """
        if self._sizes is not None:
            self._sizes.add(len(entry.message.body), self.length)

        resident = len(self.resident)
        paged_out = self.paged_out
        queue = self._queue
        is_long = resident >= RESIDENT_MAX or queue.ready_bytes - queue.paged_out_bytes > RESIDENT_BYTES_MAX

        # Memory use changes slowly, so a short line checks it only every ASK_EVERY messages.
        checks_memory = is_long or resident % ASK_EVERY == ASK_EVERY - 1
        if paged_out.count or entry.is_paged_out or (checks_memory and queue.host.memory_is_short):
            # Once messages wait in `paged_out`, every later one must go there too, or it would overtake them.
            if not entry.log_number:
                queue.log(entry)
        elif not is_long:
            self.resident.append(entry)
            return

        # Only a message that the log holds can leave memory.
        if entry.log_number:
            paged_out.append(entry.log_number)
            queue.paged_out_bytes += len(entry.message.body)
            if entry.large_header is not None:
                queue.large_headers.remove(entry)
        else:
            self.resident.append(entry)

    def put_back(self, entry: Entry) -> None:
        """Put a message that was delivered before at its old position."""
        if entry.is_paged_out:
            heappush(self.returned_paged_out, (entry.position, entry.log_number))
            self._queue.paged_out_bytes += len(entry.message.body)
        else:
            heappush(self.returned, entry)

    def move_returned_to(self, other: ReadyMessages) -> None:
        """Hand the returned messages to another line, which has none."""
        other.returned = self.returned
        other.returned_paged_out = self.returned_paged_out
        self.returned = []
        self.returned_paged_out = []

    def recover(self, numbers: array[int], priority: int = 0) -> None:
        """Take over what the log held when the server stopped."""
        self.paged_out.extend(numbers)

    def first(self) -> Entry:
        """Return the message that leaves next.  The line must not be empty."""
        if self.returned_paged_out:
            self._fetch_returned()
        if self.returned:
            return self.returned[0]
        if not self.resident:
            self._fetch()
        return self.resident[0]

    def take(self) -> Entry:
        """Remove the message that leaves next, and return it.  The line must not be empty."""
        if self.returned_paged_out:
            self._fetch_returned()
        if self.returned:
            return heappop(self.returned)
        if not self.resident:
            self._fetch()
        return self.resident.popleft()

    def _fetch(self) -> None:
        """Read the next messages back from the log; fewer than we ask for if they are large."""
        entries = self._read(self.paged_out.first(self._at_once))
        self.paged_out.drop(len(entries))
        self.resident += entries

    def _is_next_returned_in_memory(self) -> bool:
        """Return whether a returned message in memory comes before all of `returned_paged_out`, which must not be empty."""
        first_paged_position, _ = self.returned_paged_out[0]
        return bool(self.returned) and self.returned[0].position < first_paged_position

    def _fetch_returned(self) -> None:
        """Read returned messages back from the log, if one of them leaves next."""
        if self._is_next_returned_in_memory():
            return
        paged = self.returned_paged_out
        count = min(self._at_once, len(paged))
        to_read = [heappop(paged) for _ in range(count)]
        entries: list[Entry] = []
        try:
            entries = self._read([number for _, number in to_read])
        finally:  # a read that fails must lose no message
            for unread in to_read[len(entries) :]:
                heappush(paged, unread)
        for entry, (position, _) in zip(entries, to_read, strict=False):
            entry.position = position
            heappush(self.returned, entry)

    def _read(self, numbers: Sequence[int]) -> list[Entry]:
        """Return entries for the first of these numbers: at least one, and all of them if the messages are small."""
        queue = self._queue
        read = queue.host.store.read(numbers, queue.number, self._at_once * READ_BYTES_EACH)
        self._at_once = min(2 * self._at_once, READ_MAX)
        queue.paged_out_bytes -= sum(len(message.body) for message, _, _ in read)
        return [queue.read_back(message, expiry, deliveries, self.priority) for message, expiry, deliveries in read]

    def page_out(self) -> Message | None:
        """Keep only the number of a message that will leave late, and return the message, or None if none can go."""
        queue = self._queue
        entries = self.resident or self.returned  # the last item of a heap can be removed without reordering the others
        if not entries:
            return None
        entry = entries[-1]
        if not entry.log_number:
            queue.log(entry)
            if not entry.log_number:  # the broker has no log
                return None
            if entry.delivery_count:
                queue.host.store.note_delivery(entry.log_number, queue.number, entry.delivery_count)

        entries.pop()
        if entries is self.resident:
            self.paged_out.prepend(entry.log_number)
        else:
            heappush(self.returned_paged_out, (entry.position, entry.log_number))
        queue.paged_out_bytes += len(entry.message.body)
        if entry.large_header is not None:
            queue.large_headers.remove(entry)
        self._at_once = READ_MIN
        return entry.message

    def in_memory(self) -> Iterator[Entry]:
        """Return the entries that are in memory."""
        return chain(self.returned, self.resident)

    def peek(self) -> Entry | None:
        """Return the message that leaves next, or None if there is none or if only the log holds it."""
        if self.returned_paged_out and not self._is_next_returned_in_memory():
            return None
        return next(self.in_memory(), None)

    def first_few(self, count: int) -> list[Entry]:
        """Return the `count` messages that leave next, or all if there are fewer.  They stay in the line."""
        returned: list[Entry] = []
        try:
            while len(returned) < count and (self.returned or self.returned_paged_out):
                returned.append(self.take())  # a heap shows its order only as it is emptied
        finally:  # a read that fails must lose no message
            for entry in returned:
                heappush(self.returned, entry)

        missing = count - len(returned)
        while len(self.resident) < missing and self.paged_out.count:
            self._fetch()
        return [*returned, *islice(self.resident, missing)]

    def count_paged_out(self) -> int:
        """How many messages wait as numbers."""
        return self.paged_out.count + len(self.returned_paged_out)

    def all_lines(self) -> list[ReadyMessages]:
        """Return the line of each priority."""
        return [self]

    @property
    def length(self) -> int:
        """The number of messages, without the returned ones."""
        return len(self.resident) + self.paged_out.count

    def bytes_behind(self, count: int) -> int:
        """Return the bytes of the messages behind the first `count`, without the returned ones.

        Messages that only the log holds at the first call are assumed to have their average size.
        """
        if self._sizes is None:
            queue = self._queue
            paged_size = queue.paged_out_bytes // max(1, queue.ready.count_paged_out())
            resident_sizes = (len(entry.message.body) for entry in self.resident)
            self._sizes = Sizes(chain(resident_sizes, repeat(paged_size, self.paged_out.count)))
        return self._sizes.of_last(self.length - count)

    def clear(self) -> array[int]:
        """Remove all messages.  Return the numbers of those that the log holds."""
        in_memory = map(attrgetter("log_number"), self.in_memory())
        numbers = array("Q", filter(None, in_memory))  # the number is 0 unless the log holds the message
        numbers.extend(number for _, number in self.returned_paged_out)
        self.paged_out.move_into(numbers)
        self._queue.paged_out_bytes = 0
        for entry in filter(attrgetter("large_header"), self.in_memory()):
            self._queue.large_headers.remove(entry)
        self.returned.clear()
        self.returned_paged_out.clear()
        self.resident.clear()
        self._sizes = None
        return numbers


class PriorityMessages:
    """A line for each priority.  The next message comes from the highest line that is not empty.

    filled   a bit for each priority that has messages, so that the highest one is found in one step
    """

    __slots__ = ("_queue", "filled", "lines")

    def __init__(self, queue: Queue) -> None:
        self._queue = queue
        self.lines: dict[int, ReadyMessages] = {}
        self.filled = 0

    def _line(self, priority: int) -> ReadyMessages:
        """The line of that priority, which is about to get a message."""
        rank = self._rank_of(priority)
        self.filled |= 1 << rank
        line = self.lines.get(rank)
        if line is None:
            line = ReadyMessages(self._queue, priority)
            self.lines[rank] = line
        return line

    def _rank_of(self, priority: int) -> int:
        """Return the key of a priority in `lines`.  A higher one leaves first."""
        return priority

    def add(self, entry: Entry) -> None:
        """Put a message at the end of its priority."""
        self._line(entry.priority).add(entry)

    def put_back(self, entry: Entry) -> None:
        """Put a message that was delivered before at its old position within its priority."""
        self._line(entry.priority).put_back(entry)

    def recover(self, numbers: array[int], priority: int = 0) -> None:
        """Take over what the log held for one priority when the server stopped."""
        self._line(priority).recover(numbers)

    def first(self) -> Entry:
        """Return the message that leaves next.  At least one must be waiting."""
        highest = self.filled.bit_length() - 1
        return self.lines[highest].first()

    def take(self) -> Entry:
        """Remove the message that leaves next, and return it.  At least one must be waiting."""
        highest = self.filled.bit_length() - 1
        line = self.lines[highest]
        entry = line.take()
        if not (line.resident or line.returned or line.paged_out.count or line.returned_paged_out):
            self.filled ^= 1 << highest  # the line is empty now, so its bit is cleared
        return entry

    def page_out(self) -> Message | None:
        """Page out one message of the lowest priority that has any in memory.  Return it, or None if there is none."""
        in_memory = (priority for priority, line in self.lines.items() if line.resident or line.returned)
        lowest = min(in_memory, default=None)
        return None if lowest is None else self.lines[lowest].page_out()

    def in_memory(self) -> Iterator[Entry]:
        """Return the entries that are in memory."""
        return chain.from_iterable(line.in_memory() for line in self.lines.values())

    def peek(self) -> Entry | None:
        """Return the message that leaves next, or None if there is none or if only the log holds it."""
        if not self.filled:
            return None
        highest = self.filled.bit_length() - 1
        return self.lines[highest].peek()

    def first_few(self, count: int) -> list[Entry]:
        """Return the `count` messages that leave next, or all if there are fewer.  They stay in their lines."""
        entries: list[Entry] = []
        for priority in sorted(self.lines, reverse=True):
            entries += self.lines[priority].first_few(count - len(entries))
        return entries

    def count_paged_out(self) -> int:
        """How many messages wait as numbers."""
        return sum(line.count_paged_out() for line in self.lines.values())

    def all_lines(self) -> list[ReadyMessages]:
        """Return the line of each priority."""
        return list(self.lines.values())

    def clear(self) -> array[int]:
        """Remove all messages.  Return the numbers of those that the log holds."""
        numbers = array("Q")
        for line in self.lines.values():
            numbers += line.clear()
        self.filled = 0
        return numbers
