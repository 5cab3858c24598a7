"""The smallest RabbitMQ client: AMQP 0-9-1 on asyncio streams, one channel to a connection.

Scenarios must not share code with the server they judge, so they bring a client of their own.  It is slow and obvious:
one table says what arguments each method has, and both directions go by it.

    frame    kind u8, channel u16, size u32 | payload | 0xCE
    publish  method frame, content header frame, body frames: the same three that come back as a delivery

    client = await Client.connected(connect)
    await client.call("queue.declare", 0, "jobs", ...)      one reply; other methods are kept for `receive`
    await client.receive()                                  deliveries, confirms, returns, in the order they came

Source: AMQP 0-9-1 specification; RabbitMQ documentation, "AMQP 0-9-1 protocol extensions" and "Errata".
Next: queues.py says which queues there are.
"""

import asyncio
import struct
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
Connect = Callable[[], Awaitable[Streams]]

METHOD = 1
HEADER = 2
BODY = 3
HEARTBEAT = 8
END = b"\xce"
FRAME_MAX = 131072
DISK_REFUSES = "the disk refuses this change"  # this INTERNAL_ERROR is no bug: the outcome of the change is unknown
FAULTS = (501, 502, 503, 504, 505, 540, 541)
"""Reply codes from FRAME_ERROR to UNEXPECTED_FRAME, NOT_IMPLEMENTED, INTERNAL_ERROR."""
CHANNEL = 1

NUMBERS = {"o": "B", "h": "H", "l": "I", "L": "Q", "T": "Q"}
"""Argument letters that are plain numbers.  The others: s short string, S long string, F table, b bit; neighbouring
bits share bytes."""

METHODS = {
    "connection.start": (10, 10, "ooFSS"),
    "connection.start-ok": (10, 11, "FsSs"),
    "connection.tune": (10, 30, "hlh"),
    "connection.tune-ok": (10, 31, "hlh"),
    "connection.open": (10, 40, "ssb"),
    "connection.open-ok": (10, 41, "s"),
    "connection.close": (10, 50, "hshh"),
    "connection.close-ok": (10, 51, ""),
    "connection.blocked": (10, 60, "s"),
    "connection.unblocked": (10, 61, ""),
    "channel.open": (20, 10, "s"),
    "channel.open-ok": (20, 11, "S"),
    "channel.close": (20, 40, "hshh"),
    "channel.close-ok": (20, 41, ""),
    "exchange.declare": (40, 10, "hssbbbbbF"),
    "exchange.declare-ok": (40, 11, ""),
    "exchange.delete": (40, 20, "hsbb"),
    "exchange.delete-ok": (40, 21, ""),
    "exchange.bind": (40, 30, "hsssbF"),
    "exchange.bind-ok": (40, 31, ""),
    "queue.declare": (50, 10, "hsbbbbbF"),
    "queue.declare-ok": (50, 11, "sll"),
    "queue.bind": (50, 20, "hsssbF"),
    "queue.bind-ok": (50, 21, ""),
    "queue.unbind": (50, 50, "hsssF"),
    "queue.unbind-ok": (50, 51, ""),
    "queue.purge": (50, 30, "hsb"),
    "queue.purge-ok": (50, 31, "l"),
    "queue.delete": (50, 40, "hsbbb"),
    "queue.delete-ok": (50, 41, "l"),
    "basic.qos": (60, 10, "lhb"),
    "basic.qos-ok": (60, 11, ""),
    "basic.consume": (60, 20, "hssbbbbF"),
    "basic.consume-ok": (60, 21, "s"),
    "basic.cancel": (60, 30, "sb"),
    "basic.cancel-ok": (60, 31, "s"),
    "basic.publish": (60, 40, "hssbb"),
    "basic.return": (60, 50, "hsss"),
    "basic.deliver": (60, 60, "sLbss"),
    "basic.get": (60, 70, "hsb"),
    "basic.get-ok": (60, 71, "Lbssl"),
    "basic.get-empty": (60, 72, "s"),
    "basic.ack": (60, 80, "Lb"),
    "basic.reject": (60, 90, "Lb"),
    "basic.nack": (60, 120, "Lbb"),
    "confirm.select": (85, 10, "b"),
    "confirm.select-ok": (85, 11, ""),
    "tx.select": (90, 10, ""),
    "tx.select-ok": (90, 11, ""),
    "tx.commit": (90, 20, ""),
    "tx.commit-ok": (90, 21, ""),
    "tx.rollback": (90, 30, ""),
    "tx.rollback-ok": (90, 31, ""),
}
NAMES = {(class_id, method_id): name for name, (class_id, method_id, _) in METHODS.items()}
WITH_CONTENT = {"basic.return", "basic.deliver", "basic.get-ok"}

