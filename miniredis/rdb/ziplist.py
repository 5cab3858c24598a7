"""Ziplists: what Redis kept small collections in before 7.0.  Read only; nothing writes them any more.

     0            4           8         10
    +------------+-----------+---------+---------------------------+-----+------+
    | bytes u32  | tail u32  | len u16 | previous, kind, data      | ... | 0xFF |
    +------------+-----------+---------+---------------------------+-----+------+

`tail` is where the last entry begins.  `previous` is the size of the entry before: one byte below 254, else 0xFE and
four.  This is the flaw that listpacks avoid: an entry that grows past 253 bytes makes its successor's `previous` grow
by four bytes, which may push that one past 253, and so on to the end of the list ("cascading update").

    first byte   holds                                first byte   holds
    00LLLLLL     a string of L bytes                  C0 D0 E0     16, 32, 64 bits signed
    01LLLLLL     a string, length in 14 bits          F0 FE        24, 8 bits signed
    10......     a string, length in 32 bits          F1..FD       0..12

Numbers are little-endian, the lengths of strings big-endian.

Source: Redis 6.2 `ziplist.c`.
"""

from miniredis.rdb.corruption import Corrupt

HEADER = 10
COUNT_UNKNOWN = 0xFFFF
LONG_PREVIOUS = 0xFE  # four bytes with the size follow
END = 0xFF

_INTEGER_WIDTHS = {0xC0: 2, 0xD0: 4, 0xE0: 8, 0xF0: 3, 0xFE: 1}


def decode(data: bytes) -> list[bytes]:
    """Return the elements of a ziplist.  Raises Corrupt."""
    end = len(data) - 1
    stated_size = int.from_bytes(data[:4], "little")
    if end < HEADER or stated_size != len(data):
        raise Corrupt("a ziplist whose size is not the size it states", 0)
    if data[end] != END:
        raise Corrupt("a ziplist without its end mark", end)

    values: list[bytes] = []
    at = tail = HEADER
    previous = 0  # bytes in the entry before
    while at < end:
        # Each entry must begin with the size of the previous one.
        tail = at
        stated = data[at]
        value_at = at + 1
        if stated == LONG_PREVIOUS:
            stated = int.from_bytes(data[at + 1 : at + 5], "little")
            value_at = at + 5
        if stated != previous or value_at >= end:
            raise Corrupt(f"a ziplist entry that states {stated} bytes before it, not {previous}", at)

        # Decode the value by its first byte (see the table at the top).
        kind = data[value_at]
        start = value_at + 1
        if kind < 0xC0:  # a string
            if kind < 0x40:  # its length has 6 bits
                size = kind
            elif kind < 0x80:  # 14 bits
                size = ((kind & 0x3F) << 8) | data[start]
                start += 1
            else:  # 32 bits
                size = int.from_bytes(data[start : start + 4], "big")
                start += 4
            at = start + size
            value = data[start:at]
        elif kind in _INTEGER_WIDTHS:
            at = start + _INTEGER_WIDTHS[kind]
            value = b"%d" % int.from_bytes(data[start:at], "little", signed=True)
        elif 0xF1 <= kind <= 0xFD:  # a number from 0 to 12, in this byte itself
            at = start
            value = b"%d" % (kind - 0xF1)
        else:
            raise Corrupt(f"a ziplist entry of unknown kind {kind:#04x}", value_at)

        if at > end:
            raise Corrupt("a ziplist entry that goes past the end", tail)
        values.append(value)
        previous = at - tail

    # The header must agree with the entries that were found.
    if int.from_bytes(data[4:8], "little") != tail:
        raise Corrupt("a ziplist whose tail is not where it states", 4)
    count = int.from_bytes(data[8:10], "little")
    if count not in (COUNT_UNKNOWN, len(values)):
        raise Corrupt(f"a ziplist of {len(values)} elements that states {count}", 8)
    return values
