"""One AMQP connection of a story: it says what it is told to say, and notes everything that it hears.

What every client does anyway happens by itself: the handshake and Channel.Open before a channel is first used, and CloseOk
when the broker closes a channel or the connection.  So a story goes on after an error: the next method opens the channel.
A connection whose name begins with `raw` does nothing by itself, except the handshake if it is told to connect.

Confirms come in batches that depend on the moment.  So what is noted is the set of publishes that they settle.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Protocol

from tests.golden.rabbit import amqp
from tests.golden.rabbit.amqp import WITH_CONTENT, cut, decode_header, decode_method, frame, frames_of

HEADER = b"AMQP\0\0\x09\x01"
FENCE = "access.request"
"""The method that ends a step at the real broker: it has an answer and no effect."""
ANSWER_S = 20.0
"""How long an answer may take."""
CAPABILITIES = (
    "publisher_confirms", "exchange_exchange_bindings", "basic.nack", "consumer_cancel_notify", "connection.blocked",
    "authentication_failure_close",
)  # fmt: skip


class Link(Protocol):
    """A connection's bytes, over a socket or in memory."""

    ended: bool

    def send(self, data: bytes) -> None: ...

    def heard(self, timeout_s: float = 0.0) -> bytes:
        """Return the bytes received since the last call.  Wait up to `timeout_s` for the first one."""
        ...

    def close(self) -> None: ...


@dataclass(frozen=True)
class Heard:
    """A method that came from the broker, with its content's properties and body among the arguments."""

    channel: int
    name: str
    given: dict[str, Any]


@dataclass
class Half:
    """A content that is not complete."""

    name: str
    given: dict[str, Any]
    size: int = -1
    body: bytes = b""


@dataclass
class Confirms:
    """The publishes of one channel in confirm mode that are not settled, and what was said of the others."""

    last: int = 0
    open: set[int] = field(default_factory=set)

    def add(self) -> None:
        """One more publish."""
        self.last += 1
        self.open.add(self.last)

    def settle(self, tag: int, multiple: bool) -> list[int]:
        settled = sorted(each for each in self.open if each <= tag) if multiple else [tag]
        assert multiple or tag in self.open, f"a confirm for {tag}, which is not outstanding"
        self.open.difference_update(settled)
        return settled


