"""CRC-64 as Redis computes it, over RDB files and DUMP payloads.

The polynomial is Jones's, which spreads its input well but is in no standard.  Bits are taken lowest first.  The
register starts at 0 and is not inverted at the end, so the checksum of no bytes is 0 and parts can be chained.

A library computes it.  Its carry-less multiplication takes a fraction of a second for a hundred megabytes, while the
best table-driven loop in Python takes half a minute.

Source: Redis `crc64.c`; "CRC-64/REDIS" in Greg Cook's catalogue of CRC algorithms.
"""

from anycrc import CRC

POLYNOMIAL = 0xAD93D23594C935A9
CHECK = 0xE9C6D914C4B8D9CA
"""The checksum of b"123456789", the usual test value for a CRC."""

_ENGINE = CRC(width=64, poly=POLYNOMIAL, init=0, refin=True, refout=True, xorout=0)


def crc64(data: bytes | bytearray | memoryview, before: int = 0) -> int:
    """Return the checksum of `data`.  If the data comes in parts, `before` is the checksum of the earlier parts."""
    return int(_ENGINE.calc(data, before))
