"""A small client of any RabbitMQ, on the codec of the server.

    async with await connect("amqp://guest:guest@localhost/") as connection:
        channel = await connection.channel()
        await channel.declare_queue("jobs", durable=True)
        await channel.publish(b"hello", routing_key="jobs")          returns when the broker has confirmed the message
        async for message in await channel.consume("jobs", prefetch=10):
            print(message.body)
            message.ack()

One task reads the socket and hands each method to its channel (channel.py).  An error of the protocol ends the channel
or the connection.  It is raised in all waiting and later calls, as the class that errors.py has for its code.

A method that has no function here can be sent directly: `await channel.ask(QueueDelete(queue="jobs"), QueueDeleteOk)`.

Source: AMQP 0-9-1, section 2.2.4, "The Connection Class"; https://www.rabbitmq.com/docs/confirms.
"""

import asyncio
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple, Self
from urllib.parse import unquote, urlsplit

from minirabbit.client.channel import Channel, Conversation, error_of
from minirabbit.errors import AmqpError, CommandInvalid, ConnectionError_
from minirabbit.wire import methods as m
from minirabbit.wire.content import HEARTBEAT
from minirabbit.wire.fast import FastReader
from minirabbit.wire.methods import METHODS
from minirabbit.wire.reader import PROTOCOL_HEADER, Item
from minirabbit.wire.types import Table

READ_BYTES = 256 * 1024
FRAME_MAX = 131072
GOODBYE_S = 2.0
"""How long `close` waits for a reply, and then again for buffered output to be sent."""
CAPABILITIES: Table = {
    "publisher_confirms": True,
    "basic.nack": True,
    "consumer_cancel_notify": True,
    "connection.blocked": True,
    "authentication_failure_close": True,
}
"""What this client understands of RabbitMQ's extensions; the broker leaves out what a client does not name."""


class ConnectionLost(Exception):
    """The connection ended without a Connection.Close."""


class Address(NamedTuple):
    """The address of a broker, and the credentials to log in with."""

    host: str
    port: int
    user: str
    password: str
    virtual_host: str
    tls: bool

    @classmethod
    def parse(cls, url: str) -> Self:
        """Reads amqp://user:password@host:port/vhost, or amqps:// for TLS.  Raises ValueError.

        What is left out has RabbitMQ's default.  The virtual host is percent-encoded: `/%2F` names `/`, and so does no path.
        """
        parts = urlsplit(url)
        if parts.scheme not in ("amqp", "amqps"):
            raise ValueError(f"{url!r} does not begin with amqp:// or amqps://")
        if "/" in parts.path[1:]:
            raise ValueError(f"the virtual host of {url!r} holds a slash: write it as %2F")
        tls = parts.scheme == "amqps"
        return cls(
            host=parts.hostname or "localhost",
            port=parts.port or (5671 if tls else 5672),
            user=unquote(parts.username or "guest"),
            password=unquote(parts.password or "guest"),
            virtual_host=unquote(parts.path[1:]) or "/",
            tls=tls,
        )


async def connect(url: str, *, timeout_s: float = 10.0, heartbeat_s: int = 60, name: str = "mini") -> Connection:
    """Connect and log in; return a connection that is ready for channels.

    heartbeat_s   the heartbeat interval.  A peer that is silent for twice as long counts as dead; 0 turns this off
    name          how the broker's management shows the connection

    Raises ValueError for an invalid URL, OSError or TimeoutError if nobody replies, an AmqpError that says what the
    broker does not allow, and ConnectionLost if it hangs up without a reason.
    """
    address = Address.parse(url)
    context = ssl.create_default_context() if address.tls else None
    async with asyncio.timeout(timeout_s):
        connection = Connection(*await asyncio.open_connection(address.host, address.port, ssl=context))
        try:
            await connection._log_in(address, heartbeat_s, name)
        except BaseException:
            connection._end(ConnectionLost("the handshake failed"))
            raise
    return connection


