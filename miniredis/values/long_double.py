"""The arithmetic of INCRBYFLOAT, HINCRBYFLOAT and INCREX, which Redis does with C's `long double`.

That type has a mantissa of 64 bits, and Python has none like it.  So a number is a pair of integers here, and each result
is rounded to 64 bits as the hardware would round it.
"""

from decimal import Decimal

from miniredis.errors import NotAFloat, RedisError
from miniredis.numbers import parse_float

MANTISSA_BITS = 64
DECIMALS = 17
DECIMAL_SCALE = 10**DECIMALS
POWER_MAX = 16384  # a number of 2**POWER_MAX or more overflows
POWER_MIN = -16446  # a number of 2**POWER_MIN or less underflows to 0
LONG_DOUBLE_TEXT_MAX = 5 * 1024
SHORT_TEXT_MAX = 64  # bytes; so few digits can neither overflow nor underflow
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
    return _printed(total)


def _printed(number: LongDouble) -> bytes:
    # Multiply by 10**DECIMALS and round to an integer.  Its last digits are then the decimals.
    mantissa, exponent = number
    scaled = abs(mantissa) * DECIMAL_SCALE
    if exponent < 0:
        scaled = _without_low_bits(scaled, -exponent)
        digits = b"%0*d" % (DECIMALS + 1, scaled)
    else:  # Python refuses to print an int of over 4,300 digits
        digits = str(Decimal(scaled << exponent)).encode().zfill(DECIMALS + 1)
    sign = b"-" if mantissa < 0 and scaled else b""
    text = b"%b%b.%b" % (sign, digits[:-DECIMALS], digits[-DECIMALS:])
    return text.rstrip(b"0").removesuffix(b".")


def parse_long_double(text: bytes) -> LongDouble | None:
    """Parse a number as C's strtold does.  Return None for an infinity.  Raises NotAFloat."""
    whole, _, decimals = text.partition(b".")
    digits = whole + decimals
    if len(text) <= SHORT_TEXT_MAX and digits.isdigit():  # the fast path, for a number such as 12.5
        return _rounded(int(digits), 10 ** len(decimals))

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


def _without_low_bits(number: int, bits: int) -> int:
    """Return `_nearest(number, 2**bits)`.  A shift is much faster than a division of long integers."""
    if not bits:
        return number
    halves = number >> (bits - 1)
    quotient = halves >> 1
    if not halves & 1:  # less than half is cut off
        return quotient
    is_tie = halves << (bits - 1) == number
    return quotient + quotient % 2 if is_tie else quotient + 1


def _nearest(numerator: int, denominator: int) -> int:
    """Return the integer that is nearest to a fraction.  Of two that are equally near, it is the even one."""
    quotient, rest = divmod(numerator, denominator)
    if 2 * rest == denominator:
        return quotient + quotient % 2
    return quotient + 1 if 2 * rest > denominator else quotient


# -- in units, for INCREX ---------------------------------------------------------------------------------------------
#
# Every long double is a whole multiple of one tiny *unit*.  As numbers of units, long doubles can be compared, added and
# subtracted like any other integers.  Only the rounding is left to do.

UNIT_EXPONENT = POWER_MIN - MANTISSA_BITS - 1
LARGEST: int = (2**MANTISSA_BITS - 1) << (POWER_MAX - MANTISSA_BITS - UNIT_EXPONENT)
SMALLEST = -LARGEST
INFINITY = 4 * LARGEST
"""An integer cannot be infinite.  This one is so large that it still overflows after LARGEST is subtracted."""
INFINITIES = (-INFINITY, INFINITY)


def parse_units(text: bytes) -> int:
    """Return the units of the long double that `text` spells, or one of the INFINITIES.  Raises NotAFloat."""
    number = parse_long_double(text)
    if number is None:
        return -INFINITY if text.startswith(b"-") else INFINITY
    mantissa, exponent = number
    return mantissa << (exponent - UNIT_EXPONENT)


def round_units(units: int) -> int:
    """Return the units of the nearest long double, or after an overflow one of the INFINITIES."""
    extra_bits = max(units.bit_length() - MANTISSA_BITS, 0)
    rounded = _without_low_bits(units, extra_bits) << extra_bits
    if SMALLEST <= rounded <= LARGEST:
        return rounded
    return -INFINITY if units < 0 else INFINITY


def format_units(units: int) -> bytes:
    """Return the text of a finite long double, as INCRBYFLOAT prints it."""
    zero_bits = max(units.bit_length() - MANTISSA_BITS, 0)
    return _printed((units >> zero_bits, zero_bits + UNIT_EXPONENT))
