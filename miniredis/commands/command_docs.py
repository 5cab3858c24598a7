"""COMMAND, which describes the command table to clients.

Each fact has one source.  Arity, flags and keys come from the declarations and introspection/facts.py.  Arguments come from
the usage line, and summary and complexity from the docstring.

A `row` is one command of the table.  A *container*, such as CONFIG, has subcommands but no handler.  The *arity* is the
number of words in a request, and -2 means at least two.  A *key specification* says which of these words are keys.

Source: Redis 7.2 `server.c`; documentation, COMMAND, COMMAND DOCS.
"""

from typing import TYPE_CHECKING, Any

from miniredis.command import COMMANDS, LOADING, STALE, Command, CommandTable, command, find, named
from miniredis.errors import RedisError, SyntaxFault
from miniredis.introspection.facts import (
    DEPRECATED,
    INTERNAL,
    categories,
    flag_names,
    group,
    key_specs,
    keys_and_flags,
    names_keys,
    tips,
)
from miniredis.introspection.help import add_help, split_docstring
from miniredis.introspection.usage import arguments_of
from miniredis.keyspace.glob import matches
from miniredis.wire.replies import SetReply, Status

if TYPE_CHECKING:
    from miniredis.session import Session

ASKING = LOADING | STALE


def all_commands(commands: CommandTable = COMMANDS) -> list[Command]:
    """Return each command of a server's table once.  Subcommands are not listed."""
    return list(dict.fromkeys(commands.values()))


def subcommands(row: Command) -> list[Command]:
    return list(dict.fromkeys(row.subcommands.values()))


@command("COMMAND", ASKING, since="2.8.13", group="server", arity=-1)
def command_(session: Session) -> list[Any]:
    """Describe the arity, flags and keys of every command.  O(N) in the commands."""
    return [described(row) for row in all_commands(session.engine.commands)]


@command("COMMAND COUNT", ASKING, since="2.8.13", group="server")
def command_count(session: Session) -> int:
    """Count the commands that this server has.  O(1)."""
    return len(all_commands(session.engine.commands))


@command("COMMAND INFO [command-name [command-name ...]]", ASKING, since="2.8.13", group="server")
def command_info(session: Session, *names: bytes) -> list[Any]:
    """Describe the arity, flags and keys of the named commands, or of all.  O(N) in the commands."""
    if not names:
        return command_(session)
    rows = [named(name, session.engine.commands) for name in names]
    return [None if row is None else described(row) for row in rows]


def described(row: Command) -> list[Any]:
    """Return a command as COMMAND INFO shows it."""
    return [
        row.name,
        row.arity if row.handler is not None else -2,  # a container needs at least the name of a subcommand
        SetReply(map(Status, flag_names(row))),
        *key_range(row),
        SetReply(map(Status, categories(row))),
        SetReply(tips(row)),
        SetReply(with_statuses(spec.description()) for spec in key_specs(row)),
        SetReply(described(child) for child in subcommands(row)),
    ]


def key_range(row: Command) -> tuple[int, int, int]:
    """Return (first, last, step) of the keys, for clients that do not know key specifications."""
    specs = [spec for spec in key_specs(row) if spec.index is not None and not spec.counted]
    if not specs:
        return 0, 0, 0
    first = specs[0].index or 0
    last = first
    step = specs[0].step
    for spec in specs:
        assert spec.index is not None
        # A negative `last` counts from the end of the request, and any other from the first key.
        last = spec.last if spec.last < 0 else max(last, spec.index + spec.last)
    return first, last, step


def with_statuses(spec: dict[str, Any]) -> dict[str, Any]:
    """Return a key specification with its flags as simple strings."""
    return {**spec, "flags": SetReply(map(Status, spec["flags"]))}


