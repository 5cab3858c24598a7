"""A rules file that may change while it is used.

When the file is saved or SIGHUP arrives, the new rules replace all old ones between two requests.  Keys contain the
rule's name and its limit, so an unchanged rule goes on counting, and a changed one starts from zero.

A file with a mistake is refused: the old rules stay, and the log says what is wrong and where.  A file without any rule
is refused too.  An editor or a full disk can leave such a file, and it should not remove all limits.

watched_file.py notices the changes.
"""

import logging
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

from ..clock import steady_ms
from ..matching.rules import RuleSet
from ..stores.failing import ON_FAILURE, Guard
from ..stores.memory import MemoryStore
from .pitfalls import outside_the_service
from .rules_file import RulesError, read_rules
from .watched_file import WatchedFile, signature

logger = logging.getLogger("ratelimit")

EMPTY = "there are no [[rules]] in it, and nobody would be limited"
ALL_MAY_PASS = 'to let everybody pass, keep them and add path = ["/**"] to [allow]'


def read_text(path: str) -> str:
    """Return the text of a UTF-8 file.  Raises OSError or ValueError.  The library imports no server code for this."""
    try:
        return Path(path).read_text("utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        wrong = error.object[error.start]
        raise ValueError(
            f"line {line} holds the byte {wrong:#04x}, which is not text in UTF-8: save it as UTF-8"
        ) from None


class RulesFile(WatchedFile):
    """The rules of a file as they are now.

    rules         the current rules, which are replaced as a whole
    loaded        how often rules were loaded
    refused       how often a changed file was refused
    reload_error  what is wrong with the file as it is now, or None
    """

    def __init__(
        self,
        path: str | os.PathLike[str],
        *,
        now_ms: Callable[[], int] = steady_ms,
        read: Callable[[str], str] = read_text,
        sign: Callable[[str], Any] = signature,
    ) -> None:
        """Read the file.  Raises RulesError or OSError, since there are no older rules to fall back on."""
        path = os.fspath(path)
        super().__init__(path, now_ms, sign)
        self._read = read
        self.rules: RuleSet = self._read_rules()
        self.loaded = 1
        self.refused = 0
        self.reload_error: str | None = None
        self._listeners: list[Callable[[RuleSet, RuleSet], None]] = []
        if not self.rules.rules:
            logger.warning("%s: %s", path, EMPTY)

    def on_change(self, listener: Callable[[RuleSet, RuleSet], None]) -> None:
        """Call `listener(before, now)` whenever new rules are loaded."""
        self._listeners.append(listener)

    def keep_small(self, store: MemoryStore) -> None:
        """Let `store` forget unused limits at each reload.  The previous rules' limits stay, so an edit can be undone."""

        def forget_unused(before: RuleSet, now: RuleSet) -> None:
            policies = before.policies() + now.policies()
            store.keep_only({policy.limit for policy in policies})

        self.on_change(forget_unused)

    def current(self) -> RuleSet:
        """Return the current rules.  About once a second, first check whether the file has changed."""
        if self._now_ms() >= self._check_at_ms:
            self.follow()
        return self.rules

    def reload(self) -> bool:
        """Read the file now, and return whether its rules were accepted."""
        changed = self.note_version()
        try:
            rules = self._read_rules()
            if self.rules.rules and not rules.rules:
                raise RulesError([f"{os.path.basename(self.path)}: {EMPTY}; {ALL_MAY_PASS}"])
        except (RulesError, OSError) as error:
            reason = f"{self.path}: {error.strerror}" if isinstance(error, OSError) else str(error)
            self._unread = isinstance(error, OSError)
            if reason != self.reload_error or changed:  # a file that stays missing is reported only once
                self.refused += 1
                logger.error("The old rules stay, since the new ones cannot be used:\n%s", reason)
            self.reload_error = reason
            return False

        before = self.rules
        self.rules = rules
        self.reload_error = None
        self._unread = False
        self.loaded += 1
        for listener in self._listeners:
            listener(before, rules)
        logger.info("New rules from %s: %d", self.path, len(rules.rules))
        return True

    def _read_rules(self) -> RuleSet:
        """Read and parse the file.  Raises RulesError, OSError."""
        name = os.path.basename(self.path)
        try:
            return read_rules(self._read(self.path), name)
        except ValueError as error:
            raise RulesError([f"{name}: {error}"]) from None


Source = str | os.PathLike[str] | RulesFile | RuleSet
"""What a middleware accepts as its rules."""


def rules_of(source: Source) -> RulesFile | RuleSet:
    """Return a RulesFile for a path, or else `source` itself.  Raises RulesError, OSError, TypeError."""
    if isinstance(source, str | os.PathLike):
        return RulesFile(source)
    if not isinstance(source, RulesFile | RuleSet):
        raise TypeError(f"rules are the path of a file, a RulesFile or a RuleSet, not {source!r}")
    return source


def warn_in_middleware(source: RulesFile | RuleSet, store: object, knows_users: bool) -> None:
    """Log what has no effect in a middleware with these rules and this store, now and after each reload."""

    def warn(rules: RuleSet) -> None:
        for warning in outside_the_service(rules, knows_users):
            logger.warning("RateLimitMiddleware: %s", warning)
        in_use = {ON_FAILURE, *(rule.on_failure for rule in rules.rules)}
        if isinstance(store, Guard) and in_use.isdisjoint({None, store.on_failure}):
            logger.warning("RateLimitMiddleware: the store's on_failure has no effect, since each rule has its own")

    warn(source if isinstance(source, RuleSet) else source.rules)
    if isinstance(source, RulesFile):
        source.on_change(lambda _, now: warn(now))
