"""Writing the usual entries of a listpack: texts below 64 bytes, and integers without a sign.  ../listpack.py draws them.

The plain path makes several calls for each entry, and in Python a call costs more than the entry's own work.

An entry is a first byte that gives its kind, then its data, and then its *back length*: the size of those two together.
"""

from collections.abc import Iterable, Mapping
from functools import lru_cache
from itertools import chain
from struct import Struct

from miniredis.rdb import listpack as plain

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
