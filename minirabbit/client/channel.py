"""One channel of the client in __init__.py: requests and replies, publishes and their confirms, consumers and their
messages.

A broker replies to the requests of a channel in order, so each reply belongs to the oldest waiting request.  Other
methods name their target: a delivery names its consumer, and a confirm names the number of the publish.

When a channel ends, every waiting call raises the error, and so does every later call.
"""

import asyncio
from collections import OrderedDict, deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Self

from minirabbit.errors import AmqpError, ChannelError, UnexpectedFrame
from minirabbit.wire import methods as m
from minirabbit.wire.content import with_content
from minirabbit.wire.declaring import Method
from minirabbit.wire.properties import make_header, properties_of
from minirabbit.wire.types import Table

if TYPE_CHECKING:
    from minirabbit.client import Connection


_CANCELLED = (
    "the broker ended the consumer: either somebody has deleted the queue, or its node is down. "
    "A durable queue returns with its node"
)
"""Basic.Cancel does not name its cause."""


class PublishFailed(Exception):
    """The broker did not take a message: no queue is bound for it, or the broker sent a nack.

    is_returned   no queue is bound, so the message is stored nowhere.  After a nack it may be: in the other queues of
                  its exchange, or on a node that has failed
    """

    is_returned = False


class QueueGone(Exception):
    """The broker ended a consumer because its queue was deleted, or because the queue's node is down."""


class Conversation:
    """Requests and replies on one channel; channel 0 belongs to the connection itself."""

    def __init__(self, connection: Connection, number: int) -> None:
        self.connection = connection
        self.number = number
        self.error: Exception | None = None  # the error that ended the channel
        self._requests: deque[asyncio.Future[Any]] = deque()

    def tell(self, method: Method) -> None:
        """Send a method that has no reply.  Raises the error that ended the channel."""
        self._write(method.frame(self.number))

    async def ask[Answer: Method](self, method: Method, answer: type[Answer]) -> Answer:
        """Send a method and return its reply.  Raises the error that ended the channel, also while it waits."""
        self.tell(method)
        found = await self._next_reply()
        if not isinstance(found, answer):
            raise UnexpectedFrame(f"{found} does not answer {method}")
        return found

    def _write(self, frames: bytes) -> None:
        if self.error is not None:
            raise self.error
        transport = self.connection._output.transport
        if not transport.is_closing():  # the read loop will soon report the loss, and asyncio would log each write
            transport.write(frames)

    def _next_reply(self) -> asyncio.Future[Any]:
        request: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self._requests.append(request)
        return request

    def _handle_reply(self, reply: object) -> None:
        """Pass a reply to the oldest waiting request."""
        if not self._requests:
            raise UnexpectedFrame(f"{reply} answers no request")
        request = self._requests.popleft()
        if not request.done():  # its caller may have given up
            request.set_result(reply)

    def _end(self, error: Exception) -> None:
        """Wakes everybody who waits: nothing more will come."""
        if self.error is None:
            self.error = error
            for request in self._requests:
                fail(request, error)


class Message:
    """A message from a queue.  `message_count`, after `get` only: how many others are ready."""

    def __init__(self, channel: Channel, method: m.BasicDeliver | m.BasicGetOk, header: bytes, body: bytes) -> None:
        self.body = body
        self.properties = properties_of(header)
        self.exchange = method.exchange
        self.routing_key = method.routing_key
        self.redelivered = method.redelivered
        self.delivery_tag = method.delivery_tag
        self.message_count = method.message_count if isinstance(method, m.BasicGetOk) else None
        self._channel = channel

    def ack(self, *, multiple: bool = False) -> None:
        """Acknowledge the message, and with `multiple` also all earlier deliveries of its channel."""
        self._channel.tell(m.BasicAck(self.delivery_tag, multiple))

    def reject(self, *, requeue: bool) -> None:
        """Gives the message back to its queue, or has it dropped or dead-lettered."""
        self._channel.tell(m.BasicReject(self.delivery_tag, requeue))


