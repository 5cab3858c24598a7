"""Follows the frames of one connection, and finds the moments at which a kill is most likely to show a bug.

    before OPERATION    the worker has sent the request, and the server has not got it
    after OPERATION     the server has responded, and the worker has not got the response.  If the request has no
                        response, the server gets the request and nothing behind it

Each parser is a generator that reads one frame and returns its moments.  It yields while it lacks bytes.
"""

import re
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Generator, Iterator
from typing import TypeVar

KAFKA_APIS = {0: "kafka produce", 8: "kafka commit", 28: "kafka commit", 26: "kafka transaction"}
"""The keys of Produce, OffsetCommit, TxnOffsetCommit and EndTxn."""
REDIS_COMMANDS = {
    "redis pop": rb"B?([LR]POP|[LZ]MPOP|LMOVE|RPOPLPUSH|ZPOPMIN|ZPOPMAX)|SPOP|XREADGROUP",
    "redis ack": rb"XACK|LREM",
    "redis script": rb"EVAL|EVALSHA|FCALL",
}
OPERATIONS = (*dict.fromkeys(KAFKA_APIS.values()), "amqp ack", "amqp publish", *REDIS_COMMANDS, "postgres commit")
MOMENTS = tuple(f"{when} {operation}" for operation in OPERATIONS for when in ("before", "after"))

TLS_HANDSHAKE = b"\x16\x03"
Result = TypeVar("Result")
Parser = Generator[None, None, Result]


class Unreadable(Exception):
    """The frames of a connection cannot be followed.  The text says why."""


class Stream:
    """The bytes of one direction.  `parse` reads one frame from them."""

    def __init__(self, parse: Callable[["Stream"], Parser[list[str]]]) -> None:
        self._unread = bytearray()
        self._parse, self._parser = parse, parse(self)

    def receive(self, data: bytes) -> Iterator[tuple[str, int]]:
        """Yield each moment in `data`, with the number of bytes that precede it.  Raises Unreadable."""
        self._unread += data
        start = 0
        while True:
            try:
                return next(self._parser)
            except StopIteration as frame:
                moments, end = frame.value, len(data) - len(self._unread)
            except (ValueError, IndexError, RecursionError):
                raise Unreadable("has a malformed frame") from None
            self._parser = self._parse(self)
            yield from ((moment, start if moment.startswith("before") else end) for moment in moments)
            start = end

    def peek(self, size: int) -> Parser[bytes]:
        if size < 0:
            raise ValueError(size)
        while len(self._unread) < size:
            yield
        return bytes(self._unread[:size])

    def take(self, size: int) -> Parser[bytes]:
        data = yield from self.peek(size)
        del self._unread[:size]
        return data

    def integer(self, size: int) -> Parser[int]:
        return int.from_bytes((yield from self.take(size)))

    def line(self) -> Parser[bytes]:
        while (end := self._unread.find(b"\n")) < 0:
            yield
        return (yield from self.take(end + 1)).rstrip()


class Protocol(ABC):
    """The two directions of one connection."""

    def __init__(self) -> None:
        self.requests, self.responses = Stream(self._plain_request), Stream(self._response)

    def _plain_request(self, stream: Stream) -> Parser[list[str]]:
        if (yield from stream.peek(2)) == TLS_HANDSHAKE:
            raise Unreadable("uses TLS")
        return (yield from self._request(stream))

    @abstractmethod
    def _request(self, stream: Stream) -> Parser[list[str]]: ...

    @abstractmethod
    def _response(self, stream: Stream) -> Parser[list[str]]: ...


