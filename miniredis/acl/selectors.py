"""A selector of an access control list (ACL): one set of commands, keys and channels that may be used together.

A selector begins with no permissions.  Rules are applied to it from left to right:

    +get  -config|set     allow or forbid a command or a subcommand       ~cache:*     allow reading and writing these keys
    +@read  -@dangerous   allow or forbid a category of commands          %R~log:*     allow reading them; %W~ writing
    +select|0             allow a command with this first argument        &news.*      allow these channels

No command has code of its own for this.  Its categories, and what it does to which of its arguments, are in
introspection/facts.py.

Source: Redis 7.2 `acl.c`.  Next: users.py.
"""

import enum
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field, replace
from functools import cache
from typing import NamedTuple

from miniredis import absent_commands
from miniredis.command import COMMANDS, Command, Flag, named
from miniredis.introspection.facts import CATEGORIES, categories, keys_and_flags, names_keys
from miniredis.keyspace.glob import CompiledPatterns
from miniredis.wire.requests import Request

READ = 1
WRITE = 2
KEY_PREFIXES = {READ: b"%R~", WRITE: b"%W~", READ | WRITE: b"~"}
ACCESS_OF_PREFIX = {b"%R": READ, b"%W": WRITE, b"": READ | WRITE, b"%RW": READ | WRITE, b"%WR": READ | WRITE}
ALIASES = {b"allkeys": b"~*", b"allchannels": b"&*", b"allcommands": b"+@all", b"nocommands": b"-@all"}

CHANNEL_ARGUMENTS = {
    "publish": slice(1, 2), "spublish": slice(1, 2),
    "subscribe": slice(1, None), "ssubscribe": slice(1, None), "psubscribe": slice(1, None),
}  # fmt: skip
"""Which words of a request are channels."""

ABSENT_COMMANDS = {name.partition(b"|")[0] for name in absent_commands.NAMES}
"""Commands of Redis that this server does not have, or has only in part.  Rules may name them and their subcommands, so
that the users of a real server can be loaded."""

SYNTAX_ERROR = "Syntax error"
UNKNOWN_NAME = "Unknown command or category name in ACL"
AFTER_EVERYTHING = (
    "Adding a pattern after the * pattern (or the 'all{0}' flag) is not valid and does not have any effect. "
    "Try 'reset{0}' to start with an empty list of {1}"
)


class Reason(enum.IntEnum):
    """Why a request is denied.  If several selectors deny it, the client is told the highest reason."""

    COMMAND = 1
    KEY = 2
    AUTH = 3
    CHANNEL = 4


class Denial(NamedTuple):
    """What a user may not use.  `name` is the command, key or channel; `position` says which of several it is."""

    reason: Reason
    position: int
    name: bytes


