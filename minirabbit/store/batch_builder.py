"""Collects the changes of all queues in one turn, and encodes them as one batch.

keep(m1, queue 3)   keep(m1, queue 5)   settle(9, queue 3)   keep(m2, queue 3)   settle(m2, queue 3)

->   rows    m1 queue 3 | m1 queue 5 AGAIN            m2 was settled before anybody wrote it: nothing of it is written
     notes   queue 3 settled 9
     data    address, header and body of m1, once

A *row* says that a queue holds a new message, and a *note* is about earlier ones (batch.py).  Queues and messages are known
by numbers.  Below, "a, b, ..." stands for a flat array of such pairs, so `values[::2]` has the first of each pair.
"""

from array import array
from collections.abc import Callable, Mapping

from minirabbit.message import Message
from minirabbit.store.batch import (
    AGAIN,
    BODY_OF,
    DEAD_LETTER,
    EMPTIED,
    OWNER,
    PERSISTENT,
    RETURNED,
    ROW,
    SETTLED,
    SHARED,
    encode_batch,
    encode_note,
)

SHARE_FROM = 4096
"""A dead letter shares a body of at least this size.  A smaller body is written again, which is cheaper than keeping the
old message's segment alive and tracking that in memory.
"""
TRANSIENT = -1
"""Takes the place of the priority in `Gathering.groups`, for the messages that are not persistent."""

pack_row = ROW.pack


