"""A connection to another node: requests go out, responses come back in the same order.

    link.call(request, answered)      answered(response), or answered(None) when the connection is lost first

Brokers use these links to copy records (replication/fetcher.py) and to ask the controller (controller_channel.py).
No task waits for a response: a fetcher takes the records out of the buffer that they were received in, writes them, and
sends its next fetch, all in one callback.  A message goes in its newest version, unless it is sent with `call_in`.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any

from minikafka.security.sockets import UNPROTECTED, Dialler
from minikafka.wire.apis import APIS, Api
from minikafka.wire.frame import read_response, request_frame
from minikafka.wire.types import WireError
from serving.connection import Limits
from serving.frame_connection import BadFrame, Frame, FrameConnection
from serving.open_connections import OpenConnections

Answered = Callable[[Any], None]
FRAME_MAX = 100 * 1024 * 1024


class PeerLink(FrameConnection):
    """One open connection, created by `connect`.  `client_id` appears in the other node's log."""

    def __init__(self, connections: OpenConnections, client_id: str, on_lost: Callable[[PeerLink], None]) -> None:
        super().__init__(connections, Limits(slow_reader_bytes=0))
        self.client_id = client_id
        self.on_lost = on_lost
        self.is_open = True
        self._correlation = 0
        self._unanswered: deque[tuple[int, Api, int, Answered]] = deque()
        """The unanswered requests, oldest first: (correlation id, API, version, callback)."""

    def __len__(self) -> int:
        """Return the number of unanswered requests."""
        return len(self._unanswered)

    def call(self, request: Any, answered: Answered) -> None:
        """Send `request` in its newest version."""
        api = APIS[request.__api_key__]
        self.call_in(api.newest, request, answered)

    def call_in(self, version: int, request: Any, answered: Answered) -> None:
        """Send `request` in a version that the other side is known to speak."""
        api = APIS[request.__api_key__]
        correlation = self.next_correlation()
        self._unanswered.append((correlation, api, version, answered))
        self.write(request_frame(request, version, correlation, self.client_id))

    def next_correlation(self) -> int:
        """Return a new correlation id.  The ids wrap around, because they have 31 bits."""
        self._correlation = (self._correlation + 1) & 0x7FFFFFFF
        return self._correlation

    def size_of_frame(self, header: bytes) -> int:
        """Return the size of a whole frame from its first four bytes.  Raises BadFrame."""
        size = int.from_bytes(header, "big")
        if size > FRAME_MAX:
            raise BadFrame(f"an answer of {size} bytes")
        return 4 + size

    def frame_received(self, frame: Frame) -> None:
        """Pass a response to the callback of the oldest request.  Any other frame ends the connection."""
        if not self._unanswered:
            self.abort("an answer to nothing")
            return
        correlation, api, version, answered = self._unanswered[0]
        try:
            found, response = read_response(frame, api.response, version)
        except WireError as error:
            self.abort(f"an answer that cannot be read: {error}")
            return
        if found != correlation:
            self.abort("an answer to another question")
            return
        self._unanswered.popleft()
        answered(response)

    def lost(self, why: Exception | str | None) -> None:
        """Answer all open requests with None, because the connection has ended."""
        self.is_open = False
        unanswered = self._unanswered
        self._unanswered = deque()
        for *_, answered in unanswered:
            answered(None)
        self.on_lost(self)


async def dial[LinkType: PeerLink](
    kind: type[LinkType],
    host: str,
    port: int,
    client_id: str,
    on_lost: Callable[[PeerLink], None],
    dialler: Dialler = UNPROTECTED,
) -> LinkType:
    """Connect, with the TLS and the login of `dialler`, and return a link of the class `kind`.  Raises OSError."""
    return await dialler.connect(lambda: kind(OpenConnections(), client_id, on_lost), host, port)


async def connect(
    host: str,
    port: int,
    client_id: str,
    on_lost: Callable[[PeerLink], None],
    timeout_s: float = 2.0,
    dialler: Dialler = UNPROTECTED,
) -> PeerLink:
    """Dial another node.  Raises OSError, TimeoutError."""
    async with asyncio.timeout(timeout_s):
        return await dial(PeerLink, host, port, client_id, on_lost, dialler)
