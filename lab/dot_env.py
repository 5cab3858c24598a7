"""The `.env` beside mini.toml, for the user's commands.

Many programs read that file themselves, each by its own rules, and none of them replaces a variable that is set.  So a
value that we got wrong would win over their right one.  What is in doubt is therefore left out, and is no error.
"""

import os
import re
from collections import ChainMap
from collections.abc import Callable, Mapping, Sequence, Set
from contextlib import suppress
from pathlib import Path

from lab.compose.variables import ASSIGNMENT, ComposeError, assignments_in, read_text, value_of
from serving.encodings import decode_bytes

OVERRIDING = (".env.local", ".env.dev", ".env.dev.local", ".env.development", ".env.development.local")
OVERRIDING_IN_TESTS = (*OVERRIDING, ".env.test", ".env.test.local", ".env.testing")
"""The files that frameworks lay over `.env` during development, and in tests."""
COMMENT = re.compile(r"[ \t]+#.*")
READ_DIFFERENTLY = re.compile(r"\$[$A-Za-z_]|^`")
REFERRED_TO = re.compile(r"\$\{(\w+)")


def read_dot_env(
    file: Path, outer: Mapping[str, str], overriding: Sequence[str], warn: Callable[[str], None]
) -> dict[str, str]:
    """Return the variables of a `.env`.  Their values may refer to `outer`, or else to an earlier one.

    overriding   the names of the files that a program may lay over it
    """
    if {file.stat().st_uid, file.lstat().st_uid} != {os.getuid()}:  # a variable such as LD_PRELOAD can run any code
        warn(f"WARNING: {file} is left out, because it belongs to another user")
        return {}
    try:
        text = read_text(file, decode_bytes)
    except ComposeError as error:
        warn(f"WARNING: the commands get no variable of {error}")
        return {}

    overridden_in = {name: other for other in map(file.with_name, overriding) for name in _names_in(other)}
    doubtful = overridden_in.keys() - outer.keys()  # the names whose values the program may read otherwise
    found: dict[str, str] = {}
    known = ChainMap(dict(outer), found)
    for number, line in assignments_in(text):
        if line and line[1] in outer:  # that wins anyway
            continue
        try:
            if line and line[1] in overridden_in:
                raise ComposeError(f"{overridden_in[line[1]].name} sets {line[1]} too")
            found |= _variable_in(line, known, doubtful)
        except ComposeError as error:
            warn(f"WARNING: {file}, line {number} is left out: {error}")
            if line:
                doubtful.add(line[1])
                found.pop(line[1], None)  # the last line of a name counts
    return found


def _variable_in(line: re.Match[str] | None, known: Mapping[str, str], doubtful: Set[str]) -> dict[str, str]:
    """Return the variable that a line sets, if any.  Raises ComposeError, whose text never quotes a value."""
    if line and line[4] is not None:  # after `NAME= `, Compose would take a comment for the value
        line = ASSIGNMENT.match(COMMENT.sub("", line[0]))
    unset: list[str] = []
    value = value_of(line, known, unset.append)
    assert line
    name, _, in_double_quotes, bare = line.groups(default="")
    if READ_DIFFERENTLY.search(in_double_quotes + bare):
        raise ComposeError(f"programs differ on the $ or the backtick in {name}; write ${{NAME}}, or use single quotes")
    if unset:
        raise ComposeError(f"{name} refers to {unset[0]}, which is not set")
    if others := doubtful & set(REFERRED_TO.findall(in_double_quotes + bare)):
        raise ComposeError(f"{name} refers to {min(others)}, which is left out")
    return {} if value is None else {name: value}


def _names_in(file: Path) -> set[str]:
    with suppress(ComposeError):
        if os.path.isfile(file):
            return {line[1] for _, line in assignments_in(read_text(file, decode_bytes)) if line}
    return set()