class Gathering:
    """The changes of one turn.  `encode` also fills `groups`, `owners`, `messages` and `letters` for the ledger.

    kept      (number, queue) -> the message, when it expires, its priority in that queue
    settled   queue -> numbers of messages in earlier batches that it does not hold any more
    emptied   queue -> it holds no message with a lower number any more
    returned  queue -> number, how often it was delivered, ...
    groups    (queue, priority or TRANSIENT) -> number, bytes of the body, ...
    owners    queue -> the hash of its name (OWNER in batch.py), if this batch is the first of its segment to name it
    messages  how many messages are written
    letters   number, queue and `body_of` of the dead letters that share a body
    """

    __slots__ = ("emptied", "groups", "kept", "letters", "messages", "owners", "returned", "settled")

    def __init__(self) -> None:
        self.kept: dict[tuple[int, int], tuple[Message, int, int]] = {}
        self.settled: dict[int, array[int]] = {}
        self.emptied: dict[int, int] = {}
        self.returned: dict[int, array[int]] = {}
        self.groups: dict[tuple[int, int], array[int]] = {}
        self.owners: dict[int, int] = {}
        self.letters: list[tuple[int, int, int]] = []
        self.messages = 0

    def __bool__(self) -> bool:
        return bool(self.kept or self.settled or self.returned or self.emptied)

    def forget_queue(self, queue: int) -> None:
        """Forget the queue's changes of this turn, because it was deleted or emptied."""
        self.settled.pop(queue, None)
        self.emptied.pop(queue, None)
        self.returned.pop(queue, None)
        numbers = [number for number, holder in self.kept if holder == queue]
        for number in numbers:
            del self.kept[number, queue]

    def shorten(
        self, first: int, count_held: Callable[[int], int], deliveries: Mapping[int, Mapping[int, int]]
    ) -> bool:
        """Say the same with fewer notes, because the disk is full.  Return whether anything has changed.

        first       the number of the first message of this batch
        count_held  returns how many messages of earlier batches a queue holds
        deliveries  queue -> number -> how often a message was delivered that the queue still holds
        """
        # If a queue has settled all that it held, one note replaces the list of numbers.
        emptied = [queue for queue, numbers in self.settled.items() if len(numbers) == count_held(queue)]
        for queue in emptied:
            del self.settled[queue]
            self.emptied[queue] = first
        is_shorter = bool(emptied)

        # Only the latest delivery count of a message matters, and only while the queue holds the message.
        for queue, values in self.returned.items():
            latest_counts = deliveries.get(queue, {})
            noted = values[::2]
            still_held = latest_counts.keys() & set(noted)
            if len(still_held) < len(noted):
                del values[:]
                for number in sorted(still_held):
                    values.extend((number, latest_counts[number]))
                is_shorter = True
        return is_shorter

    def _live_delivery_notes(self, returned: array[int], queue: int, first: int) -> array[int]:
        """The notes about deliveries, without those of messages that came and were settled in this turn.

        Such a message is never written.  After a crash its number is given to another one, which would inherit the note.
        """
        live = array("Q")
        for number, deliveries in zip(returned[::2], returned[1::2], strict=True):
            if number < first or (number, queue) in self.kept:
                live.extend((number, deliveries))
        return live

    def encode(
        self,
        number: int,
        guaranteed_batch: int,
        first: int,
        notes: list[bytes],
        let_go: Callable[[Gathering], set[int]],
        new_owner: Callable[[int], int | None] = lambda queue: None,
    ) -> bytearray:
        """Return the encoded batch.  batch.py explains `number`, `guaranteed_batch` (there: durable) and `first`.

        notes      to be written before those of the queues
        let_go     returns the messages whose bodies were needed until this turn.  Only these bodies can be shared,
                   because they are certainly still in the log
        new_owner  returns the owner of a queue number, or None if the segment names it already
        """
        # Notes record what was settled, purged or requeued.
        for queue, numbers in self.settled.items():
            notes.append(encode_note(SETTLED, numbers, queue))
        for queue, below in self.emptied.items():
            notes.append(encode_note(EMPTIED, array("Q", (below,)), queue))
        for queue, values in self.returned.items():
            values = self._live_delivery_notes(values, queue, first)
            if values:
                notes.append(encode_note(RETURNED, values, queue))
        if not self.kept:
            return encode_batch(number, guaranteed_batch, first, [], notes, ())

        # Each pair of a message and a queue gets a row.
        rows: list[bytes] = []
        data: list[bytes] = []
        self.groups = {}
        groups = self.groups
        self.letters = []
        written: dict[int, int] = {}  # number of a message here -> number of the message whose body it shares, or 0
        sharable: set[int] | None = None
        for (message_number, queue), (message, expires_at_ms, priority) in self.kept.items():
            address = message.address
            header = message.header
            body = message.body
            size = len(body)
            flags = PERSISTENT if message.persistent else 0
            if message.dead_letter:
                flags |= DEAD_LETTER

            # Only a message's first row has data.  A large dead letter refers to the old body instead of copying it.
            body_of = written.get(message_number)
            if body_of is not None:
                flags |= AGAIN
            else:
                body_of = 0
                if message.body_of and size >= SHARE_FROM and message.persistent:
                    if sharable is None:
                        sharable = let_go(self)
                    is_in_this_batch = written.get(message.body_of) == 0  # and has a body of its own
                    if message.body_of in sharable or is_in_this_batch:
                        body_of = message.body_of
                written[message_number] = body_of
                data += (address, header, BODY_OF.pack(body_of) if body_of else body)
            if body_of:
                flags |= SHARED
                self.letters.append((message_number, queue, body_of))
            head_size = len(address) + len(header)
            rows.append(pack_row(message_number, queue, head_size, size, expires_at_ms, priority, flags))

            # The ledger counts the messages by queue and priority.
            group_priority = priority if flags & PERSISTENT else TRANSIENT
            group = (queue, group_priority)
            if group in groups:
                groups[group].extend((message_number, size))
            else:
                groups[group] = array("Q", (message_number, size))
        self.messages = len(written)

        # A start reads only persistent messages, so only their queues need an owner.
        self.owners = {}
        for queue, priority in groups:
            owner = None if priority == TRANSIENT else new_owner(queue)
            if owner is not None and queue not in self.owners:
                self.owners[queue] = owner
                notes.append(encode_note(OWNER, array("Q", (owner,)), queue))
        return encode_batch(number, guaranteed_batch, first, rows, notes, data)
