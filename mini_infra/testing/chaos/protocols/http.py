"""HTTP/1.  Each request counts as a write, because only the service knows whether it changes something.

httptools does not tell where a message begins in the stream, and a fault must be aimed there.

Source: RFC 9112, section 6.3, "Message Body Length".
"""

from collections import deque
from typing import Any

from mini_infra.testing.chaos.moments import When
from mini_infra.testing.chaos.protocols.frames import Event, Parser, Protocol, Stream, Unreadable, text_of
from mini_infra.testing.chaos.steps import Outcome, Passage, Request, Role

Headers = dict[bytes, bytes]


class Http(Protocol):
    """A head and its body are two frames, so that an event comes with the head."""

    def __init__(self, shared: dict[Any, Any]) -> None:
        super().__init__(shared)
        self._awaited: deque[Request] = deque()
        self._bodies: dict[Stream, Headers | None] = {}  # what frames the next body; None if it lasts until the close

    def _plain_request(self, stream: Stream) -> Parser[list[Event]]:
        if stream in self._bodies:  # a body may begin with any bytes
            return (yield from self._skip_body(stream))
        return (yield from super()._plain_request(stream))

    def _request(self, stream: Stream) -> Parser[list[Event]]:
        method, target, version = (yield from stream.line()).split()
        if not version.startswith(b"HTTP/1"):
            raise Unreadable(f"uses {text_of(version)}")
        self._bodies[stream] = yield from _headers(stream)
        self._awaited.append(Request.of(Role.WRITE, text_of(method), text_of(target.partition(b"?")[0])))
        return [Passage(When.BEFORE, self._awaited[-1])]

    def _response(self, stream: Stream) -> Parser[list[Event]]:
        if stream in self._bodies:
            return (yield from self._skip_body(stream))
        status = int((yield from stream.line()).split()[1])
        headers = yield from _headers(stream)
        if status == 101:
            raise Unreadable("has switched to another protocol")
        if status < 200 or not self._awaited:
            return []
        request = self._awaited.popleft()
        if request.general != "HEAD" and status not in (204, 304):
            self._bodies[stream] = headers if headers.keys() & {b"content-length", b"transfer-encoding"} else None
        if status >= 400:
            outcome = Outcome.ERROR
        elif status in (204, 304):
            outcome = Outcome.EMPTY
        else:
            outcome = Outcome.DATA
        return [Passage(When.AFTER, request, outcome)]

    def _skip_body(self, stream: Stream) -> Parser[list[Event]]:
        headers = self._bodies.pop(stream)
        while headers is None:
            yield from stream.line()
        if b"transfer-encoding" not in headers:
            yield from stream.take(int(headers.get(b"content-length", 0)))
            return []
        while size := int((yield from stream.line()).partition(b";")[0], 16):
            yield from stream.take(size + 2)
        yield from _headers(stream)  # the trailers
        return []


def _headers(stream: Stream) -> Parser[Headers]:
    headers = {}
    while line := (yield from stream.line()):
        name, _, value = line.partition(b":")
        headers[name.lower()] = value
    return headers
