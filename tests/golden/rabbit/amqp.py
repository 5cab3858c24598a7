"""AMQP 0-9-1 for the tests: a second codec, which shares nothing with the one under test.

    frame      type u8 | channel u16 | size u32 | payload | 0xCE        1 method, 2 content header, 3 body, 8 heartbeat
    method     class u16 | method u16 | arguments
    header     class u16 | weight u16 | body size u64 | flags u16 | properties

A method is a name and a dict of arguments.  The table below says their order and types by the letters of the specification:
o u8, h u16, l u32, L u64, b bit, s short string, S long string, F table.
Source: AMQP 0-9-1, "Data types" and "Framing", and RabbitMQ's list of the type tags that it really uses.
"""

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

TABLE = """
    10.10  connection.start           version_major:o version_minor:o server_properties:F mechanisms:S locales:S
    10.11  connection.start_ok        client_properties:F mechanism:s response:S locale:s
    10.20  connection.secure          challenge:S
    10.21  connection.secure_ok       response:S
    10.30  connection.tune            channel_max:h frame_max:l heartbeat:h
    10.31  connection.tune_ok         channel_max:h frame_max:l heartbeat:h
    10.40  connection.open            virtual_host:s reserved_1:s reserved_2:b
    10.41  connection.open_ok         reserved_1:s
    10.50  connection.close           reply_code:h reply_text:s class_id:h method_id:h
    10.51  connection.close_ok
    10.60  connection.blocked         reason:s
    10.61  connection.unblocked
    10.70  connection.update_secret   new_secret:S reason:s
    10.71  connection.update_secret_ok
    20.10  channel.open               reserved_1:s
    20.11  channel.open_ok            reserved_1:S
    20.20  channel.flow               active:b
    20.21  channel.flow_ok            active:b
    20.40  channel.close              reply_code:h reply_text:s class_id:h method_id:h
    20.41  channel.close_ok
    30.10  access.request             realm:s exclusive:b passive:b active:b write:b read:b
    30.11  access.request_ok          ticket:h
    40.10  exchange.declare       ticket:h exchange:s type:s passive:b durable:b auto_delete:b internal:b nowait:b arguments:F
    40.11  exchange.declare_ok
    40.20  exchange.delete            ticket:h exchange:s if_unused:b nowait:b
    40.21  exchange.delete_ok
    40.30  exchange.bind              ticket:h destination:s source:s routing_key:s nowait:b arguments:F
    40.31  exchange.bind_ok
    40.40  exchange.unbind            ticket:h destination:s source:s routing_key:s nowait:b arguments:F
    40.51  exchange.unbind_ok
    50.10  queue.declare              ticket:h queue:s passive:b durable:b exclusive:b auto_delete:b nowait:b arguments:F
    50.11  queue.declare_ok           queue:s message_count:l consumer_count:l
    50.20  queue.bind                 ticket:h queue:s exchange:s routing_key:s nowait:b arguments:F
    50.21  queue.bind_ok
    50.50  queue.unbind               ticket:h queue:s exchange:s routing_key:s arguments:F
    50.51  queue.unbind_ok
    50.30  queue.purge                ticket:h queue:s nowait:b
    50.31  queue.purge_ok             message_count:l
    50.40  queue.delete               ticket:h queue:s if_unused:b if_empty:b nowait:b
    50.41  queue.delete_ok            message_count:l
    60.10  basic.qos                  prefetch_size:l prefetch_count:h global_:b
    60.11  basic.qos_ok
    60.20  basic.consume              ticket:h queue:s consumer_tag:s no_local:b no_ack:b exclusive:b nowait:b arguments:F
    60.21  basic.consume_ok           consumer_tag:s
    60.30  basic.cancel               consumer_tag:s nowait:b
    60.31  basic.cancel_ok            consumer_tag:s
    60.40  basic.publish              ticket:h exchange:s routing_key:s mandatory:b immediate:b
    60.50  basic.return_              reply_code:h reply_text:s exchange:s routing_key:s
    60.60  basic.deliver              consumer_tag:s delivery_tag:L redelivered:b exchange:s routing_key:s
    60.70  basic.get                  ticket:h queue:s no_ack:b
    60.71  basic.get_ok               delivery_tag:L redelivered:b exchange:s routing_key:s message_count:l
    60.72  basic.get_empty            reserved_1:s
    60.80  basic.ack                  delivery_tag:L multiple:b
    60.90  basic.reject               delivery_tag:L requeue:b
    60.100 basic.recover_async        requeue:b
    60.110 basic.recover              requeue:b
    60.111 basic.recover_ok
    60.120 basic.nack                 delivery_tag:L multiple:b requeue:b
    85.10  confirm.select             nowait:b
    85.11  confirm.select_ok
    90.10  tx.select
    90.11  tx.select_ok
    90.20  tx.commit
    90.21  tx.commit_ok
    90.30  tx.rollback
    90.31  tx.rollback_ok
"""
METHODS: dict[str, tuple[bytes, list[tuple[str, str]]]] = {}
"""Name of a method: its class and method number as on the wire, its arguments with their types."""
for line in TABLE.strip().splitlines():
    number, name, *arguments = line.split()
    METHODS[name] = (
        struct.pack(">HH", *map(int, number.split("."))),
        [(each.partition(":")[0], each.partition(":")[2]) for each in arguments],
    )
