"""The arithmetic of INCRBYFLOAT and HINCRBYFLOAT, which Redis does with C's `long double`.

That type has a mantissa of 64 bits, and Python has none like it.  So a number is a pair of integers here, and each result
is rounded to 64 bits as the hardware would round it.
"""

from decimal import Decimal

from miniredis.errors import NotAFloat, RedisError
from miniredis.numbers import parse_float

MANTISSA_BITS = 64
DECIMALS = 17
POWER_MAX = 16384  # a number of 2**POWER_MAX or more overflows
POWER_MIN = -16446  # a number of 2**POWER_MIN or less underflows to 0
LONG_DOUBLE_TEXT_MAX = 5 * 1024
NOT_FINITE = "ERR increment would produce NaN or Infinity"

LongDouble = tuple[int, int]
"""(mantissa, exponent) stands for mantissa * 2**exponent."""


def add_floats(number: bytes, increment: bytes) -> bytes:
    """Return the sum as Redis computes it, and prints it: with 17 decimals, but without trailing zeros."""
    one = parse_long_double(number)
    other = parse_long_double(increment)
    if one is None or other is None:
        raise RedisError(NOT_FINITE)
    total = _add(one, other)
    if _overflows(total):
        raise RedisError(NOT_FINITE)

    # Multiply by 10**DECIMALS and round to an integer.  Its last digits are then the decimals.
    mantissa, exponent = total
    numerator, denominator = _times_power_of_two(abs(mantissa) * 10**DECIMALS, 1, exponent)
    scaled = _nearest(numerator, denominator)
    digits = str(Decimal(scaled)).zfill(DECIMALS + 1)  # Python refuses to print an int of over 4,300 digits
    sign = "-" if mantissa < 0 and scaled else ""
    text = f"{sign}{digits[:-DECIMALS]}.{digits[-DECIMALS:]}"
    return text.rstrip("0").removesuffix(".").encode()


def parse_long_double(text: bytes) -> LongDouble | None:
    """Parse a number as C's strtold does.  Return None for an infinity.  Raises NotAFloat."""
    if len(text) >= LONG_DOUBLE_TEXT_MAX or parse_float(text) is None:
        raise NotAFloat
    lower = text.decode().lower()
    if "inf" in lower:
        return None
    number = _hexadecimal(lower) if "x" in lower else _decimal(lower)
    if _overflows(number) or _underflows(number):
        raise NotAFloat
    return number


def _decimal(text: str) -> LongDouble:
    """Parse a number such as `1.5e3`.  Raises NotAFloat if it is far out of range."""
    digits, _, power = text.partition("e")
    if power and abs(Decimal(power)) > 2 * LONG_DOUBLE_TEXT_MAX:  # do not compute the huge power
        if digits.strip("+-0."):  # only zero is in range with such a power
            raise NotAFloat
        return 0, 0
    return _rounded(*Decimal(text).as_integer_ratio())


def _hexadecimal(text: str) -> LongDouble:
    """Parse a number such as `0x1.8p3`, in which `p` begins a power of two."""
    digits, _, power = text.partition("p")
    whole, _, fraction = digits.partition(".")
    mantissa, exponent = _rounded(int(whole + fraction, 16), 16 ** len(fraction))
    if not mantissa:
        return 0, 0
    return mantissa, exponent + int(Decimal(power or 0))


def _add(one: LongDouble, other: LongDouble) -> LongDouble:
    """Return the rounded sum.  The mantissas are first shifted to the same exponent."""
    one_mantissa, one_exponent = one
    other_mantissa, other_exponent = other
    least = min(one_exponent, other_exponent)
    exact = (one_mantissa << (one_exponent - least)) + (other_mantissa << (other_exponent - least))
    mantissa, exponent = _rounded(exact, 1)
    return mantissa, exponent + least


def _overflows(number: LongDouble) -> bool:
    mantissa, exponent = number
    return mantissa != 0 and mantissa.bit_length() + exponent > POWER_MAX


def _underflows(number: LongDouble) -> bool:
    mantissa, exponent = number
    log2_rounded_up = (abs(mantissa) - 1).bit_length() + exponent
    return mantissa != 0 and log2_rounded_up <= POWER_MIN


def _rounded(numerator: int, denominator: int) -> LongDouble:
    """Return the number of 64 significant bits that is nearest to a fraction."""
    exponent = numerator.bit_length() - denominator.bit_length() - MANTISSA_BITS
    numerator, denominator = _times_power_of_two(numerator, denominator, -exponent)
    if abs(numerator) >= denominator << MANTISSA_BITS:  # the lengths give the exponent only to within one
        exponent += 1
        denominator *= 2
    return _nearest(numerator, denominator), exponent


def _times_power_of_two(numerator: int, denominator: int, power: int) -> tuple[int, int]:
    """Return a fraction times 2**power, as its numerator and denominator."""
    if power >= 0:
        return numerator << power, denominator
    return numerator, denominator << -power


def _nearest(numerator: int, denominator: int) -> int:
    """Return the integer that is nearest to a fraction.  Of two that are equally near, it is the even one."""
    quotient, rest = divmod(numerator, denominator)
    if 2 * rest == denominator:
        return quotient + quotient % 2
    return quotient + 1 if 2 * rest > denominator else quotient