class Channel(Conversation):
    """One channel of a connection."""

    def __init__(self, connection: Connection, number: int) -> None:
        super().__init__(connection, number)
        self._consumers: dict[str, Consumer] = {}
        self._started = 0  # how many consumers were started
        self._published = 0
        self._unconfirmed: dict[int, Publish] = OrderedDict()  # by number; the first is found in O(1)

    async def declare_queue(
        self,
        name: str = "",
        *,
        passive: bool = False,
        durable: bool = False,
        exclusive: bool = False,
        auto_delete: bool = False,
        arguments: Table | None = None,
    ) -> m.QueueDeclareOk:
        """Create a queue, or with `passive` only ask for it; the reply has its name, `message_count`, `consumer_count`."""
        method = m.QueueDeclare(
            queue=name,
            passive=passive,
            durable=durable,
            exclusive=exclusive,
            auto_delete=auto_delete,
            arguments=arguments or {},
        )
        return await self.ask(method, m.QueueDeclareOk)

    async def declare_exchange(
        self, name: str, kind: str = "direct", *, durable: bool = False, arguments: Table | None = None
    ) -> None:
        """Creates an exchange."""
        method = m.ExchangeDeclare(exchange=name, type=kind, durable=durable, arguments=arguments or {})
        await self.ask(method, m.ExchangeDeclareOk)

    async def bind(self, queue: str, exchange: str, routing_key: str = "", arguments: Table | None = None) -> None:
        """Lets messages of an exchange into a queue."""
        method = m.QueueBind(queue=queue, exchange=exchange, routing_key=routing_key, arguments=arguments or {})
        await self.ask(method, m.QueueBindOk)

    async def publish(
        self, body: bytes, *, exchange: str = "", routing_key: str = "", mandatory: bool = True, **properties: object
    ) -> None:
        """Publishes a message, and returns when the broker has taken responsibility for it.

        mandatory    raise PublishFailed if no queue takes the message
        properties   as in wire/properties.py: delivery_mode=2, headers={"tries": 1}
        """
        confirmed = self.send(body, exchange=exchange, routing_key=routing_key, mandatory=mandatory, **properties)
        await self.connection._output.drain()
        await confirmed

    def send(
        self, body: bytes, *, exchange: str = "", routing_key: str = "", mandatory: bool = True, **properties: object
    ) -> asyncio.Future[None]:
        """Publish without waiting, and return a future for the confirm.  Many messages can thus be in flight at once."""
        [confirmed] = self.send_all([body], exchange, routing_key, mandatory, properties)
        return confirmed

    def send_all(
        self, bodies: list[bytes], exchange: str, routing_key: str, mandatory: bool, properties: dict[str, object]
    ) -> list[asyncio.Future[None]]:
        """Publish messages that differ only in their bodies, in one write.  Return a future for each confirm."""
        if not bodies:
            return []
        method = m.BasicPublish(0, exchange, routing_key, mandatory).encode()
        # A content header holds the properties and the size of the body, so bodies of one size share it.
        headers = {size: make_header(size, **properties) for size in set(map(len, bodies))}
        frame_max = self.connection.frame_max
        frames = [with_content(self.number, method, headers[len(body)], body, frame_max) for body in bodies]
        self._write(b"".join(frames))

        loop = asyncio.get_running_loop()
        confirms: list[asyncio.Future[None]] = [loop.create_future() for _ in bodies]
        for body, confirmed in zip(bodies, confirms, strict=True):
            content = exchange, routing_key, headers[len(body)], body
            self._published += 1
            self._unconfirmed[self._published] = Publish(confirmed, content)
        return confirms

    async def consume(
        self, queue: str, *, prefetch: int = 100, no_ack: bool = False, arguments: Table | None = None
    ) -> Consumer:
        """Starts a consumer: the messages of the queue, to be taken with `async for`.

        prefetch   how many messages the broker sends ahead of their acknowledgement
        no_ack     messages count as done with once they are sent
        """
        await self.ask(m.BasicQos(prefetch_count=prefetch), m.BasicQosOk)
        self._started += 1
        consumer = Consumer(self, f"mini-{self._started}")
        self._consumers[consumer.tag] = consumer  # before the reply: deliveries may come right after it
        method = m.BasicConsume(queue=queue, consumer_tag=consumer.tag, no_ack=no_ack, arguments=arguments or {})
        await self.ask(method, m.BasicConsumeOk)
        return consumer

    async def get(self, queue: str, *, no_ack: bool = False) -> Message | None:
        """The first message of the queue, or None if it is empty."""
        self.tell(m.BasicGet(queue=queue, no_ack=no_ack))
        found = await self._next_reply()
        return found if isinstance(found, Message) else None

    async def close(self) -> None:
        """Closes the channel; messages that were not acknowledged go back to their queues."""
        if self.error is None:
            await self.ask(m.ChannelClose(200, "Goodbye"), m.ChannelCloseOk)
            self._end(ChannelError("the channel is closed"))

    def _handle_channel_method(self, method: Method, header: bytes, body: bytes) -> None:
        """Handle a method that the broker sent on this channel."""
        match method:
            case m.BasicDeliver():
                if consumer := self._consumers.get(method.consumer_tag):
                    consumer._arrived.put_nowait(Message(self, method, header, body))
            case m.BasicAck():
                self._confirm(method.delivery_tag, method.multiple, None)
            case m.BasicNack():
                self._confirm(method.delivery_tag, method.multiple, "the broker refused the message")
            case m.BasicReturn():
                # A returned message has no number, so it is taken for the oldest publish with the same content.
                content = method.exchange, method.routing_key, header, body
                for publish in self._unconfirmed.values():
                    if publish.content == content and not publish.returned:
                        publish.returned = f"{method.reply_text}: no queue takes the message"
                        break
            case m.BasicCancel():
                if consumer := self._consumers.pop(method.consumer_tag, None):
                    consumer._arrived.put_nowait(QueueGone(_CANCELLED))
            case m.BasicGetOk():
                self._handle_reply(Message(self, method, header, body))
            case m.ChannelClose():
                self.tell(m.ChannelCloseOk())
                self._end(error_of(method.reply_code, method.reply_text, ChannelError))
            case _:
                self._handle_reply(method)

    def _confirm(self, number: int, multiple: bool, refusal: str | None) -> None:
        """The broker has confirmed or refused one publish, or all up to this number."""
        first = next(iter(self._unconfirmed), 0) if multiple else number
        for each in range(first, number + 1):
            publish = self._unconfirmed.pop(each, None)
            if publish is None or publish.confirmed.done():
                continue
            reason = refusal or publish.returned
            if reason:
                error = PublishFailed(reason)
                error.is_returned = refusal is None
                fail(publish.confirmed, error)
            else:
                publish.confirmed.set_result(None)

    def _end(self, error: Exception) -> None:
        if self.error is None:
            self.connection._channels.pop(self.number, None)
            for publish in self._unconfirmed.values():
                fail(publish.confirmed, error)
            for consumer in self._consumers.values():
                consumer._arrived.put_nowait(error)
        super()._end(error)


