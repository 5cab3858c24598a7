"""What a binding is, and when two bindings are the same one.

A binding hands messages of an exchange (its source) to a queue or to another exchange (its destination).  Source,
destination, routing key and arguments together identify it: to bind a second time with all four equal changes nothing,
and with another key or other arguments it makes a second binding.

Arguments are compared by value, as RabbitMQ compares them when it matches headers: an integer of 8 bits and one of 64
bits are equal if their values are, and so are an integer and a float; a text and an integer never are, nor are True and
1.
"""

from collections.abc import Hashable, Mapping
from decimal import Decimal
from typing import Protocol

from minirabbit.routing.exchanges import Exchange


class Named(Hashable, Protocol):
    """What routing asks of a queue: to be hashable and to have a name."""

    @property
    def name(self) -> str: ...


class Binding[Q: Named]:
    """`source` hands messages to `destination`, a queue or another exchange, if `key` and `arguments` say so.

    identity   tells this binding from the others of the same destination
    """

    __slots__ = ("arguments", "destination", "identity", "key", "source")

    def __init__(self, source: Exchange, destination: Exchange | Q, key: str, arguments: Mapping[str, object]) -> None:
        self.source = source
        self.destination = destination
        self.key = key
        self.arguments = arguments
        self.identity = identity(source, key, arguments)

    @property
    def to_queue(self) -> bool:
        """Whether the destination is a queue."""
        return not isinstance(self.destination, Exchange)


def identity(source: Exchange, key: str, arguments: Mapping[str, object]) -> Hashable:
    """Return the key that distinguishes a binding from the others of the same destination."""
    return source.name, key, comparable(arguments) if arguments else None


def comparable(value: object) -> Hashable:
    """A value of a field table as something hashable that is equal to others if RabbitMQ says so.

    Inside of arrays and tables RabbitMQ is stricter: there it also compares the types, and the order of the entries.
    """
    kind = type(value)
    if kind is str or kind is int or value is None:
        return value
    if isinstance(value, bytes):
        return value.decode("utf-8", "surrogateescape")
    if isinstance(value, bool | Decimal):  # Python says True == 1 == Decimal(1)
        return kind.__name__, str(value)
    if isinstance(value, float) and value != value:
        return "float", "nan"  # NaN is not equal to itself, so the binding could never be removed
    if isinstance(value, Mapping):
        return "table", frozenset((key, comparable(inner)) for key, inner in value.items())
    if isinstance(value, list | tuple):
        return "array", tuple(map(comparable, value))
    assert isinstance(value, Hashable)
    return value
