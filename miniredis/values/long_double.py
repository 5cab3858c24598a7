"""The arithmetic of INCRBYFLOAT and HINCRBYFLOAT, which Redis does with C's `long double`."""

from decimal import Decimal, localcontext
from fractions import Fraction

from miniredis.errors import NotAFloat, RedisError
from miniredis.numbers import parse_float

LONG_DOUBLE_LIMIT = Fraction(2) ** 16384
LONG_DOUBLE_LEAST = Fraction(1, 2**16446)  # a number of this size or less underflows to 0
LONG_DOUBLE_TEXT_MAX = 5 * 1024


def add_floats(number: bytes, increment: bytes) -> bytes:
    """Return the sum as Redis computes and prints it for INCRBYFLOAT and HINCRBYFLOAT.

    C adds `long double`s of 64 bits mantissa and prints 17 decimals without trailing zeros.  Python has no such type,
    so both numbers are taken as exact fractions and rounded to 64 bits as the hardware would.
    """
    exact = [_long_double(text) for text in (number, increment)]
    total = _round_to_long_double(sum(part for part in exact if part is not None) + Fraction(0))
    if None in exact or abs(total) >= LONG_DOUBLE_LIMIT:
        raise RedisError("ERR increment would produce NaN or Infinity")
    with localcontext() as context:
        context.prec = 5000
        text = f"{Decimal(total.numerator) / Decimal(total.denominator):.17f}"
    text = text.rstrip("0").rstrip(".") if "." in text else text
    return b"0" if text == "-0" else text.encode()


def _long_double(text: bytes) -> Fraction | None:
    """Parse a number as C's strtold does.  Return None for an infinity.  Raises NotAFloat."""
    approximate = parse_float(text) if len(text) < LONG_DOUBLE_TEXT_MAX else None
    if approximate is None:
        raise NotAFloat
    lower = text.lower()
    if b"inf" in lower:
        return None
    if b"x" in lower:
        return Fraction(approximate)
    exponent = int(lower.partition(b"e")[2] or 0)
    if abs(exponent) > 2 * LONG_DOUBLE_TEXT_MAX:  # far out of range, so do not compute the huge power
        if lower.partition(b"e")[0].strip(b"+-0."):
            raise NotAFloat
        return Fraction(0)
    exact = _round_to_long_double(Fraction(text.decode()))
    if abs(exact) >= LONG_DOUBLE_LIMIT or 0 < abs(exact) <= LONG_DOUBLE_LEAST:
        raise NotAFloat
    return exact


def _round_to_long_double(value: Fraction) -> Fraction:
    """Round to the nearest number of 64 significant bits, with ties to even."""
    if not value:
        return value
    shift = 64 - (abs(value.numerator).bit_length() - value.denominator.bit_length())
    scaled = value * Fraction(2) ** shift
    while abs(scaled) >= 2**64:
        shift -= 1
        scaled /= 2
    return Fraction(round(scaled)) / Fraction(2) ** shift
