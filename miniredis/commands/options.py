"""Parsing the options after a command's fixed arguments: NX, EX seconds, LIMIT offset count.

Each command checks by itself which options exclude each other, because it must report errors in the same order as
Redis.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from miniredis.errors import RedisError, SyntaxFault
from miniredis.numbers import INT64_MAX, integer, integer_between, parse_integer

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.wire.requests import Request

EXPIRY_UNITS = {b"EX": (1000, False), b"PX": (1, False), b"EXAT": (1000, True), b"PXAT": (1, True)}
"""option -> (milliseconds per unit, whether the time is absolute)"""


def named_options(
    words: Sequence[bytes],
    flags: Sequence[bytes] = (),
    with_value: Sequence[bytes] = (),
    unknown: Callable[[bytes], RedisError] = lambda word: SyntaxFault(),
) -> Iterator[tuple[bytes, bytes]]:
    """Yield each option in `words` in upper case, with its value; the value of one of the `flags` is empty.

    Raises `unknown(word)` for the first word that is not an option, or whose value is missing.
    """
    remaining = iter(words)
    for word in remaining:
        option = word.upper()
        if option in flags:
            yield option, b""
        elif option in with_value:
            value = next(remaining, None)
            if value is None:
                raise unknown(word)
            yield option, value
        else:
            raise unknown(word)


def expiry_at_ms(db: Database, command: str, option: bytes, text: bytes) -> int:
    """Return the time that an option such as `EX 10` means, in ms since 1970.

    Raises NotAnInteger, or `invalid expire time` when it is not positive or does not fit 64 bits.
    """
    unit, absolute = EXPIRY_UNITS[option]
    amount = integer(text)
    if amount <= 0 or amount > INT64_MAX // unit:
        raise invalid_expire_time(command)
    at_ms = amount * unit
    if not absolute:
        if at_ms > INT64_MAX - db.now_ms:
            raise invalid_expire_time(command)
        at_ms += db.now_ms
    return at_ms


def invalid_expire_time(command: str) -> RedisError:
    return RedisError(f"ERR invalid expire time in '{command}' command")


def parse_fields(
    words: Sequence[bytes], bad_count: str = "ERR Number of fields must be a positive integer"
) -> list[bytes]:
    """Return the fields in `FIELDS count field ...`.  Raises RedisError."""
    keyword, count, *fields = words
    if keyword.upper() != b"FIELDS":
        raise RedisError("ERR Mandatory argument FIELDS is missing or not at the right position")
    if integer_between(count, 1, INT64_MAX, bad_count) != len(fields):
        raise RedisError("ERR The `numfields` parameter must match the number of arguments")
    return fields


def counted_keys(position: int, step: int = 1) -> Callable[[Request], Sequence[bytes]]:
    """Return a key finder for `keys=` of a command.  The word at `position` says how many keys follow it.

    With a `step` of 2, each key is followed by its value.
    """

    def find(request: Request) -> Sequence[bytes]:
        count = parse_integer(request[position]) if len(request) > position else None
        if count is None or count <= 0:
            return ()
        first = position + 1
        keys = request[first : first + step * count : step]
        return keys if len(keys) == count else ()

    return find
