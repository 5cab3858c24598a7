"""A segment: one file of the log, and the count of what is alive in it.

A message is alive for each queue that holds it, and for each dead letter that shares its body.  A segment in which
nothing is alive can be deleted, even in the middle of the log.  There is one more condition: its notes ("queue 3 does
not hold message 17 any more") may refer to older segments.  If such a note were deleted before the message, the message
would reappear at the next start.  So each segment knows which others its notes are `about`.

    segment 4   m1 m2 m3 ...            one message alive      -> stays
    segment 7   "m1 and m3 settled"     nothing alive, about 4 -> stays, or is copied without its messages
    segment 8   ...                     nothing alive          -> goes

Only the list of settled messages grows with the number of messages, by 8 bytes each.  Before they were settled, they
took the same 8 bytes in the queue.  The list is kept as long as the queue has other messages in this segment.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from posixpath import join

SUFFIX = ".messages"
GUARD = "0000000000.messages"
"""A file without data, which is skipped.  The releases 0.6.0 to 0.16.0 wrote it to keep still older ones from the folder."""


def segment_path(folder: str, serial: int) -> str:
    """The file of a segment."""
    return join(folder, f"{serial:010}{SUFFIX}")


class Segment:
    """One file of the log.

    serial          its number among the files; it is part of the name
    first, end      the numbers of its messages lie between them, `end` excluded
    size            bytes in the file
    messages        how many messages were written to it
    alive           how many times a queue or a dead letter still needs one of them
    held            queue -> how many of them it holds
    settled         queue -> numbers that it held and does not hold any more, as long as `held` has the queue
    letters         dead letters in this segment that share the body of another message, ascending, once for each queue;
                    `letter_queues` and `bodies` say at the same indexes which queue holds it, and which message has the body
    emptied         queue -> it does not hold any message with a lower number; the same as a long `settled`
    pinned          messages of this segment, once for each queue that holds a dead letter with their body
    released        the same, once for each time that such a dead letter was settled
    about           other segments whose messages are mentioned in this segment's notes
    index           `first` of a batch, and its offset in the file, one after the other
    last_batch      the last batch in it
    touched_by      the last batch that changed what is alive in it
    fixed           bytes that copying it again would not free
    remembers       `settled` keeps queues that hold nothing at the moment: the segment still grows, and they may get more, or
                    it is being copied
    """

    __slots__ = (
        "about", "alive", "alive_before", "bodies", "emptied", "end", "first", "fixed", "held", "index", "last_batch",
        "letter_queues", "letters", "messages", "path", "pinned", "released", "remembers", "serial", "settled", "size",
        "touched_by",
    )  # fmt: skip

    def __init__(self, serial: int, path: str, first: int) -> None:
        self.serial = serial
        self.path = path
        self.first = self.end = first
        self.size = self.messages = self.alive = self.fixed = 0
        self.held: dict[int, int] = {}
        self.settled: dict[int, array[int]] = {}
        self.emptied: dict[int, int] = {}
        self.letters = array("Q")
        self.letter_queues = array("I")
        self.bodies = array("Q")
        self.pinned = array("Q")
        self.released = array("Q")
        self.about: set[Segment] = set()
        self.index = array("Q")
        self.last_batch = self.touched_by = 0
        self.remembers = False
        self.alive_before = -1  # at the last check of the housekeeping

    # -- what is alive ----------------------------------------------------------------------------------------------

    def hold(self, queue: int, count: int) -> None:
        """Record that the queue got `count` messages of this segment."""
        self.held[queue] = self.held.get(queue, 0) + count
        self.alive += count

    def settle(self, queue: int, numbers: array[int]) -> None:
        """Record that the queue no longer holds these messages."""
        held = self.held.get(queue)
        if held is None:
            return  # the queue was deleted, and all of its messages with it
        left = held - len(numbers)
        if left > 0 or self.remembers:
            settled = self.settled.get(queue)
            if settled is None:
                settled = array("Q")
                self.settled[queue] = settled
            settled.extend(numbers)
        if left > 0:
            self.held[queue] = left
            self.alive -= len(numbers)
        else:
            self.drop(queue)

    def drop(self, queue: int) -> None:
        """Record that the queue no longer holds any message of this segment."""
        self.alive -= self.held.pop(queue, 0)
        if not self.remembers:
            self.settled.pop(queue, None)

    def empty(self, queue: int, below: int) -> None:
        """Record that the queue holds no message below this number, which covers the whole segment so far."""
        self.drop(queue)
        if self.remembers:
            self.emptied[queue] = below

    def forget_settled(self) -> None:
        """Drop the lists of settled messages for the queues that hold nothing here and will get nothing more."""
        self.remembers = False
        for queue in self.emptied.keys() - self.held.keys():
            del self.emptied[queue]
        for queue in self.settled.keys() - self.held.keys():
            del self.settled[queue]

    def pin(self, body: int, count: int = 1) -> None:
        """Keep this message alive for a dead letter that shares its body, once for each of `count` queues."""
        self.pinned.extend((body,) * count)
        self.alive += count

    def release(self, body: int) -> None:
        """Undo one `pin`, because a queue has settled the dead letter."""
        self.released.append(body)
        self.alive -= 1
        if len(self.released) == len(self.pinned):  # nothing is pinned any more
            self.pinned = array("Q")
            self.released = array("Q")

    # -- dead letters that share a body -------------------------------------------------------------------------------

    def add_letter(self, number: int, queue: int, body: int) -> None:
        """Record that the queue holds this segment's dead letter `number`, which shares the body of message `body`."""
        index = bisect_left(self.letters, number)
        self.letters.insert(index, number)
        self.letter_queues.insert(index, queue)
        self.bodies.insert(index, body)

    def remove_letter(self, number: int, queue: int) -> int:
        """Forget a dead letter that the queue has settled.  Return the message whose body it shared, or 0."""
        letters = self.letters
        index = bisect_left(letters, number)
        while index < len(letters) and letters[index] == number:
            if self.letter_queues[index] == queue:
                del letters[index], self.letter_queues[index]
                return self.bodies.pop(index)
            index += 1
        return 0

    def body_shared_by(self, number: int) -> int:
        """The message whose body this one shares, or 0."""
        index = bisect_left(self.letters, number)
        is_letter = index < len(self.letters) and self.letters[index] == number
        return self.bodies[index] if is_letter else 0

    def letters_of(self, queue: int) -> list[int]:
        """The dead letters with a shared body that the queue holds."""
        return [number for number, holder in zip(self.letters, self.letter_queues, strict=True) if holder == queue]

    # -- where things are -------------------------------------------------------------------------------------------

    def offset_before(self, number: int) -> int:
        """Return the file offset of the indexed batch at which the search for this message begins."""
        # The index is a flat list of pairs: a batch's first number, and its offset.  This is a binary search in the pairs.
        low = 0
        high = len(self.index) // 2
        while low < high:
            middle = (low + high) // 2
            first_number = self.index[2 * middle]
            if first_number <= number:
                low = middle + 1
            else:
                high = middle
        return self.index[2 * low - 1]  # `low` is the first pair beyond the message, so take the offset before it


