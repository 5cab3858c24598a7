"""Numbers as Redis reads and prints them.

Only the canonical form counts as an integer: "7" does, but "+7", "07", " 7" and "7 " do not.  So a server can store "7"
as a number and return the same bytes.  A float is read as by C's strtod.  It is printed as the shortest text that reads
back as the same double.  Redis 7.2 uses the algorithm Grisu2, which nearly always finds the same digits, but sometimes
prints a longer text for the same double.  Redis 7.0 prints 17 digits.

Source: Redis 7.2 `util.c` (string2ll, d2string) and `fpconv_dtoa.c` (where the exponent begins).
"""

import math
import re

from miniredis.errors import NotAFloat, NotAnInteger, RedisError

INT64_MIN = -(2**63)
INT64_MAX = 2**63 - 1
WHOLE_MAX = INT64_MAX / 2  # a float up to this is printed as an integer if it is one (double2ll in Redis)
LONGEST_INTEGER = 20  # "-9223372036854775808"

_ZERO = ord("0")
_DECIMAL = b"0123456789.e+-"
_CONVERSION = re.compile(
    rb"[+-]?(?:"
    rb"(?:\d++\.?\d*+|\.\d++)(?:e[+-]?\d++)?"  # 1.5e3
    rb"|inf(?:inity)?"
    rb"|0x(?:[0-9a-f]++\.?[0-9a-f]*+|\.[0-9a-f]++)(?:p[+-]?\d++)?"  # 0x1.8p3
    rb")",
    re.IGNORECASE,
)
"""The floats that strtod reads.  `++` never backtracks; with `+`, a long text that is no number would take quadratic time."""

_SPELLS_LIMIT = re.compile(rb"[+-]?(?:inf(?:inity)?|(?:0x)?[0.]+(?:[ep][+-]?\d+)?)", re.IGNORECASE)
"""Matches a text that really means infinity or zero, and is not just rounded to it."""


def parse_integer(text: bytes | bytearray) -> int | None:
    """Return the 64-bit integer whose canonical form is `text`, or None."""
    size = len(text)
    # The usual case: up to 18 digits always fit.  A leading zero is not canonical.
    if size <= 18 and text.isdigit() and (text[0] != _ZERO or size == 1):
        return int(text)

    if size > LONGEST_INTEGER or not text.removeprefix(b"-").isdigit():
        return None
    number = int(text)
    if b"%d" % number == text and INT64_MIN <= number <= INT64_MAX:
        return number
    return None


def integer(text: bytes | bytearray, error: str | None = None) -> int:
    """Return `text` as a 64-bit integer.  Raises RedisError(`error`), or NotAnInteger by default."""
    number = parse_integer(text)
    if number is None:
        raise RedisError(error) if error else NotAnInteger()
    return number


def integer_between(text: bytes, low: int, high: int, error: str | None = None) -> int:
    """Return `text` as an integer in [low, high].  Raises RedisError(`error`), or NotAnInteger by default."""
    number = integer(text, error)
    if not low <= number <= high:
        raise RedisError(error) if error else NotAnInteger()
    return number


def parse_float(text: bytes | bytearray) -> float | None:
    """Read all of `text` as strtod does, or return None.  Hexadecimal and infinity are valid; spaces and NaN are not."""
    if text.isdigit():
        return float(text)
    other_characters = text.translate(None, _DECIMAL)
    if not other_characters:  # then Python reads the same numbers as C
        try:
            return float(text)
        except ValueError:
            return None

    text = bytes(text)
    if not _CONVERSION.fullmatch(text):
        return None
    plain = text.decode("ascii")
    if "x" not in plain.lower():
        return float(plain)
    try:
        return float.fromhex(plain)
    except OverflowError:
        return -math.inf if plain[0] == "-" else math.inf


def float_number(text: bytes | bytearray, error: str | None = None) -> float:
    """Return `text` as a double.  Raises RedisError(`error`), or NotAFloat by default.

    A number that is too large or too small is refused, and not rounded to infinity or zero.
    """
    number = parse_float(text)
    if number is not None:
        may_be_rounded = number == 0 or math.isinf(number)
        if not may_be_rounded or _SPELLS_LIMIT.fullmatch(text):
            return number
    raise RedisError(error) if error else NotAFloat()


def format_float(number: float) -> bytes:
    """Return the shortest text that reads back as `number`: 3, 0.1, 1e+22, inf.

    The digits are those of Python's repr.  The point and the exponent are placed as in Redis.
    """
    if number.is_integer() and 0 < abs(number) <= WHOLE_MAX:
        return b"%d" % number
    text = repr(number).encode()
    if number == 0:
        return text.removesuffix(b".0")  # 0 or -0

    # The two most frequent forms come straight from Python's repr.
    if b"e" not in text:
        whole, _, fraction = text.partition(b".")
        if len(fraction) < 7:  # such as 3.25, inf or nan, which Redis writes as Python does
            return text
        if number >= 10_000:  # such as 1700000000.1234567, which Redis writes with an exponent
            return b"%b.%b%be+%d" % (whole[:1], whole[1:], fraction, len(whole) - 1)
    return _with_moved_point(number)


def _with_moved_point(number: float) -> bytes:
    """Find the significant digits of `number` and their power of ten, and write them as Redis does."""
    sign = "-" if number < 0 else ""
    mantissa, _, exponent = f"{abs(number)!r}".partition("e")
    whole, _, fraction = mantissa.partition(".")
    if fraction == "0":
        fraction = ""
    digits = (whole + fraction).lstrip("0")
    power = int(exponent or 0) - len(fraction)  # value = digits * 10**power
    stripped = digits.rstrip("0")
    power += len(digits) - len(stripped)
    return (sign + _notation(stripped, power)).encode()


def _notation(digits: str, power: int) -> str:
    """Write `digits` * 10**`power` as Redis does: with trailing zeros, with a decimal point, or with an exponent.

    The bounds 7 and 4 between these forms are those of `fpconv_dtoa.c`.
    """
    exponent = power + len(digits) - 1  # if the point follows the first digit
    if power >= 0 and exponent < len(digits) + 7:
        return digits + "0" * power

    if power < 0 and (power > -7 or abs(exponent) < 4):
        point = len(digits) + power
        if point > 0:
            return f"{digits[:point]}.{digits[point:]}"
        leading_zeros = "0" * -point
        return f"0.{leading_zeros}{digits}"

    fraction = f".{digits[1:]}" if len(digits) > 1 else ""
    return f"{digits[0]}{fraction}e{exponent:+d}"