@command(
    "COMMAND LIST [FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]",
    ASKING,
    since="7.0.0",
    group="server",
)
def command_list(session: Session, *words: bytes) -> list[str]:
    """Return the names of all commands, or of those that match a category or a pattern.  O(N) in the commands."""
    everything = [row for parent in all_commands(session.engine.commands) for row in (parent, *subcommands(parent))]
    if not words:
        return [row.name for row in everything]
    if len(words) != 3 or words[0].upper() != b"FILTERBY":
        raise SyntaxFault
    kind = words[1].upper()
    filter_value = words[2]
    if kind == b"MODULE":
        return []
    if kind == b"ACLCAT":
        category = filter_value.decode("latin-1").lower()
        return [row.name for row in everything if f"@{category}" in categories(row)]
    if kind == b"PATTERN":
        return [row.name for row in everything if matches(filter_value, row.name.encode(), ignore_case=True)]
    raise SyntaxFault


@command("COMMAND DOCS [command-name [command-name ...]]", ASKING, since="7.0.0", group="server")
def command_docs(session: Session, *names: bytes) -> dict[str, Any]:
    """Explain what commands do and how they are called.  O(N) in the commands."""
    if not names:
        return {row.name: documented(row) for row in all_commands(session.engine.commands)}
    rows = [named(name, session.engine.commands) for name in names]
    return {row.name: documented(row) for row in rows if row is not None}


def documented(row: Command) -> dict[str, Any]:
    """Return a command as COMMAND DOCS shows it."""
    summary, complexity = split_docstring(row)
    shown: dict[str, Any] = {
        "summary": summary or f"Commands about {row.name}.",
        "since": row.since if row.handler else min(child.since for child in subcommands(row)),
        "group": group(row),
        "complexity": complexity or ("Depends on the program." if row.runs_program else "Depends on subcommand."),
    }
    if row.name in DEPRECATED:
        since, instead = DEPRECATED[row.name]
        shown |= {"doc_flags": SetReply([Status("deprecated")]), "deprecated_since": since, "replaced_by": instead}
    elif row.name in INTERNAL:
        shown["doc_flags"] = SetReply([Status("syscmd")])

    words_of_name = 1 + row.name.count("|")
    arguments = [] if row.handler is None else arguments_of(row.usage, words_of_name)
    if arguments:
        key_numbers = [0]  # a counter that all the descriptions share
        shown["arguments"] = [with_flag_set(argument.description(key_numbers)) for argument in arguments]
    if row.subcommands:
        shown["subcommands"] = {child.name: documented(child) for child in subcommands(row)}
    return shown


def with_flag_set(argument: dict[str, Any]) -> dict[str, Any]:
    """Turn the flags of an argument and of its parts into sets of simple strings, and return the argument."""
    if "flags" in argument:
        argument["flags"] = SetReply(map(Status, argument["flags"]))
    if "arguments" in argument:
        argument["arguments"] = [with_flag_set(part) for part in argument["arguments"]]
    return argument


@command("COMMAND GETKEYS command [arg [arg ...]]", ASKING, since="2.8.13", group="server", arity=-4)
def command_getkeys(session: Session, *request: bytes) -> list[bytes]:
    """Return the keys in a request.  O(N) in its words."""
    return [key for key, _ in found_keys(request, session.engine.commands)]


@command("COMMAND GETKEYSANDFLAGS command [arg [arg ...]]", ASKING, since="7.0.0", group="server", arity=-4)
def command_getkeysandflags(session: Session, *request: bytes) -> list[Any]:
    """Return the keys in a request, and what would be done to each.  O(N) in its words."""
    return [[key, SetReply(map(Status, flags))] for key, flags in found_keys(request, session.engine.commands)]


def found_keys(request: tuple[bytes, ...], commands: CommandTable) -> list[tuple[bytes, tuple[str, ...]]]:
    """Return the keys in `request`, each with its flags.

    Raises RedisError if the command is unknown, takes no keys, or has wrong arguments.
    """
    row = find(list(request), commands)
    if row is None or (row.handler is None and len(request) > 1):
        raise RedisError("ERR Invalid command specified")
    if not names_keys(row):
        raise RedisError("ERR The command has no key arguments")
    if not row.accepts(len(request)):
        raise RedisError("ERR Invalid number of arguments specified for command")
    found = keys_and_flags(row, list(request))
    if not found and "no_mandatory_keys" not in flag_names(row):
        raise RedisError("ERR Invalid arguments specified for command")
    return found


add_help("COMMAND", since="5.0.0")