class Segments(list[Segment]):
    """All segments, the oldest first.  The last one is written to."""

    def index_of(self, number: int) -> int:
        """Return the index of the last segment that begins at or before this message number, or -1."""
        return bisect_right(self, number, key=_first) - 1

    def of(self, number: int) -> Segment:
        """Return the segment that contains a message.  Raises LookupError if that segment is gone."""
        index = self.index_of(number)
        if index < 0 or number >= self[index].end:
            raise LookupError(f"the message log does not have message {number} any more")
        return self[index]

    def shares(self, numbers: array[int]) -> Iterator[tuple[Segment, array[int]]]:
        """Yield each segment with its share of these message numbers.  Numbers of deleted segments are left out."""
        if not numbers:
            return

        # Usually one segment has all of them, and most often the last one.
        low = min(numbers)
        high = max(numbers)
        last = self[-1]
        if last.first <= low and high < last.end:
            yield last, numbers
            return
        index = self.index_of(high)
        if index >= 0 and self[index].first <= low and high < self[index].end:
            yield self[index], numbers
            return

        # Otherwise cut the sorted numbers at the borders of the segments, from the newest to the oldest.
        ordered = array("Q", sorted(numbers))
        while ordered and index >= 0:
            segment = self[index]
            start = bisect_left(ordered, segment.first)
            end = bisect_left(ordered, segment.end)
            if start < end:
                yield segment, ordered[start:end]
            del ordered[start:]
            index -= 1


def _first(segment: Segment) -> int:
    return segment.first
