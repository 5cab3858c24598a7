"""SCAN, SSCAN, HSCAN, ZSCAN: the cursor and the options that all four share.

A small collection is returned whole with cursor 0, whatever COUNT says.  Redis does the same for its packed encodings.
A large one is returned bucket by bucket; `keyspace/buckets.py` explains the guarantees.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from miniredis.errors import RedisError, SyntaxFault
from miniredis.numbers import integer

COUNT_DEFAULT = 10
CURSOR_MAX = 2**64 - 1
CURSOR_DIGITS_MAX = len(str(CURSOR_MAX))
EMPTY_BUCKETS_MAX = 10  # buckets visited per requested element; this limits a call when most buckets are empty


@dataclass(slots=True)
class ScanOptions:
    """MATCH, COUNT, TYPE and NOVALUES."""

    count: int = COUNT_DEFAULT
    pattern: bytes | None = None
    type: bytes | None = None
    values: bool = True


def parse_cursor(text: bytes) -> int:
    """Parse a cursor as C's strtoul does.  An empty text is 0.  Raises `invalid cursor`."""
    if not text:
        return 0
    digits = text[1:] if text[:1] in (b"+", b"-") else text
    if not digits.isdigit():
        raise RedisError("ERR invalid cursor")
    digits = digits.lstrip(b"0") or b"0"
    if len(digits) > CURSOR_DIGITS_MAX or int(digits) > CURSOR_MAX:  # `int` refuses thousands of digits
        raise RedisError("ERR invalid cursor")
    if text[:1] == b"-":
        return -int(digits) & CURSOR_MAX  # an unsigned number wraps around
    return int(digits)


def parse_options(words: Sequence[bytes], *, with_type: bool = False, of_hash: bool = False) -> ScanOptions:
    """Parse the options after the cursor.  Raises SyntaxFault or NotAnInteger."""
    options = ScanOptions()
    remaining = iter(words)
    for name in map(bytes.upper, remaining):
        if name == b"NOVALUES":
            if not of_hash:
                raise RedisError("ERR NOVALUES option can only be used in HSCAN")
            options.values = False
            continue

        value = next(remaining, None)
        if value is None:
            raise SyntaxFault
        if name == b"COUNT":
            options.count = integer(value)
            if options.count < 1:
                raise SyntaxFault
        elif name == b"MATCH":
            options.pattern = value
        elif name == b"TYPE" and with_type:
            options.type = value.lower()
        else:
            raise SyntaxFault
    return options


def scan_buckets(scan: Callable[[int], tuple[int, list[bytes]]], cursor: int, count: int) -> tuple[int, list[bytes]]:
    """Return the next cursor and about `count` names, starting at `cursor`."""
    found: list[bytes] = []
    for _ in range(count * EMPTY_BUCKETS_MAX):
        cursor, names = scan(cursor)
        found += names
        if not cursor or len(found) >= count:
            break
    return cursor, found


def reply(cursor: int, items: list[bytes]) -> list[object]:
    """Return [cursor, items].  The cursor is a string, because 64 unsigned bits do not fit an integer reply."""
    return [b"%d" % cursor, items]
