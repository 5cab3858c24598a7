"""The whole server inside the running loop, on a port that the kernel chose, and a client that sees methods."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from random import Random

from durable.real_disk import RealDisk
from minirabbit.server import Server
from minirabbit.wire.methods import (
    METHODS,
    BasicPublish,
    ChannelOpen,
    ConnectionOpen,
    ConnectionStartOk,
    ConnectionTuneOk,
)
from minirabbit.wire.properties import make_header
from minirabbit.wire.reader import PROTOCOL_HEADER, Reader
from serving.clock import SystemClock
from serving.listener import Tcp
from tests.minirabbit.brokers import make_settings

DEADLINE_S = 20
CAPABILITIES = {"authentication_failure_close": True, "consumer_cancel_notify": True, "connection.blocked": True}


class Client:
    """Methods out, methods in; every wait has a deadline."""

    def __init__(self, reader, writer):
        self.reader, self.writer = reader, writer
        self.frames = Reader()
        self.items = []

    async def log_in(self, vhost="/", user="guest", password="guest", heartbeat=0):
        """The whole handshake, and channel 1."""
        self.writer.write(PROTOCOL_HEADER)
        login = f"\0{user}\0{password}".encode()
        self.send(ConnectionStartOk({"capabilities": CAPABILITIES}, "PLAIN", login), channel=0)
        self.send(ConnectionTuneOk(2047, 131072, heartbeat), ConnectionOpen(vhost), channel=0)
        self.send(ChannelOpen())
        return [type(await self.next()).__name__ for _ in range(4)]

    def send(self, *methods, channel=1):
        self.writer.write(b"".join(method.frame(channel) for method in methods))

    def publish(self, key, body=b"", exchange="", **properties):
        self.writer.write(publishing(key, body, exchange, **properties))

    async def call(self, method, channel=1):
        self.send(method, channel=channel)
        return await self.next()

    async def next(self):
        """The next method, with its body behind it if it has one.  None at the end of the connection."""
        async with asyncio.timeout(DEADLINE_S):
            while not self.items:
                data = await self.reader.read(2**18)
                if not data:
                    return None
                self.items += self.frames.receive(data)
        _, payload, header, body = self.items.pop(0)
        method = METHODS[payload[:4]].decode(payload)
        return method if header is None else (method, body)

    async def rest(self):
        """All octets until the server closes; a reset counts as the end."""
        pieces = []
        async with asyncio.timeout(DEADLINE_S):
            try:
                while piece := await self.reader.read(2**16):
                    pieces.append(piece)
            except ConnectionError:
                pass
        return b"".join(pieces)


def publishing(key, body=b"", exchange="", **properties):
    """The frames of one publish on channel 1."""
    header = make_header(len(body), **properties)
    pieces = [body[start : start + 131064] for start in range(0, len(body), 131064)]
    frames = [frame(2, 1, header), *(frame(3, 1, piece) for piece in pieces)]
    return BasicPublish(0, exchange, key).frame(1) + b"".join(frames)


def frame(kind, channel, payload):
    return bytes([kind]) + channel.to_bytes(2, "big") + len(payload).to_bytes(4, "big") + payload + b"\xce"


class Live:
    """A started server; `dial()` opens a client that is hung up in the end."""

    def __init__(self, server, stack):
        self.server, self._stack = server, stack
        self.port = server.listener.port
        self.broker = server.broker

    async def dial(self, **how):
        """A client that has not said anything yet."""
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port, limit=2**26, **how)
        self._stack.callback(lambda: writer.transport.abort())  # keeps the writer: Python closes a dropped one
        return Client(reader, writer)

    async def client(self, **login):
        """A client with an open channel."""
        client = await self.dial()
        await client.log_in(**login)
        return client


@asynccontextmanager
async def live_server(endpoints=None, *, alarms=None, clock=None, disk=None, disk_free=lambda: None, **settings):
    """A server with `settings`, in memory unless they name a folder; stopped on leaving."""
    async with AsyncExitStack() as stack:
        sites = {"management_tcp_port": None, "prometheus_tcp_port": None}
        server = Server(
            make_settings(**{"dir": "", "drain_seconds": 0.2, **sites, **settings}),
            clock=clock or SystemClock(),
            random=Random(7),
            disk=disk or RealDisk(),
            endpoints=endpoints or [Tcp("127.0.0.1", 0)],
            alarms=alarms,
            disk_free=disk_free,
        )
        stack.push_async_callback(server.background.stop)
        stack.push_async_callback(server.stop)  # also after a refused start, as the program does
        await server.start()
        yield Live(server, stack)
