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
from typing import Any

from miniredis import absent_commands
from miniredis.wire.requests import Request

KEY_NAMES = {"key", "source", "destination", "newkey", "key1", "key2", "destkey", "sourcekey"}

# The parts of a usage line.
USAGE_TOKEN = re.compile(r"\[|\]|<|>|\||\.\.\.|[^\s\[\]<>|]+")  # a bracket, a bar, three dots, or a word
OPTIONAL_PART = re.compile(r"\[[^\[\]]*\]")  # [GET], without brackets inside
REPEATED_PART = re.compile(r"\[[^\[\]]*\.\.\.\s*\]")  # [key value ...]
REPEATED_WORDS = re.compile(r"\[\s*(?P<words>(?:[^\[\]]*\s)?)\.\.\.\s*\]")  # finds `key value` in such a part
CHOICE_OF_WORDS = re.compile(r"<\w+(?: \| \w+)+>")  # <AND | OR>, which is one word of a request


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


WRITE = Flag.WRITE
READONLY = Flag.READONLY
DENYOOM = Flag.DENYOOM
ADMIN = Flag.ADMIN
PUBSUB = Flag.PUBSUB
NOSCRIPT = Flag.NOSCRIPT
BLOCKING = Flag.BLOCKING
LOADING = Flag.LOADING
STALE = Flag.STALE
SKIP_MONITOR = Flag.SKIP_MONITOR
SKIP_SLOWLOG = Flag.SKIP_SLOWLOG
FAST = Flag.FAST
NO_AUTH = Flag.NO_AUTH
MAY_REPLICATE = Flag.MAY_REPLICATE
ALLOW_BUSY = Flag.ALLOW_BUSY
NO_MULTI = Flag.NO_MULTI
MOVABLEKEYS = Flag.MOVABLEKEYS
NO_ASYNC_LOADING = Flag.NO_ASYNC_LOADING
NO_MANDATORY_KEYS = Flag.NO_MANDATORY_KEYS
TOUCHES_ARBITRARY_KEYS = Flag.TOUCHES_ARBITRARY_KEYS

KeyFinder = Callable[[Request], Sequence[bytes]]
Handler = Callable[..., Any]


