"""Lengths and strings as an RDB file holds them.  format.py draws their bytes, and source.py reads them."""

from miniredis.numbers import parse_integer
from miniredis.rdb import format as rdb
from miniredis.rdb import lzf
from miniredis.rdb.fast import lzf as fast_lzf
from miniredis.rdb.listpack import HIGHEST_DIGIT

COMPRESSED_FROM = 21  # bytes; as in Redis, shorter strings are not worth compressing
INTEGER_LONGEST = 11  # "-2147483648"

_INTEGERS = ((rdb.INT8, 1, 2**7), (rdb.INT16, 2, 2**15), (rdb.INT32, 4, 2**31))
"""For each form of an integer: its first byte, its width, and the lowest positive number that does not fit."""
_SHORT_LENGTHS = [b"%c" % size for size in range(COMPRESSED_FROM)]


def length(number: int) -> bytes:
    """Encode `number` in as few bytes as the format allows."""
    if number < 2**6:
        return b"%c" % number
    if number < 2**14:
        return (0b01000000_00000000 | number).to_bytes(2, "big")
    if number < 2**32:
        return b"%c%b" % (rdb.LENGTH32, number.to_bytes(4, "big"))
    return b"%c%b" % (rdb.LENGTH64, number.to_bytes(8, "big"))


def string(text: bytes | bytearray, compress: bool = True, fast_paths: bool = True) -> bytes:
    """Encode `text` in its shortest form: as an integer, compressed, or unchanged."""
    size = len(text)
    if size < COMPRESSED_FROM:
        if 0 < size <= INTEGER_LONGEST and text[0] <= HIGHEST_DIGIT:  # it may be an integer
            number = parse_integer(text)
            if number is not None:
                for code, width, limit in _INTEGERS:
                    if -limit <= number < limit:
                        return b"%c%b" % (code, number.to_bytes(width, "little", signed=True))
        return _SHORT_LENGTHS[size] + text

    if compress:
        compressor = fast_lzf if fast_paths else lzf
        packed = compressor.compress(text)
        if packed is not None:
            return b"%c%b%b%b" % (rdb.LZF, length(len(packed)), length(size), packed)
    return length(size) + text
