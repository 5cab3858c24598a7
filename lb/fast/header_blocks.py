"""A fast path for the header blocks of HTTP/2.  A reader may skip this file.

The library `hpack` makes several objects and calls for each field, and reads the Huffman code by half bytes.  This loop uses
its tables, and reads whole bytes.  A block that begins with a new size for the table is left to the library.

    first byte    what follows                              the field is
    1iiiiiii      nothing                                   entry i of the table
    01iiiiii      a value; before it a name, if i is 0      added to the table
    000xiiii      the same                                  not added

Source: RFC 7541 §5.2 (strings), §6 (fields).
"""

from functools import cache

from hpack import Decoder, HPACKDecodingError, OversizedHeaderListError
from hpack.hpack import decode_integer
from hpack.huffman_table import HUFFMAN_COMPLETE, HUFFMAN_EMIT_SYMBOL, HUFFMAN_FAIL, HUFFMAN_TABLE

from ..wire.heads import Field

FIELD_BYTES = 32
FAILED = -1
"""The state of the Huffman decoder after a code that must not occur."""


def decode_block(decoder: Decoder, data: bytes) -> list[Field]:
    """Return what `decoder.decode` would, and change its table in the same way.  Raises HPACKError."""
    if data and 0x20 <= data[0] < 0x40:
        return list(Decoder.decode(decoder, data, raw=True))
    table = decoder.header_table
    room = decoder.max_header_list_size
    at = 0
    fields = []
    while at < len(data):
        first = data[at]
        if 0x80 <= first < 0xFF:
            field = table.get_by_index(first - 0x80)
            at = at + 1
        elif first == 0xFF:
            index, at = _integer(data, at, 7)
            field = table.get_by_index(index)
        elif 0x20 <= first < 0x40:
            raise HPACKDecodingError("the size of the table changes after a field")
        else:
            index, at = _integer(data, at, 6 if first >= 0x40 else 4)
            name, at = (table.get_by_index(index)[0], at) if index else _string(data, at)
            value, at = _string(data, at)
            field = name, value
            if first >= 0x40:
                table.add(name, value)
        fields.append(field)
        if (room := room - FIELD_BYTES - len(field[0]) - len(field[1])) < 0:
            raise OversizedHeaderListError
    return fields


def _integer(data: bytes, at: int, bits: int) -> tuple[int, int]:
    """Return the number that begins in the last `bits` of the byte at `at`, and the position behind it."""
    number, size = decode_integer(memoryview(data)[at:], bits)
    return number, at + size


def _string(data: bytes, at: int) -> tuple[bytes, int]:
    """Return the name or value at `at`, and the position behind it."""
    length, start = _integer(data, at, 7)
    if len(code := data[start : start + length]) != length:
        raise HPACKDecodingError("the block ends within a string")
    if data[at] < 0x80:
        return code, start + length
    state = 0
    may_end = True
    text = []
    for byte in code:
        state, may_end, symbols = _steps(state)[byte]
        text.append(symbols)
    if not may_end:
        raise HPACKDecodingError("a string is not in the Huffman code")
    return b"".join(text), start + length


@cache
def _steps(state: int) -> list[tuple[int, bool, bytes]]:
    """Return for each byte: the next of the 256 states, whether a string may end there, and what has been decoded."""

    def step(state: int, byte: int) -> tuple[int, bool, bytes]:
        symbols = b""
        for half in divmod(byte, 16):
            state, flags, symbol = (0, HUFFMAN_FAIL, 0) if state == FAILED else HUFFMAN_TABLE[16 * state + half]
            if flags & HUFFMAN_FAIL:
                return FAILED, False, b""
            if flags & HUFFMAN_EMIT_SYMBOL:
                symbols += bytes([symbol])
        return state, bool(flags & HUFFMAN_COMPLETE), symbols

    return [step(state, byte) for byte in range(256)]
