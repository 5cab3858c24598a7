"""Lengths and strings as an RDB file holds them.  rdb_format.py draws their bytes, and rdb_source.py reads them."""

from miniredis.numbers import parse_integer
from miniredis.persistence import lzf
from miniredis.persistence import rdb_format as rdb
from miniredis.persistence.fast import lzf as fast_lzf

COMPRESSED_FROM = 21  # bytes; as in Redis, shorter strings are not worth compressing
INTEGER_LONGEST = 11  # "-2147483648"

_INTEGERS = ((rdb.INT8, 1), (rdb.INT16, 2), (rdb.INT32, 4))
_SHORT_LENGTHS = [b"%c" % size for size in range(COMPRESSED_FROM)]


def length(number: int) -> bytes:
    """Encode `number` in as few bytes as the format allows."""
    if number < 1 << 6:
        return b"%c" % number
    if number < 1 << 14:
        return (number | 0x4000).to_bytes(2, "big")
    if number < 1 << 32:
        return b"%c%b" % (rdb.LENGTH32, number.to_bytes(4, "big"))
    return b"%c%b" % (rdb.LENGTH64, number.to_bytes(8, "big"))


def string(text: bytes | bytearray, compress: bool = True, fast_paths: bool = True) -> bytes:
    """Encode `text` in its shortest form: as an integer, compressed, or unchanged."""
    size = len(text)
    if size < COMPRESSED_FROM:
        if 0 < size <= INTEGER_LONGEST and text[0] < 0x3A and (number := parse_integer(text)) is not None:
            for code, width in _INTEGERS:
                if -(1 << 8 * width - 1) <= number < 1 << 8 * width - 1:
                    return b"%c%b" % (code, number.to_bytes(width, "little", signed=True))
        return _SHORT_LENGTHS[size] + text
    compressor = fast_lzf if fast_paths else lzf
    if compress and (packed := compressor.compress(text)) is not None:
        return b"%c%b%b%b" % (rdb.LZF, length(len(packed)), length(size), packed)
    return length(size) + text
