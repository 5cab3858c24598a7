"""A user: a name, passwords, and selectors.

    user worker on >secret ~jobs:* +@stream (%R~config:* +get)

This user has the password `secret`.  It may run the stream commands on the keys `jobs:*`, and read `config:*` with GET.

The rules outside parentheses make the first selector, and each pair of parentheses makes another.  A request is allowed
if one selector allows all of it.  Passwords are kept as their SHA-256 only.  That hash is fast to compute, so a password
must be long and random, as those of ACL GENPASS are.

Source: Redis 7.2 `acl.c`, ACLSetUser.  Next: control.py.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from hashlib import sha256
from hmac import compare_digest

from miniredis.acl.selectors import READ, SYNTAX_ERROR, Denial, Reason, Selector
from miniredis.command import Command
from miniredis.wire.requests import Request
from serving.words import split_bytes

DEFAULT = b"default"
"""The user of a client that has not authenticated."""


class RuleError(ValueError):
    """A rule cannot be applied.  `str()` gives the reason without the rule, which may hold a password."""

    def __init__(self, rule: bytes, reason: str) -> None:
        super().__init__(reason)
        self.rule = rule


class UnmatchedParenthesis(RuleError):
    """A selector begins at `rule` and does not end."""


@dataclass(slots=True)
class User:
    """One user.  A new one cannot authenticate and may do nothing.  Once in use it never changes: `with_rules` copies it."""

    name: bytes
    enabled: bool = False
    no_password: bool = False  # every password is accepted
    passwords: list[bytes] = field(default_factory=list)  # SHA-256, in hexadecimal
    payload_rule: bytes = b"sanitize-payload"  # only remembered, because RESTORE checks every payload here
    selectors: list[Selector] = field(default_factory=lambda: [Selector()])

    # -- applying rules -------------------------------------------------------------------------------------------

    def with_rules(self, words: Iterable[bytes], all_channels: bool = False) -> User:
        """Return a copy to which the rules in `words` are applied.  Raises RuleError.

        `all_channels` says whether a new or reset selector allows all channels, as `acl-pubsub-default` may ask.
        """
        selectors = [selector.copy() for selector in self.selectors]
        user = replace(self, passwords=list(self.passwords), selectors=selectors)
        for rule in _join_selectors(words):
            try:
                user._apply(rule, all_channels)
            except ValueError as error:
                raise RuleError(rule, str(error)) from None
        return user

    def _apply(self, rule: bytes, all_channels: bool) -> None:
        word = rule.lower()
        if word in (b"on", b"off"):
            self.enabled = word == b"on"
        elif word in (b"sanitize-payload", b"skip-sanitize-payload"):
            self.payload_rule = word
        elif word in (b"nopass", b"resetpass"):
            self.no_password = word == b"nopass"
            self.passwords = []
        elif word == b"clearselectors":
            del self.selectors[1:]
        elif word == b"reset":
            self.enabled = False
            self.no_password = False
            self.passwords = []
            self.payload_rule = b"sanitize-payload"
            self.selectors = [Selector(all_channels)]
        elif rule.startswith((b">", b"#")):
            self.no_password = False
            digest = _hash_in(rule)
            if digest not in self.passwords:
                self.passwords.append(digest)
        elif rule.startswith((b"<", b"!")):
            digest = _hash_in(rule)
            if digest not in self.passwords:
                raise ValueError("The password you are trying to remove from the user does not exist")
            self.passwords.remove(digest)
        elif rule.startswith(b"("):
            inner_rules = split_bytes(rule[1:-1])
            if inner_rules is None:
                raise ValueError(SYNTAX_ERROR)
            self.selectors.append(Selector(all_channels))
            for inner in inner_rules:
                self.selectors[-1].apply(inner)
        elif rule:
            self.selectors[0].apply(rule)

    def flags(self) -> list[bytes]:
        flags = [b"on" if self.enabled else b"off"]
        if self.no_password:
            flags.append(b"nopass")
        flags.append(self.payload_rule)
        return flags

    def line(self, *, for_file: bool = False) -> bytes:
        """Return the line that describes this user in ACL LIST.

        A few of the lines that Redis shows cannot be read back.  With `for_file` these are spelled so that they can.
        """
        words = [b"user", self.name, *self.flags()]
        words += [b"#" + digest for digest in self.passwords]
        for index, selector in enumerate(self.selectors):
            rules = _rules_of(selector, for_file)
            if index == 0:  # the first selector has no parentheses
                words += rules
                continue
            if for_file:
                rules = [_quoted(rule) for rule in rules]
            words.append(b"(%b)" % b" ".join(rules))
        return b" ".join(words)

    # -- checking -------------------------------------------------------------------------------------------------

    def accepts(self, password: bytes) -> bool:
        """Return whether this user can authenticate with `password`."""
        digest = _hashed(password)
        return self.enabled and (self.no_password or any(compare_digest(digest, known) for known in self.passwords))

    def check(self, command: Command, request: Request) -> Denial | None:
        """Return None if a selector allows `request`, and otherwise the denial of the selector that came closest."""
        denials = []
        for selector in self.selectors:
            denial = selector.check(command, request)
            if denial is None:
                return None
            denials.append(denial)
        return max(denials)

    def may_read_any_key(self, command: Command, request: Request) -> bool:
        """Return whether one selector allows both `request` and reading every key."""
        for selector in self.selectors:
            reads_all = selector.all_keys or selector.keys.get(b"*", 0) & READ
            if reads_all and selector.check(command, request) is None:
                return True
        return False

    def may_read(self, key: bytes) -> bool:
        """Return whether the patterns of some selector allow reading `key`, whatever its commands are."""
        return any(selector.may_read(key) for selector in self.selectors)

    def allows_channel(self, channel: bytes, *, is_pattern: bool = False) -> bool:
        return any(selector.allows_channel(channel, is_pattern=is_pattern) for selector in self.selectors)

    def explain(self, denial: Denial, *, with_name: bool = False) -> bytes:
        """Return the sentence for a denial.  It names a key or a channel only if `with_name` is set."""
        if denial.reason is Reason.COMMAND:
            return b"User %b has no permissions to run the '%b' command" % (self.name, denial.name)
        kind = denial.reason.name.lower().encode()
        if with_name:
            return b"User %b has no permissions to access the '%b' %b" % (self.name, denial.name, kind)
        return b"No permissions to access a " + kind


def _rules_of(selector: Selector, for_file: bool) -> list[bytes]:
    """Return the rules that describe `selector`: for keys, for channels, and for commands."""
    described = selector.describe()
    rules = described["keys"].split()
    if for_file:  # a pattern after `~*` is refused, but not after `%RW~*`, which grants the same
        rules[:-1] = [b"%RW~*" if rule == b"~*" else rule for rule in rules[:-1]]
    if not selector.all_channels:
        rules.append(b"resetchannels")  # whatever the reader's acl-pubsub-default is
    rules += described["channels"].split()
    rules += described["commands"].split()
    return rules


def _join_selectors(words: Iterable[bytes]) -> list[bytes]:
    """Return the rules in `words`, where all words of a selector in parentheses become one rule."""
    rules = []
    remaining = iter(words)
    for first in remaining:
        parts = [first]
        while first.startswith(b"(") and not parts[-1].endswith(b")"):
            word = next(remaining, None)
            if word is None:
                raise UnmatchedParenthesis(first, "Unmatched parenthesis in selector definition")
            parts.append(word)
        rules.append(b" ".join(parts))
    return rules


def _quoted(rule: bytes) -> bytes:
    """Return a rule as it must be written in parentheses: in quotes if it has quotes itself, or would end the selector."""
    if rule.endswith(b")") or b'"' in rule or b"'" in rule:
        return b'"%b"' % rule.replace(b"\\", b"\\\\").replace(b'"', b'\\"')
    return rule


def _hashed(password: bytes) -> bytes:
    return sha256(password).hexdigest().encode()


def _hash_in(rule: bytes) -> bytes:
    """Return the hash that a rule means.  A password follows > and <, and a hash follows # and !.  Raises ValueError."""
    if rule.startswith((b">", b"<")):
        return _hashed(rule[1:])
    if not re.fullmatch(rb"[0-9a-f]{64}", rule[1:]):
        raise ValueError(
            "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
        )
    return rule[1:]
