"""The summary of all batches of one segment, in a few long arrays.

While a segment grows, every batch is added here.  When it is finished, the arrays are written after its last batch as its
table of contents, and a later start takes them from there: a segment of a hundred thousand messages is a dozen arrays, and no
Python object for each message.  The last segment has no table yet; its batches are read one by one.

    rows and notes of one batch  ->  add_batch  ->  Contents  ->  table()  ->  the last batch of the segment
                                                       ^                                   |
                                                       +---------- read_table -------------+
"""

from array import array

from minirabbit.store.batch import (
    AGAIN,
    BODIES,
    BODY_OF,
    CLEAN,
    DOUBTFUL,
    EMPTIED,
    FILE_HEADER,
    IDENTITY,
    INDEX,
    KEPT,
    OWNER,
    PERSISTENT,
    REPLACED,
    RETURNED,
    SETTLED,
    SHARED,
    SPAN,
    TRAILER,
    Batch,
    batch_at,
    encode_batch,
    encode_note,
)

INDEX_EVERY = 4096
"""Bytes of the file for each entry of the index.  The batches between two entries are found by walking."""


class Contents:
    """The contents of one segment.

    first, end      the numbers of its messages lie between them, `end` excluded
    messages        how many messages it contains
    kept            (queue, priority) -> number, bytes of its body, ...; persistent messages only
    owners          queue -> which queue had that number (OWNER in batch.py), for the queues in `kept`
    settled         queue -> numbers that it does not hold any more
    emptied         queue -> it does not hold any message with a lower number
    returned        queue -> number, how often it was delivered, ...
    bodies          number, number of the message that has its body, ...
    index           `first` of a batch, its offset in the file, ...
    replaced        numbers of segments whose messages were copied into this one
    doubtful_below  messages with a lower number may have been delivered without a note
    identity        of the data folder in which it was written; 0 if it does not say
    clean           the last batch says that the server stopped cleanly
    """

    __slots__ = (
        "bodies", "clean", "doubtful_below", "emptied", "end", "first", "identity", "index", "indexed", "kept",
        "messages", "owners", "replaced", "returned", "settled",
    )  # fmt: skip

    def __init__(self, first: int) -> None:
        self.first = self.end = first
        self.messages = 0
        self.kept: dict[tuple[int, int], array[int]] = {}
        self.owners: dict[int, int] = {}
        self.settled: dict[int, array[int]] = {}
        self.emptied: dict[int, int] = {}
        self.returned: dict[int, array[int]] = {}
        self.bodies = array("Q")
        self.index = array("Q")
        self.indexed = 0  # up to here the file has entries in the index
        self.replaced = array("Q")
        self.doubtful_below = self.identity = 0
        self.clean = False

    # -- batches come in --------------------------------------------------------------------------------------------

    def add_to_index(self, first: int, offset: int) -> None:
        """Add an index entry for the batch that begins at `offset`, which must be at least `indexed`."""
        self.index.append(first)
        self.index.append(offset)
        self.indexed = offset + INDEX_EVERY

    def add_kept(self, queue: int, priority: int, values: array[int]) -> None:
        """Record that the queue got these persistent messages: number, bytes of its body, ..."""
        known = self.kept.get((queue, priority))
        if known is None:
            self.kept[queue, priority] = values
        else:
            known.extend(values)

    def add_settled(self, queue: int, numbers: array[int]) -> None:
        """Record that the queue no longer holds these messages."""
        if queue in self.settled:
            self.settled[queue].extend(numbers)
        else:
            self.settled[queue] = numbers[:]

    def add_note(self, kind: int, queue: int, priority: int, values: array[int]) -> None:
        """Apply one note of a batch or of a table of contents."""
        if kind == SETTLED:
            self.add_settled(queue, values)
        elif kind == EMPTIED:
            self.emptied[queue] = max(values[0], self.emptied.get(queue, 0))
        elif kind == RETURNED:
            self.returned.setdefault(queue, array("Q")).extend(values)
        elif kind == DOUBTFUL:
            self.doubtful_below = values[0]
        elif kind == CLEAN:
            self.clean = True
        elif kind == OWNER:
            self.owners[queue] = values[0]
        elif kind == IDENTITY:
            self.identity = values[0]
        elif kind == KEPT:
            self.add_kept(queue, priority, values)
        elif kind == BODIES:
            self.bodies = values
        elif kind == INDEX:
            self.index = values
        elif kind == REPLACED:
            self.replaced = values
        elif kind == SPAN:
            self.first, self.end, self.messages, _ = values

    def add_batch(self, batch: Batch, buffer: memoryview) -> None:
        """Apply a batch that was read from the file.  `buffer` must begin at the start of the file."""
        self.clean = False
        if batch.offset >= self.indexed:
            self.add_to_index(batch.first, batch.offset)
        if batch.first > self.end:
            self.end = batch.first
        if batch.rows:
            self._add_rows(batch, buffer)
        if batch.notes_size:
            for kind, queue, priority, values in batch.read_notes(buffer):
                self.add_note(kind, queue, priority, values)

    def _add_rows(self, batch: Batch, buffer: memoryview) -> None:
        """Record which queues got the messages of a batch.  `offset` follows the data of each message."""
        offset = batch.data_offset
        kept = self.kept
        for number, queue, head_size, body_size, _, priority, flags in batch.read_rows(buffer):
            if queue and flags & PERSISTENT:
                values = kept.get((queue, priority))
                if values is None:
                    values = kept[queue, priority] = array("Q")
                values.append(number)
                values.append(body_size)
            if not flags & AGAIN:
                self.messages += 1
                if number >= self.end:
                    self.end = number + 1
                offset += head_size
                if flags & SHARED:
                    self.bodies.extend((number, *BODY_OF.unpack_from(buffer, offset)))
                    offset += BODY_OF.size
                else:
                    offset += body_size

    # -- the table of contents --------------------------------------------------------------------------------------

    def table(self, number: int, durable: int, checksum: int) -> bytes:
        """Encode the table of contents, followed by its length.

        number    the number of the last batch before the table
        durable   the last batch that is durable
        checksum  the crc32c of the file so far
        """
        notes = [encode_note(SPAN, array("Q", (self.first, self.end, self.messages, checksum)))]
        notes.append(encode_note(DOUBTFUL, array("Q", (self.doubtful_below,))))
        if self.identity:
            notes.append(encode_note(IDENTITY, array("Q", (self.identity,))))
        notes += [encode_note(KEPT, values, queue, priority) for (queue, priority), values in self.kept.items()]
        notes += [encode_note(OWNER, array("Q", (owner,)), queue) for queue, owner in self.owners.items()]
        notes += [encode_note(SETTLED, values, queue) for queue, values in self.settled.items()]
        notes += [encode_note(EMPTIED, array("Q", (below,)), queue) for queue, below in self.emptied.items()]
        notes += [encode_note(RETURNED, values, queue) for queue, values in self.returned.items()]
        for kind, values in ((BODIES, self.bodies), (INDEX, self.index), (REPLACED, self.replaced)):
            if values:
                notes.append(encode_note(kind, values))

        batch = encode_batch(number, durable, self.end, [], notes, ())
        return bytes(batch) + TRAILER.pack(len(batch))


def read_table(content: bytes) -> tuple[Batch, Contents, int] | None:
    """The table of contents at the end of a finished segment, and the crc32c that the file before it should have.

    Returns None if there is no complete table.
    """
    trailer_at = len(content) - TRAILER.size
    if trailer_at < len(FILE_HEADER):
        return None
    (table_size,) = TRAILER.unpack_from(content, trailer_at)
    offset = trailer_at - table_size
    if offset < len(FILE_HEADER):
        return None
    buffer = memoryview(content)[:trailer_at]
    batch = batch_at(buffer, offset)
    if batch is None or offset + batch.size != len(buffer) or batch.rows:
        return None

    contents = Contents(batch.first)
    checksum = None
    for kind, queue, priority, values in batch.read_notes(buffer):
        if kind == SPAN:
            _, _, _, checksum = values
        contents.add_note(kind, queue, priority, values)
    return None if checksum is None else (batch, contents, checksum)
