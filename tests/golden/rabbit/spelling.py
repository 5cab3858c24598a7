"""Methods as a person reads them, in the syntax of a Python call.

    basic.publish(routing_key='jobs', delivery_mode=2, headers={'tries': int32(1)}, body='one')

Arguments and properties are side by side.  What is zero or empty is left out, except the counts and flags that an answer is
about.  In a table an int is an int64, since RabbitMQ writes no other; the other types are spelled: int32(1), timestamp(0).
"""

import zlib
from typing import Any

from tests.golden.rabbit.amqp import PROPERTIES, WITH_CONTENT, Typed, octets

TYPES = {
    "int8": "b", "uint8": "B", "int16": "s", "uint16": "u", "int32": "I", "uint32": "i", "float32": "f", "decimal": "D",
    "timestamp": "T", "octets": "x", "int64_too": "L",
}  # fmt: skip
"""How a table's type is spelled, and its tag on the wire."""
NAMES = {tag: name for name, tag in TYPES.items()}
BODY_SHOWN = 120


def spelled_type(name: str) -> Any:
    tag = TYPES[name]
    return lambda *values: Typed(tag, values if tag == "D" else values[0])


VOCABULARY = {name: spelled_type(name) for name in TYPES}


def read_arguments(text: str) -> dict[str, Any]:
    """The arguments between the brackets of a call."""
    found = eval(f"dict({text})", {"__builtins__": {}, "dict": dict}, dict(VOCABULARY))
    assert isinstance(found, dict)
    return found


def spell(name: str, given: dict[str, Any]) -> str:
    """A method with its arguments, properties and body."""
    if "x-death" in given.get("headers", ()):
        given = given | {"headers": in_order(given["headers"])}
    said = [f"{key}={spell_value(value, key)}" for key, value in given.items() if shown(name, key, value)]
    return f"{name}({', '.join(said)})"


def in_order(value: Any) -> Any:
    """Tables with their keys sorted: the broker's own history of a message is written in an order that means nothing."""
    if isinstance(value, dict):
        return {key: in_order(value[key]) for key in sorted(value)}
    return [in_order(each) for each in value] if isinstance(value, list) else value


def shown(method: str, key: str, value: Any) -> bool:
    """Whether an argument says something: reserved ones and empty properties do not."""
    if key.startswith("reserved") or key == "ticket":
        return False
    return (
        bool(value)
        or key in PROPERTIES
        or (method in WITH_CONTENT and key in ("body", "exchange"))
        or key.endswith("count")
    )


def spell_value(value: Any, key: str = "") -> str:
    if isinstance(value, Typed):
        plain = ", ".join(map(repr, value.value)) if value.tag == "D" else spell_value(value.value)
        return f"{NAMES[value.tag]}({plain})"
    if isinstance(value, dict):
        return "{" + ", ".join(f"{name!r}: {spell_value(each)}" for name, each in value.items()) + "}"
    if isinstance(value, list):
        return f"[{', '.join(map(spell_value, value))}]"
    if key == "body" and len(value) > BODY_SHOWN:
        return f"{value[:20]!r}  # {len(octets(value))} octets, crc32 {zlib.crc32(octets(value)):08x}"
    return repr(value)
