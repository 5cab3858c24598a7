"""The plain words in which a chaos test tells what checker.py has found.  ../violations.py adds the faults."""

from collections.abc import Sequence
from textwrap import shorten

from chaos.redis.model import SCRIPT
from chaos.redis.wire import Command, Reply
from chaos.violations import Severity

SHOWN_MAX = 120  # characters of a command or a reply

Kind = tuple[Severity, str]
"""How grave a violation is, and the title of its story."""
LOST_WRITE = Severity.LOST, "An acknowledged write is lost."
EXPIRED_EARLY = Severity.LOST, "A key is gone before its deadline."
APPLIED_TWICE = Severity.DUPLICATED, "A write was applied twice."
POP_UNDONE = Severity.DUPLICATED, "A value is back after it was popped."
EXPIRED_LATE = Severity.WRONG, "A key has outlived its deadline."
CHANGED_KEY = Severity.WRONG, "A key does not hold what was written to it."
HALF_TRANSACTION = Severity.WRONG, "Only half of a transaction has survived."
WRONG_REPLY = Severity.WRONG, "A command got a wrong reply."


def as_typed(commands: Sequence[Command]) -> str:
    """Return commands as a user would type them, such as "SET a 1; INCR b"."""
    lines = [_as_text(b" ".join(command).replace(SCRIPT, b"<script>")) for command in commands]
    return shorten("; ".join(lines), SHOWN_MAX, placeholder=" ...")


def as_shown(reply: Reply) -> str:
    """Return a reply without Python's notation, such as "[OK, 3, nil]"."""
    if reply is None:
        return "nil"
    if isinstance(reply, bytes):
        return _as_text(reply)
    if isinstance(reply, list):
        elements = ", ".join(map(as_shown, reply))
        return f"[{shorten(elements, SHOWN_MAX, placeholder=' ...')}]"
    return str(reply)


def first_wrong(commands: Sequence[Command], replies: Sequence[Reply], expected: Sequence[Reply]) -> Command:
    """Return the first of `commands` whose reply is not the expected one.  It is empty if there is none."""
    answers = zip(commands, replies, expected, strict=False)
    return next((command for command, reply, right in answers if reply != right), ())


def first_difference(commands: Sequence[Command], replies: Sequence[Reply], expected: Sequence[Reply]) -> str:
    """Describe the first of `commands` whose reply is not the expected one."""
    for command, reply, right in zip(commands, replies, expected, strict=False):
        if reply != right:
            return f"{as_typed([command])} returns {as_shown(reply)}, and should return {as_shown(right)}"
    return f"{len(commands)} commands get {len(replies)} replies"


def _as_text(value: bytes) -> str:
    return value.decode("latin-1").encode("unicode_escape").decode()
