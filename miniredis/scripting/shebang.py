"""The shebang of a script: a first line such as `#!lua flags=no-writes`, which declares what the script does.

With it, the server can refuse a script before it begins, and need not stop it half way.
"""

import copy
from functools import cache

from miniredis.command import Command, Flag
from miniredis.errors import RedisError

FLAGS = (b"no-writes", b"allow-oom", b"allow-stale", b"no-cluster", b"allow-cross-slot-keys")
"""What a function or a script may declare about itself, in the order of FUNCTION LIST."""

NO_WRITES = b"no-writes"
ALLOW_OOM = b"allow-oom"
ALLOW_STALE = b"allow-stale"
NO_CLUSTER = b"no-cluster"
ALLOW_CROSS_SLOT = b"allow-cross-slot-keys"
DECLARABLE = set(FLAGS)


def without_shebang(text: bytes) -> tuple[bytes, frozenset[bytes] | None]:
    """Return the program without its `#!lua flags=...` line, and the flags.  Raises RedisError.

    An empty line replaces it, so that the line numbers stay the same.
    """
    if not text.startswith(b"#!"):
        return text, None
    line, newline, body = text.partition(b"\n")
    if not newline:
        raise RedisError("ERR Invalid script shebang")
    engine, *options = line.split()
    if engine != b"#!lua":
        raise RedisError(b"ERR Unexpected engine in script shebang: " + engine)

    flags: set[bytes] = set()
    for option in options:
        if not option.startswith(b"flags="):
            raise RedisError(b"ERR Unknown lua shebang option: " + option)
        names = option.removeprefix(b"flags=")
        if not names:
            continue
        for flag in names.split(b","):
            if flag not in DECLARABLE:
                raise RedisError(b"ERR Unexpected flag in script shebang: " + flag)
            flags.add(flag)
    return b"\n" + body, frozenset(flags)


@cache
def with_flags(command: Command, declared: frozenset[bytes]) -> Command:
    """Return a copy of `command` with the flags that a script has `declared` (`script.c`, scriptFlagsToCmdFlags)."""
    flags = command.flags & ~(Flag.STALE | Flag.DENYOOM | Flag.WRITE | Flag.MAY_REPLICATE)
    if not declared & {ALLOW_OOM, NO_WRITES}:
        flags |= Flag.DENYOOM
    if NO_WRITES not in declared:
        flags |= Flag.WRITE
    if ALLOW_STALE in declared:
        flags |= Flag.STALE

    # Even with the flag WRITE, `Command.writes` stays False: the log gets the script's commands, and not the script.
    flagged_command = copy.copy(command)
    flagged_command.flags = flags
    return flagged_command