class Command:
    """One row of the table.  All servers in a process share it, so their counters are in `monitoring/stats.py`."""

    __slots__ = (
        "arity",
        "blocks",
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
        self.blocks = False  # BLOCKING in flags
        self.runs_program = name.startswith(("eval", "fcall"))  # it runs Lua: a script or a function
        self.since = "1.0.0"
        self.arity = -2  # the words of a request, with the name: n means exactly n, and -n at least n
        # The arity again, as a range for the hot path.  A container keeps this empty range, which no request fits.
        self.fewest = 1
        self.most = 0
        self.first_key = self.last_key = self.key_step = 0  # positions in a request; see `key_range_of`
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
        if self.arity < 0:
            return count >= -self.arity
        return count == self.arity

    def keys(self, request: Request) -> Sequence[bytes]:
        """Return the keys that `request` names, in order."""
        if self.find_keys is not None:
            return self.find_keys(request)
        if not self.first_key:
            return ()
        last = self.last_key if self.last_key >= 0 else len(request) + self.last_key
        return request[self.first_key : last + 1 : self.key_step]

    def may_write(self, request: Request) -> bool:
        """Return whether `request` can change data.  SORT and GEORADIUS do so only if STORE names a second key."""
        if self.name in ("sort", "georadius", "georadiusbymember"):
            return len(self.keys(request)) > 1
        return self.writes


CommandTable = dict[bytes, Command]
"""Commands by upper-case and by lower-case name, so that one look-up finds them.  `find` handles other spellings."""

COMMANDS: CommandTable = {}
"""Every command by its own name.  `commands_of` makes the table of a server that renames some of them."""


def command[Declared: Handler](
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
        name, *words = usage.split()
        _, _, module_name = handler.__module__.rpartition(".")
        if words and re.fullmatch(r"[A-Z][A-Z-]+", words[0]):  # a second word in capitals, as in CONFIG GET
            row = _add_subcommand(name, words[0], group or module_name)
        else:
            row = _add_command(name, group or module_name)

        row.usage = usage
        row.flags = flags
        row.since = since
        row.writes = bool(flags & Flag.WRITE)
        row.reads = bool(flags & Flag.READONLY)
        row.blocks = bool(flags & Flag.BLOCKING)
        row.arity = arity_of(usage) if arity is None else arity
        if not row.subcommands:
            row.fewest = abs(row.arity)
            row.most = row.arity if row.arity > 0 else 2**31

        fixed_part, _, _ = usage.partition(" numkeys ")  # the keys after `numkeys` have no fixed positions
        row.first_key, row.last_key, row.key_step = key_range_of(fixed_part)
        row.find_keys = keys
        row.has_one_key = keys is None and row.first_key > 0 and row.first_key == row.last_key
        if keys is not None:
            row.flags |= Flag.MOVABLEKEYS

        row.handler = handler
        row.redact = redact
        row.takes_session = _first_parameter(handler) == "session"
        row.docstring = inspect.getdoc(handler) or ""
        return handler

    return enter


def _add_command(name: str, group: str) -> Command:
    """Add an empty row, and return it.  If it is a container too, it keeps the subcommands that were declared before it."""
    row = Command(name.lower(), group)
    existing = COMMANDS.get(name.encode())
    if existing is not None:
        row.subcommands = existing.subcommands
        for child in row.subcommands.values():
            child.parent = row
    _register(COMMANDS, row, name.encode())
    return row


def _add_subcommand(container: str, name: str, group: str) -> Command:
    """Add an empty row to a container, which is created if necessary, and return the row."""
    parent = COMMANDS.get(container.encode()) or _add_command(container, group)
    parent.fewest = 1  # an empty range, so that the fast path never runs the container itself
    parent.most = 0
    row = Command(f"{container}|{name}".lower(), group)
    row.parent = parent
    _register(parent.subcommands, row, name.encode())
    return row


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
    name = request[0]
    row = commands.get(name) or commands.get(name.upper())
    if row is None or not row.subcommands or len(request) == 1:
        return row

    second_word = request[1]
    subcommand = row.subcommands.get(second_word) or row.subcommands.get(second_word.upper())
    return subcommand or row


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
        old_name = _encode_name(old).upper()
        row = commands.get(old_name)
        if row is None and old_name.lower() in absent_commands.NAMES:
            continue  # nobody can call it under any name
        if row is None:
            raise ValueError("No such command in rename-command")
        del commands[old_name]
        del commands[old_name.lower()]

        if new:
            new_name = _encode_name(new).upper()
            belongs_to_another = new_name in COMMANDS and COMMANDS[new_name] is not row
            if new_name in commands or belongs_to_another:
                raise ValueError("Target command name already exists")
            _register(commands, row, new_name)
    return commands


def arity_of(usage: str) -> int:
    """Return the number of words that a usage line requires, negated if more may follow.

    >>> arity_of("GET key"), arity_of("SADD key member [member ...]"), arity_of("SET key value [NX | XX] [GET]")
    (2, -3, -3)
    """
    words = iter(USAGE_TOKEN.findall(usage))

    def required(end: str) -> int:
        """Return how many of the words up to `end` are required.  Among alternatives, the shortest counts."""
        alternatives = []
        count = 0
        for word in words:
            if word == end:
                break
            if word == "[":
                required("]")  # only skips the optional part
            elif word == "<":
                count += required(">")
            elif word == "|":
                alternatives.append(count)
                count = 0
            elif word != "...":
                count += 1
        return min([*alternatives, count])

    count = required(end="")
    more_may_follow = "[" in usage or "..." in usage
    return -count if more_may_follow else count


def key_range_of(usage: str) -> tuple[int, int, int]:
    """Return (first key, last key, step) for COMMAND INFO.  -1 means the last word, and (0, 0, 0) means no keys.

    >>> key_range_of("MSET key value [key value ...]"), key_range_of("BLPOP key [key ...] timeout")
    ((1, -1, 2), (1, -2, 1))
    """
    # Keep only the required words, and three dots for a repetition.  Optional parts may be nested.
    plain = REPEATED_PART.sub(" ... ", usage)
    while "[" in plain:
        plain = OPTIONAL_PART.sub(" ", plain)
    words = CHOICE_OF_WORDS.sub("choice", plain).split()
    positions = [index for index, word in enumerate(words) if word in KEY_NAMES]
    if not positions:
        return 0, 0, 0
    first = positions[0]

    # If keys repeat, the last one is counted from the end.
    repeated = REPEATED_WORDS.search(usage)
    repeated_words = repeated["words"].split() if repeated else []
    if any(word in KEY_NAMES for word in repeated_words):
        words_after = words[words.index("...") + 1 :]
        return first, -1 - len(words_after), len(repeated_words)

    step = positions[1] - first if len(positions) > 1 else 1
    return first, positions[-1], step


def _first_parameter(handler: Callable[..., Any]) -> str:
    """Return the name of a handler's first parameter.  `inspect.signature` for every command would slow the start."""
    if inspect.isfunction(handler) and not hasattr(handler, "__wrapped__"):
        return handler.__code__.co_varnames[0]
    return next(iter(inspect.signature(handler).parameters))