BY_NUMBER = {number: name for name, (number, _) in METHODS.items()}
WITH_CONTENT = {"basic.publish", "basic.return_", "basic.deliver", "basic.get_ok"}

PROPERTIES = {
    "content_type": (15, "s"), "content_encoding": (14, "s"), "headers": (13, "F"), "delivery_mode": (12, "o"),
    "priority": (11, "o"), "correlation_id": (10, "s"), "reply_to": (9, "s"), "expiration": (8, "s"),
    "message_id": (7, "s"), "timestamp": (6, "L"), "type": (5, "s"), "user_id": (4, "s"), "app_id": (3, "s"),
    "cluster_id": (2, "s"),
}  # fmt: skip
"""Name of a property: its flag's bit and its type."""

FIXED = {"o": ">B", "h": ">H", "l": ">I", "L": ">Q"}


@dataclass(frozen=True)
class Typed:
    """A value of a field table whose type is not the one that Python's own type stands for."""

    tag: str
    value: Any


PLAIN = {bool: "t", int: "l", float: "d", str: "S", bytes: "S", list: "A", dict: "F", type(None): "V"}
"""The tag that a Python value has in a table unless it is Typed: what RabbitMQ itself writes."""
NUMBERS = {
    "t": ">?", "b": ">b", "B": ">B", "s": ">h", "u": ">H", "I": ">i", "i": ">I", "l": ">q", "f": ">f", "d": ">d", "T": ">Q",
}  # fmt: skip