PROPERTIES = {
    "content-type": (15, "s"),
    "content-encoding": (14, "s"),
    "headers": (13, "F"),
    "delivery-mode": (12, "o"),
    "priority": (11, "o"),
    "correlation-id": (10, "s"),
    "reply-to": (9, "s"),
    "expiration": (8, "s"),
    "message-id": (7, "s"),
    "timestamp": (6, "T"),
    "type": (5, "s"),
    "user-id": (4, "s"),
    "app-id": (3, "s"),
    "cluster-id": (2, "s"),
}
"""For each property: its bit in the flags of a content header, and its letter.  They are encoded in this order."""

TABLE_NUMBERS = {
    "b": "b", "B": "B", "s": "h", "u": "H", "I": "i", "i": "I", "l": "q", "f": "f", "d": "d", "T": "Q",
}  # fmt: skip
CAPABILITIES = {"publisher_confirms": True, "basic.nack": True, "consumer_cancel_notify": True}


class Refused(Exception):
    """The server closed the channel or the connection.  `code` is its reply code, such as NOT_FOUND (404)."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(f"{code} {text}")
        self.code = code


class Fault(AssertionError):
    """The server reports an internal error, or a protocol error of this client.  Neither may ever happen."""


class Received(NamedTuple):
    """One method from the server, with its message if it carries one.  `sequence` is its number on the connection."""

    method: str
    arguments: tuple[Any, ...]
    properties: dict[str, Any]
    body: bytes
    sequence: int


class Octets:
    """Bytes that are read from the front."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.offset = 0

    def take(self, size: int) -> bytes:
        self.offset += size
        if self.offset > len(self.data):
            raise ValueError(f"a value extends past its frame: {self.data!r}")
        return self.data[self.offset - size : self.offset]

    def number(self, code: str) -> Any:
        return struct.unpack(f">{code}", self.take(struct.calcsize(f">{code}")))[0]

    def values(self, letters: str) -> tuple[Any, ...]:
        """Read the arguments of a method or the properties of a message."""
        values: list[Any] = []
        bits = 0
        for index, letter in enumerate(letters):
            if letter != "b":
                values.append(self.value(letter))
                continue
            bit = len(letters[:index]) - len(letters[:index].rstrip("b"))
            if bit % 8 == 0:
                bits = self.number("B")
            values.append(bool(bits >> bit % 8 & 1))
        return tuple(values)

    def value(self, letter: str) -> Any:
        if letter in NUMBERS:
            return self.number(NUMBERS[letter])
        if letter == "s":
            return self.take(self.number("B")).decode()
        if letter == "S":
            return self.take(self.number("I")).decode(errors="replace")
        return self.table()

    def table(self) -> dict[str, Any]:
        """Read a field table, with RabbitMQ's letters for the types."""
        inner = Octets(self.take(self.number("I")))
        table = {}
        while inner.offset < len(inner.data):
            name = inner.value("s")
            table[name] = inner.field()
        return table

    def field(self) -> Any:
        letter = self.take(1).decode("latin-1")
        if letter in TABLE_NUMBERS:
            return self.number(TABLE_NUMBERS[letter])
        if letter == "t":
            return self.number("B") != 0
        if letter == "S":
            return self.value("S")
        if letter == "F":
            return self.table()
        if letter == "V":
            return None
        if letter == "A":
            inner = Octets(self.take(self.number("I")))
            array = []
            while inner.offset < len(inner.data):
                array.append(inner.field())
            return array
        raise ValueError(f"unknown field type in a table: {letter!r}")


