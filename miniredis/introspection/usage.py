"""Usage lines as trees: what COMMAND DOCS calls arguments, and redis-cli shows as hints.

    SET key value [NX | XX] [EX seconds | KEEPTTL]

becomes, in the order of the line, a key, a string, an optional choice between two tokens, and an optional choice
between a token with an integer behind it and a token alone.  A word in capitals is a token; lower case is something to
fill in, and its name tells its type.  `key [key ...]` is one argument that may be repeated.

Dots at the end of brackets repeat all that is in them.  So `[GET pattern ...]` repeats the token too, and `[A | B ...]`
repeats the choice.
"""

import re
from dataclasses import dataclass, field
from typing import Any

INTEGERS = {
    "count", "cursor", "db", "decrement", "destination-db", "first", "index", "index1", "index2", "len", "milliseconds",
    "maxlen", "num-matches", "numkeys", "numlocal", "numreplicas", "offset", "protover", "rank",
    "seconds", "start", "stop", "end", "timeout", "ttl", "version", "min-match-len", "client-id", "limit", "bit",
    "frequency", "samples", "columns", "precision", "weight", "entries-added", "entries-read", "min-idle-time", "ms",
    "numfields", "numids", "integer", "maxage", "slot", "start-slot", "end-slot",
}  # fmt: skip
DOUBLES = {"float", "score", "longitude", "latitude", "radius", "width", "height", "min-score", "max-score"}
KEYS = {"key", "key1", "key2", "newkey", "source", "destination", "destkey", "sourcekey"}

REPEATED_WORDS = re.compile(r"\[([^\[\]]+) \.\.\.\]")
"""Finds `key value` in `[key value ...]`."""


@dataclass
class Argument:
    """One node of the tree.  `kind`: key, string, integer, double, pattern, unix-time, pure-token, oneof, block."""

    name: str
    kind: str
    token: str = ""
    optional: bool = False
    multiple: bool = False
    multiple_token: bool = False  # each repetition begins with the token
    parts: list[Argument] = field(default_factory=list)

    def is_one_word(self) -> bool:
        """Return whether this argument is exactly one word in every request."""
        if self.optional or self.multiple or self.kind == "block":
            return False
        if self.kind == "oneof":
            return not self.token and all(part.is_one_word() for part in self.parts)
        return self.kind == "pure-token" or not self.token

    def has_key(self) -> bool:
        """Return whether this argument or one of its parts is a key."""
        return self.kind == "key" or any(part.has_key() for part in self.parts)

    def description(self, key_numbers: list[int]) -> dict[str, Any]:
        """Describe this argument for COMMAND DOCS.  `key_numbers[0]` counts the keys described so far."""
        shown: dict[str, Any] = {"name": self.name, "type": self.kind}
        if self.kind not in ("oneof", "block"):
            shown["display_text"] = self.name
        if self.kind == "key":
            shown["key_spec_index"] = key_numbers[0]
            key_numbers[0] += 1
        if self.token:
            shown["token"] = self.token
        flags = [name for name in ("optional", "multiple", "multiple_token") if getattr(self, name)]
        if flags:
            shown["flags"] = flags
        if self.parts:
            shown["arguments"] = [part.description(key_numbers) for part in self.parts]
        return shown


def arguments_of(usage: str, words_of_name: int) -> list[Argument]:
    """Return the arguments of a usage line whose first `words_of_name` words are the command."""
    line = _with_short_repetitions(usage)
    tokens = re.findall(r"\[|\]|<|>|\||\.\.\.|[^\s\[\]<>|]+", line)[words_of_name:]
    return _Reader(tokens).sequence()


def _with_short_repetitions(line: str) -> str:
    """Return a usage line with `<key ...>` for each `key [key ...]`.  That means the same, and names its words once."""
    for words in REPEATED_WORDS.findall(line):
        for before in " [<":
            line = line.replace(f"{before}{words} [{words} ...]", f"{before}<{words} ...>")
    return line


class _Reader:
    """A recursive descent parser for the words and brackets of a usage line."""

    def __init__(self, tokens: list[str]) -> None:
        self.tokens = tokens
        self.at = 0

    def peek(self) -> str:
        return self.tokens[self.at] if self.at < len(self.tokens) else ""

    def take(self) -> str:
        self.at += 1
        return self.tokens[self.at - 1]

    def sequence(self) -> list[Argument]:
        """Read arguments up to the end of their group, a `|`, or the end of the line."""
        found: list[Argument] = []
        while self.peek() and self.peek() not in ("]", ">", "|"):
            if self.peek() != "...":
                found.append(self._argument())
            elif self._is_before_closing_bracket():
                break
            else:  # other dots repeat only the argument before them, as in `key ... timeout`
                self.take()
                if found:
                    found[-1].multiple = True
        return found

    def _is_before_closing_bracket(self) -> bool:
        return self.tokens[self.at + 1 : self.at + 2] in (["]"], [">"])

    def _argument(self) -> Argument:
        """Read one argument: a group in brackets, a name, or a token with what belongs to it."""
        word = self.take()
        if word in ("[", "<"):
            argument = _as_one(self._alternatives())
            if self.peek() == "...":
                self.take()
                argument.multiple = True
                argument.multiple_token = bool(argument.token)
            self.take()  # the closing bracket
            if word == "[":
                argument.optional = True
            return argument
        if _is_name(word):
            return _named(word)

        # The word is a token, as in `LIMIT offset count`, `AGGREGATE <SUM | MIN | MAX>` or `NX`.
        following = self.peek()
        if _is_name(following):
            names = []
            while _is_name(self.peek()):
                names.append(_named(self.take()))
            argument = _joined(names)
        elif following == "<":
            argument = self._argument()
        else:
            argument = Argument(word.lower(), "pure-token")
        argument.token = word
        return argument

    def _alternatives(self) -> list[list[Argument]]:
        """Read the alternatives between two brackets.  Each is a sequence."""
        found = [self.sequence()]
        while self.peek() == "|":
            self.take()
            found.append(self.sequence())
        return found


def _is_name(word: str) -> bool:
    """Return whether `word` is something to fill in, and not a token, a bracket, the dots or the end."""
    return bool(re.search(r"[a-z]", word))


def _as_one(alternatives: list[list[Argument]]) -> Argument:
    """Return a bracketed group as one argument: its only member, a block of several, or a choice."""
    nodes = [_joined(parts) for parts in alternatives]
    if len(nodes) == 1:
        return nodes[0]
    return Argument("_".join(node.name for node in nodes), "oneof", parts=nodes)


def _joined(parts: list[Argument]) -> Argument:
    """Return a sequence as one argument: its only part, or a block of its parts."""
    if len(parts) == 1:
        return parts[0]
    return Argument("_".join(part.name for part in parts), "block", parts=parts)


def _named(word: str) -> Argument:
    kind = "string"
    if word in KEYS:
        kind = "key"
    elif word in INTEGERS:
        kind = "integer"
    elif word in DOUBLES:
        kind = "double"
    elif word.startswith("unix-time"):
        kind = "unix-time"
    elif word == "pattern":
        kind = "pattern"
    return Argument(word, kind)
