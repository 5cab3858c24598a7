r"""A block of a stream: up to about a hundred consecutive entries, stored together.

An entry never changes, and it is read more often than it is written.  So it is stored as the bytes of its reply, which
are the same in RESP2 and RESP3.  The reply to XRANGE is then a slice of a list and one `join`.

    *2\r\n  $3\r\n 1-0\r\n  *2\r\n  $4\r\n room\r\n  $7\r\n kitchen\r\n

These bytes repeat much, and each Python object costs 40 bytes more.  So a block that is not expected to change is
*packed*: its two lists are serialized by `marshal` and compressed by LZ4.  The blocks that were read last stay unpacked
in a small cache.

Redis stores a block as a listpack, and begins a new block when the listpack is full.  Clients can see where the blocks
end, because `MAXLEN ~` removes whole blocks only.  So a block here counts how large its listpack would be, and ends at
the same entry.

Source: Redis 7.2 `t_stream.c`, streamAppendItem.  Next: streams.py; rdb/streams.py draws the listpack.
"""

import marshal
from collections.abc import Sequence
from copy import copy
from functools import lru_cache
from itertools import accumulate
from operator import sub
from typing import Self

from cramjam import lz4

from miniredis.numbers import INT64_MAX, INT64_MIN
from miniredis.rdb.listpack import EMPTY_SIZE, entry_size, integer_size
from miniredis.values.stream_ids import PART_MAX, SEQUENCE_BITS, StreamId
from miniredis.wire.replies import ARRAY_HEADERS, BULK_HEADERS, decode_nested, encode2

Entry = bytes
"""An id with its fields and values, encoded as a reply."""

Content = tuple[list[StreamId], list[Entry]]
"""The ids of a block in ascending order, and the entry of each."""

BLOCK_BYTES = 400  # of memory, for a block without its entries
ENTRY_BYTES = 100  # of memory, for the objects around the bytes of an entry that is not packed
PACKED_MAX = 128 * 1024  # bytes; a heavier block is never packed, which bounds both the cache and the time to unpack
CACHED_BLOCKS = 64
MARSHAL_VERSION = 2  # its output does not depend on reference counts, so a simulation repeats it exactly

SMALL_INTEGER_MAX = 127  # a listpack stores the integers from 0 to this one in SMALL_INTEGER_BYTES
SMALL_INTEGER_BYTES = 2
LEADING_ELEMENTS = 3  # in a listpack, each entry begins with its flags and the two parts of its id
HEAD_LINES = 4  # an Entry begins with `*2`, the two lines of its id, and the header of its fields


def encode_entry(id_text: bytes, fields: Sequence[bytes]) -> Entry:
    """Return the entry with this id.  `fields` holds names and values in turn."""
    try:
        lines = [b"*2", BULK_HEADERS[len(id_text)], id_text, ARRAY_HEADERS[len(fields)]]
        for word in fields:
            lines.append(BULK_HEADERS[len(word)])
            lines.append(word)
    except IndexError:  # the tables have no header for so long a value, or for so many fields
        return encode2([id_text, list(fields)])
    lines.append(b"")
    return b"\r\n".join(lines)


def with_history(entry: Entry, idle_ms: int, deliveries: int) -> bytes:
    """Return `entry` as XREADGROUP CLAIM sends it: with its idle time and the number of its earlier deliveries."""
    return b"*4%b:%d\r\n:%d\r\n" % (entry.removeprefix(b"*2"), idle_ms, deliveries)


def fields_of(entry: Entry) -> list[bytes]:
    """Return the names and values of an entry, in turn."""
    lines = entry.split(b"\r\n")
    fields_header = lines[HEAD_LINES - 1]  # such as `*2`
    word_count = int(fields_header[1:])
    expected_lines = HEAD_LINES + 2 * word_count + 1  # each word has a header, and the last line is empty
    if len(lines) == expected_lines:
        return lines[HEAD_LINES + 1 :: 2]

    # A name or a value contains a line end of its own.
    _, fields = decode_nested(entry)
    return list(fields)


def distance(entry_id: StreamId, first_id: StreamId) -> tuple[int, int]:
    """Return how a listpack stores an id: the differences of both parts to the block's first id, as signed 64-bit numbers."""
    ms = (entry_id >> SEQUENCE_BITS) - (first_id >> SEQUENCE_BITS)
    sequence = (entry_id & PART_MAX) - (first_id & PART_MAX)
    if ms <= INT64_MAX and INT64_MIN <= sequence <= INT64_MAX:
        return ms, sequence
    return _wrap_to_int64(ms), _wrap_to_int64(sequence)


def _wrap_to_int64(number: int) -> int:
    return (number - INT64_MIN) % 2**64 + INT64_MIN