def encode(letters: str, values: tuple[Any, ...]) -> bytes:
    """Encode the arguments of a method or the properties of a message."""
    parts: list[bytes] = []
    bits: list[bool] = []
    for letter, value in zip(letters, values, strict=True):
        if letter == "b":
            bits.append(value)
            continue
        parts += (packed(bits), encode_value(letter, value))
        bits = []
    return b"".join((*parts, packed(bits)))


def packed(bits: list[bool]) -> bytes:
    """Put neighbouring bits into bytes; the first one is the lowest."""
    size = (len(bits) + 7) // 8
    return sum(1 << index for index, bit in enumerate(bits) if bit).to_bytes(size, "little")


def encode_value(letter: str, value: Any) -> bytes:
    if letter in NUMBERS:
        return struct.pack(f">{NUMBERS[letter]}", value)
    if letter == "F":
        return encode_table(value)
    data = value.encode() if isinstance(value, str) else value
    return struct.pack(">B" if letter == "s" else ">I", len(data)) + data


def encode_table(table: Mapping[str, object]) -> bytes:
    """Encode a field table.  Our arguments hold only strings, integers, booleans and tables."""
    fields = []
    for name, value in table.items():
        if isinstance(value, bool):
            field = b"t" + bytes([value])
        elif isinstance(value, int):
            field = b"l" + struct.pack(">q", value)
        elif isinstance(value, str):
            field = b"S" + encode_value("S", value)
        else:
            assert isinstance(value, dict), f"no way to encode {value!r}"
            field = b"F" + encode_table(value)
        fields.append(encode_value("s", name) + field)
    return encode_value("S", b"".join(fields))


def method(name: str, *arguments: Any) -> bytes:
    """Return the payload of a method frame."""
    class_id, method_id, letters = METHODS[name]
    return struct.pack(">HH", class_id, method_id) + encode(letters, arguments)


def frame(kind: int, channel: int, payload: bytes) -> bytes:
    return struct.pack(">BHI", kind, channel, len(payload)) + payload + END


def content(body: bytes, properties: Mapping[str, Any]) -> bytes:
    """Return the header frame and the body frames of a message."""
    given = [(name, *PROPERTIES[name]) for name in PROPERTIES if name in properties]
    flags = sum(1 << bit for _, bit, _ in given)
    values = b"".join(encode_value(letter, properties[name]) for name, _, letter in given)
    header = struct.pack(">HHQH", 60, 0, len(body), flags) + values
    most = FRAME_MAX - 8
    bodies = [frame(BODY, CHANNEL, body[start : start + most]) for start in range(0, len(body), most)]
    return frame(HEADER, CHANNEL, header) + b"".join(bodies)


def decode_header(payload: bytes) -> tuple[int, dict[str, Any]]:
    """Return the size of the body, and the properties."""
    octets = Octets(payload)
    _, _, size, flags = octets.values("hhLh")
    return size, {name: octets.value(letter) for name, (bit, letter) in PROPERTIES.items() if flags >> bit & 1}


