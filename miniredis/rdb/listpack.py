"""Listpacks: a short list of strings in one block of memory, read from either end.

     0            4         6                                  bytes-1
    +------------+---------+-------------------------+---+----+------+
    | bytes u32  | len u16 | kind, data | back length | ...    | 0xFF |
    +------------+---------+-------------------------+---+----+------+

Small lists, hashes, sets and sorted sets live in one: no pointers, no headers per element.  Strings that spell an
integer are kept as one.  Each entry ends in its own length, written so that it can be read backwards, which is how a
list is walked from its tail.  A ziplist (ziplist.py) kept the length of the *previous* entry instead, so that one
insertion could make every later entry grow; the listpack was invented to end that.

    first byte   holds                        bytes in all
    0xxxxxxx     0..127                       1
    10LLLLLL     a string of L bytes          1 + L
    110xxxxx     13 bits signed               2
    1110LLLL     a string of L (12 bits)      2 + L
    F0           a string, length in 32 bits  5 + L
    F1 F2 F3 F4  16, 24, 32, 64 bits signed   3, 4, 5, 9

Numbers are little-endian.  A count of 65535 means "too many to say".

Source: "Listpack specification" (antirez/listpack) and Redis `listpack.c`.
"""

from collections.abc import Iterable

from miniredis.numbers import parse_integer
from miniredis.rdb.corruption import Corrupt

HEADER = 6
END = b"\xff"
EMPTY_SIZE = HEADER + len(END)
COUNT_UNKNOWN = 0xFFFF
OVERHEAD_MAX = 10  # bytes that an entry takes beside its text
LONG_HEAD = 5  # bytes before a text of 4096 bytes or more

# The lowest first byte of each row of the table above.
STRING_6_BITS = 0x80
INTEGER_13_BITS = 0xC0
STRING_12_BITS = 0xE0
STRING_32_BITS = 0xF0

HIGHEST_DIGIT = ord("9")
"""A text that begins with a higher byte is no integer, and need not be parsed.  The minus sign is below the digits."""

PADDED_BACK_LENGTHS = {
    2**14 - 1: b"\x00\xff\xff",
    2**21 - 1: b"\x00\xff\xff\xff",
    2**28 - 1: b"\x00\xff\xff\xff\xff",
}
"""For entries of these sizes, Redis writes a back length with a needless zero in front.

By a bug, early releases of 8.8 and 8.10 leave it out.  Each side crashes on the other's form, so no form suits all.
We read both forms, and write the padded one.
"""
UNPORTABLE_LENGTHS = frozenset(size - LONG_HEAD for size in PADDED_BACK_LENGTHS)
"""The lengths of the texts that have such an entry."""

_from_bytes = int.from_bytes  # each look-up of a class method makes a new object
_SMALL_NUMBERS = [b"%d" % number for number in range(128)]
_INTEGER_WIDTHS = {0xF1: 2, 0xF2: 3, 0xF3: 4, 0xF4: 8}  # in bytes, by the entry's first byte
_INTEGER_FORMS = [
    (2 ** (8 * width - 1), bytes([kind]), width, bytes([width + 1])) for kind, width in _INTEGER_WIDTHS.items()
]
"""For each width: the lowest positive number that does not fit, the first byte, the width, and the back length."""


# -- writing -----------------------------------------------------------------------------------


def encode(values: Iterable[bytes | bytearray]) -> bytes:
    """Return a listpack of `values`, in order."""
    return join([encode_entry(value) for value in values])


def join(entries: list[bytes]) -> bytes:
    """Return a listpack of entries that come from `encode_entry`."""
    body = b"".join(entries)
    total = (EMPTY_SIZE + len(body)).to_bytes(4, "little")
    count = min(len(entries), COUNT_UNKNOWN).to_bytes(2, "little")
    return total + count + body + END


def encode_entry(value: bytes | bytearray) -> bytes:
    """Return the entry for `value`, which is encoded as an integer if it spells one."""
    if value and value[0] <= HIGHEST_DIGIT:
        number = parse_integer(value)
        if number is not None:
            return encode_integer(number)

    size = len(value)
    if size < 2**6:
        back_length = 1 + size
        return b"%c%b%c" % (STRING_6_BITS | size, bytes(value), back_length)
    if size < 2**12:
        entry = b"%c%c%b" % (STRING_12_BITS | (size >> 8), size & 0xFF, bytes(value))
    else:
        entry = b"%c%b" % (STRING_32_BITS, size.to_bytes(4, "little")) + value
    back = PADDED_BACK_LENGTHS.get(len(entry)) or _back_length(len(entry))
    return entry + back