class Kafka(Protocol):
    """A request begins with its size, API key, version and correlation id.  Its response repeats that id."""

    def __init__(self) -> None:
        super().__init__()
        self._awaited: dict[bytes, str] = {}

    def _request(self, stream: Stream) -> Parser[list[str]]:
        frame = yield from stream.take((yield from stream.integer(4)))
        if not (operation := KAFKA_APIS.get(int.from_bytes(frame[:2]))):
            return []
        if operation == "kafka produce" and self._has_acks_0(frame):
            return [f"before {operation}", f"after {operation}"]
        self._awaited[frame[4:8]] = operation
        return [f"before {operation}"]

    def _response(self, stream: Stream) -> Parser[list[str]]:
        frame = yield from stream.take((yield from stream.integer(4)))
        return [f"after {operation}"] if (operation := self._awaited.pop(frame[:4], None)) else []

    @staticmethod
    def _has_acks_0(frame: bytes) -> bool:
        """Between the client id and `acks` are a null transactional id (version 3 on) and empty tags (version 9 on)."""
        version, client_id_size = int.from_bytes(frame[2:4]), max(0, int.from_bytes(frame[8:10], signed=True))
        between = b"\0\0" if version >= 9 else b"\xff\xff" if version >= 3 else b""
        return frame.startswith(between + b"\0\0", 10 + client_id_size)


class Amqp(Protocol):
    """A frame has a kind, a channel, a size, a payload and an end mark.  A publish is a method, a header and bodies."""

    METHOD, HEADER, BODY = 1, 2, 3
    BASIC_PUBLISH, BASIC_ACK = bytes([0, 60, 0, 40]), bytes([0, 60, 0, 80])

    def __init__(self) -> None:
        super().__init__()
        self._missing: dict[int, int] = {}  # the bytes that the message on each channel still lacks

    def _request(self, stream: Stream) -> Parser[list[str]]:
        kind, channel, payload = yield from self._frame(stream)
        if kind == self.METHOD and payload.startswith(self.BASIC_ACK):
            return ["before amqp ack", "after amqp ack"]
        if kind == self.METHOD and payload.startswith(self.BASIC_PUBLISH):
            return ["before amqp publish"]
        if kind == self.HEADER:
            self._missing[channel] = int.from_bytes(payload[4:12])
        elif kind == self.BODY and channel in self._missing:
            self._missing[channel] -= len(payload)
        else:
            return []
        return [] if self._missing[channel] else ["after amqp publish"]

    def _response(self, stream: Stream) -> Parser[list[str]]:
        yield from self._frame(stream)
        return []

    @staticmethod
    def _frame(stream: Stream) -> Parser[tuple[int, int, bytes]]:
        if (yield from stream.peek(4)) == b"AMQP":  # the protocol header
            yield from stream.take(8)
        kind, channel = (yield from stream.integer(1)), (yield from stream.integer(2))
        payload = yield from stream.take((yield from stream.integer(4)) + 1)
        return kind, channel, payload[:-1]


class Redis(Protocol):
    """Responses come in the order of the requests.  The commands of a transaction count at its EXEC."""

    def __init__(self) -> None:
        super().__init__()
        self._awaited: deque[list[str]] = deque()
        self._queued: list[str] | None = None  # the operations since MULTI

    def _request(self, stream: Stream) -> Parser[list[str]]:
        is_inline = (yield from stream.peek(1)) != b"*"
        words = (yield from stream.line()).split() if is_inline else (yield from self._strings(stream))
        if not words or (command := words[0].upper()).endswith(b"SUBSCRIBE"):  # pushes answer it
            return []
        if command == b"CLIENT" and b"".join(words[1:2]).upper() == b"REPLY":
            raise Unreadable("uses CLIENT REPLY")
        operations = [name for name, pattern in REDIS_COMMANDS.items() if re.fullmatch(pattern, command)]
        if command == b"EXEC":
            operations, self._queued = self._queued or [], None
        elif command in (b"DISCARD", b"RESET"):
            self._queued = None
        elif command == b"MULTI" or self._queued is not None:
            operations, self._queued = [], (self._queued or []) + operations
        self._awaited.append(operations)
        return [f"before {operation}" for operation in operations]

    def _response(self, stream: Stream) -> Parser[list[str]]:
        kind = yield from stream.peek(1)
        strings = yield from self._strings(stream)
        operations = self._awaited.popleft() if self._awaited and kind != b">" else []  # a push answers nothing
        if kind == b"-":  # an error, such as NOSCRIPT
            return []
        return [f"after {operation}" for operation in operations if strings or operation != "redis pop"]

    def _strings(self, stream: Stream) -> Parser[list[bytes]]:
        """Read one value of RESP2 or RESP3, and return the bulk strings in it.  A pop that found nothing has none."""
        line = yield from stream.line()
        kind, strings = line[0], []
        if kind in b"$=!" and (size := int(line[1:])) >= 0:
            strings.append((yield from stream.take(size + 2))[:-2])
        elif kind in b"*~>%":
            for _ in range(int(line[1:]) * (2 if kind in b"%" else 1)):
                strings += yield from self._strings(stream)
        return strings


