"""A client and a broker in one process, without a socket: methods go in, methods come out."""

from random import Random
from typing import Any

from minirabbit.broker import Broker
from minirabbit.connections.session import Session
from minirabbit.settings.options import OPTIONS
from minirabbit.store.no_log import NoLog
from minirabbit.wire.declaring import Method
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

CAPABILITIES = {"authentication_failure_close": True, "consumer_cancel_notify": True, "connection.blocked": True}


class StillClock:
    """A clock that a test moves."""

    def __init__(self) -> None:
        self.now = 1_700_000_000_000

    def now_ms(self) -> int:
        return self.now


def make_broker(store: Any = None, **settings: Any) -> Broker:
    """A broker in memory with the usual virtual host and user."""
    chosen = OPTIONS.load()
    chosen.max_message_size = 1_000_000
    for name, value in settings.items():
        setattr(chosen, name, value)
    broker = Broker(chosen, clock=StillClock(), random=Random(1), store=store or NoLog())
    broker.recover()
    return broker


def content(channel: int, header: bytes, body: bytes) -> bytes:
    """The frames behind a method with a content; the body in one frame."""
    frames = b"\x02" + channel.to_bytes(2, "big") + len(header).to_bytes(4, "big") + header + b"\xce"
    if body:
        frames += b"\x03" + channel.to_bytes(2, "big") + len(body).to_bytes(4, "big") + body + b"\xce"
    return frames


class Client:
    """One connection.  `channel` is the channel that methods use if none is named."""

    def __init__(self, broker: Broker, *, open_channel: bool = True, **login: Any) -> None:
        self.broker = broker
        self.session = Session(broker, "127.0.0.1:5000 -> 127.0.0.1:5672")
        broker.sessions[self.session] = None
        self.reader = Reader(1_000_000)
        self.session.begin()
        if open_channel:
            self.log_in(**login)
            self.call(ChannelOpen())

    def log_in(self, vhost: str = "/", user: str = "guest", password: str = "guest", **limits: int) -> list[Any]:
        """The whole handshake; returns what the server said last."""
        self.write(PROTOCOL_HEADER)
        start_ok = ConnectionStartOk({"capabilities": CAPABILITIES}, "PLAIN", f"\0{user}\0{password}".encode(), "en_US")
        self.call(start_ok, channel=0)
        self.call(ConnectionTuneOk(**{"channel_max": 2047, "frame_max": 131072, "heartbeat": 0, **limits}), channel=0)
        return self.call(ConnectionOpen(vhost), channel=0)

    def write(self, data: bytes) -> None:
        """Send octets."""
        self.broker.begin_turn()
        self.session.receive(data)
        self.broker.end_turn()

    def send(self, *methods: Method, channel: int = 1) -> None:
        """Send methods in one write."""
        self.write(b"".join(method.frame(channel) for method in methods))

    def call(self, *methods: Method, channel: int = 1) -> list[Any]:
        """Send methods; return what came since the last time."""
        self.send(*methods, channel=channel)
        return self.received()

    def publish(
        self,
        body: bytes = b"",
        key: str = "",
        exchange: str = "",
        *,
        mandatory: bool = False,
        channel: int = 1,
        **properties: Any,
    ) -> list[Any]:
        """Publish one message; return what came since the last time."""
        self.write(publishing(body, key, exchange, mandatory=mandatory, channel=channel, **properties))
        return self.received()

    def received(self) -> list[Any]:
        """What the server sent since the last time: methods, and (method, body) for those with a content.

        An item from a channel other than 1 is preceded by its channel number.
        """
        found: list[Any] = []
        for channel, payload, header, body in self.reader.receive(b"".join(self.session.take_output())):
            method = METHODS[payload[:4]].decode(payload)
            item = method if header is None else (method, body)
            found.append(item if channel < 2 else (channel, item))
        assert self.reader.error is None
        return found


def publishing(
    body: bytes = b"",
    key: str = "",
    exchange: str = "",
    *,
    mandatory: bool = False,
    channel: int = 1,
    **properties: Any,
) -> bytes:
    """The frames of one publish."""
    method = BasicPublish(0, exchange, key, mandatory, False)
    return method.frame(channel) + content(channel, make_header(len(body), **properties), body)