def encode_integer(number: int) -> bytes:
    """Return the entry for a signed integer of 64 bits at most.  Its last byte is the back length."""
    if 0 <= number < 2**7:
        return b"%c\x01" % number
    if -(2**12) <= number < 2**12:
        bits = number & 0x1FFF  # two's complement in 13 bits
        return ((INTEGER_13_BITS << 8) | bits).to_bytes(2, "big") + b"\x02"
    for limit, kind, width, back_length in _INTEGER_FORMS:
        if -limit <= number < limit:
            return kind + number.to_bytes(width, "little", signed=True) + back_length
    raise AssertionError(f"{number} does not fit 64 bits")


def _back_length(size: int) -> bytes:
    """Encode `size` for reading backwards: seven bits a byte, highest first.  All bytes but the first have bit 7 set."""
    groups = bytearray([size & 127])
    while size > 127:
        size >>= 7
        groups[0] |= 128
        groups.insert(0, size & 127)
    return bytes(groups)


def entry_size(value: bytes | bytearray) -> int:
    """Return the bytes that `value` takes in a listpack, back length included: exactly `len(encode_entry(value))`."""
    size = len(value)
    if size and value[0] <= HIGHEST_DIGIT:
        number = parse_integer(value)
        if number is not None:
            return integer_size(number)

    if size < 2**6:
        return size + 2  # one byte before the text, and one after it
    size += 2 if size < 2**12 else LONG_HEAD
    back_length_bytes = (size.bit_length() + 6) // 7  # seven bits in each, rounded up
    if size in PADDED_BACK_LENGTHS:
        back_length_bytes += 1
    return size + back_length_bytes


def integer_size(number: int) -> int:
    """Return the bytes that an integer takes in a listpack, back length included."""
    if 0 <= number < 2**7:
        return 2
    if -(2**12) <= number < 2**12:
        return 3
    if -(2**15) <= number < 2**15:
        return 4
    if -(2**23) <= number < 2**23:
        return 5
    if -(2**31) <= number < 2**31:
        return 6
    return 10


def size_of(values: Iterable[bytes | bytearray]) -> int:
    """Return the size in bytes of a whole listpack of `values`."""
    return EMPTY_SIZE + sum(map(entry_size, values))


# -- reading -----------------------------------------------------------------------------------


def decode(data: bytes) -> list[bytes]:
    """Return the elements of a listpack.  Every length and back length is checked.  Raises Corrupt."""
    end = len(data) - 1
    stated_size = _from_bytes(data[:4], "little")
    if end < HEADER or stated_size != len(data):
        raise Corrupt("a listpack whose size is not the size it states", 0)
    if not data.endswith(END):
        raise Corrupt("a listpack without its end mark", end)

    values: list[bytes] = []
    at = HEADER
    while at < end:
        # Decode the entry by its first byte (see the table at the top).  `size` is its length without the back length.
        kind = data[at]
        if kind < STRING_6_BITS:  # the byte is the number
            size = 1
            values.append(_SMALL_NUMBERS[kind])
        elif kind < INTEGER_13_BITS:  # a string with a length of 6 bits
            size = 1 + kind - STRING_6_BITS
            values.append(data[at + 1 : at + size])
        elif kind < STRING_12_BITS:  # an integer of 13 bits, in two's complement
            size = 2
            number = ((kind - INTEGER_13_BITS) << 8) | data[at + 1]
            if number >= 2**12:
                number -= 2**13
            values.append(b"%d" % number)
        elif kind in _INTEGER_WIDTHS:
            size = 1 + _INTEGER_WIDTHS[kind]
            values.append(b"%d" % _from_bytes(data[at + 1 : at + size], "little", signed=True))
        elif kind < STRING_32_BITS:  # a string with a length of 12 bits
            size = 2 + ((kind - STRING_12_BITS) << 8) + data[at + 1]
            values.append(data[at + 2 : at + size])
        elif kind == STRING_32_BITS:
            size = LONG_HEAD + _from_bytes(data[at + 1 : at + LONG_HEAD], "little")
            values.append(data[at + LONG_HEAD : at + size])
        else:
            raise Corrupt(f"a listpack entry of unknown kind {kind:#04x}", at)

        # Check the back length, which is usually one byte.  This also catches an entry that reaches past the end.
        after = at + size
        if size < 128 and after < end and data[after] == size:
            at = after + 1
        else:
            is_padded = size in PADDED_BACK_LENGTHS and data.startswith(b"\x00", after)
            back = PADDED_BACK_LENGTHS[size] if is_padded else _back_length(size)
            if not data.startswith(back, after, end):
                raise Corrupt("a listpack entry that does not end in its length", at)
            at = after + len(back)

    # The count in the header must match, unless it is COUNT_UNKNOWN.
    stated = _from_bytes(data[4:6], "little")
    if stated not in (COUNT_UNKNOWN, len(values)):
        raise Corrupt(f"a listpack of {len(values)} elements that states {stated}", 4)
    return values
