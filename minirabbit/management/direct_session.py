"""A session without a socket, through which the API declares, binds, publishes and gets.

    PUT /api/queues/%2F/jobs ── Queue.Declare, as frames ── Session ── handlers/ ── the virtual host

A route builds the method that an AMQP client would send.  So every rule exists once, and holds for both: permissions,
internal exchanges, the lengths of names, the size of a message, alarms.  RabbitMQ calls this a direct connection.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Self

from minirabbit.connections.channel import Channel
from minirabbit.connections.handshake import RUNNING
from minirabbit.connections.session import FRAME_MAX_MOST, Session
from minirabbit.errors import AmqpError, PreconditionFailed
from minirabbit.wire.content import with_content
from minirabbit.wire.declaring import METHODS, Method
from minirabbit.wire.reader import Reader

if TYPE_CHECKING:
    from minirabbit.broker import Broker
    from minirabbit.definitions.access import User
    from minirabbit.virtual_host import VirtualHost

CHANNEL = 1


class Reply(NamedTuple):
    """A method that the broker sent, with its content header and body if it has a content."""

    method: Method
    header: bytes | None
    body: bytes


class DirectSession(Session):
    """A user's session with one open channel.  Use it in a `with` block, within one turn."""

    def __init__(self, broker: Broker, user: User, host: VirtualHost) -> None:
        super().__init__(broker, "management API")
        self.user = user
        self.use_limits(CHANNEL, FRAME_MAX_MOST, 0)
        self.enter(host)
        self.handshake.state = RUNNING
        self.channels[CHANNEL] = Channel(self, host, CHANNEL)
        self.broker.counts.channels_opened += 1
        self._error: AmqpError | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.lost()

    def call(self, method: Method, header: bytes | None = None, body: bytes = b"") -> list[Reply]:
        """Carry out a method, with a content if `header` is given, and return the replies.  Raises AmqpError."""
        try:
            frames = method.frame(CHANNEL)
        except (ValueError, RecursionError) as error:
            raise PreconditionFailed(f"AMQP cannot express this {method.NAME}: {error}") from None
        if header is not None:
            frames = with_content(CHANNEL, method.encode(), header, body, self.frame_max)
        self.receive(frames)
        if self._error is not None:
            raise self._error
        items = Reader(self.frame_max, FRAME_MAX_MOST).receive(b"".join(self.take_output()))
        return [Reply(METHODS[payload[:4]].decode(payload), header, body) for _, payload, header, body in items]

    def refuse(self, number: int, payload: bytes, error: AmqpError) -> None:
        """Keep the error for `call`, instead of sending it as a Channel.Close."""
        self._error = error
