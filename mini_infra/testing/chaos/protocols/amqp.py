"""AMQP 0-9-1.  A frame has a kind, a channel, a size, a payload and an end mark.

A publish is a method, a header and bodies.
"""

from collections import defaultdict, deque
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from mini_infra.testing.chaos.moments import AMQP_ACK, AMQP_PUBLISH, Moment, When
from mini_infra.testing.chaos.protocols.frames import Event, Parser, Protocol, Stream
from mini_infra.testing.chaos.steps import Outcome, Passage, Request, Role
from minirabbit.errors import AmqpError
from minirabbit.wire import methods
from minirabbit.wire.methods import METHODS

METHOD = 1
HEADER = 2
BODY = 3
SETTLING = {methods.BasicAck: "ack", methods.BasicNack: "nack", methods.BasicReject: "reject"}
COMMIT = Request.of(Role.WRITE, "tx.commit")


@dataclass
class Channel:
    is_transactional: bool = False
    publish: Request | None = None
    missing_bytes: int = 0  # of the message that is being published
    # The queue of each consume or get that awaits its response.
    pending_queues: deque[str] = field(default_factory=deque)
    queues: dict[str | int, str] = field(default_factory=dict)  # by consumer tag, and by delivery tag

    def write(self, when: When, request: Request | None) -> list[Event]:
        """A transaction is one step, at its commit."""
        return [Passage(when, request)] if request and not self.is_transactional else []


class Amqp(Protocol):
    def __init__(self, shared: dict[Any, Any]) -> None:
        super().__init__(shared)
        self._channels: defaultdict[int, Channel] = defaultdict(Channel)

    def _request(self, stream: Stream) -> Parser[list[Event]]:
        kind, number, payload = yield from _frame(stream)
        channel = self._channels[number]
        if kind == METHOD:
            return self._on_method(number, _method(payload))
        if kind == HEADER:
            channel.missing_bytes = int.from_bytes(payload[4:12])
        elif kind == BODY:
            channel.missing_bytes -= len(payload)
        if kind not in (HEADER, BODY) or channel.missing_bytes:
            return []
        return [Moment(When.AFTER, AMQP_PUBLISH), *channel.write(When.AFTER, channel.publish)]

    def _on_method(self, number: int, method: Any) -> list[Event]:
        channel = self._channels[number]
        match method:
            case methods.BasicPublish():
                target = f"{method.exchange} {method.routing_key}".strip()
                channel.publish = Request.of(Role.WRITE, "publish", target)
                return [Moment(When.BEFORE, AMQP_PUBLISH), *channel.write(When.BEFORE, channel.publish)]
            case methods.BasicAck() | methods.BasicNack() | methods.BasicReject():
                request = Request.of(Role.WRITE, SETTLING[type(method)], channel.queues.pop(method.delivery_tag, ""))
                events: list[Event] = [Moment(when, AMQP_ACK) for when in When if type(method) is methods.BasicAck]
                return events + channel.write(When.BEFORE, request) + channel.write(When.AFTER, request)
            case methods.BasicGet():
                channel.pending_queues.append(method.queue)
                return [Passage(When.BEFORE, Request.of(Role.TAKE, "get", method.queue))]
            case methods.BasicConsume(no_wait=True):
                channel.queues[method.consumer_tag] = method.queue
            case methods.BasicConsume():
                channel.pending_queues.append(method.queue)
            case methods.TxCommit():
                return [Passage(When.BEFORE, COMMIT)]
            case methods.TxSelect():
                channel.is_transactional = True
            case methods.ChannelOpen():  # its number may have been used before
                del self._channels[number]
        return []

    def _response(self, stream: Stream) -> Parser[list[Event]]:
        kind, number, payload = yield from _frame(stream)
        channel = self._channels[number]
        match method := _method(payload) if kind == METHOD else None:
            case methods.BasicDeliver():
                queue = channel.queues[method.delivery_tag] = channel.queues.get(method.consumer_tag, "")
                return [Passage(When.AFTER, Request.of(Role.DELIVERY, "deliver", queue), Outcome.DATA)]
            case methods.BasicGetOk():
                queue = channel.queues[method.delivery_tag] = channel.pending_queues.popleft()
                return [Passage(When.AFTER, Request.of(Role.TAKE, "get", queue), Outcome.DATA)]
            case methods.BasicGetEmpty():
                channel.pending_queues.popleft()
            case methods.BasicConsumeOk():
                channel.queues[method.consumer_tag] = channel.pending_queues.popleft()
            case methods.TxCommitOk():
                return [Passage(When.AFTER, COMMIT)]
        return []


def _frame(stream: Stream) -> Parser[tuple[int, int, bytes]]:
    if (yield from stream.peek(4)) == b"AMQP":  # the protocol header
        yield from stream.take(8)
    kind = yield from stream.integer(1)
    channel = yield from stream.integer(2)
    payload = yield from stream.take((yield from stream.integer(4)) + 1)
    return kind, channel, payload[:-1]


def _method(payload: bytes) -> Any:
    """Return the method in a payload, or None if minirabbit could not read it either."""
    with suppress(KeyError, AmqpError):
        return METHODS[payload[:4]].decode(payload)
    return None
