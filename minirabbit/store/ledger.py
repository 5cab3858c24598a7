"""Reference counts of the live messages in all segments, kept up to date batch by batch.

    a batch brings messages        its segment holds them, for each queue
    a queue settles a message      the segment that contains it has one live message less
    a dead letter shares a body    the segment with the body has one more, until the letter is settled

A segment in which nothing is alive is work for housekeeping.py; `wanted` says that there may be one.

A batch records a settled, purged or requeued message in a *note*.  A note must outlive the file with that message, so each
segment lists the others that its notes are `about` (segment.py).
"""

from array import array
from collections.abc import Iterator

from minirabbit.store.batch import EMPTIED, RETURNED
from minirabbit.store.batch_builder import TRANSIENT, Gathering
from minirabbit.store.contents import Contents
from minirabbit.store.segment import Segment, Segments


class Ledger:
    """The segments, and the contents of the last one, which grows.

    segments  `segments.shares(numbers)` splits message numbers by the segment that contains them
    wanted    a segment may have no live messages left, so housekeeping should check
    """

    def __init__(self) -> None:
        self.segments = Segments()
        self.contents = Contents(first=1)
        self.wanted = True

    def begin_segment(self, segment: Segment, doubtful_below: int) -> None:
        """Finish the last segment, and add this one as the segment that grows."""
        if self.segments:
            self.segments[-1].forget_settled()
        self.contents = Contents(segment.first)
        self.contents.doubtful_below = doubtful_below
        segment.index = self.contents.index
        segment.remembers = True  # it keeps all its lists of settled messages while it grows
        self.segments.append(segment)
        self.wanted = True

    def forget_useless(self) -> None:
        """Remove unneeded entries from the last segment's table of contents, before the table is written.

        If nothing is alive, a start need not know its messages.  Its notes then matter only if they are about other segments.
        """
        segment = self.segments[-1]
        contents = self.contents
        if not segment.alive:
            contents.kept.clear()
            contents.owners.clear()
            contents.bodies = array("Q")
            if not segment.about:
                for notes in (contents.settled, contents.emptied, contents.returned):
                    notes.clear()

    def count_held(self, queue: int) -> int:
        """How many messages the queue holds, as far as they were written."""
        return sum(segment.held.get(queue, 0) for segment in self.segments)

    def frees_a_segment(self, gathered: Gathering, size_min: int) -> bool:
        """Return whether, after this batch, no queue holds a message in some segment that is larger than `size_min`."""
        held = {
            segment: sum(count for queue, count in segment.held.items() if queue not in gathered.emptied)
            for segment in self.segments
        }
        for numbers in gathered.settled.values():
            for segment, part in self.segments.shares(numbers):
                held[segment] -= len(part)
        unheld = [segment for segment, count in held.items() if count <= 0]
        return any(segment.size > size_min and not segment.about for segment in unheld)

    def bodies_let_go(self, gathered: Gathering) -> set[int]:
        """The messages that are settled in this turn, and those whose bodies they share."""
        found: set[int] = set()
        for numbers in gathered.settled.values():
            found.update(numbers)
            for segment, part in self.segments.shares(numbers):
                if segment.letters:
                    found.update(map(segment.body_shared_by, part))
        return found

    def add_batch(self, batch: int, first: int, end: int, offset: int, size: int, gathered: Gathering) -> None:
        """A batch was written to the last segment: count what it brings and what it settles.

        first, end  the numbers of its messages lie between them, `end` excluded
        offset      where it begins in the file, which has `size` bytes now
        """
        current = self.segments[-1]
        contents = self.contents
        current.last_batch = batch
        current.touched_by = batch
        current.size = size
        current.end = end
        contents.end = end
        if offset >= contents.indexed:  # the index is sparse, and its next entry is due
            contents.add_to_index(first, offset)

        for queue, below in gathered.emptied.items():  # before the queue gets the messages of this batch
            contents.add_note(EMPTIED, queue, 0, array("Q", (below,)))
            for segment in self._release_queue(queue, batch):
                segment.empty(queue, below)
                if segment is not current:
                    current.about.add(segment)

        if gathered.kept:
            self._add_messages(gathered)

        for queue, numbers in gathered.settled.items():
            contents.add_settled(queue, numbers)
            for segment, part in self.segments.shares(numbers):
                if segment.letters:
                    for number in part:
                        self._release_body(segment, number, queue, batch)
                segment.settle(queue, part)
                self._touch(segment, batch)
                if segment is not current:
                    current.about.add(segment)

        for queue, values in gathered.returned.items():
            contents.add_note(RETURNED, queue, 0, values)
            numbers = values[::2]  # each is followed by its count of deliveries
            for segment, _ in self.segments.shares(numbers):
                if segment is not current:
                    current.about.add(segment)

    def _add_messages(self, gathered: Gathering) -> None:
        """Count a batch's messages as live in the last segment, which must stay until they are settled."""
        current = self.segments[-1]
        contents = self.contents
        current.messages += gathered.messages
        contents.messages += gathered.messages
        contents.owners.update(gathered.owners)
        for (queue, priority), values in gathered.groups.items():
            current.hold(queue, len(values) // 2)  # each message has two values: its number and its size
            if priority != TRANSIENT:
                contents.add_kept(queue, priority, values)
        for number, queue, body_of in gathered.letters:
            current.add_letter(number, queue, body_of)
            self.segments.of(body_of).pin(body_of)
            contents.bodies.extend((number, body_of))

    def drop_queue(self, queue: int, batch: int) -> None:
        """Release all messages of a queue that was deleted in this batch."""
        for segment in self._release_queue(queue, batch):
            segment.drop(queue)

    def _release_queue(self, queue: int, batch: int) -> Iterator[Segment]:
        """Yield the segments with messages of the queue, and release their shared bodies.  The caller updates `held`."""
        for segment in self.segments:
            if queue in segment.held:
                for number in segment.letters_of(queue):
                    self._release_body(segment, number, queue, batch)
                yield segment
                self._touch(segment, batch)

    def _release_body(self, segment: Segment, number: int, queue: int, batch: int) -> None:
        """Release the body that a settled message shared, if it shared one."""
        body_of = segment.remove_letter(number, queue)
        if body_of:
            holder = self.segments.of(body_of)
            holder.release(body_of)
            self._touch(holder, batch)

    def _touch(self, segment: Segment, batch: int) -> None:
        """Record that this batch reduced the live messages of the segment."""
        segment.touched_by = batch
        if not segment.alive:
            self.wanted = True
