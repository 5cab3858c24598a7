"""Values as rabbitmq.conf writes them: addresses, sizes with units, numbers that may be `infinity`."""

import re
from collections.abc import Callable
from typing import Any, NamedTuple

from serving.config import Option
from serving.kinds import Choice, Integer, Kind

INFINITY = 2**62
"""No limit, as a number that nothing reaches."""
LOOPBACK = "localhost"

SIZE = re.compile(r"([0-9]+) *([a-zA-Z]*)")
UNITS = {"": 1, "k": 2**10, "m": 2**20, "g": 2**30, "t": 2**40, "p": 2**50}
"""k, ki and kib are 1024; kb is 1000."""
SIZE_FORMATS = "supported formats: 500MB, 500MiB, 10GB, 10GiB, 2TB, 2TiB, 10000000000"


class Address(NamedTuple):
    """Where to listen.  An empty host means every address of this machine, `localhost` its loopback addresses."""

    host: str
    port: int


class AddressKind(Kind):
    """A port, on every address of the machine; or an address and a port: 10.0.0.7:5672, ::1:5672, [::1]:5672."""

    placeholder = "port|address:port"

    def read(self, text: str, option: Option) -> Address:
        host, colon, port = text.rpartition(":")
        is_port = port.isdecimal() and int(port) <= 65535
        if not is_port or (colon and not host):
            raise ValueError("expected a port, or an address and a port such as 127.0.0.1:5672")
        return Address("" if host == "::" else host.strip("[]"), int(port))

    def text(self, value: Address) -> str:
        return f"{value.host}:{value.port}" if value.host else str(value.port)


class Size(Kind):
    """Bytes: 1000000, 500MB, 512MiB, 1G."""

    placeholder = "size"

    def read(self, text: str, option: Option) -> int:
        match = SIZE.fullmatch(text.strip())
        if not match:
            raise ValueError(SIZE_FORMATS)
        digits, unit = match.groups()
        unit = unit.lower()
        letter = unit.removesuffix("b").removesuffix("i")
        if letter not in UNITS or unit in ("b", "i", "ib"):
            raise ValueError(SIZE_FORMATS)

        is_decimal = unit.endswith("b") and not unit.endswith("ib")
        if is_decimal:
            exponent = "kmgtp".index(letter) + 1
            return int(digits) * int(1000**exponent)
        return int(digits) * UNITS[letter]


class OrWord(Kind):
    """Another kind, or one word that stands for a value of its own: `infinity`, `none`, `off`."""

    def __init__(self, kind: type[Kind], word: str, value: Any) -> None:
        self.kind = kind()
        self.word = word
        self.value = value
        self.placeholder = f"{self.kind.placeholder}|{word}"

    def read(self, text: str, option: Option) -> Any:
        return self.value if text == self.word else self.kind.read(text, option)

    def text(self, value: Any) -> str:
        return self.word if value == self.value else self.kind.text(value)


class IntegerOrInfinity(OrWord):
    """A number, or `infinity`."""

    def __init__(self) -> None:
        super().__init__(Integer, "infinity", INFINITY)

    def read(self, text: str, option: Option) -> int:
        return int(super().read(text, option))


class Port(OrWord):
    """A port; 0 lets the kernel choose one, `none` listens nowhere."""

    def __init__(self) -> None:
        super().__init__(Integer, "none", None)
        self.placeholder = "port|none"

    def read(self, text: str, option: Option) -> int | None:
        port: int | None = super().read(text, option)
        return port


class OneOf(Choice):
    """One of the option's choices.  Any other value is refused with the explanation `why_not`."""

    def __init__(self, why_not: str) -> None:
        self.why_not = why_not

    def read(self, text: str, option: Option) -> str:
        try:
            return super().read(text, option)
        except ValueError:
            raise ValueError(self.why_not) from None


def regular_expression(what: str) -> Callable[[str], None]:
    """Return a check that a value is a valid regular expression."""

    def check(value: str) -> None:
        try:
            re.compile(value)
        except (re.error, OverflowError, RecursionError) as error:
            raise ValueError(f"{what} must be a valid regular expression: {error}") from None

    return check
