"""Sending a body that is large, or still arriving, to one client at that client's pace.

Each client has its own position in the one copy of the body.  So a slow client holds up neither the fetch nor the others.
"""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from ..l7.interfaces import Failure
from ..wire.heads import Fields
from .store import Content, Store

if TYPE_CHECKING:
    from ..l7.exchange import Exchange
    from .fetch import Fetch

PIECE_BYTES = 64 * 1024


class Delivery:
    """The rest of one response whose head has been sent.  `part` holds the offsets that are wanted, or is None for all."""

    def __init__(self, exchange: Exchange, store: Store[Fetch], content: Content, part: range | None) -> None:
        self._exchange = exchange
        self._store = store
        self._content = content
        self._position = 0 if part is None else part.start
        self._stop = content.length if part is None else part.stop  # None if the length is not known yet
        self._paused = False
        self._timer: asyncio.TimerHandle | None = None
        self.trailers: Fields = ()
        self.caught_up: Callable[[], None] | None = None  # takes the response over once all of `content` is sent
        self.is_open = True
        content.users += 1

    def send(self) -> None:
        """Send what is there, for as long as the client keeps up, and end the response after its last byte."""
        content = self._content
        exchange = self._exchange
        while self.is_open and not self._paused:
            available = len(content.data)
            if self._stop is not None:
                available = min(available, self._stop)

            if self._position < available:
                start = self._position
                self._position = min(start + PIECE_BYTES, available)
                exchange.response_data(bytes(content.data[start : self._position]))
            elif content.is_whole or self._position == self._stop:
                self.close()
                exchange.response_end(self.trailers)
            elif self.caught_up is not None:
                caught_up = self.caught_up  # `close` clears it
                self.close()
                caught_up()
            else:
                break

    def pause(self) -> None:
        """Send nothing until `resume`.  A client that then reads nothing for a whole `idle_timeout` is disconnected."""
        self._paused = True
        if self._timer is None and self.is_open:
            seconds = self._exchange.request.frontend.settings.idle_timeout
            self._timer = asyncio.get_running_loop().call_later(seconds, self._check_client)

    def resume(self) -> None:
        """Go on sending."""
        self._paused = False
        self.send()

    def _check_client(self) -> None:
        """Give a paused client another `idle_timeout` if it is still reading, and otherwise end its request."""
        self._timer = None
        if self._paused and self._exchange.downstream.is_delivering():
            self.pause()
        elif self._paused:
            self._exchange.refuse(Failure(408, "the client does not read the answer"))

    def fail(self, failure: Failure) -> None:
        """Break the response off, since the rest of its body will not come."""
        if self.is_open:
            self.close()
            self._exchange.response_failed(failure)

    def close(self) -> None:
        """Let go of the body.  A second call does nothing."""
        if self.is_open:
            self.is_open = False
            self.caught_up = None
            self._store.release(self._content)
            if self._timer is not None:
                self._timer.cancel()
