"""The command table: a function and the usage line that its users know become a Redis command.

    @command("SADD key member [member ...]", WRITE | DENYOOM | FAST, since="1.0.0")
    def sadd(db: Database, key: bytes, *members: bytes) -> int: ...

The usage line gives the arity and the positions of the keys, which are the arguments called `key`, `source`,
`destination` and so on.  A command that finds its keys by a count or a keyword passes a function as `keys=`.  The name
of the first parameter decides what the handler gets: `db` is the client's database, and `session` is the client itself.

A command of two words (`CONFIG GET`) is a subcommand of its container (`CONFIG`).  The modules of commands are listed
in `commands/__init__.py`.
"""

import enum
import inspect
import re
from collections.abc import Callable, Iterable, Sequence
from typing import Any, TypeVar

from miniredis import absent_commands
from miniredis.wire.requests import Request

KEY_NAMES = {"key", "source", "destination", "newkey", "key1", "key2", "destkey", "sourcekey"}


class Flag(enum.IntFlag):
    """What COMMAND INFO shows, and what decides who may call a command, and when."""

    WRITE = enum.auto()  # may change data
    READONLY = enum.auto()
    DENYOOM = enum.auto()  # refused when memory is full
    ADMIN = enum.auto()
    PUBSUB = enum.auto()
    NOSCRIPT = enum.auto()
    BLOCKING = enum.auto()
    LOADING = enum.auto()  # allowed while the data is being loaded
    STALE = enum.auto()
    SKIP_MONITOR = enum.auto()
    SKIP_SLOWLOG = enum.auto()
    FAST = enum.auto()  # O(1) or O(log n)
    NO_AUTH = enum.auto()  # allowed before AUTH
    MAY_REPLICATE = enum.auto()
    ALLOW_BUSY = enum.auto()  # allowed while a script runs too long
    NO_MULTI = enum.auto()
    MOVABLEKEYS = enum.auto()
    NO_ASYNC_LOADING = enum.auto()
    NO_MANDATORY_KEYS = enum.auto()
    TOUCHES_ARBITRARY_KEYS = enum.auto()
    ASKING = enum.auto()  # runs as if the client had said ASKING


WRITE, READONLY, DENYOOM, ADMIN = Flag.WRITE, Flag.READONLY, Flag.DENYOOM, Flag.ADMIN
PUBSUB, NOSCRIPT, BLOCKING, LOADING, STALE = (
    Flag.PUBSUB,
    Flag.NOSCRIPT,
    Flag.BLOCKING,
    Flag.LOADING,
    Flag.STALE,
)
SKIP_MONITOR, SKIP_SLOWLOG, FAST, NO_AUTH = Flag.SKIP_MONITOR, Flag.SKIP_SLOWLOG, Flag.FAST, Flag.NO_AUTH
MAY_REPLICATE, ALLOW_BUSY, NO_MULTI = Flag.MAY_REPLICATE, Flag.ALLOW_BUSY, Flag.NO_MULTI
MOVABLEKEYS, NO_ASYNC_LOADING = Flag.MOVABLEKEYS, Flag.NO_ASYNC_LOADING
NO_MANDATORY_KEYS, TOUCHES_ARBITRARY_KEYS = Flag.NO_MANDATORY_KEYS, Flag.TOUCHES_ARBITRARY_KEYS

KeyFinder = Callable[[Request], Sequence[bytes]]
Handler = Callable[..., Any]
Declared = TypeVar("Declared", bound=Handler)