class Postgres(Protocol):
    """A message has a kind, a size and fields.  A write outside a transaction is a commit too.

    Source: "Message Formats", in the chapter "Frontend/Backend Protocol" of PostgreSQL's documentation.
    """

    ENCRYPTION_REQUESTS = (80877103, 80877104)  # SSLRequest and GSSENCRequest, whose response is one byte
    WRITES = (b"INSERT", b"UPDATE", b"DELETE", b"MERGE")
    FIRST_WORD = re.compile(rb"(?:\s|--[^\n]*|/\*.*?\*/)*(\w*)", re.DOTALL)

    def __init__(self) -> None:
        super().__init__()
        self._has_started = self._in_transaction = self._has_written = False
        self._statements: dict[bytes, bytes] = {}  # the text of each prepared statement
        self._portals: dict[bytes, bytes] = {}

    def _request(self, stream: Stream) -> Parser[list[str]]:
        if not self._has_started:  # the first messages have no kind
            body = yield from stream.take((yield from stream.integer(4)) - 4)
            self._has_started = int.from_bytes(body[:4]) not in self.ENCRYPTION_REQUESTS
            return []
        match (yield from self._message(stream)):
            case b"Q", text, *_:  # Query
                return self._execute(text)
            case b"P", statement, text, *_:  # Parse
                self._statements[statement] = text
            case b"B", portal, statement, *_:  # Bind
                self._portals[portal] = self._statements.get(statement, b"")
            case b"E", portal, *_:  # Execute
                return self._execute(self._portals.pop(portal, b""))
        return []

    def _execute(self, text: bytes) -> list[str]:
        verb = self.FIRST_WORD.split(text, 1)[1].upper()
        self._in_transaction |= verb in (b"BEGIN", b"START")
        commits = verb in (b"COMMIT", b"END") or (verb in self.WRITES and not self._in_transaction)
        return ["before postgres commit"] if commits else []

    def _response(self, stream: Stream) -> Parser[list[str]]:
        yield from stream.peek(1)  # only now is it known which request this answers
        if not self._has_started:
            yield from stream.take(1)
            return []
        match (yield from self._message(stream)):
            case b"C", b"COMMIT", *_:  # CommandComplete
                self._has_written = False
                return ["after postgres commit"]
            case (b"C", b"ROLLBACK", *_) | (b"E", *_):  # E is ErrorResponse
                self._has_written = False
            case b"C", tag, *_:
                self._has_written |= tag.startswith(self.WRITES)
            case b"Z", status:  # ReadyForQuery
                self._in_transaction = status != b"I"
                if self._has_written and not self._in_transaction:
                    self._has_written = False
                    return ["after postgres commit"]
        return []

    @staticmethod
    def _message(stream: Stream) -> Parser[list[bytes]]:
        """Read a message, and return its kind, its first two strings, and the rest."""
        kind = yield from stream.take(1)
        body = yield from stream.take((yield from stream.integer(4)) - 4)
        return [kind, *body.split(b"\0", 2)]


PROTOCOLS: dict[str, Callable[[], Protocol]] = {"kafka": Kafka, "amqp": Amqp, "redis": Redis, "postgres": Postgres}