@dataclass(slots=True)
class Selector:
    """The permissions that a list of rules has given."""

    all_channels: bool = False
    channels: dict[bytes, None] = field(default_factory=dict)  # patterns, in the order of the rules
    all_keys: bool = False
    keys: dict[bytes, int] = field(default_factory=dict)  # pattern -> READ, WRITE or both
    all_commands: bool = False  # whether a command that is not in `commands` is allowed
    commands: dict[str, bool] = field(default_factory=dict)
    first_arguments: dict[str, set[bytes]] = field(default_factory=dict)
    command_rules: list[bytes] = field(default_factory=list)  # the rules since +@all or -@all, for `describe`
    _compiled: CompiledPatterns = field(default_factory=CompiledPatterns, init=False, compare=False, repr=False)

    def copy(self) -> Selector:
        """Return an equal selector that shares nothing that can change."""
        return replace(
            self,
            channels=dict(self.channels),
            keys=dict(self.keys),
            commands=dict(self.commands),
            first_arguments={name: set(arguments) for name, arguments in self.first_arguments.items()},
            command_rules=list(self.command_rules),
        )

    # -- applying rules -------------------------------------------------------------------------------------------

    def apply(self, rule: bytes) -> None:
        """Apply one rule.  Raises ValueError with the reason if it is not valid."""
        word = ALIASES.get(rule.lower(), rule.lower())
        if word in (b"~*", b"resetkeys"):
            self.all_keys = word == b"~*"
            self.keys = {}
        elif word in (b"&*", b"resetchannels"):
            self.all_channels = word == b"&*"
            self.channels = {}
        elif word in (b"+@all", b"-@all"):
            self.all_commands = word == b"+@all"
            self.commands = {}
            self.first_arguments = {}
            self.command_rules = []
        elif rule.startswith((b"~", b"%")):
            self._allow_keys(rule)
        elif rule.startswith(b"&"):
            if self.all_channels:
                raise ValueError(AFTER_EVERYTHING.format("channels", "channels"))
            self.channels[_one_word(rule[1:])] = None
        elif rule.startswith((b"+", b"-")):
            self._apply_to_commands(word)
        elif word == b"resetdbs" or word.startswith(b"db="):
            raise ValueError("Rules for databases belong to Valkey. In miniredis, a user has all databases")
        elif word != b"alldbs":  # Valkey writes this for a user who has all databases
            raise ValueError(SYNTAX_ERROR)

    def _allow_keys(self, rule: bytes) -> None:
        if self.all_keys:
            raise ValueError(AFTER_EVERYTHING.format("keys", "patterns"))
        prefix, _, pattern = rule.partition(b"~")
        access = ACCESS_OF_PREFIX.get(prefix.upper())
        if access is None:
            raise ValueError(SYNTAX_ERROR)
        self.keys[_one_word(pattern)] = self.keys.get(pattern, 0) | access

    def _apply_to_commands(self, rule: bytes) -> None:
        """Apply a rule in lower case that begins with + or -."""
        allow = rule.startswith(b"+")
        name = rule[1:]
        category = name[1:].decode("latin-1")
        command = named(name)
        if name.startswith(b"@") and category in CATEGORIES:
            self._set(_names_in(category), allow)
        elif command is not None:
            self._set(_names_of(command), allow)
        elif not _is_absent(name):
            if not allow:  # a first argument cannot be forbidden
                raise ValueError(UNKNOWN_NAME)
            self._allow_first_argument(name)

        # The rule overrides the earlier ones for the same name and for its subcommands, so the list stays bounded.
        kept = []
        for old_rule in self.command_rules:
            old_name = old_rule[1:]
            if old_name != name and not old_name.startswith(name + b"|"):
                kept.append(old_rule)
        self.command_rules = [*kept, _one_word(rule)]

    def _allow_first_argument(self, name: bytes) -> None:
        """Allow a command with one first argument, such as `select|0`.  Raises ValueError."""
        command_name, _, argument = name.rpartition(b"|")
        command = named(command_name)
        if command is None or command_name in ABSENT_COMMANDS:
            raise ValueError(UNKNOWN_NAME)
        if command.parent is not None:
            raise ValueError("Allowing first-arg of a subcommand is not supported")
        if not argument:
            raise ValueError(SYNTAX_ERROR)
        if command.subcommands:  # the argument is an unknown subcommand
            raise ValueError(UNKNOWN_NAME)
        self.first_arguments.setdefault(command.name, set()).add(argument)

    def _set(self, names: Collection[str], allow: bool) -> None:
        """Allow or forbid these commands, whatever their first argument is."""
        self.commands.update(dict.fromkeys(names, allow))
        self.first_arguments = {name: words for name, words in self.first_arguments.items() if name not in names}

    def describe(self) -> dict[str, bytes]:
        """Return rules that would give these permissions: those for commands, those for keys, and those for channels."""
        keys = [KEY_PREFIXES[access] + pattern for pattern, access in self.keys.items()]
        return {
            "commands": b" ".join([b"+@all" if self.all_commands else b"-@all", *self.command_rules]),
            "keys": b"~*" if self.all_keys else b" ".join(keys),
            "channels": b"&*" if self.all_channels else b" ".join(b"&" + pattern for pattern in self.channels),
        }

    # -- checking requests ----------------------------------------------------------------------------------------

    def check(self, command: Command, request: Request) -> Denial | None:
        """Return the first thing in `request` that this selector does not allow, or None if it allows everything."""
        if not self._allows_command(command):
            allowed_arguments = self.first_arguments.get(command.name, ())
            if len(request) < 2 or request[1].lower() not in allowed_arguments:
                return Denial(Reason.COMMAND, 0, command.name.encode())
        if not self.all_keys and names_keys(command):
            for position, (key, flags) in enumerate(keys_and_flags(command, request)):
                if not self._allows_key(key, _access_of(flags)):
                    return Denial(Reason.KEY, position, key)
        if command.name in CHANNEL_ARGUMENTS:
            for position, channel in enumerate(request[CHANNEL_ARGUMENTS[command.name]]):
                if not self.allows_channel(channel, is_pattern=command.name == "psubscribe"):
                    return Denial(Reason.CHANNEL, position, channel)
        return None

    def always_allows(self, command: Command) -> bool:
        """Return whether `command` is allowed whatever its arguments are."""
        return (
            self._allows_command(command)
            and (self.all_keys or not names_keys(command))
            and (self.all_channels or command.name not in CHANNEL_ARGUMENTS)
        )

    def may_read(self, key: bytes) -> bool:
        return self.all_keys or self._allows_key(key, READ)

    def allows_channel(self, channel: bytes, *, is_pattern: bool = False) -> bool:
        """Return whether a channel is allowed.  A pattern of PSUBSCRIBE must be equal to an allowed pattern."""
        if self.all_channels:
            return True
        if is_pattern:
            return channel in self.channels
        return any(self._fits(pattern, channel) for pattern in self.channels)

    def _allows_command(self, command: Command) -> bool:
        """Return whether the rules allow `command`.  AUTH and the like cannot be forbidden."""
        return self.commands.get(command.name, self.all_commands) or bool(command.flags & Flag.NO_AUTH)

    def _allows_key(self, key: bytes, needed: int) -> bool:
        """Return whether one pattern both matches `key` and gives all the `needed` permissions."""
        for pattern, access in self.keys.items():
            gives_enough = (access & needed) == needed
            if gives_enough and self._fits(pattern, key):
                return True
        return False

    def _fits(self, pattern: bytes, name: bytes) -> bool:
        """Return whether a key or channel matches a pattern.  As in Redis, the empty name matches only the empty pattern."""
        if not name:
            return not pattern
        return self._compiled[pattern].fullmatch(name) is not None