class Command:
    """One row of the table.  All servers in a process share it, so their counters are in `monitoring/stats.py`."""

    __slots__ = (
        "arity",
        "docstring",
        "fewest",
        "find_keys",
        "first_key",
        "flags",
        "group",
        "handler",
        "has_one_key",
        "key_step",
        "last_key",
        "most",
        "name",
        "parent",
        "reads",
        "redact",
        "runs_program",
        "since",
        "subcommands",
        "takes_session",
        "usage",
        "writes",
    )

    def __init__(self, name: str, group: str) -> None:
        self.name = name  # lower case; a subcommand is `config|get`
        self.group = group
        self.usage = ""
        self.flags = Flag(0)
        self.writes = False  # WRITE in flags, for the hot path: a look at an IntFlag takes 0.3 µs
        self.reads = False  # READONLY in flags
        self.runs_program = name.startswith(("eval", "fcall"))
        self.since = "1.0.0"
        self.arity = -2  # n exactly, -n at least, the name included
        self.fewest, self.most = 1, 0  # the arity as a range, for the hot path; empty for a container
        self.first_key = self.last_key = self.key_step = 0
        self.find_keys: KeyFinder | None = None
        self.has_one_key = False  # at `first_key`, and never another; for the hot path of a cluster node
        self.handler: Handler | None = None
        self.takes_session = False
        self.docstring = ""
        self.subcommands: dict[bytes, Command] = {}
        self.parent: Command | None = None
        self.redact: Callable[[Request], Request] | None = None

    def shown(self, request: Request) -> Request:
        """Return `request` without passwords, for MONITOR and the slow log."""
        return request if self.redact is None else self.redact(request)

    def accepts(self, count: int) -> bool:
        """Return whether a request of `count` words, the name included, has the right number."""
        return count == self.arity or count >= -self.arity > 0

    def keys(self, request: Request) -> Sequence[bytes]:
        """Return the keys that `request` names, in order."""
        if self.find_keys is not None:
            return self.find_keys(request)
        if not self.first_key:
            return ()
        last = self.last_key if self.last_key >= 0 else len(request) + self.last_key
        return request[self.first_key : last + 1 : self.key_step]


CommandTable = dict[bytes, Command]
"""Commands by upper-case and by lower-case name, so that one look-up finds them.  `find` handles other spellings."""

COMMANDS: CommandTable = {}
"""Every command by its own name.  `commands_of` makes the table of a server that renames some of them."""


def command(
    usage: str,
    flags: Flag,
    *,
    since: str = "1.0.0",
    keys: KeyFinder | None = None,
    group: str | None = None,
    redact: Callable[[Request], Request] | None = None,
    arity: int | None = None,
) -> Callable[[Declared], Declared]:
    """Enter the decorated function into the table.

    usage  as the Redis documentation writes it: UPPER words are literal, lower ones arguments, [] optional,
           ... repeated, | a choice
    flags  what the command does; see Flag
    since  the Redis version that introduced it
    keys   for commands whose keys are not at fixed positions: request -> keys
    group  the group of commands, if it is not the module's name
    arity  the arity, if it differs from the usage line
    redact for commands that carry a password: request -> what logs may show of it
    """

    def enter(handler: Declared) -> Declared:
        words = usage.split()
        group_name = group or handler.__module__.rpartition(".")[2]
        row = Command(words[0].lower(), group_name)
        if len(words) > 1 and re.fullmatch(r"[A-Z][A-Z-]+", words[1]):
            # Register a subcommand, and create its container if necessary.
            parent = COMMANDS.get(words[0].encode())
            if parent is None:
                parent = Command(words[0].lower(), group_name)
                _register(COMMANDS, parent, words[0].encode())
            row.name = f"{words[0]}|{words[1]}".lower()
            row.parent = parent
            parent.fewest = 1
            parent.most = 0
            _register(parent.subcommands, row, words[1].encode())
        else:
            # Register a command.  If it is a container too, it keeps the subcommands that were declared before it.
            if (existing := COMMANDS.get(words[0].encode())) is not None:
                row.subcommands = existing.subcommands
                for child in row.subcommands.values():
                    child.parent = row
            _register(COMMANDS, row, words[0].encode())

        # Fill in the row from the declaration and the handler.
        row.usage = usage
        row.flags = flags
        row.since = since
        row.writes, row.reads = bool(flags & Flag.WRITE), bool(flags & Flag.READONLY)
        row.arity = arity_of(usage) if arity is None else arity
        if not row.subcommands:
            row.fewest, row.most = abs(row.arity), row.arity if row.arity > 0 else 2**31
        counted = usage.find(" numkeys ")  # the keys after `numkeys` have no fixed positions
        row.first_key, row.last_key, row.key_step = key_range_of(usage if counted < 0 else usage[:counted])
        row.find_keys = keys
        row.has_one_key = keys is None and row.first_key == row.last_key > 0
        if keys is not None:
            row.flags |= Flag.MOVABLEKEYS
        row.handler = handler
        row.redact = redact
        row.takes_session = _first_parameter(handler) == "session"
        row.docstring = inspect.getdoc(handler) or ""
        return handler

    return enter


def _register(table: CommandTable, row: Command, name: bytes) -> None:
    table[name.upper()] = row
    table[name.lower()] = row


def _encode_name(name: str) -> bytes:
    """Encode a `name` from a settings file as a client would send it."""
    return name.encode("utf-8", "surrogateescape")


