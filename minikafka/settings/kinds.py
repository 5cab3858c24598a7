"""The kinds of values in server.properties, with Kafka's types and Kafka's error texts.

    Int("many")        Not a number of type INT
    Int("0")           Value must be at least 1                 where the row has minimum=1
    OneOf("GZIP")      String must be one of: gzip, producer    capitals count
    Or(Long)           a number whose default is null: another property applies instead

DescribeConfigs reports each value as text, with the number of its type (`type_of`).  It reports an empty text as null.
Only lists and settings of the kind `EmptyText` distinguish between the two.

Source: Kafka `ConfigDef.parseType` and its validators.
"""

from collections.abc import Sequence
from typing import Any

from minikafka.settings.java_values import Type, real_number, real_text, whole_number
from serving.config import Option
from serving.kinds import Boolean as AnyBoolean
from serving.kinds import Choice, CommaList, Integer, Kind, Real, Text

CODECS = 5
"""The number of compression codecs.  Their ids begin at 0."""


def compression_codec(value: int) -> None:
    """Raise ValueError unless `value` is the id of a codec."""
    if not 0 <= value < CODECS:
        raise ValueError(f"Unknown compression type id: {value}")


def check_bounds(value: float, option: Option) -> None:
    if option.minimum is not None and value < option.minimum:
        raise ValueError(f"Value must be at least {option.minimum}")
    if option.maximum is not None and value > option.maximum:
        raise ValueError(f"Value must be no more than {option.maximum}")


class Number(Integer):
    """A whole number as Java reads it, within the option's bounds."""

    type: Type

    def read(self, text: str, option: Option) -> int:
        value = whole_number(text, self.type)
        check_bounds(value, option)
        return value


class Short(Number):
    type = Type.SHORT


class Int(Number):
    type = Type.INT


class Long(Number):
    type = Type.LONG


class Double(Real):
    """A floating-point number, as Java reads and prints it."""

    type = Type.DOUBLE

    def read(self, text: str, option: Option) -> float:
        value = real_number(text)
        check_bounds(value, option)
        return value

    def text(self, value: float) -> str:
        return real_text(value)


class Or(Kind):
    """A number or a list that may be left out: then it is None, which is Kafka's null."""

    def __init__(self, number: type[Number] | type[JavaList]) -> None:
        self.number = number()
        self.placeholder = self.number.placeholder
        self.type = type_of(self.number)

    def parse(self, words: Sequence[str], option: Option) -> Any:
        return self.number.parse(words, option)

    def text(self, value: Any) -> str:
        return "" if value is None else self.number.text(value)


class Boolean(AnyBoolean):
    """true or false, in any case."""

    def read(self, text: str, option: Option) -> bool:
        if text.lower() not in ("true", "false"):
            raise ValueError("Expected value to be either true or false")
        return text.lower() == "true"


class OneOf(Choice):
    """One of the option's `choices`, written as the table writes it."""

    def read(self, text: str, option: Option) -> str:
        if text not in option.choices:
            raise ValueError("String must be one of: " + ", ".join(option.choices))
        return text


class OneInAnyCase(Choice):
    """One of the option's `choices`, in any case, kept as it was written."""

    def read(self, text: str, option: Option) -> str:
        if text.lower() not in [choice.lower() for choice in option.choices]:
            raise ValueError("String must be one of (case insensitive): " + ", ".join(option.choices))
        return text


class JavaList(CommaList):
    """A comma-separated list.  Two commas in a row give an empty element, which most lists refuse."""

    def read(self, text: str, option: Option) -> tuple[str, ...]:
        words = tuple(word.strip() for word in text.split(",")) if text else ()
        for word in words:
            if option.choices and word not in option.choices:
                raise ValueError("String must be one of: " + ", ".join(option.choices))
        return words


class Roles(JavaList):
    """`broker`, `controller`, or both."""

    def read(self, text: str, option: Option) -> tuple[str, ...]:
        roles = super().read(text, option)
        if not roles:
            raise ValueError("must be broker, controller, or both with a comma between")
        if len(set(roles)) < len(roles):
            raise ValueError("names a role twice")
        return roles


class ListInText(CommaList):
    """A list that Kafka's table calls a string: listeners, log.dirs.  Empty elements are skipped."""

    type = Type.STRING


class EmptyText(Text):
    """Text that may be empty without being null."""


class ClassName(Text):
    """The name of a Java class."""

    type = Type.CLASS


class Password(Text):
    """Text that is never shown to clients."""

    type = Type.PASSWORD


TYPES = {AnyBoolean: Type.BOOLEAN, CommaList: Type.LIST, Choice: Type.STRING, Text: Type.STRING}


def type_of(kind: Kind) -> Type:
    """Return Kafka's type for values of this kind."""
    declared: Type | None = getattr(kind, "type", None)
    if declared:
        return declared
    return next(TYPES[ancestor] for ancestor in type(kind).__mro__ if ancestor in TYPES)


def described_text(kind: Kind, value: Any) -> str | None:
    """Return the text that DescribeConfigs reports for a value, or None for null."""
    if value is None:
        return None
    text = kind.text(value)
    may_be_empty = isinstance(kind, EmptyText) or type_of(kind) is Type.LIST
    return text if text or may_be_empty else None
