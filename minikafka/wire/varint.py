"""Integers that take as many bytes as they need: seven bits a byte, the lowest first, the top bit says "more follows".

    300  ->  1010 1100   0000 0010            (300 = 2 * 128 + 44)

So lengths in flexible messages and the numbers of tags take one byte nearly always.  (Fields inside a record are signed and
have varints of their own, records/varint.py.)

Source: KIP-482; Protocol Buffers, "Encoding".
"""

from minikafka.wire.types import WireError

_ONE_BYTE = [bytes([number]) for number in range(128)]
_TWO_BYTES = [bytes([(number & 0x7F) | 0x80, number >> 7]) for number in range(128, 2048)]
SMALL = (*_ONE_BYTE, *_TWO_BYTES)
"""The encodings of 0 to 2047, which cover nearly all uses."""


def unsigned_varint(number: int) -> bytes:
    """Encode `number`, which must not be negative, in as few bytes as possible."""
    if number < 2048:
        return SMALL[number]
    encoded = bytearray()
    while number > 0x7F:
        encoded.append((number & 0x7F) | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)


def read_unsigned_varint(data: bytes | bytearray | memoryview, position: int) -> tuple[int, int]:
    """Return the number at `position`, and where it ends.  Raises WireError past five bytes, IndexError if cut short."""
    number = data[position]
    if number < 0x80:
        return number, position + 1
    byte = data[position + 1]
    if byte < 0x80:  # two bytes are common, so they avoid the loop
        return (byte << 7) | (number & 0x7F), position + 2

    number = ((byte & 0x7F) << 7) | (number & 0x7F)
    position += 1
    for shift in (14, 21, 28):
        position += 1
        byte = data[position]
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            return number, position + 1
    raise WireError("a varint of more than five bytes")