class Consumer:
    """The messages of a queue as they come, for `async for`.  Ends after `cancel`, and raises what ended the channel."""

    def __init__(self, channel: Channel, tag: str) -> None:
        self.channel = channel
        self.tag = tag
        self._arrived: asyncio.Queue[Message | Exception] = asyncio.Queue()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Message:
        found = await self._arrived.get()
        if isinstance(found, Exception):
            self._arrived.put_nowait(found)  # for the next one who asks
            raise found
        return found

    @property
    def is_ready(self) -> bool:
        """Whether the next message, or the end, has arrived already."""
        return not self._arrived.empty()

    async def cancel(self) -> None:
        """Stop the deliveries.  Messages that have arrived can still be read."""
        await self.channel.ask(m.BasicCancel(self.tag), m.BasicCancelOk)
        self.channel._consumers.pop(self.tag, None)
        self._arrived.put_nowait(StopAsyncIteration())


@dataclass(slots=True)
class Publish:
    """A publish that the broker has not confirmed yet."""

    confirmed: asyncio.Future[None]
    content: tuple[str, str, bytes, bytes]
    """Exchange, routing key, content header and body: a message that comes back is known by them."""
    returned: str = ""
    """Why the message came back, if it did; the confirm follows."""


def fail(waiting: asyncio.Future[Any], error: Exception) -> None:
    """Fail a future, without asyncio's warning that nobody retrieved the exception."""
    if not waiting.done():
        waiting.set_exception(error)
        waiting.exception()


def error_of(code: int, text: str, family: type[AmqpError]) -> AmqpError:
    """The error for the reply code and the reply text of a close."""
    for kind in family.__subclasses__():
        if kind.code == code:
            return kind(text.removeprefix(kind.name).removeprefix(" - "))
    return family(f"{code} {text}")
