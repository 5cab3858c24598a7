"""A block of a stream whose entries all have the same field names.  ../rdb_streams.py draws its listpack.

Such a block is a table, with a row for each entry:

    flags | ms | sequence | value 1 ... value n | count

The plain path converts it row by row, with some twenty calls for each.  Here a column is one slice of a list, and so most
of the work runs in C.  Both functions return None for any other block.
"""

from operator import lt

from miniredis.numbers import parse_integer
from miniredis.persistence import listpack as plain_listpack
from miniredis.persistence.damage import Damaged
from miniredis.persistence.fast import listpack
from miniredis.values.stream_blocks import Block
from miniredis.values.stream_ids import PART_MAX, SEQUENCE_BITS, StreamId, split_id

ID_BYTES = 16
SAME_NAMES = b"2"  # the flags of a live entry that has the names of the header
PART_LIMIT = 1 << 62  # below it, no sum or difference of the parts of two ids overflows


def listpack_of(block: Block) -> bytes | None:
    """Return the listpack of a block that is not empty."""
    ids, entries = block.read()
    names = block.names
    rows = len(ids)

    # An entry is stored as its reply: four lines, and then a header and a word for each name and each value.
    lines = b"".join(entries).split(b"\r\n")
    height = 4 + 4 * len(names)
    has_even_rows = len(lines) == rows * height + 1 and {entry.count(b"\r\n") for entry in entries} == {height}
    if not has_even_rows or set(lines[3::height]) != {b"*%d" % (2 * len(names))}:
        return None
    if any(set(lines[5 + 4 * index :: height]) != {name} for index, name in enumerate(names)):
        return None

    # An id is written as its differences to the block's first id.
    first_ms, first_sequence = split_id(block.first_id)
    ms = [(entry_id >> SEQUENCE_BITS) - first_ms for entry_id in ids]
    sequences = [(entry_id & PART_MAX) - first_sequence for entry_id in ids]
    if max(ms[-1], first_sequence, *sequences) >= PART_LIMIT:
        return None

    # Fill the table column by column.
    width = len(names) + 4
    table = [plain_listpack.encode_entry(SAME_NAMES)] * (rows * width)
    table[1::width] = map(plain_listpack.encode_integer, ms)
    table[2::width] = map(plain_listpack.encode_integer, sequences)
    for index in range(len(names)):
        table[3 + index :: width] = listpack.entries_of(lines[7 + 4 * index :: height])
    table[width - 1 :: width] = [plain_listpack.encode_integer(width - 1)] * rows
    header = listpack.entries_of([b"%d" % rows, b"0", b"%d" % len(names), *names, b"0"])
    return listpack.join(header + table)


def read_block(id_bytes: bytes, data: bytes, previous_id: StreamId) -> Block | None:
    """Return the block in the listpack `data`.  Its ids must be greater than `previous_id`."""
    try:
        elements = listpack.decode(data)
        rows = int(elements[0])
        name_count = int(elements[2])
    except (Damaged, IndexError, ValueError):
        return None

    # Check the header, and the two columns that are the same in every row.
    names = elements[3 : 3 + name_count]
    table = elements[4 + name_count :]
    width = name_count + 4
    if len(id_bytes) != ID_BYTES or rows < 1 or name_count < 1 or len(table) != rows * width:
        return None
    if elements[: 4 + name_count] != [b"%d" % rows, b"0", b"%d" % name_count, *names, b"0"]:
        return None
    if set(table[::width]) != {SAME_NAMES} or set(table[width - 1 :: width]) != {b"%d" % (width - 1)}:
        return None

    # The ids must ascend.
    first_id = int.from_bytes(id_bytes)
    first_ms, first_sequence = split_id(first_id)
    ms = _id_parts(first_ms, table[1::width])
    sequences = _id_parts(first_sequence, table[2::width])
    if ms is None or sequences is None:
        return None
    ids = [each_ms << SEQUENCE_BITS | sequence for each_ms, sequence in zip(ms, sequences, strict=True)]
    if not previous_id < first_id <= ids[0] or not all(map(lt, ids, ids[1:])):
        return None

    # Build the entries from the columns.
    id_texts = [b"%d-%d" % parts for parts in zip(ms, sequences, strict=True)]
    columns = [id_texts, *(table[3 + index :: width] for index in range(name_count))]
    block = Block(first_id, tuple(names))
    block.fill(ids, _replies(names, columns), len(data))
    return block


def _id_parts(first: int, column: list[bytes]) -> list[int] | None:
    """Return `first` plus each difference in `column`, or None unless all are integers that give a usual part of an id."""
    differences = {text: parse_integer(text) for text in set(column)}
    parts = [first + difference for text in column if (difference := differences[text]) is not None]
    return parts if len(parts) == len(column) and min(parts) >= 0 and max(parts) <= PART_MAX else None


def _replies(names: list[bytes], columns: list[list[bytes]]) -> list[bytes]:
    """Return each row as `encode_entry` does.  The first column has the ids, and the others the values for `names`."""
    word = b"$%d\r\n%b\r\n"  # takes a length and a text
    fields = [(word % (len(name), name)).replace(b"%", b"%%") + word for name in names]
    template = b"".join([b"*2\r\n", word, b"*%d\r\n" % (2 * len(names)), *fields])
    arguments = [part for column in columns for part in (map(len, column), column)]
    return [template % row for row in zip(*arguments, strict=True)]
