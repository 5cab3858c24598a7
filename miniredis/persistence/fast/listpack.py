"""Listpacks with the usual entries: texts below 64 bytes, and integers without a sign.  ../listpack.py draws the bytes.

The plain path makes several calls for each entry, and in Python a call costs more than the entry's own work.

An entry is a first byte that gives its kind, then its data, and then its *back length*: the size of those two together.
"""

from collections.abc import Iterable, Mapping
from functools import lru_cache
from itertools import chain
from struct import Struct
from struct import error as StructError

from miniredis.persistence import listpack as plain

SHORT = 64  # a shorter text has its length in its first byte
MINUS = ord("-")
ZERO = ord("0")
HEADER = Struct("<IH")
CACHED_SHAPES = 64  # different lists of field names whose entries are kept
CACHED_FIELDS_MAX = 32  # names in such a list


def _template(size: int) -> bytes:
    first_byte = bytes([plain.STRING_6_BITS | size])
    back_length = bytes([size + 1]).replace(b"%", b"%%")  # the byte 37 is `%`, which a format must escape
    return first_byte + b"%b" + back_length


TEMPLATES = [_template(size) for size in range(SHORT)]
"""For each length, a format that puts the first byte before a text, and the back length after it."""
SMALL_ENTRIES = [plain.encode_integer(number) for number in range(1024)]
SMALL_TEXTS = [b"%d" % number for number in range(128)]
WIDE_SIZES = {0xF1: 3, 0xF2: 4, 0xF4: 9}  # first byte -> back length, for integers of 16, 24 and 64 bits
INT32 = Struct("<BiB")  # the first byte, the number, the back length
INT64 = Struct("<BqB")


def encode(values: Iterable[bytes]) -> bytes:
    """Return a listpack of `values`, in order."""
    return join(entries_of(values))


def encode_hash(fields: Mapping[bytes, bytes]) -> bytes:
    """Return a listpack of the names and values of `fields`, in turn."""
    if len(fields) > CACHED_FIELDS_MAX:
        return encode(chain.from_iterable(fields.items()))
    entries = _with_gaps(*fields).copy()
    entries[1::2] = entries_of(fields.values())
    return join(entries)


@lru_cache(maxsize=CACHED_SHAPES)
def _with_gaps(*names: bytes) -> list[bytes]:
    """Return the entries of `names`, each with a gap for its value.  An application's hashes repeat the same names."""
    return [part for entry in entries_of(names) for part in (entry, b"")]


def join(entries: list[bytes]) -> bytes:
    """Return a listpack of encoded entries."""
    count = len(entries)
    if count >= plain.COUNT_UNKNOWN:
        return plain.join(entries)
    body = b"".join(entries)
    return HEADER.pack(plain.EMPTY_SIZE + len(body), count) + body + plain.END


def entries_of(values: Iterable[bytes]) -> list[bytes]:
    """Return the entry for each of `values`."""
    entries = []
    for value in values:
        size = len(value)
        if not value.isdigit():
            is_short_text = 0 < size < SHORT and value[0] != MINUS
            entries.append(TEMPLATES[size] % value if is_short_text else plain.encode_entry(value))
        elif size > 18 or value[0] == ZERO:  # it may exceed 64 bits, or be a text such as 007
            entries.append(plain.encode_entry(value))
        else:
            number = int(value)
            if number < len(SMALL_ENTRIES):
                entries.append(SMALL_ENTRIES[number])
            elif number >= 2**31:  # the kind 0xF4 and 8 bytes, so the back length is 9
                entries.append(INT64.pack(0xF4, number, 9))
            elif number >= 2**23:  # the kind 0xF3 and 4 bytes
                entries.append(INT32.pack(0xF3, number, 5))
            else:
                entries.append(plain.encode_integer(number))
    return entries


def decode(data: bytes) -> list[bytes]:
    """Return the elements of a listpack.  Every length and back length is checked.  Raises Damaged."""
    try:
        return _usual_elements(data) or plain.decode(data)
    except (IndexError, StructError):  # an entry reaches past the end
        return plain.decode(data)


def _usual_elements(data: bytes) -> list[bytes] | None:
    """Return the elements, or None if an entry is long or a check fails."""
    total, count = HEADER.unpack_from(data)
    values = []
    at = plain.HEADER
    for _ in range(count):
        # Decode one entry.  `size` is its length without the back length.
        kind = data[at]
        if 0x80 <= kind < 0xC0:  # 10LLLLLL: a short text
            size = kind - 0x7F  # L + 1
            values.append(data[at + 1 : at + size])
        elif kind < 0x80:  # 0xxxxxxx: a number up to 127
            size = 1
            values.append(SMALL_TEXTS[kind])
        elif kind < 0xD0:  # 1100xxxx: a number of 13 bits that is not negative
            size = 2
            number = ((kind & 0x0F) << 8) | data[at + 1]
            values.append(b"%d" % number)
        elif kind == 0xF3:  # a number of 32 bits
            size = 5
            _, number, _ = INT32.unpack_from(data, at)
            values.append(b"%d" % number)
        elif kind in WIDE_SIZES:
            size = WIDE_SIZES[kind]
            number = int.from_bytes(data[at + 1 : at + size], "little", signed=True)
            values.append(b"%d" % number)
        else:
            return None

        # Check its back length.
        at += size
        if data[at] != size:
            return None
        at += 1

    has_end_mark = data[at] == 0xFF
    is_whole = has_end_mark and at + 1 == total == len(data)
    return values if is_whole else None