def find(request: Request, commands: CommandTable = COMMANDS) -> Command | None:
    """Return the command or subcommand for `request`, or None if its name is unknown.

    If only the subcommand is unknown, the container is returned, and the caller reports the error.
    """
    row = commands.get(request[0]) or commands.get(request[0].upper())
    if row is not None and row.subcommands and len(request) > 1:
        return row.subcommands.get(request[1]) or row.subcommands.get(request[1].upper()) or row
    return row


def named(name: bytes, commands: CommandTable = COMMANDS) -> Command | None:
    """Return the command with a name such as `get` or `config|get`, or None if there is none."""
    first, bar, second = name.upper().partition(b"|")
    row = commands.get(first)
    return row.subcommands.get(second) if row is not None and bar else row


def commands_of(renames: Iterable[tuple[str, str]]) -> CommandTable:
    """Return the commands of a server whose redis.conf has a line `rename-command old new` for each of the pairs.

    The table has a renamed command under its new name only, so no client and no script can call it by the old one.  If the
    new name is empty, the command is not in the table.  Without renames the table is COMMANDS itself.

    Raises ValueError with Redis's reason if there is no such command, or if the new name belongs to another one.  Redis
    allows the name of a command that was taken away.  But the server itself writes commands such as DEL into its log by
    their own names, and the next start would take them for the renamed one.
    """
    commands = COMMANDS
    for old, new in renames:
        if commands is COMMANDS:
            commands = dict(COMMANDS)
        row = commands.get(_encode_name(old).upper())
        if row is None and _encode_name(old).lower() in absent_commands.NAMES:
            continue  # nobody can call it under any name
        if row is None:
            raise ValueError("No such command in rename-command")
        del commands[_encode_name(old).upper()], commands[_encode_name(old).lower()]
        if new:
            name = _encode_name(new).upper()
            if name in commands or COMMANDS.get(name, row) is not row:
                raise ValueError("Target command name already exists")
            _register(commands, row, _encode_name(new))
    return commands


def arity_of(usage: str) -> int:
    """Return the number of words that a usage line requires, negated if more may follow.

    >>> arity_of("GET key"), arity_of("SADD key member [member ...]"), arity_of("SET key value [NX | XX] [GET]")
    (2, -3, -3)
    """
    words = iter(re.findall(r"\[|\]|<|>|\||\.\.\.|[^\s\[\]<>|]+", usage))

    def required(end: str) -> int:
        """Return how many of the words up to `end` are required.  Among alternatives, the shortest counts."""
        shortest = None
        count = 0
        for word in words:
            if word == end:
                break
            if word == "[":
                required("]")
            elif word == "<":
                count += required(">")
            elif word == "|":
                shortest = min(count, count if shortest is None else shortest)
                count = 0
            elif word != "...":
                count += 1
        return count if shortest is None else min(count, shortest)

    return -required("") if "[" in usage or "..." in usage else required("")


def key_range_of(usage: str) -> tuple[int, int, int]:
    """Return (first key, last key, step) for COMMAND INFO.  -1 means the last word, and (0, 0, 0) means no keys.

    >>> key_range_of("MSET key value [key value ...]"), key_range_of("BLPOP key [key ...] timeout")
    ((1, -1, 2), (1, -2, 1))
    """
    plain = re.sub(r"\[[^\[\]]*\.\.\.\s*\]", " ... ", usage)  # [key value ...] repeats the words before it
    plain = re.sub(r"\[[^\[\]]*\]", " ", plain)
    while "[" in plain:
        plain = re.sub(r"\[[^\[\]]*\]", " ", plain)
    words = plain.split()
    positions = [index for index, word in enumerate(words) if word in KEY_NAMES]
    if not positions:
        return 0, 0, 0
    first = positions[0]
    repeated = re.search(r"\[\s*((?:[^\[\]]*\s)?)\.\.\.\s*\]", usage)
    group = repeated.group(1).split() if repeated else []
    if any(word in KEY_NAMES for word in group):
        after = len(words) - 1 - words.index("...")
        return first, -1 - after, len(group)
    return first, positions[-1], positions[1] - first if len(positions) > 1 else 1


def _first_parameter(handler: Callable[..., Any]) -> str:
    """Return the name of a handler's first parameter.  `inspect.signature` for every command would slow the start."""
    if inspect.isfunction(handler) and not hasattr(handler, "__wrapped__"):
        return handler.__code__.co_varnames[0]
    return next(iter(inspect.signature(handler).parameters))
