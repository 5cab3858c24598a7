"""How a key of lb.toml is declared: as a field of a frozen dataclass, with its reader, its default and its meaning."""

from dataclasses import MISSING, dataclass, field, fields
from typing import Any

from ratelimit.config.toml_reading import Reader

REQUIRED = MISSING
ANY_MODE = ("http", "tcp", "udp")
STREAMS = ("http", "tcp")
HTTP = ("http",)
TCP = ("tcp",)


@dataclass(frozen=True)
class Key:
    """One key of a table.

    read      a reader of its value, or the dataclass of the table that it holds
    default   as a user would write it; None if the key has no value unless it is given
    modes     the modes of a listener in which the key has an effect; in the others it is a mistake
    many      the key holds a list of such tables
    """

    read: Reader
    default: Any
    doc: str
    modes: tuple[str, ...]
    many: bool

    @property
    def table(self) -> type | None:
        """The dataclass of the table that the key holds, or None if it holds a plain value."""
        return self.read if isinstance(self.read, type) else None


def key(read: Any, default: Any, doc: str, modes: tuple[str, ...] = ANY_MODE) -> Any:
    """Declare a key.  For a table, the default {} means "present with its own defaults", and [] means a list of tables."""
    declared = Key(read, default, doc, modes, many=default == [])
    if default is None or default is REQUIRED:
        value: Any = default
    elif declared.table is not None:
        value = () if declared.many else read()
    else:
        value = read(default)
    return field(default=value, metadata={"key": declared})


def keys_of(table: type) -> dict[str, Key]:
    """Return the keys that the dataclass `table` declares, by name."""
    return {each.name: each.metadata["key"] for each in fields(table) if each.metadata}
