"""Intsets: a set of integers as a sorted array, for binary search.

     0            4             8
    +------------+-------------+--------------------------------------+
    | width u32  | count u32   | members, ascending, `width` bytes    |
    +------------+-------------+--------------------------------------+

All members have the width that the largest needs (2, 4 or 8 bytes); one that is larger widens them all.  Little-endian.

Source: Redis `intset.c`.
"""

import struct
from collections.abc import Iterable
from itertools import pairwise

from miniredis.rdb.corruption import Corrupt

HEADER = struct.Struct("<II")  # width and count
_CODES = {2: "h", 4: "i", 8: "q"}  # the format of `struct` for each width


def encode(members: Iterable[int]) -> bytes:
    """Return an intset of `members`, which may come in any order."""
    ordered = sorted(members)
    width = 2
    if ordered:
        width = max(_width_of(ordered[0]), _width_of(ordered[-1]))
    count = len(ordered)
    return HEADER.pack(width, count) + struct.pack(f"<{count}{_CODES[width]}", *ordered)


def _width_of(member: int) -> int:
    """Return the bytes that a member needs."""
    if -(2**15) <= member < 2**15:
        return 2
    if -(2**31) <= member < 2**31:
        return 4
    return 8


def decode(data: bytes) -> tuple[int, ...]:
    """Return the members of an intset in ascending order.  Raises Corrupt."""
    member_bytes = len(data) - HEADER.size
    if member_bytes < 0:
        raise Corrupt("an intset without a header", 0)
    width, count = HEADER.unpack_from(data)
    if width not in _CODES:
        raise Corrupt(f"an intset of {width} bytes a member", 0)
    if member_bytes != width * count:
        raise Corrupt(f"an intset of {member_bytes} bytes that states {count} members of {width}", 4)

    members: tuple[int, ...] = struct.unpack_from(f"<{count}{_CODES[width]}", data, HEADER.size)
    if any(left >= right for left, right in pairwise(members)):
        raise Corrupt("an intset that is not in order", HEADER.size)
    return members