class Block:
    """Consecutive entries of one stream.

    Redis only marks a deleted entry, and here it is removed.  The attributes that decide where blocks end therefore go on
    counting deleted entries: `first_id`, `last_id`, `added` and `listpack_bytes`.
    """

    __slots__ = ("_content", "added", "first_id", "last_id", "length", "listpack_bytes", "names", "size")

    def __init__(self, first_id: StreamId, names: tuple[bytes, ...]) -> None:
        self.first_id = self.last_id = first_id
        self.names = names  # the field names of the first entry; a listpack does not repeat them
        self.added = 0
        self.length = 0

        # A listpack begins with the numbers of live and of deleted entries, the names with their number, and a 0.
        names_bytes = integer_size(len(names)) + sum(map(entry_size, names))
        self.listpack_bytes = EMPTY_SIZE + 3 * SMALL_INTEGER_BYTES + names_bytes
        self.size = BLOCK_BYTES  # bytes of memory
        self._content: Content | bytes = ([], [])

    def copy(self) -> Self:
        """Return an equal block with lists of its own.  Packed content never changes, so it is shared."""
        block = copy(self)
        if not isinstance(self._content, bytes):
            ids, entries = self._content
            block._content = ids.copy(), entries.copy()
        return block

    def read(self) -> Content:
        """Return the ids and the entries.  The caller must not change these lists."""
        content = self._content
        return _unpacked(content) if isinstance(content, bytes) else content

    def append(self, entry_id: StreamId, entry: Entry, fields: tuple[bytes, ...]) -> None:
        """Add an entry at the end.  `fields` are the names and values from which `entry` was made."""
        content = self._content
        ids, entries = content if type(content) is tuple else self._unpack()
        ids.append(entry_id)
        entries.append(entry)
        self.last_id = entry_id
        self.size += ENTRY_BYTES + len(entry)
        if self.added < SMALL_INTEGER_MAX:  # the fast path of `_count`
            self.length += 1
            self.added += 1
        else:
            self._count(self.length + 1, self.added + 1)

        # The listpack would hold: flags, the id, the fields, and the number of these elements.
        ms, sequence = distance(entry_id, self.first_id)
        size = SMALL_INTEGER_BYTES
        size += SMALL_INTEGER_BYTES if 0 <= ms <= SMALL_INTEGER_MAX else integer_size(ms)
        size += integer_size(sequence)
        if fields[::2] == self.names:  # only the values are stored
            stored = fields[1::2]
            element_count = LEADING_ELEMENTS + len(stored)
        else:  # the number of fields is stored, and then their names and values
            stored = fields
            size += integer_size(len(fields) // 2)
            element_count = LEADING_ELEMENTS + 1 + len(stored)
        size += integer_size(element_count)
        for word in stored:
            size += entry_size(word)
        self.listpack_bytes += size

    def fill(self, ids: list[StreamId], entries: list[Entry], listpack_bytes: int) -> None:
        """Give an empty block all its entries at once.  A snapshot has held them in a listpack of `listpack_bytes`."""
        self._content = ids, entries
        self.last_id = ids[-1]
        self.length = self.added = len(ids)
        self.listpack_bytes = listpack_bytes
        self.size += _size_of(entries)

    def remove(self, start: int, stop: int) -> None:
        """Remove the entries at the positions from `start` up to, and without, `stop`.  The block is left unpacked."""
        ids, entries = self._unpack()
        self.size -= (stop - start) * ENTRY_BYTES
        self.size -= sum(map(len, entries[start:stop]))
        del ids[start:stop]
        del entries[start:stop]
        self._count(len(ids), self.added)

    def _count(self, length: int, added: int) -> None:
        """Set the two counts.  A listpack begins with the numbers of live and deleted entries, which grow wider at 128."""
        if added > SMALL_INTEGER_MAX:
            self.listpack_bytes += integer_size(length) + integer_size(added - length)
            self.listpack_bytes -= integer_size(self.length) + integer_size(self.added - self.length)
        self.length = length
        self.added = added

    def pack(self) -> None:
        """Compress the entries, unless they are compressed already or too large."""
        if not isinstance(self._content, bytes) and self.size <= PACKED_MAX:
            ids, entries = self._content
            # The differences between ids compress far better than the ids.
            steps = list(map(sub, ids, [0, *ids], strict=False))
            serialized = marshal.dumps((steps, entries), MARSHAL_VERSION)
            self._content = bytes(lz4.compress_block(serialized))
            self.size = BLOCK_BYTES + len(self._content) + sum(map(len, self.names))

    def _unpack(self) -> Content:
        """Return the ids and the entries as lists that may be changed."""
        if isinstance(self._content, bytes):
            ids, entries = _unpacked(self._content)
            self._content = ids.copy(), entries.copy()
            self.size = BLOCK_BYTES + _size_of(entries)
        return self._content


def _size_of(entries: list[Entry]) -> int:
    """Return the bytes of memory that these entries take while they are not packed."""
    return len(entries) * ENTRY_BYTES + sum(map(len, entries))


@lru_cache(maxsize=CACHED_BLOCKS)
def _unpacked(packed: bytes) -> Content:
    """Return the content of a packed block.  `marshal` only ever reads what `Block.pack` has written in this process."""
    steps, entries = marshal.loads(bytes(lz4.decompress_block(packed)))
    return list(accumulate(steps)), entries
