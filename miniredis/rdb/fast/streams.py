"""A block of a stream whose entries all have the same field names.  ../streams.py draws its listpack.

Such a block is a table, with a row for each entry:

    flags | ms | sequence | value 1 ... value n | count

The plain path converts it row by row, with some twenty calls for each.  Here a column is one slice of a list, and so most
of the work runs in C.  Both functions return None for any other block.
"""

from collections.abc import Iterable, Sequence
from itertools import repeat
from operator import lt

from miniredis.numbers import parse_integer
from miniredis.rdb import listpack as plain_listpack
from miniredis.rdb.corruption import Corrupt
from miniredis.rdb.fast import listpack
from miniredis.values.stream_blocks import Block
from miniredis.values.stream_ids import PART_MAX, SEQUENCE_BITS, StreamId, split_id
from miniredis.wire.replies import bulk_headers

ID_BYTES = 16
SAME_NAMES = b"2"  # the flags of a live entry that has the names of the header
PART_LIMIT = 1 << 62  # below it, no sum or difference of the parts of two ids overflows

# The columns of the table.  The values follow each other, and the count is last.
FLAGS_COLUMN = 0
MS_COLUMN = 1
SEQUENCE_COLUMN = 2
FIRST_VALUE_COLUMN = 3
FIXED_COLUMNS = 4  # those that are no value

# In memory, an entry is kept as its reply.  These are the lines of one with a single field:
#     *2   $3   1-0   *2   $4   name   $5   value
WORD_COUNT_LINE = 3
FIRST_NAME_LINE = 5
FIRST_VALUE_LINE = 7
LINES_BEFORE_FIELDS = 4
LINES_PER_FIELD = 4


def listpack_of(block: Block) -> bytes | None:
    """Return the listpack of a block that is not empty."""
    ids, entries = block.read()
    names = block.names
    rows = len(ids)

    # All entries must have the same number of lines.  Then `lines[n::height]` is line n of each entry.
    lines = b"".join(entries).split(b"\r\n")
    height = LINES_BEFORE_FIELDS + LINES_PER_FIELD * len(names)
    heights = {entry.count(b"\r\n") for entry in entries}
    if heights != {height} or len(lines) != rows * height + 1:
        return None

    # They must also have the block's field names.
    word_count = b"*%d" % (2 * len(names))
    if set(lines[WORD_COUNT_LINE::height]) != {word_count}:
        return None
    for index, name in enumerate(names):
        name_line = FIRST_NAME_LINE + LINES_PER_FIELD * index
        if set(lines[name_line::height]) != {name}:
            return None

    # An id is written as its differences to the block's first id.
    first_ms, first_sequence = split_id(block.first_id)
    ms = [(entry_id >> SEQUENCE_BITS) - first_ms for entry_id in ids]
    sequences = [(entry_id & PART_MAX) - first_sequence for entry_id in ids]
    if max(ms[-1], first_sequence, *sequences) >= PART_LIMIT:
        return None

    # Fill the whole table with the flags, and then overwrite the other columns.
    width = FIXED_COLUMNS + len(names)
    count = width - 1  # of a row's other elements, and so also the index of the count's own column
    table = [plain_listpack.encode_entry(SAME_NAMES)] * (rows * width)
    table[MS_COLUMN::width] = map(plain_listpack.encode_integer, ms)
    table[SEQUENCE_COLUMN::width] = map(plain_listpack.encode_integer, sequences)
    for index in range(len(names)):
        value_line = FIRST_VALUE_LINE + LINES_PER_FIELD * index
        table[FIRST_VALUE_COLUMN + index :: width] = listpack.entries_of(lines[value_line::height])
    table[count::width] = [plain_listpack.encode_integer(count)] * rows
    return listpack.join(listpack.entries_of(_header(rows, names)) + table)


def _header(rows: int, names: Sequence[bytes]) -> list[bytes]:
    """Return the elements before the table: the numbers of live entries, deleted entries and names, the names, and 0."""
    return [b"%d" % rows, b"0", b"%d" % len(names), *names, b"0"]


def read_block(id_bytes: bytes, data: bytes, previous_id: StreamId) -> Block | None:
    """Return the block in the listpack `data`.  Its ids must be greater than `previous_id`."""
    try:
        elements = plain_listpack.decode(data)
        rows = int(elements[0])
        name_count = int(elements[2])
    except Corrupt, IndexError, ValueError:
        return None

    if len(id_bytes) != ID_BYTES or rows < 1 or name_count < 1:
        return None

    # The header must be the one that we would write.
    names = elements[3 : 3 + name_count]
    header = _header(rows, names)
    if elements[: len(header)] != header:
        return None

    # The flags and the count must be the same in every row.
    table = elements[len(header) :]
    width = FIXED_COLUMNS + name_count
    count = width - 1
    if len(table) != rows * width:
        return None
    if set(table[FLAGS_COLUMN::width]) != {SAME_NAMES} or set(table[count::width]) != {b"%d" % count}:
        return None

    # The ids must ascend.
    first_id = int.from_bytes(id_bytes)
    first_ms, first_sequence = split_id(first_id)
    ms = _id_parts(first_ms, table[MS_COLUMN::width])
    sequences = _id_parts(first_sequence, table[SEQUENCE_COLUMN::width])
    if ms is None or sequences is None:
        return None
    ids = [(each_ms << SEQUENCE_BITS) | sequence for each_ms, sequence in zip(ms, sequences, strict=True)]
    each_is_below_the_next = all(map(lt, ids, ids[1:], strict=False))
    if not (previous_id < first_id <= ids[0] and each_is_below_the_next):
        return None

    # Build the entries from the columns.
    id_texts = [b"%d-%d" % parts for parts in zip(ms, sequences, strict=True)]
    columns = [table[FIRST_VALUE_COLUMN + index :: width] for index in range(name_count)]
    block = Block(first_id, tuple(names))
    block.fill(ids, _replies(id_texts, names, columns), len(data))
    return block


def _id_parts(first: int, column: list[bytes]) -> list[int] | None:
    """Return `first` plus each difference in `column`, or None unless all are integers that give a usual part of an id."""
    parts = {}
    for text in set(column):  # a difference that repeats is parsed only once
        difference = parse_integer(text)
        if difference is None:
            return None
        parts[text] = first + difference
    if min(parts.values()) < 0 or max(parts.values()) > PART_MAX:
        return None
    return [parts[text] for text in column]


def _replies(id_texts: list[bytes], names: list[bytes], columns: list[list[bytes]]) -> list[bytes]:
    """Return each row as `encode_entry` does.  `columns` has the values for each of `names`."""
    # Each item of `lines` yields one line of every reply.  Those that are the same in all replies repeat without end.
    word_count = b"*%d" % (2 * len(names))
    lines: list[Iterable[bytes]] = [repeat(b"*2"), bulk_headers(id_texts), id_texts, repeat(word_count)]
    for name, column in zip(names, columns, strict=True):
        name_lines = b"$%d\r\n%b" % (len(name), name)
        lines += [repeat(name_lines), bulk_headers(column), column]
    lines.append(repeat(b""))  # so that the last value gets its line end
    return list(map(b"\r\n".join, zip(*lines, strict=False)))
