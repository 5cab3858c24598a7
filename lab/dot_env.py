"""The `.env` beside mini.toml, for the user's commands.

Many programs read that file themselves, each by its own rules, and none of them replaces a variable that is set.  So a
value that we got wrong would win over their right one.  What is in doubt is therefore left out, and is no error.
"""

import os
import re
from collections import ChainMap
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path

from lab.compose.variables import ASSIGNMENT, ComposeError, assignments_in, read_text, value_of
from serving.encodings import decode_bytes
from tooling.plurals import listed

OVERRIDING = (".env.local", ".env.dev", ".env.dev.local", ".env.development", ".env.development.local")
"""The files that frameworks lay over `.env` during development."""
COMMENT = re.compile(r"[ \t]+#.*")
QUOTE_IT = "put its value in single quotes"


def read_dot_env(file: Path, outer: Mapping[str, str], warn: Callable[[str], None]) -> dict[str, str]:
    """Return the variables of a `.env`.  Their values may refer to `outer`, or else to an earlier one."""
    if {file.stat().st_uid, file.lstat().st_uid} != {os.getuid()}:  # a variable such as LD_PRELOAD can run any code
        warn(f"WARNING: {file} is left out, because it belongs to another user")
        return {}
    try:
        text = read_text(file, decode_bytes)
    except ComposeError as error:
        warn(f"WARNING: the commands get no variable of {error}")
        return {}

    found: dict[str, str] = {}
    known = ChainMap(dict(outer), found)
    for number, line in assignments_in(text):
        try:
            found |= _variable_in(line, known)
        except ComposeError as error:
            warn(f"WARNING: {file}, line {number} is left out: {error}")

    for other in map(file.with_name, OVERRIDING):
        if overridden := sorted(found.keys() & _names_in(other)):
            warn(f"{other} sets {listed(overridden)} too, so the commands must read that by themselves")
            found = {name: value for name, value in found.items() if name not in overridden}
    return found


def _variable_in(line: re.Match[str] | None, known: Mapping[str, str]) -> dict[str, str]:
    """Return the variable that a line sets, if any.  Raises ComposeError, whose text never quotes a value."""
    if line and line[4] is not None:  # after `NAME= `, Compose would take a comment for the value
        line = ASSIGNMENT.match(COMMENT.sub("", line[0]))
    unset: list[str] = []
    value = value_of(line, known, unset.append)
    assert line
    name, _, in_double_quotes, bare = line.groups(default="")
    if "$$" in in_double_quotes + bare or bare.startswith("`"):
        raise ComposeError(f"programs differ on the $$ or the backtick in {name}; {QUOTE_IT}")
    if unset and f"${{{unset[0]}}}" in line[0]:
        raise ComposeError(f"{name} refers to {unset[0]}, which is not set")
    if unset:  # that name may be a part of a password
        raise ComposeError(f"the $ in {name} names no variable; {QUOTE_IT}")
    return {} if value is None else {name: value}


def _names_in(file: Path) -> set[str]:
    with suppress(ComposeError):
        if os.path.isfile(file):
            return {line[1] for _, line in assignments_in(read_text(file, decode_bytes)) if line}
    return set()