class Client:
    """One connection with one channel.  Whoever shares it must await one call before making the next."""

    def __init__(self, streams: Streams) -> None:
        self._reader, self._writer = streams
        self._waiting: deque[Received] = deque()
        self._received = 0
        self._coming: asyncio.Task[Received] | None = None  # the read in progress; a timeout must not cancel it

    @classmethod
    async def connected(
        cls, connect: Connect, user: str = "guest", password: str = "guest", virtual_host: str = "/"
    ) -> Client:
        """Connect, go through the handshake and open the channel.  Raises OSError, EOFError or Refused."""
        client = cls(await connect())
        try:
            client._writer.write(b"AMQP\x00\x00\x09\x01")
            await client._expect("connection.start")
            ours = {"product": "scenarios", "capabilities": CAPABILITIES}
            client.send("connection.start-ok", ours, "PLAIN", f"\0{user}\0{password}", "en_US", channel=0)
            await client._expect("connection.tune")
            client.send("connection.tune-ok", 1, FRAME_MAX, 0, channel=0)
            client.send("connection.open", virtual_host, "", False, channel=0)
            await client._expect("connection.open-ok")
            await client.call("channel.open", "")
        except BaseException:
            await client.hang_up()
            raise
        return client

    def send(self, name: str, *arguments: Any, channel: int = CHANNEL) -> None:
        """Send a method without waiting for a reply.  Raises OSError if the connection is closed."""
        self._write(frame(METHOD, channel, method(name, *arguments)))

    def beat(self) -> None:
        """Send a heartbeat.  Raises OSError if the connection is closed."""
        self._write(frame(HEARTBEAT, 0, b""))

    def _write(self, data: bytes) -> None:
        if self._writer.is_closing():
            raise ConnectionResetError("the connection is closed")
        self._writer.write(data)

    def publish(self, exchange: str, key: str, body: bytes, mandatory: bool, properties: Mapping[str, Any]) -> None:
        publish = method("basic.publish", 0, exchange, key, mandatory, False)
        self._write(frame(METHOD, CHANNEL, publish) + content(body, properties))

    async def call(self, name: str, *arguments: Any) -> Received:
        """Send a method and return its reply.  Other methods that arrive first are kept for `receive`."""
        self.send(name, *arguments)
        return await self._expect(f"{name}-ok", "basic.get-empty")

    async def receive(self, timeout_s: float | None = None) -> Received | None:
        """Return the next method that is not a reply, or None if none comes within `timeout_s`.

        Raises Refused when the server closes, OSError or EOFError when it is gone.
        """
        return self._waiting.popleft() if self._waiting else await self._next_within(timeout_s)

    async def _expect(self, *names: str) -> Received:
        while True:
            received = await self._next_within(None)
            assert received is not None
            if received.method in names:
                return received
            self._waiting.append(received)

    async def _next_within(self, timeout_s: float | None) -> Received | None:
        if self._coming is None:
            self._coming = asyncio.create_task(self._next())
        await asyncio.wait((self._coming,), timeout=timeout_s)
        if not self._coming.done():
            return None
        coming = self._coming
        self._coming = None
        return coming.result()

    async def _next(self) -> Received:
        while True:
            kind, payload = await self._frame()
            if kind == HEARTBEAT:
                continue
            octets = Octets(payload)
            name = NAMES[octets.number("H"), octets.number("H")]
            arguments = octets.values(METHODS[name][2])
            if name in ("channel.close", "connection.close"):
                self.send(f"{name}-ok", channel=CHANNEL if name == "channel.close" else 0)
                if arguments[0] in FAULTS and DISK_REFUSES not in arguments[1]:
                    raise Fault(f"{name} {arguments}")
                raise Refused(arguments[0], arguments[1])
            if name in ("connection.blocked", "connection.unblocked"):
                continue
            self._received += 1
            if name not in WITH_CONTENT:
                return Received(name, arguments, {}, b"", self._received)
            size, properties = decode_header((await self._frame())[1])
            body = b""
            while len(body) < size:
                body += (await self._frame())[1]
            return Received(name, arguments, properties, body, self._received)

    async def _frame(self) -> tuple[int, bytes]:
        kind, _, size = struct.unpack(">BHI", await self._reader.readexactly(7))
        payload = await self._reader.readexactly(size + 1)
        if payload[-1:] != END:
            raise ValueError(f"a frame ends in {payload[-1:]!r}")
        return kind, payload[:-1]

    async def close(self) -> None:
        """Close the connection with the handshake, so that the server has received all that was sent."""
        self.send("connection.close", 200, "", 0, 0, channel=0)
        await self._expect("connection.close-ok")
        await self.hang_up()

    async def hang_up(self) -> None:
        """Close the socket, whatever is still under way."""
        if self._coming is not None:
            self._coming.cancel()
            await asyncio.gather(self._coming, return_exceptions=True)
            self._coming = None
        self._writer.transport.abort()
        with suppress(OSError):
            await self._writer.wait_closed()
