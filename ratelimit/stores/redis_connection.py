"""One socket to Redis: it sends the *greeting* (AUTH, SELECT, PING), and turns the incoming bytes into replies.

hiredis parses RESP.  redis_link.py decides what is sent and when, and replaces a connection that is lost.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any, cast

import hiredis

NOT_YET = object()
pack: Callable[[Sequence[str | bytes | int]], bytes] = hiredis.pack_command  # type: ignore[assignment]  # needs a tuple
ReplyError = hiredis.ReplyError
_NO_PASSWORD = ("without any password configured", "but no password is set")
"""How a Redis without a password refuses AUTH: today's words, and those of older versions."""


class Connection(asyncio.Protocol):
    """One socket to Redis.  It parses the incoming bytes, and hands on whole replies.

    on_replies  gets the replies that follow the greeting, and returns False if there are more replies than commands
    on_lost     gets this connection when it ends, and the reason
    """

    def __init__(self, on_replies: Callable[[list[Any]], bool], on_lost: Callable[[Connection, str], None]) -> None:
        self._on_replies = on_replies
        self._on_lost = on_lost
        self._reader = hiredis.Reader(notEnoughData=NOT_YET)
        self._greeting: asyncio.Future[None] | None = None
        self._unanswered = 0  # commands of the greeting, and probes
        self._probes = 0
        self._has_empty_password = False
        self.redirections: list[str] = []  # the MOVED errors that the probes have got

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    async def greet(self, commands: list[tuple[str, ...]], probes: Sequence[tuple[str, ...]] = ()) -> None:
        """Send the greeting and wait for its replies.  Raises ReplyError for a wrong password or an unknown database.

        probes  further commands, which may fail.  A cluster redirects them, and so reveals its other nodes
        """
        # The connection may have ended while the caller awaited it.  uvloop would then refuse the write with a RuntimeError.
        if self.transport.is_closing():
            raise ConnectionError("the server hung up")

        self._unanswered = len(commands) + len(probes)
        self._probes = len(probes)
        self._has_empty_password = ("AUTH", "") in commands
        self._greeting = asyncio.get_running_loop().create_future()
        self.transport.write(b"".join(map(pack, [*commands, *probes])))
        await self._greeting
        self._greeting = None

    def data_received(self, data: bytes) -> None:
        """Parse Redis's replies, and hand them to the calls that wait for them."""
        reader = self._reader
        reader.feed(data)
        replies = []
        try:
            while (reply := reader.gets()) is not NOT_YET:
                replies.append(reply)
        except hiredis.ProtocolError as error:
            self._end(f"not a reply of Redis: {error}")
            return
        if self._greeting is not None:
            self._greeted(replies)
        elif not self._on_replies(replies):
            self._end("more replies than commands")

    def _greeted(self, replies: list[Any]) -> None:
        """Take replies to the greeting.  An error fails it, unless that answers one of the probes, which come last."""
        assert self._greeting is not None
        required = replies[: max(0, self._unanswered - self._probes)]
        self._unanswered -= len(replies)
        self.redirections += [str(reply) for reply in replies if str(reply).startswith("MOVED ")]
        refused = next((reply for reply in required if self._is_refusal(reply)), None)
        if self._greeting.done():
            return
        if refused is not None:
            self._greeting.set_exception(refused)
        elif not self._unanswered:
            self._greeting.set_result(None)

    def _is_refusal(self, reply: object) -> bool:
        """Return whether a reply fails the greeting.  An empty password is no mistake if Redis has none."""
        # A compose file makes `redis://:@host` from an unset variable, and starts Redis without a password.
        if self._has_empty_password and any(words in str(reply) for words in _NO_PASSWORD):
            return False
        return isinstance(reply, ReplyError)

    def _end(self, reason: str) -> None:
        self.transport.abort()
        self.connection_lost(ConnectionError(reason))

    def connection_lost(self, error: Exception | None) -> None:
        """Fail an unfinished greeting, and report the loss."""
        reason = str(error or "the server hung up")
        if self._greeting is not None and not self._greeting.done():
            self._greeting.set_exception(ConnectionError(reason))
        self._on_lost(self, reason)
