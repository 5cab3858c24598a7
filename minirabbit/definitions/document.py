"""Definitions as a JSON document: everything of a broker except its messages, to move it or to set one up.

    {"users":     [{"name": "ann", "password_hash": "Xux...", "hashing_algorithm": "...", "tags": ["management"]}],
     "vhosts":    [{"name": "shop"}],
     "exchanges": [{"name": "orders", "vhost": "shop", "type": "topic", "durable": true, ...}],
     "queues":    [...],  "bindings": [...],  "policies": [...],  ...}

`rabbitmqctl export_definitions` and `GET /api/definitions` write such documents, `import_definitions`, `POST
/api/definitions` and the setting `load_definitions` read them.  This file knows the document only;
transfer.py moves it into a broker and out.

RabbitMQ has written some things in more than one way, and all of them are read here: tags as one text with commas, an empty
table as `[]`, a table as a list of pairs.  Unknown fields are ignored, as in RabbitMQ.  But where RabbitMQ says
`function_clause`, our error names the entry: `queues[3] 'jobs': durable must be true or false`.

An export holds whatever the management API has accepted, so the readers here accept that too.  They bring a value into its
usual form before a cluster writes it into its log.  Members of earlier releases can then apply the entry.

Source: https://www.rabbitmq.com/docs/definitions, and documents that RabbitMQ 3.10.8 exported.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from minirabbit import PRODUCT, RABBIT_VERSION
from minirabbit.definitions.policies import OPERATOR_POLICY


class BadDefinitions(ValueError):
    """The document cannot be imported; the text says where and why."""


class Item(NamedTuple):
    """One entry of a document, checked and complete.

    section   its part of the document: `queues`
    where     for error messages: `queues[3] 'jobs'`
    value     its fields; those that were absent have their defaults
    """

    section: str
    where: str
    value: dict[str, Any]


class DefinitionFiles(NamedTuple):
    """The documents that a server loads at its start.  They are imported together, as if they were one.

    documents  by the name of their file in the folder; a single file has the empty name
    digest     of the files, if they are to be skipped while they are unchanged; otherwise empty
    """

    documents: dict[str, Any]
    digest: str = ""


# -- the fields of an entry -----------------------------------------------------------------------------------------------
# Each function checks a value from the document and returns it in the form that the broker needs.  It raises ValueError.


def text(value: Any) -> str:
    """Read a text."""
    if not isinstance(value, str):
        raise ValueError("must be a text")
    return value


def text_or_nothing(value: Any) -> str:
    """Read a text.  An empty value of any type, such as `false`, is the empty text."""
    return text(value or "")


def text_or_number(value: Any) -> str:
    """Read a text, which may be written as a number.  `false` is refused, or it would become the password "False"."""
    is_number = isinstance(value, int | float) and not isinstance(value, bool)
    return str(value) if is_number else text(value)


def unchanged(value: object) -> object:
    """Read a value of any type, which the broker only keeps."""
    return value


def flag(value: Any) -> bool:
    """Read a truth value, which may be written as a text."""
    if value in ("true", "false"):
        return bool(value == "true")
    if not isinstance(value, bool):
        raise ValueError("must be true or false")
    return value


NOT_FINITE = ("NaN", "Infinity", "-Infinity")
"""The texts that stand in an export for the numbers that JSON lacks."""


def number(value: Any) -> float:
    """Read a number."""
    if value in NOT_FINITE:
        return float(value)
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise ValueError("must be a number")
    return value


def _is_list_of_pairs(value: Any) -> bool:
    if not isinstance(value, list):
        return False
    return all(isinstance(pair, list) and len(pair) == 2 for pair in value)


def table(value: Any) -> dict[str, Any]:
    """Read a table; `rabbitmqctl` writes some of them as lists of pairs.  An empty value of any type is an empty table."""
    if not value:
        return {}
    if _is_list_of_pairs(value):
        value = {str(name): inner for name, inner in value}
    if not isinstance(value, dict):
        raise ValueError("must be an object")
    return value


def tags(value: Any) -> list[str]:
    """Read a list of tags, or one text with commas between them.  An empty value of any type is no tags."""
    if not value:
        return []
    if isinstance(value, str):
        value = value.split(",")
    if not isinstance(value, list) or not all(isinstance(tag, str) for tag in value):
        raise ValueError("must be a list of texts")
    return [tag.strip() for tag in value if tag.strip()]


def end(value: Any) -> str:
    """Read what a binding leads to."""
    if value not in ("queue", "exchange"):
        raise ValueError('must be "queue" or "exchange"')
    return str(value)


def anything(value: Any) -> Any:
    """Read the value of a parameter, of any type.  Here, too, a list of pairs is read as a table."""
    if value and _is_list_of_pairs(value):
        value = table(value)
    if isinstance(value, dict):
        return {name: anything(inner) for name, inner in value.items()}
    return value


REQUIRED = object()
"""Marks a field that has no default."""
REQUIRED_OR_NULL = object()
"""Marks a field that has no default, and for which `null` is a value."""

SECTIONS: dict[str, dict[str, tuple[Callable[[Any], Any], Any]]] = {
    "users": {
        "name": (text, REQUIRED),
        "password_hash": (text_or_number, ""),
        "hashing_algorithm": (text, ""),
        "password": (text_or_number, None),
        "tags": (tags, REQUIRED_OR_NULL),
        "limits": (table, None),  # without this field, a user keeps its limits
    },
    "vhosts": {
        "name": (text, REQUIRED),
        "description": (unchanged, ""),
        "tags": (tags, []),
        "default_queue_type": (text_or_nothing, ""),
        "metadata": (table, {}),
    },
    "permissions": {
        "user": (text, REQUIRED),
        "vhost": (text, REQUIRED),
        "configure": (text, REQUIRED),
        "write": (text, REQUIRED),
        "read": (text, REQUIRED),
    },
    "topic_permissions": {
        "user": (text, REQUIRED),
        "vhost": (text, REQUIRED),
        "exchange": (text, REQUIRED),
        "write": (text, REQUIRED),
        "read": (text, REQUIRED),
    },
    "exchanges": {
        "name": (text, REQUIRED),
        "vhost": (text, REQUIRED),
        "type": (text, REQUIRED),
        "durable": (flag, True),
        "auto_delete": (flag, False),
        "internal": (flag, False),
        "arguments": (table, {}),
    },
    "global_parameters": {
        "name": (text, REQUIRED),
        "value": (anything, REQUIRED_OR_NULL),
    },
    "policies": {
        "name": (text, REQUIRED),
        "vhost": (text, REQUIRED),
        "pattern": (text, REQUIRED),
        "apply-to": (text, "all"),
        "definition": (table, REQUIRED),
        "priority": (number, 0),
    },
    "parameters": {
        "component": (text, REQUIRED),
        "vhost": (text, REQUIRED),
        "name": (text, REQUIRED),
        "value": (anything, REQUIRED),
    },
    "queues": {
        "name": (text, REQUIRED),
        "vhost": (text, REQUIRED),
        "durable": (flag, True),
        "auto_delete": (flag, False),
        "arguments": (table, {}),
    },
    "bindings": {
        "source": (text, REQUIRED),
        "vhost": (text, REQUIRED),
        "destination": (text, REQUIRED),
        "destination_type": (end, REQUIRED),
        "routing_key": (text_or_number, ""),
        "arguments": (table, {}),
    },
}
"""The sections in the order in which they must be applied.  Each field has a function that reads it and a default."""

OF_ONE_VIRTUAL_HOST = ("parameters", "policies", "queues", "exchanges", "bindings")
"""The sections in a document of one virtual host."""


# -- reading --------------------------------------------------------------------------------------------------------------


def items_of(document: Any, vhost: str | None = None) -> list[Item]:
    """All entries of a document, in the order in which they have to be applied.  Raises BadDefinitions.

    vhost   put everything into this virtual host, whatever the document says, and leave out what belongs to none
    """
    if not isinstance(document, dict):
        raise BadDefinitions("the document must be an object")
    items = []
    for section, fields in SECTIONS.items():
        if vhost is not None and section not in OF_ONE_VIRTUAL_HOST:
            continue
        entries = document.get(section) or []
        if not isinstance(entries, list):
            raise BadDefinitions(f"{section} must be a list")
        for index, entry in enumerate(entries):
            where = f"{section}[{index}]"
            if not isinstance(entry, dict):
                raise BadDefinitions(f"{where} must be an object")
            if isinstance(entry.get("name"), str):
                where += f" '{entry['name']}'"
            if vhost is not None:
                entry = {**entry, "vhost": vhost}
            if section == "vhosts":
                entry = _without_copy_of_odd_tags(entry)
            value = {name: _read(where, entry, name, read, default) for name, (read, default) in fields.items()}
            if value.get("component") == OPERATOR_POLICY:
                _read_priority(value["value"])
            items.append(Item(section, where, value))

    if _is_older_than_3_6(document):
        for item in items:
            if item.section == "users" and not item.value["hashing_algorithm"]:
                item.value["hashing_algorithm"] = "rabbit_password_hashing_md5"
    return items


def items_of_files(files: DefinitionFiles) -> list[Item]:
    """All entries of several documents, section by section, so that a file may refer to a later one.

    Raises BadDefinitions.
    """
    items = []
    for name, document in files.documents.items():
        file = f"{name}: " if name else ""
        try:
            items += [item._replace(where=file + item.where) for item in items_of(document)]
        except BadDefinitions as error:
            raise BadDefinitions(f"{file}{error}") from None
    return sorted(items, key=lambda item: list(SECTIONS).index(item.section))


def _read(where: str, entry: dict[str, Any], name: str, read: Callable[[Any], Any], default: Any) -> Any:
    """Return one field of an entry, checked by `read`, or its default.  Raises BadDefinitions."""
    value = entry.get(name)
    if value is None:
        if default is REQUIRED_OR_NULL and name in entry:
            return read(None)
        if default in (REQUIRED, REQUIRED_OR_NULL):
            hint = "; a document of one virtual host can only be imported into one" if name == "vhost" else ""
            raise BadDefinitions(f"{where} has no {name}{hint}")
        value = default
    try:
        return None if value is None else read(value)
    except ValueError as error:
        raise BadDefinitions(f"{where}: {name} {error}") from None
    except RecursionError:
        raise BadDefinitions(f"{where}: {name} is nested too deeply") from None


def _without_copy_of_odd_tags(vhost: dict[str, Any]) -> dict[str, Any]:
    """Return the entry of a virtual host without its field `tags`, if that is invalid and only repeats its `metadata`.

    The metadata may hold anything, and an export repeats them as fields.
    """
    metadata = vhost.get("metadata")
    try:
        tags(vhost.get("tags"))
    except ValueError:
        if isinstance(metadata, dict) and metadata.get("tags") == vhost["tags"]:
            return {**vhost, "tags": []}
    return vhost


def _read_priority(operator_policy: object) -> None:
    """Turn the priority of an operator policy into a number, if an export has written it as a text."""
    if isinstance(operator_policy, dict) and operator_policy.get("priority") in NOT_FINITE:
        operator_policy["priority"] = number(operator_policy["priority"])


def _is_older_than_3_6(document: dict[str, Any]) -> bool:
    """Whether the document comes from a time when all passwords were kept as MD5, and no entry said so."""
    version = str(document.get("rabbit_version", ""))[:100]  # `int` refuses a very long number
    major, _, rest = version.partition(".")
    minor, _, _ = rest.partition(".")
    if not major.isdecimal() or not minor.isdecimal():
        return False
    return (int(major), int(minor)) < (3, 6)


# -- writing --------------------------------------------------------------------------------------------------------------


def document_of(
    sections: Mapping[str, Iterable[Mapping[str, Any]]], vhost: str | None = None, version: str = RABBIT_VERSION
) -> dict[str, Any]:
    """The document of a whole broker, or of one virtual host, from its entries by section.

    Entries of queues, exchanges and bindings do not name the virtual host in a document of one, so that it can be imported
    into another one.
    """
    document: dict[str, Any] = {"rabbit_version": version}
    if vhost is None:
        document |= {"rabbitmq_version": version, "product_name": PRODUCT, "product_version": version}
        for section in WRITTEN:
            document[section] = [dict(entry) for entry in sections.get(section, ())]
        return document

    for section in OF_ONE_VIRTUAL_HOST:
        entries = [dict(entry) for entry in sections.get(section, ()) if entry["vhost"] == vhost]
        if section in ("queues", "exchanges", "bindings"):
            for entry in entries:
                del entry["vhost"]
        document[section] = entries
    return document


WRITTEN = (
    "users", "vhosts", "permissions", "topic_permissions", "parameters", "global_parameters", "policies", "queues",
    "exchanges", "bindings",
)  # fmt: skip
"""The sections in the order in which RabbitMQ writes them."""
