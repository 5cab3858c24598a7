"""The HELP of a command that has subcommands, built from their usage lines and docstrings.

    CLIENT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:
    ID
        Return the number of this connection.
    HELP
        Print this help.

As in Redis, the reply is an array with one simple string for each line.
"""

import re
from typing import Any

from miniredis.command import COMMANDS, LOADING, STALE, Command, command
from miniredis.wire.replies import Status


def add_help(container: str, since: str) -> None:
    """Give `container` its HELP.  Call this at the end of the module that declares its subcommands."""

    def show_help(session: Any) -> list[Status]:
        """Print this help.  O(1)."""
        return help_lines(COMMANDS[container.encode()], session.engine.request[0])

    first_subcommand, *_ = COMMANDS[container.encode()].subcommands.values()
    declare = command(f"{container} HELP", LOADING | STALE, since=since, group=first_subcommand.group)
    declare(show_help)


def help_lines(container: Command, name: bytes = b"") -> list[Status]:
    """Return a heading, then the usage and summary of each subcommand, HELP last.  `name` is what the client sent."""
    rows = list(dict.fromkeys(container.subcommands.values()))  # the table has each in upper and in lower case
    rows.sort(key=lambda row: row.name.endswith("|help"))
    title = name.decode("latin-1") or container.name
    lines = [f"{title.upper()} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"]
    for row in rows:
        _, _, own_usage = row.usage.partition(" ")
        lines += [own_usage, f"    {summary(row)}"]
    return [Status(line) for line in lines]


def summary(row: Command) -> str:
    """Return the part of a command's docstring before its complexity."""
    return split_docstring(row)[0]


def split_docstring(row: Command) -> tuple[str, str]:
    """Split a command's docstring into (summary, complexity).  The complexity begins at `O(`."""
    text = re.sub(r"\s+", " ", row.docstring).strip()
    before, cost, after = text.partition(" O(")
    return before.strip(), (cost + after).strip()