def commands_in(category: str) -> Iterator[Command]:
    """Yield the commands and subcommands of a category, such as `read`."""
    # The tables have each command twice, in upper and in lower case.  `dict.fromkeys` drops the second one.
    for parent in dict.fromkeys(COMMANDS.values()):
        for row in (parent, *dict.fromkeys(parent.subcommands.values())):
            if f"@{category}" in categories(row):
                yield row


def has_spaces(word: bytes) -> bool:
    """Return whether `word` has white space or a zero byte, so that it could not be read back from a file."""
    return re.search(rb"[\s\0]", word) is not None


@cache
def _names_in(category: str) -> tuple[str, ...]:
    """Return the names of the commands that a rule for `category` allows or forbids."""
    return tuple(name for row in commands_in(category) for name in _names_of(row))


def _names_of(row: Command) -> list[str]:
    """Return the name of a command and the names of its subcommands."""
    return [row.name, *(subcommand.name for subcommand in row.subcommands.values())]


def _is_absent(name: bytes) -> bool:
    """Return whether `name` is one of ABSENT_COMMANDS, or looks like a subcommand of one."""
    parent, _, last_word = name.rpartition(b"|")
    command_name = parent or name
    return command_name in ABSENT_COMMANDS and re.fullmatch(rb"[a-z-]+", last_word) is not None


def _one_word(word: bytes) -> bytes:
    if has_spaces(word):
        raise ValueError(SYNTAX_ERROR)
    return word


@cache
def _access_of(flags: tuple[str, ...]) -> int:
    """Return the permission that the flags of a key need.  A command such as STRLEN needs neither READ nor WRITE."""
    access = 0
    if "access" in flags:
        access |= READ
    if "insert" in flags or "update" in flags or "delete" in flags:
        access |= WRITE
    return access
