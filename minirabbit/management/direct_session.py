"""A session without a socket, through which the API declares, binds, publishes and gets.

    PUT /api/queues/%2F/jobs ── Queue.Declare, as frames ── Session ── handlers/ ── the virtual host

A route builds the method that an AMQP client would send.  So every rule exists once, and holds for both: permissions,
internal exchanges, the lengths of names, the size of a message, alarms.  RabbitMQ calls this a direct connection.
"""

import asyncio
from typing import TYPE_CHECKING, NamedTuple

from minirabbit.connections.channel import Channel
from minirabbit.connections.handshake import RUNNING
from minirabbit.connections.session import FRAME_MAX_MOST, Session
from minirabbit.errors import AmqpError, ConnectionForced, PreconditionFailed
from minirabbit.wire.content import with_content
from minirabbit.wire.declaring import Method
from minirabbit.wire.methods import METHODS, BasicGet
from minirabbit.wire.reader import Reader
from serving.garbage import without_traceback

if TYPE_CHECKING:
    from minirabbit.definitions.access import User
    from minirabbit.server import Server
    from minirabbit.virtual_host import VirtualHost

CHANNEL = 1
POLL_SECONDS = 0.001
"""How often a session that waits looks for its replies."""


class Reply(NamedTuple):
    """A method that the broker sent, with its content header and body if it has a content."""

    method: Method
    header: bytes | None
    body: bytes


class DirectSession(Session):
    """A user's session with one open channel.  It serves one request."""

    def __init__(self, server: Server, user: User, host: VirtualHost) -> None:
        super().__init__(server.broker, "management API")
        self._server = server
        self.user = user
        self.use_limits(CHANNEL, FRAME_MAX_MOST, 0)
        self.enter(host)
        self.handshake.state = RUNNING
        self.channels[CHANNEL] = self._channel = Channel(self, host, CHANNEL)
        self.broker.counts.channels_opened += 1
        self._error: AmqpError | None = None

    def start(self, method: Method, header: bytes | None = None, body: bytes = b"") -> None:
        """Carry out a method as far as that needs no waiting, with a content if `header` is given.  Raises AmqpError."""
        try:
            frames = method.frame(CHANNEL)
        except (ValueError, RecursionError) as error:
            raise PreconditionFailed(f"AMQP cannot express this {method.NAME}: {error}") from None
        if header is not None:
            frames = with_content(CHANNEL, method.encode(), header, body, self.frame_max)
        self._server.begin_turn()
        self.receive(frames)

        # A single node finishes the method in this turn.  But a Basic.Get may need many turns to drop expired messages.
        must_finish = self.broker.cluster is None and not isinstance(method, BasicGet)
        while self.is_busy and must_finish:
            self.share.renew(self.broker.turn)
            self.go_on()
        self._raise_error()

    async def replies(self) -> list[Reply]:
        """Wait until the last method is carried out, and return the replies.  Raises AmqpError."""
        while self._is_waiting():  # noqa: ASYNC110  no single event stands for all that it may wait for
            await asyncio.sleep(POLL_SECONDS)
        self._raise_error()
        items = Reader(self.frame_max, FRAME_MAX_MOST).receive(b"".join(self.take_output()))
        return [Reply(METHODS[payload[:4]].decode(payload), header, body) for _, payload, header, body in items]

    async def call(self, method: Method, header: bytes | None = None, body: bytes = b"") -> list[Reply]:
        """Carry out a method, and return the replies.  Raises AmqpError."""
        self.start(method, header, body)
        return await self.replies()

    def _is_waiting(self) -> bool:
        """Return whether a reply is still to come.  A single node's confirm does not count: site.py waits for the disk."""
        member = self.broker.cluster
        confirms = self._channel.confirms
        if member is None:
            return self.is_busy
        if not member.serving:
            raise ConnectionForced("this node has paused")
        return bool(self.is_busy or self.awaited or (confirms is not None and confirms.unconfirmed))

    def _raise_error(self) -> None:
        error = self._error
        self._error = None
        try:
            if error is not None:
                raise error
        finally:
            del error  # it would form a cycle with its traceback, which holds the request

    def refuse(self, number: int, payload: bytes, error: AmqpError) -> None:
        """Keep the error for the caller, instead of sending it as a Channel.Close."""
        self._error = without_traceback(error)
