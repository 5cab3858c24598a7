"""PostgreSQL.  A message has a kind, a size and fields.  A write outside a transaction is a commit too.

Source: "Message Formats", in the chapter "Frontend/Backend Protocol" of PostgreSQL's documentation.
"""

import re
from collections import deque
from typing import Any

from mini_infra.testing.chaos.moments import POSTGRES_COMMIT, Moment, When
from mini_infra.testing.chaos.protocols.frames import Event, Parser, Protocol, Stream, text_of
from mini_infra.testing.chaos.steps import Outcome, Passage, Request, Role, shortened

ENCRYPTION_REQUESTS = (80877103, 80877104)  # SSLRequest and GSSENCRequest, whose response is one byte
WRITES = (b"INSERT", b"UPDATE", b"DELETE", b"MERGE")
FIRST_WORD = re.compile(rb"(?:\s|--[^\n]*|/\*.*?\*/)*(\w*)", re.DOTALL)
BEFORE_COMMIT, AFTER_COMMIT = (Moment(when, POSTGRES_COMMIT) for when in When)

COMMENT_OR_VALUE = re.compile(r"(--[^\n]*|/\*.*?\*/)|'(?:[^']|'')*'|(\$\w*\$).*?\2|\$?\b\d[\d.]*", re.DOTALL)
MAY_WRITE = re.compile(
    r"""(INSERT|UPDATE|DELETE|MERGE|CALL|DO|COPY|TRUNCATE|NOTIFY|EXECUTE)\b
      | WITH\b.*\b(INSERT|UPDATE|DELETE|MERGE)\b
      | SELECT\ (\*\ FROM\ )?(?!pg_|current_|(set_config|version|count|exists|max|min|sum|coalesce)\b)[\w."]+\ ?\(""",
    re.IGNORECASE | re.VERBOSE,
)
"""A SELECT of the application's own function may write too."""
HEAD = re.compile(r"(INSERT INTO|UPDATE|DELETE FROM|MERGE INTO|CALL|COPY) [^ (]+", re.IGNORECASE)


class Postgres(Protocol):
    def __init__(self, shared: dict[Any, Any]) -> None:
        super().__init__(shared)
        self._has_started = self._in_transaction = self._has_written = False
        self._statements: dict[bytes, bytes] = {}  # the text of each prepared statement
        self._portals: dict[bytes, bytes] = {}
        self._uncommitted: list[str] | None = None  # the writes since BEGIN
        # The steps that each ReadyForQuery will answer.  The first one answers the start of the connection.
        self._awaited: deque[list[Request]] = deque([[], []])
        self._outcome = Outcome.EMPTY

    def _request(self, stream: Stream) -> Parser[list[Event]]:
        if not self._has_started:  # the first messages have no kind
            body = yield from stream.take((yield from stream.integer(4)) - 4)
            self._has_started = int.from_bytes(body[:4]) not in ENCRYPTION_REQUESTS
            return []
        events: list[Event] = []
        match message := (yield from _message(stream)):
            case b"Q", text, *_:  # Query
                events = self._execute(text)
            case b"P", statement, text, *_:  # Parse
                self._statements[statement] = text
            case b"B", portal, statement, *_:  # Bind
                self._portals[portal] = self._statements.get(statement, b"")
            case b"E", portal, *_:  # Execute
                events = self._execute(self._portals.pop(portal, b""))
        if message[0] in b"QS":  # S is Sync
            self._awaited.append([])
        return events

    def _execute(self, text: bytes) -> list[Event]:
        verb = FIRST_WORD.split(text, 1)[1].upper()
        self._in_transaction |= verb in (b"BEGIN", b"START")
        commits = verb in (b"COMMIT", b"END") or (verb in WRITES and not self._in_transaction)
        steps = [step for step in map(self._step_of, _statements_in(text)) if step]
        self._awaited[-1] += steps
        events: list[Event] = [BEFORE_COMMIT] if commits else []
        return events + [Passage(When.BEFORE, step) for step in steps]

    def _step_of(self, statement: str) -> Request | None:
        """A transaction is one step, at its commit.  It is named after its writes."""
        verb, *rest = statement.upper().split()
        if verb in ("BEGIN", "START"):
            self._uncommitted = self._uncommitted or []
        elif verb in ("COMMIT", "END"):
            writes = self._uncommitted
            self._uncommitted = None
            return _request_of(Role.WRITE, writes, "COMMIT ") if writes else None
        elif verb in ("ROLLBACK", "ABORT") and "TO" not in rest:
            self._uncommitted = None
        elif MAY_WRITE.match(statement):
            if self._uncommitted is None:
                return _request_of(Role.WRITE, [statement])
            self._uncommitted.append(statement)
        elif verb == "SELECT":
            return _request_of(Role.READ, [statement])
        return None

    def _response(self, stream: Stream) -> Parser[list[Event]]:
        yield from stream.peek(1)  # only now is it known which request this answers
        if not self._has_started:
            yield from stream.take(1)
            return []
        match (yield from _message(stream)):
            case b"C", b"COMMIT", *_:  # CommandComplete
                self._has_written, self._outcome = False, Outcome.CHANGED
                return [AFTER_COMMIT]
            case (b"C", b"ROLLBACK", *_) | (b"E", *_):  # E is ErrorResponse
                self._has_written, self._outcome = False, Outcome.ERROR
            case b"C", tag, *_:
                self._has_written |= tag.startswith(WRITES)
                if self._outcome is Outcome.EMPTY and not tag.endswith(b" 0"):  # a tag ends with the number of rows
                    self._outcome = Outcome.CHANGED
            case b"D", *_:  # DataRow
                self._outcome = Outcome.DATA
            case b"Z", status:  # ReadyForQuery
                return self._on_ready(in_transaction=status != b"I")
        return []

    def _on_ready(self, in_transaction: bool) -> list[Event]:
        steps = self._awaited.popleft() if len(self._awaited) > 1 else []
        events: list[Event] = [Passage(When.AFTER, step, self._outcome) for step in steps]
        self._in_transaction, self._outcome = in_transaction, Outcome.EMPTY
        if self._has_written and not in_transaction:
            self._has_written = False
            events.append(AFTER_COMMIT)
        return events


def _statements_in(text: bytes) -> list[str]:
    """Return the statements of a query on one line each, without comments, and with a question mark for each value."""
    bare = COMMENT_OR_VALUE.sub(lambda found: " " if found[1] else "?", text_of(text))
    return [" ".join(each.split()) for each in bare.split(";") if each.strip()]


def _request_of(role: Role, statements: list[str], prefix: str = "") -> Request:
    """The pattern of a statement is its verb and its table."""
    heads = [found[0] if (found := HEAD.match(each)) else each for each in statements]
    exact, pattern = (shortened(prefix + "; ".join(dict.fromkeys(each))) for each in (statements, heads))
    return Request(role, exact, pattern, shortened(prefix + heads[0]), statement=exact)


def _message(stream: Stream) -> Parser[list[bytes]]:
    """Read a message, and return its kind, its first two strings, and the rest."""
    kind = yield from stream.take(1)
    body = yield from stream.take((yield from stream.integer(4)) - 4)
    return [kind, *body.split(b"\0", 2)]
