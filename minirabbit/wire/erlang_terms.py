"""How RabbitMQ's texts print the values of clients and their types.

RabbitMQ is written in Erlang, and where it refuses a value, the text shows the value as an Erlang term:

    Invalid x-match field value <<"most">>; expected all, any, all-with-x, or any-with-x

Tests and people look for these texts, so ours are the same.
"""

from collections.abc import Mapping
from decimal import Decimal


def term(value: object) -> str:
    """A value as Erlang prints it, for RabbitMQ's texts: `<<"abc">>` for a text."""
    match value:
        case None:
            return "undefined"
        case bool():
            return str(value).lower()
        case str():
            if not value:
                return "<<>>"
            escaped = value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
            return f'<<"{escaped}">>'
        case bytes():
            return term(value.decode("utf-8", "surrogateescape"))
        case list():
            return f"[{','.join(map(term, value))}]"
        case Mapping():
            entries = [f"{term(key)} => {term(inner)}" for key, inner in value.items()]
            return "#{" + ",".join(entries) + "}"
    return str(value)


def type_name(value: object) -> str:
    """The name that RabbitMQ's texts give to the type of a field.  Clients write small integers with 32 bits."""
    if isinstance(value, int) and type(value) is int:
        return "signedint" if -(2**31) <= value < 2**31 else "long"
    if value is None:
        return "void"
    if isinstance(value, dict):
        return "table"
    names = {str: "longstr", bytes: "binary", bool: "bool", float: "double", Decimal: "decimal", list: "array"}
    return names.get(type(value), "timestamp")
