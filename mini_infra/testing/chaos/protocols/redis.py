"""Redis.  Responses come in the order of the requests.  The commands of a transaction count at its EXEC."""

import re
from collections import deque
from contextlib import suppress
from hashlib import sha1
from typing import Any

import miniredis.commands  # noqa: F401  it fills the table that says which commands write, and where their keys are
from mini_infra.testing.chaos.moments import REDIS_ACK, REDIS_POP, REDIS_SCRIPT, Moment, Operation, When
from mini_infra.testing.chaos.protocols.frames import Event, Parser, Protocol, Stream, Unreadable, text_of
from mini_infra.testing.chaos.steps import Outcome, Passage, Request, Role, shortened
from miniredis.command import find
from miniredis.errors import RedisError

OPERATIONS = {
    REDIS_POP: rb"B?([LR]POP|[LZ]MPOP|LMOVE|RPOPLPUSH|ZPOPMIN|ZPOPMAX)|SPOP|XREADGROUP",
    REDIS_ACK: rb"XACK|LREM",
    REDIS_SCRIPT: rb"EVAL|EVALSHA|FCALL",
}
MESSAGES = (b"message", b"pmessage", b"smessage")
PLAIN_WORD = re.compile(rb"[A-Za-z_]{1,20}")

Words = list[bytes]


class Redis(Protocol):
    def __init__(self, shared: dict[Any, Any]) -> None:
        super().__init__(shared)
        self._awaited: deque[tuple[list[Operation], Request | None]] = deque()
        self._queued: list[Words] | None = None  # the commands since MULTI

    def _request(self, stream: Stream) -> Parser[list[Event]]:
        is_inline = (yield from stream.peek(1)) != b"*"
        words = (yield from stream.line()).split() if is_inline else (yield from _value(stream))[0]
        if not words or (name := words[0].upper()).endswith(b"SUBSCRIBE"):  # pushes answer it
            return []
        if name == b"CLIENT" and b"".join(words[1:2]).upper() == b"REPLY":
            raise Unreadable("uses CLIENT REPLY")
        commands = [words]
        if name == b"EXEC":
            commands = self._queued or []
            self._queued = None
        elif name in (b"DISCARD", b"RESET"):
            self._queued = None
        elif name == b"MULTI":
            commands = []
            self._queued = self._queued or []
        elif self._queued is not None:
            self._queued.append(commands.pop())
        operations = [operation for each in commands for operation in _operations_of(each[0].upper())]
        step = None
        if name == b"EXEC":
            step = _transaction_of(commands)
        elif commands:
            step = _step_of(words)
        self._awaited.append((operations, step))
        events: list[Event] = [Moment(When.BEFORE, operation) for operation in operations]
        return [*events, Passage(When.BEFORE, step)] if step else events

    def _response(self, stream: Stream) -> Parser[list[Event]]:
        kind = yield from stream.peek(1)
        strings, has_changed = yield from _value(stream)
        if kind == b">" or not self._awaited:  # a push answers nothing
            if len(strings) < 3 or strings[0] not in MESSAGES:
                return []
            return [Passage(When.AFTER, Request.of(Role.DELIVERY, "message", text_of(strings[1])), Outcome.DATA)]
        operations, step = self._awaited.popleft()
        if kind == b"-":  # an error, such as NOSCRIPT
            return []
        events: list[Event] = [Moment(When.AFTER, each) for each in operations if strings or each != REDIS_POP]
        if any(strings):
            outcome = Outcome.DATA
        elif has_changed:
            outcome = Outcome.CHANGED
        else:
            outcome = Outcome.EMPTY
        return [*events, Passage(When.AFTER, step, outcome)] if step else events


def _operations_of(name: bytes) -> list[Operation]:
    return [operation for operation, pattern in OPERATIONS.items() if re.fullmatch(pattern, name)]


def _step_of(words: Words) -> Request | None:
    """Return the request of a command that writes, or that reads a key.  A command that we lack counts as a write."""
    name = words[0].upper()
    command = find(words)
    keys = words[1:2]
    if command and command.accepts(len(words)) and not name.endswith(b"PUBLISH"):
        with suppress(RedisError):
            keys = list(command.keys(words))
    verb = text_of(name)
    key = text_of(keys[0]) if keys else ""
    operations = _operations_of(name)
    if REDIS_SCRIPT in operations and len(words) > 2:
        # One script may do several things, and then its first argument usually says which.
        digest = sha1(words[1]).hexdigest() if name == b"EVAL" else text_of(words[1])
        first = b"".join(words[3 + len(keys) :][:1])
        verb = f"FCALL {digest}" if name == b"FCALL" else f"script {digest[:6].lower()}"
        return Request.of(Role.WRITE, verb, key, text_of(first) if PLAIN_WORD.fullmatch(first) else "")
    if REDIS_POP in operations or name == b"XREAD":
        return Request.of(Role.TAKE, verb, key)
    if not command or command.writes or name.endswith(b"PUBLISH"):
        is_conditional = name == b"SET" and b"NX" in map(bytes.upper, words[3:])
        return Request.of(Role.WRITE, verb, key, "NX" if is_conditional else "")
    return Request.of(Role.READ, verb, key) if command.reads and keys else None


def _transaction_of(commands: list[Words]) -> Request | None:
    """Return one request that is named after all writes of a transaction."""
    writes = [step for step in map(_step_of, commands) if step and step.role is not Role.READ]
    if not writes:
        return None
    names = zip(*((each.exact, each.pattern, each.general) for each in writes), strict=True)
    return Request(Role.WRITE, *(shortened(f"MULTI {', '.join(dict.fromkeys(each))}") for each in names))


def _value(stream: Stream) -> Parser[tuple[Words, bool]]:
    """Read one value of RESP2 or RESP3.  Return the bulk strings in it, and whether it has a status or a number but 0."""
    line = yield from stream.line()
    kind = line[0]
    strings = []
    has_changed = line[0] in b"+:" and line != b":0"
    if kind in b"$=!" and (size := int(line[1:])) >= 0:
        strings.append((yield from stream.take(size + 2))[:-2])
    elif kind in b"*~>%":
        for _ in range(int(line[1:]) * (2 if kind in b"%" else 1)):
            inner, changed = yield from _value(stream)
            strings += inner
            has_changed |= changed
    return strings, has_changed
