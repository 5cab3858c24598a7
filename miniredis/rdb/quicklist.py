"""Quicklists: a long list as a chain of listpacks, each small enough that changing it stays cheap.

`list-max-listpack-size` says how full a node may be:

    -1 .. -5    4, 8, 16, 32, 64 KiB
     n >= 0     n elements, and at most 8 KiB

An element beyond `quicklist-packed-threshold` (1 GiB) gets a *plain* node: its bytes alone, no listpack around them.
So does an element whose listpack entry some version of Redis could not read.

Our lists keep no such chain in memory (see `values/lists.py`).  It is built when a list is saved, as a series of RPUSH
would have built it.  In Redis the node boundaries depend on the list's history, so two equal lists may differ in them.

Source: Redis `quicklist.c` (_quicklistNodeAllowInsert), `rdb.c` (types 14 and 18).
"""

from collections.abc import Iterable, Iterator

from miniredis.rdb import listpack

# The container of a node, as type 18 writes it.
PLAIN = 1
PACKED = 2

SIZE_LIMITS = (4096, 8192, 16384, 32768, 65536)
"""The most bytes in a node, for a fill of -1 to -5."""

SAFE_SIZE = 8192  # bytes in a node whose limit is a number of elements
ESTIMATED_OVERHEAD = 8  # bytes that Redis assumes for an entry's head and tail when it checks whether one more fits
PACKED_THRESHOLD = 1 << 30


def limits(fill: int) -> tuple[int, int | None]:
    """Return how many bytes and how many elements (None for no limit) one node may hold."""
    if fill < 0:
        level = min(-fill, len(SIZE_LIMITS))
        return SIZE_LIMITS[level - 1], None
    return SAFE_SIZE, max(fill, 1)


def nodes(
    values: Iterable[bytes], fill: int = -2, packed_threshold: int = PACKED_THRESHOLD
) -> Iterator[tuple[int, bytes]]:
    """Yield (container, bytes) for each node, head first.  `fill` is list-max-listpack-size."""
    size_max, count_max = limits(fill)
    entries: list[bytes] = []
    size = listpack.EMPTY_SIZE
    for value in values:
        length = len(value)
        is_plain = length >= packed_threshold or length in listpack.UNPORTABLE_LENGTHS
        node_is_full = size + length + ESTIMATED_OVERHEAD > size_max or len(entries) == count_max
        if entries and (is_plain or node_is_full):
            yield PACKED, listpack.join(entries)
            entries = []
            size = listpack.EMPTY_SIZE

        if is_plain:
            yield PLAIN, value
        else:
            entry = listpack.encode_entry(value)
            entries.append(entry)
            size += len(entry)
    if entries:
        yield PACKED, listpack.join(entries)