class Client:
    """A connection by name.  `connect` is given by the broker's side of the story."""

    def __init__(self, name: str, connect: Callable[[], Link], vhost: str) -> None:
        self.name, self.connect, self.vhost = name, connect, vhost
        self.raw = name.startswith("raw")
        self.link: Link | None = None
        self.data = bytearray()
        self.early: list[Heard] = []  # what came on other channels while this client waited for an answer
        self.halves: dict[int, Half] = {}
        self.channels: set[int] = set()
        self.confirms: dict[int, Confirms] = {}
        self.fences: Counter[int] = Counter()  # asked on each channel, and not answered
        self.login: dict[str, Any] = {}
        self.frame_max = 131072

    # -- saying ---------------------------------------------------------------------------------------------------------

    def say(self, channel: int, name: str, given: dict[str, Any]) -> None:
        """Send one method, and wait for its answer if it has one: the real broker may be asked nothing else meanwhile."""
        if not self.raw and not self.open(channel):
            return
        assert self.link is not None
        if name == "basic.publish" and channel in self.confirms:
            self.confirms[channel].add()
        self.link.send(frames_of(channel, name, given, self.frame_max))
        if name == "channel.close":
            self._forget(channel)
        elif name == "confirm.select" and given.get("nowait"):
            self.confirms.setdefault(channel, Confirms())
        if not self.raw and f"{name}_ok" in amqp.METHODS and not given.get("nowait"):
            self._await(channel, f"{name}_ok", "basic.get_empty")

    def say_together(self, channel: int, methods: list[tuple[str, dict[str, Any]]]) -> None:
        """Send several methods without an answer in one piece, as a busy client's socket does."""
        if self.open(channel):
            assert self.link is not None
            if channel in self.confirms:
                for name, _ in methods:
                    if name == "basic.publish":
                        self.confirms[channel].add()
            self.link.send(b"".join(frames_of(channel, name, given, self.frame_max) for name, given in methods))

    def send(self, data: bytes) -> None:
        """Send bytes as they are."""
        if self.link is None:
            self.link = self.connect()
        self.link.send(data)

    def log_in(self, **login: Any) -> None:
        """Connect again, as this user and with these capabilities."""
        self.hang_up()
        self.login = login
        self.open(0)

    def open(self, channel: int) -> bool:
        """Connect and open the channel if need be.  False if the broker refused."""
        if self.link is None:
            self.link = self.connect()
            if not self._shake_hands():
                return False
        if channel and channel not in self.channels:
            self.link.send(frames_of(channel, "channel.open", {}))
            if not self._await(channel, "channel.open_ok", keep=False):
                return False
            self.channels.add(channel)
        return True

    def _shake_hands(self) -> bool:
        """From the protocol header to Connection.OpenOk.  False if the broker refused."""
        assert self.link is not None
        login: dict[str, Any] = {
            "user": "guest",
            "password": "guest",
            "vhost": self.vhost,
            "heartbeat": 0,
            "channel_max": 2047,
            "frame_max": 131072,
        } | self.login
        capabilities = login.get("capabilities", dict.fromkeys(CAPABILITIES, True))
        response = f"\0{login['user']}\0{login['password']}"
        start_ok = {"client_properties": {"capabilities": capabilities}, "mechanism": "PLAIN", "response": response}
        self.frame_max = login["frame_max"]
        tune_ok = {"channel_max": login["channel_max"], "frame_max": self.frame_max, "heartbeat": login["heartbeat"]}
        self.link.send(HEADER)
        if not self._await(0, "connection.start", keep=False):
            return False
        self.link.send(frames_of(0, "connection.start_ok", start_ok | {"locale": "en_US"}))
        if not self._await(0, "connection.tune", keep=False):
            return False
        self.link.send(frames_of(0, "connection.tune_ok", tune_ok))
        self.link.send(frames_of(0, "connection.open", {"virtual_host": login["vhost"]}))
        return self._await(0, "connection.open_ok", keep=False)

    def _await(self, channel: int, *names: str, keep: bool = True) -> bool:
        """Wait for one of these methods.  False if the channel or the connection is closed first.

        All that was heard stays for `listen`; the awaited method itself only with `keep`.
        """
        assert self.link is not None
        while True:
            heard = self._cut()
            self.early += heard
            for each in heard:
                if each.channel == channel and each.name in names:
                    if not keep:
                        self.early.remove(each)
                    return True
                if each.name == "connection.close" or (each.name == "channel.close" and each.channel == channel):
                    return False
            data = self.link.heard(ANSWER_S)
            if not data:
                return False
            self.data += data

    # -- hearing --------------------------------------------------------------------------------------------------------

    def listen(self) -> list[Heard]:
        """Return the methods received since the last call, except the answers to fences."""
        if self.link is None:
            return []
        self.data += self.link.heard()
        found, self.early = [*self.early, *self._cut()], []
        out = []
        for heard in found:
            if heard.name == "access.request_ok" and self.fences[heard.channel]:
                self.fences[heard.channel] -= 1
                continue
            out.append(heard)
            if heard.name == "confirm.select_ok":
                self.confirms.setdefault(heard.channel, Confirms())
            elif not self.raw and heard.name == "channel.close":
                self.link.send(frames_of(heard.channel, "channel.close_ok", {}))
                self._forget(heard.channel)
            elif not self.raw and heard.name == "connection.close":
                self.link.send(frames_of(0, "connection.close_ok", {}))
        said_goodbye = any(heard.name in ("connection.close", "connection.close_ok") for heard in out)
        if self.link.ended and (self.raw or not said_goodbye):
            out.append(Heard(0, "ended", {}))
        if self.link.ended or (said_goodbye and not self.raw):
            self.hang_up()
        return out

    def _cut(self) -> list[Heard]:
        """Whole methods, with their contents, from what has come."""
        if self.data.startswith(b"AMQP"):
            header = bytes(self.data[:8])
            del self.data[:8]
            return [Heard(0, "header", {"octets": header})]
        out = []
        for kind, channel, payload in cut(self.data):
            if kind == 1:
                name, given = decode_method(payload)
                if name in WITH_CONTENT:
                    self.halves[channel] = Half(name, given)
                else:
                    out.append(Heard(channel, name, given))
            elif kind == 8:
                out.append(Heard(channel, "heartbeat", {}))
            else:
                half = self.halves[channel]
                if kind == 2:
                    half.size, properties = decode_header(payload)
                    half.given |= properties
                else:
                    half.body += payload
                if len(half.body) == half.size:
                    del self.halves[channel]
                    out.append(Heard(channel, half.name, half.given | {"body": amqp.text(half.body)}))
        return out

    # -- the real broker's need -----------------------------------------------------------------------------------------

    def fence(self) -> None:
        """Ask something harmless on each channel, and so learn when all before it is done."""
        if self.link is not None and not self.raw:
            for channel in sorted(self.channels - self._closed()):
                self.link.send(frame(1, channel, amqp.encode_method(FENCE, {"realm": "/data"})))
                self.fences[channel] += 1

    def waits_at_fence(self) -> bool:
        """Whether a channel that is open has not answered yet."""
        if self.link is None or self.link.ended:
            return False
        self.early += self._cut()
        closed = self._closed()
        answered = Counter(heard.channel for heard in self.early if heard.name == "access.request_ok")
        return any(count > answered[channel] for channel, count in self.fences.items() if channel not in closed)

    def waits_for_confirms(self) -> bool:
        """Whether a publish on a channel in confirm mode is not settled yet.  Some wait for the disk."""
        if self.link is None or self.link.ended:
            return False
        self.early += self._cut()
        closed = self._closed()
        return any(self._unsettled(channel) for channel in self.confirms if channel not in closed)

    def _unsettled(self, channel: int) -> set[int]:
        unsettled = set(self.confirms[channel].open)
        for heard in self.early:
            if heard.channel == channel and heard.name in ("basic.ack", "basic.nack"):
                tag = heard.given["delivery_tag"]
                unsettled -= {each for each in unsettled if each == tag or (heard.given["multiple"] and each < tag)}
        return unsettled

    def _closed(self) -> set[int]:
        """Return the channels whose Close has arrived but was not yet returned by `listen`."""
        names = [(heard.name, heard.channel) for heard in self.early]
        if any(name == "connection.close" for name, _ in names):
            return set(self.channels)
        return {channel for name, channel in names if name == "channel.close"}

    def _forget(self, channel: int) -> None:
        self.channels.discard(channel)
        self.confirms.pop(channel, None)
        self.halves.pop(channel, None)
        self.fences.pop(channel, None)

    def hang_up(self) -> None:
        """Close the socket without a word; the next method connects again."""
        if self.link is not None:
            self.link.close()
        self.link = None
        self.data.clear()
        self.early.clear()
        for channel in list(self.channels):
            self._forget(channel)