class Connection(Conversation):
    """One connection to a broker, as `connect` makes it.  Leaving its `async with` closes it.

    blocked      the alarm for which the broker reads no publishes at the moment, or None
    on_blocked   is called when that changes
    """

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        super().__init__(self, 0)
        self.blocked: str | None = None
        self.on_blocked: Callable[[str | None], None] = lambda reason: None
        self.server_properties: Table = {}
        self.frame_max = FRAME_MAX
        self._input = reader
        self._output = writer
        self._frames = FastReader(FRAME_MAX, body_max=2**64)
        self._channels: dict[int, Channel] = {}
        self._heard_at = asyncio.get_running_loop().time()
        self._tasks = [asyncio.create_task(self._read_loop())]

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def channel(self) -> Channel:
        """Opens a channel on which every publish is confirmed."""
        number = next(number for number in range(1, 65536) if number not in self._channels)
        channel = Channel(self, number)
        self._channels[number] = channel
        await channel.ask(m.ChannelOpen(), m.ChannelOpenOk)
        await channel.ask(m.ConfirmSelect(), m.ConfirmSelectOk)
        return channel

    async def close(self) -> None:
        """Send Connection.Close and close the socket.  Do nothing if the connection has ended already.

        During an alarm RabbitMQ does not read what publishers send, and so does not reply.  The wait ends after
        GOODBYE_S.
        """
        if self.error is None:
            with suppress(AmqpError, ConnectionLost, OSError, TimeoutError):  # it may end by itself meanwhile
                async with asyncio.timeout(GOODBYE_S):
                    await self.ask(m.ConnectionClose(200, "Goodbye"), m.ConnectionCloseOk)
        self._end(ConnectionLost("the connection is closed"))
        await asyncio.wait(self._tasks, timeout=GOODBYE_S)
        self._output.transport.abort()  # what the broker has not taken by now is lost

    async def _log_in(self, address: Address, heartbeat_s: int, name: str) -> None:
        """The handshake: who we are, how large frames may be, which virtual host."""
        self._write(PROTOCOL_HEADER)
        start: m.ConnectionStart = await self._next_reply()
        self.server_properties = start.server_properties
        response = f"\0{address.user}\0{address.password}".encode()
        about: Table = {"product": "mini", "connection_name": name, "capabilities": CAPABILITIES}
        tune = await self.ask(m.ConnectionStartOk(about, "PLAIN", response), m.ConnectionTune)
        self.frame_max = self._frames.frame_max = min(tune.frame_max or FRAME_MAX, FRAME_MAX)
        self.tell(m.ConnectionTuneOk(tune.channel_max, self.frame_max, heartbeat_s))
        await self.ask(m.ConnectionOpen(address.virtual_host), m.ConnectionOpenOk)
        if heartbeat_s:
            self._tasks.append(asyncio.create_task(self._send_heartbeats(heartbeat_s)))

    async def _read_loop(self) -> None:
        """Read from the socket and dispatch each method, until the socket is closed."""
        try:
            while data := await self._input.read(READ_BYTES):
                self._heard_at = asyncio.get_running_loop().time()
                for item in self._frames.receive(data):
                    self._handle_method(item)
                if self._frames.error is not None:
                    raise self._frames.error
            self._end(ConnectionLost("the broker closed the connection"))
        except Exception as error:  # any error must reach the callers, or they would wait forever
            self._end(error)

    async def _send_heartbeats(self, interval_s: int) -> None:
        """Send heartbeats, and end the connection if the broker stays silent."""
        while self.error is None:
            self._write(HEARTBEAT)
            await asyncio.sleep(interval_s / 2)
            if asyncio.get_running_loop().time() - self._heard_at > 2 * interval_s:
                self._end(ConnectionLost(f"the broker was silent for {2 * interval_s} s"))

    def _handle_method(self, item: Item) -> None:
        """Handle one method from the broker, with its content if it has one."""
        number, payload, header, body = item
        if payload[:4] not in METHODS:
            raise CommandInvalid(f"the broker sent a method that this client does not know: {payload[:4].hex()}")
        method = METHODS[payload[:4]].decode(payload)
        if number:
            if channel := self._channels.get(number):
                channel._handle_channel_method(method, header or b"", body)
        elif isinstance(method, m.ConnectionClose):
            self.tell(m.ConnectionCloseOk())
            self._end(error_of(method.reply_code, method.reply_text, ConnectionError_))
        elif isinstance(method, m.ConnectionBlocked | m.ConnectionUnblocked):
            self.blocked = method.reason if isinstance(method, m.ConnectionBlocked) else None
            self.on_blocked(self.blocked)
        else:
            self._handle_reply(method)

    def _end(self, error: Exception) -> None:
        """Fail all that waits on the connection and on its channels, and close the socket."""
        super()._end(error)
        for channel in list(self._channels.values()):
            channel._end(error)
        for task in self._tasks[1:]:  # the first one is `_read_loop`
            task.cancel()
        self._output.close()  # which ends `_read_loop`, too
