"""Values in settings as Java reads and prints them.  All settings travel as text, and every broker must read the same.

    trimmed(" 7000 ")                     "7000"
    whole_number("+007", Type.INT)        7
    real_number(".5d")                    0.5
    real_text(1e7)                        "1.0E7"

Source: `String.trim`, `Integer.parseInt`, `Double.parseDouble` and `Double.toString`; Kafka `ConfigDef.Type`.
"""

import math
import re
from decimal import Decimal
from enum import IntEnum

NUMBER = re.compile(r"(?P<sign>[+-]?)0*(?P<digits>[0-9]{1,19})")
DECIMAL = re.compile(r"[+-]?(NaN|Infinity|([0-9]++\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]+)?)[fFdD]?")
BLANKS = "".join(map(chr, range(ord(" ") + 1)))


class Type(IntEnum):
    """Types of settings as DescribeConfigs numbers them."""

    BOOLEAN = 1
    STRING = 2
    INT = 3
    SHORT = 4
    LONG = 5
    DOUBLE = 6
    LIST = 7
    CLASS = 8
    PASSWORD = 9


BITS = {Type.SHORT: 16, Type.INT: 32, Type.LONG: 64}


def trimmed(text: str) -> str:
    """Return `text` without the blanks and control characters around it.  A no-break space stays."""
    return text.strip(BLANKS)


def whole_number(text: str, type: Type) -> int:
    """Parse an integer as Java does.  Raises ValueError with the reason."""
    match = NUMBER.fullmatch(text)
    limit = 2 ** (BITS[type] - 1)
    if match:
        value = int(match["sign"] + match["digits"])
        if -limit <= value < limit:
            return value
    raise ValueError(f"Not a number of type {type.name}")


def real_number(text: str) -> float:
    """Parse a floating-point number as Java does.  Raises ValueError with the reason."""
    if not DECIMAL.fullmatch(text):
        raise ValueError("Not a number of type DOUBLE")
    return float(text.rstrip("fFdD"))


def real_text(value: float) -> str:
    """Format a floating-point number as Java does."""
    if math.isnan(value):
        return "NaN"
    if math.isinf(value):
        return "Infinity" if value > 0 else "-Infinity"
    if value == 0 or 1e-3 <= abs(value) < 1e7:
        return repr(float(value))
    sign, digits, exponent = Decimal(repr(value)).normalize().as_tuple()
    first, *rest = map(str, digits)
    minus = "-" if sign else ""
    fraction = "".join(rest) or "0"
    return f"{minus}{first}.{fraction}E{int(exponent) + len(rest)}"
