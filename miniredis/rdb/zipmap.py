"""Zipmaps: how Redis before 2.6 kept a small hash.  Read only.

     0       1
    +-------+------+-------+------+------+-------+---------+-----+------+
    | count | size | field | size | free | value | (free)  | ... | 0xFF |
    +-------+------+-------+------+------+-------+---------+-----+------+

A size is one byte below 254, else 0xFE and four bytes, little-endian.  `free` counts unused bytes behind the value,
left when a shorter one replaced it.  A count of 254 or more means "count them yourself".

Source: Redis 2.4 `zipmap.c`.
"""

from miniredis.rdb.corruption import Corrupt

END = 0xFF
BIG = 0xFE


def decode(data: bytes) -> list[bytes]:
    """Return the fields and values of a zipmap, alternating.  Raises Corrupt."""
    end = len(data) - 1
    if end < 1 or data[end] != END:
        raise Corrupt("a zipmap without its end mark", max(end, 0))

    items: list[bytes] = []
    at = 1
    while at < end:
        field_size, at = _size(data, at)
        items.append(data[at : at + field_size])
        at += field_size
        if at >= end:
            raise Corrupt("a zipmap that ends within a pair", end)

        value_size, at = _size(data, at)
        free = data[at] if at < end else 0
        at += 1
        items.append(data[at : at + value_size])
        at += value_size + free
    if at != end:
        raise Corrupt("a zipmap whose last pair goes past the end", end)

    stated_pairs = data[0]
    pairs = len(items) // 2
    if stated_pairs < BIG and stated_pairs != pairs:
        raise Corrupt(f"a zipmap of {pairs} pairs that states {stated_pairs}", 0)
    return items


def _size(data: bytes, at: int) -> tuple[int, int]:
    """Return the size that is encoded at `at`, and the position after it."""
    first = data[at]
    if first < BIG:
        return first, at + 1
    if first == BIG:
        return int.from_bytes(data[at + 1 : at + 5], "little"), at + 5
    raise Corrupt("a zipmap whose end mark comes too early", at)
