"""A sentinel's connection to a server or to another sentinel: requests go out, and each reply goes to a callback.

There is no socket here.  server.py provides the `Wire`, and calls `opened`, `receive` and `close`.
"""

from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

import hiredis

from miniredis.wire.replies import encode2

NEVER = -(10**15)
"""The time in milliseconds of something that has not happened yet."""
REPLY_BYTES_MAX = 1024 * 1024
WAITING_MAX = 100

Callback = Callable[[Any], None]
"""Gets a reply: a text, a number, a list, or a `hiredis.ReplyError`."""


class Wire(Protocol):
    """A TCP connection, which may still be connecting."""

    def write(self, data: bytes) -> None: ...
    def hang_up(self) -> None:
        """End the connection.  The link is not called any more."""


def ignore(reply: object) -> None:
    """Discard a reply."""


class Link:
    """One connection, which is opened again after it has ended.

    on_open      is called when requests can be sent
    on_message   gets what arrives without a request: the messages of a subscription
    """

    def __init__(self) -> None:
        self.wire: Wire | None = None
        self.local_ip = ""  # our own end of the connection; empty unless it is open
        self.dialed_at = NEVER
        self.on_open: Callable[[], None] = lambda: None
        self.on_message: Callback = ignore
        self.waiting: deque[tuple[str, Callback]] = deque()  # the name and callback of each request without a reply

    @property
    def is_open(self) -> bool:
        return bool(self.local_ip)

    def opened(self, local_ip: str) -> None:
        """Begin to use a connection that has just been made."""
        self.local_ip = local_ip
        self._reader = hiredis.Reader(encoding="utf-8", errors="replace")
        self._unparsed = 0
        self.on_open()

    def close(self) -> None:
        """Drop the connection.  The requests that wait for a reply never get one."""
        if self.wire is not None:
            self.wire.hang_up()
        self.wire = None
        self.local_ip = ""
        self.waiting.clear()

    def send(self, *words: object, then: Callback = ignore) -> None:
        """Send a request, if the link is open."""
        if len(self.waiting) >= WAITING_MAX:
            self.close()
        if self.wire is not None and self.is_open:
            self.waiting.append((str(words[0]), then))
            self.wire.write(encode2([str(word) for word in words]))

    def is_free_for(self, command: str) -> bool:
        """Return whether the link is open, and no request with this name waits for its reply."""
        return self.is_open and all(name != command for name, _ in self.waiting)

    def receive(self, data: bytes) -> None:
        """Pass on the replies that `data` completes.  Close the link if the peer does not speak RESP."""
        self._reader.feed(data)
        self._unparsed += len(data)
        try:
            while self.is_open:
                reply = self._reader.gets()
                if reply is False:  # the next reply is not complete
                    break
                self._unparsed = 0
                if self.waiting:
                    _, callback = self.waiting.popleft()
                    callback(reply)
                else:
                    self.on_message(reply)
        except hiredis.ProtocolError, MemoryError:
            self.close()
        if self._unparsed > REPLY_BYTES_MAX:
            self.close()
