"""What all parsers share.  Each is a generator that reads one frame and returns its events.  It yields while it lacks bytes.

A moment is for `faults()`, and a passage is for `explore()`.  If a request has no response, its `after` comes with its
own last byte: the server gets the request, and nothing behind it.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Iterator
from typing import Any, NamedTuple

from mini_infra.testing.chaos.moments import Moment
from mini_infra.testing.chaos.steps import Passage

TLS_HANDSHAKE = b"\x16\x03"


class Member(NamedTuple):
    """A worker has joined a Kafka consumer group."""

    group_id: str
    member_id: str
    is_classic: bool


Event = Moment | Passage | Member
type Parser[Result] = Generator[None, None, Result]


class Unreadable(Exception):
    """The frames of a connection cannot be followed.  The text says why."""


class Stream:
    """The bytes of one direction.  `parse` reads one frame from them."""

    def __init__(self, parse: Callable[[Stream], Parser[list[Event]]]) -> None:
        self._unread = bytearray()
        self._parse, self._parser = parse, parse(self)

    def receive(self, data: bytes) -> Iterator[tuple[Event, int, int]]:
        """Yield each event in `data`, and where its frame begins and ends there.  Raises Unreadable."""
        self._unread += data
        start = 0
        while True:
            try:
                return next(self._parser)
            except StopIteration as frame:
                events, end = frame.value, len(data) - len(self._unread)
            except ValueError, LookupError, RecursionError:
                raise Unreadable("has a malformed frame") from None
            self._parser = self._parse(self)
            yield from ((event, start, end) for event in events)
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
    """The two directions of one connection.  `shared` is for what all connections to one server must know."""

    def __init__(self, shared: dict[Any, Any]) -> None:
        self._shared = shared
        self.requests, self.responses = Stream(self._plain_request), Stream(self._response)

    def _plain_request(self, stream: Stream) -> Parser[list[Event]]:
        if (yield from stream.peek(2)) == TLS_HANDSHAKE:
            raise Unreadable("uses TLS")
        return (yield from self._request(stream))

    @abstractmethod
    def _request(self, stream: Stream) -> Parser[list[Event]]: ...

    @abstractmethod
    def _response(self, stream: Stream) -> Parser[list[Event]]: ...


def text_of(name: bytes) -> str:
    return name.decode(errors="replace")
