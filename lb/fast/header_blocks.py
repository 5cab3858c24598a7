"""A fast path for the header blocks of HTTP/2.  A reader may skip this file.

The library `hpack` makes several objects and calls for each field, and reads the Huffman code by half bytes.  This loop uses
its tables, and reads whole bytes.  A block that begins with a new size for the table is left to the library.

    first byte    what follows                              the field is
    1iiiiiii      nothing                                   entry i of the table
    01iiiiii      a value; before it a name, if i is 0      added to the table
    001sssss      nothing                                   none: s is the new size of the table
    000xiiii      a value; before it a name, if i is 0      not added

If all bits of a number are set, it goes on in further bytes.

Source: RFC 7541 §5.2 (strings), §6 (fields).
"""

from functools import cache

from hpack import Decoder, HPACKDecodingError, OversizedHeaderListError
from hpack.hpack import decode_integer
from hpack.huffman_table import HUFFMAN_COMPLETE, HUFFMAN_EMIT_SYMBOL, HUFFMAN_FAIL, HUFFMAN_TABLE

from ..wire.heads import Field

# The lowest first byte of each row of the table above.
INDEXED = 0b1000_0000
ADDED_LITERAL = 0b0100_0000
SIZE_UPDATE = 0b0010_0000

LONG_INDEX = 0b1111_1111
HUFFMAN_CODED = 0b1000_0000
"""This bit is set in the first byte of a string that is compressed."""
FIELD_BYTES = 32
"""HPACK counts this for each field, besides its name and value."""
HALF_BYTE_VALUES = 16
FAILED = -1
"""The state of the Huffman decoder after a code that must not occur."""


def decode_block(decoder: Decoder, data: bytes) -> list[Field]:
    """Return what `decoder.decode` would, and change its table in the same way.  Raises HPACKError."""
    if data and SIZE_UPDATE <= data[0] < ADDED_LITERAL:
        return list(Decoder.decode(decoder, data, raw=True))

    table = decoder.header_table
    room = decoder.max_header_list_size
    at = 0
    fields = []
    while at < len(data):
        first = data[at]
        if INDEXED <= first < LONG_INDEX:
            field = table.get_by_index(first - INDEXED)
            at += 1
        elif first == LONG_INDEX:
            index, at = _integer(data, at, bits=7)
            field = table.get_by_index(index)
        elif SIZE_UPDATE <= first < ADDED_LITERAL:
            raise HPACKDecodingError("the size of the table changes after a field")
        else:
            is_added = first >= ADDED_LITERAL
            index_bits = 6 if is_added else 4
            index, at = _integer(data, at, index_bits)
            if index:
                name, _ = table.get_by_index(index)
            else:
                name, at = _string(data, at)
            value, at = _string(data, at)
            field = name, value
            if is_added:
                table.add(name, value)
        fields.append(field)

        name, value = field
        room -= FIELD_BYTES + len(name) + len(value)
        if room < 0:
            raise OversizedHeaderListError
    return fields


def _integer(data: bytes, at: int, bits: int) -> tuple[int, int]:
    """Return the number that begins in the last `bits` of the byte at `at`, and the position behind it."""
    number, size = decode_integer(memoryview(data)[at:], bits)
    return number, at + size


def _string(data: bytes, at: int) -> tuple[bytes, int]:
    """Return the name or value at `at`, and the position behind it."""
    length, start = _integer(data, at, 7)  # the eighth bit is HUFFMAN_CODED
    end = start + length
    code = data[start:end]
    if len(code) != length:
        raise HPACKDecodingError("the block ends within a string")
    if not data[at] & HUFFMAN_CODED:
        return code, end

    # The Huffman decoder is a state machine that takes one step for each byte.
    state = 0
    may_end = True
    text = []
    for byte in code:
        state, may_end, symbols = _steps(state)[byte]
        text.append(symbols)
    if not may_end:
        raise HPACKDecodingError("a string is not in the Huffman code")
    return b"".join(text), end


@cache
def _steps(state: int) -> list[tuple[int, bool, bytes]]:
    """Return for each byte: the next of the 256 states, whether a string may end there, and what has been decoded."""

    def step(state: int, byte: int) -> tuple[int, bool, bytes]:
        if state == FAILED:
            return FAILED, False, b""
        symbols = b""
        for half in divmod(byte, HALF_BYTE_VALUES):  # the library's table has a row for each state and half byte
            state, flags, symbol = HUFFMAN_TABLE[state * HALF_BYTE_VALUES + half]
            if flags & HUFFMAN_FAIL:
                return FAILED, False, b""
            if flags & HUFFMAN_EMIT_SYMBOL:
                symbols += bytes([symbol])
        return state, bool(flags & HUFFMAN_COMPLETE), symbols

    return [step(state, byte) for byte in range(256)]