def text(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")


def octets(value: str | bytes) -> bytes:
    return value if isinstance(value, bytes) else value.encode("utf-8", "surrogateescape")


def encode_table(table: dict[str, Any]) -> bytes:
    """A field table without its length."""
    return b"".join(bytes([len(octets(key))]) + octets(key) + encode_value(value) for key, value in table.items())


def encode_value(value: Any) -> bytes:
    """A tag and a value."""
    tag, plain = (value.tag, value.value) if isinstance(value, Typed) else (PLAIN[type(value)], value)
    start = tag.encode("latin-1")
    if tag in NUMBERS:
        return start + struct.pack(NUMBERS[tag], plain)
    if tag == "V":
        return start
    if tag == "D":
        return start + struct.pack(">BI", *plain)
    if tag == "A":
        data = b"".join(map(encode_value, plain))
    elif tag == "F":
        data = encode_table(plain)
    else:
        data = octets(plain)
    return start + struct.pack(">I", len(data)) + data


class Cursor:
    """Reads a payload from its beginning to its end."""

    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def take(self, size: int) -> bytes:
        start, self.at = self.at, self.at + size
        assert self.at <= len(self.data), f"{size} octets expected at {start} of {self.data!r}"
        return self.data[start : self.at]

    def number(self, layout: str) -> Any:
        return struct.unpack(layout, self.take(struct.calcsize(layout)))[0]

    def short_string(self) -> str:
        return text(self.take(self.number(">B")))

    def long_string(self) -> bytes:
        return self.take(self.number(">I"))

    def table(self) -> dict[str, Any]:
        inner, table = Cursor(self.long_string()), {}
        while inner.at < len(inner.data):
            key = inner.short_string()
            table[key] = inner.value()
        return table

    def value(self) -> Any:
        """A table's value: plain if its tag is the one that its Python type stands for, else Typed."""
        tag = chr(self.number(">B"))
        found: Any
        if tag in NUMBERS:
            found = self.number(NUMBERS[tag])
        elif tag == "V":
            found = None
        elif tag == "D":
            found = (self.number(">B"), self.number(">I"))
        elif tag == "F":
            found = self.table()
        elif tag == "A":
            inner, found = Cursor(self.long_string()), []
            while inner.at < len(inner.data):
                found.append(inner.value())
        else:
            assert tag in "Sx", f"unknown type tag {tag!r}"
            found = text(self.long_string())
        return found if PLAIN.get(type(found)) == tag else Typed(tag, found)

    def argument(self, kind: str) -> Any:
        if kind in FIXED:
            return self.number(FIXED[kind])
        if kind == "F":
            return self.table()
        return self.short_string() if kind == "s" else text(self.long_string())


def encode_argument(kind: str, value: Any) -> bytes:
    if kind in FIXED:
        return struct.pack(FIXED[kind], value)
    if kind == "s":
        return bytes([len(octets(value))]) + octets(value)
    data = encode_table(value) if isinstance(value, dict) else octets(value)
    return struct.pack(">I", len(data)) + data


def encode_method(name: str, given: dict[str, Any]) -> bytes:
    """The payload of a method frame; an argument that is not given is zero or empty."""
    number, arguments = METHODS[name]
    out, bits, used = [number], 0, 0
    unknown = given.keys() - {argument for argument, _ in arguments}
    assert not unknown, f"{name} has no argument {', '.join(unknown)}"
    for argument, kind in [*arguments, ("", "end")]:
        if kind == "b":
            bits |= bool(given.get(argument)) << used
            used += 1
            continue
        if used:
            out.append(bytes([bits]))
            bits = used = 0
        if kind != "end":
            out.append(encode_argument(kind, given.get(argument, {"s": "", "S": "", "F": {}}.get(kind, 0))))
    return b"".join(out)


def decode_method(payload: bytes) -> tuple[str, dict[str, Any]]:
    cursor = Cursor(payload)
    name = BY_NUMBER[cursor.take(4)]
    found: dict[str, Any] = {}
    bits, used = 0, 8
    for argument, kind in METHODS[name][1]:
        if kind != "b":
            found[argument], used = cursor.argument(kind), 8
            continue
        if used == 8:
            bits, used = cursor.number(">B"), 0
        found[argument] = bits >> used & 1
        used += 1
    assert cursor.at == len(payload), f"{name} is longer than its arguments"
    return name, found


def encode_header(body_size: int, properties: dict[str, Any], class_id: int = 60) -> bytes:
    flags, out = 0, []
    for name, (bit, kind) in PROPERTIES.items():
        if name in properties:
            flags |= 1 << bit
            out.append(encode_argument(kind, properties[name]))
    return struct.pack(">HHQH", class_id, 0, body_size, flags) + b"".join(out)


def decode_header(payload: bytes) -> tuple[int, dict[str, Any]]:
    """Body size, properties."""
    cursor = Cursor(payload)
    _, _, size, flags = struct.unpack(">HHQH", cursor.take(14))
    return size, {name: cursor.argument(kind) for name, (bit, kind) in PROPERTIES.items() if flags >> bit & 1}


def frame(kind: int, channel: int, payload: bytes) -> bytes:
    return struct.pack(">BHI", kind, channel, len(payload)) + payload + b"\xce"


def frames_of(channel: int, name: str, given: dict[str, Any], frame_max: int = 131072) -> bytes:
    """A method; for a publish with a `body` also its header and body, properties and arguments side by side in `given`."""
    given = dict(given)
    if name not in WITH_CONTENT or "body" not in given:
        return frame(1, channel, encode_method(name, given))
    body = octets(given.pop("body"))
    properties = {key: given.pop(key) for key in list(given) if key in PROPERTIES}
    out = [frame(1, channel, encode_method(name, given)), frame(2, channel, encode_header(len(body), properties))]
    room = frame_max - 8
    out += [frame(3, channel, body[start : start + room]) for start in range(0, len(body), room)]
    return b"".join(out)


def cut(data: bytearray) -> Iterator[tuple[int, int, bytes]]:
    """Take the whole frames from the beginning of `data`: type, channel, payload."""
    while len(data) >= 7:
        kind, channel, size = struct.unpack_from(">BHI", data)
        if len(data) < size + 8:
            return
        assert data[size + 7] == 0xCE, f"frame without its end octet: {bytes(data[: size + 8])!r}"
        payload = bytes(data[7 : size + 7])
        del data[: size + 8]
        yield kind, channel, payload
