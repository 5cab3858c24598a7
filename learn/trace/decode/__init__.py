"""Cuts the bytes of a connection into messages, and messages into fields.  The names come from the servers' declarations."""

import re
from collections.abc import Callable
from typing import NamedTuple

from . import amqp, http, kafka, peers, redis
from .reader import Decoded, Reader

MESSAGES_MAX = 20_000  # in each direction of a connection


class Protocol(NamedTuple):
    first_bytes: bytes  # a regular expression for what the dialler sends first
    read: Callable[[Reader], None]  # reads one message into `reader.message`
    about: str


def _refuse(_reader: Reader) -> None:
    raise ValueError("this protocol has no decoder")


# fmt: off
PROTOCOLS = (
    Protocol(rb"\x16\x03",            _refuse,                "TLS is not decoded."),
    Protocol(rb"PRI \* HTTP/2",       _refuse,                "HTTP/2 is not decoded."),
    Protocol(rb"AMQP",                amqp.read,              "AMQP 0-9-1, as RabbitMQ speaks it."),
    Protocol(rb"RCmb",                redis.read_bus,         "The cluster bus, as Redis speaks it."),
    Protocol(rb"[A-Z]+ \S+ HTTP/1",   http.read,              "HTTP/1."),
    Protocol(rb"[*A-Za-z\r\n]",       redis.read,             "RESP, as Redis speaks it."),
    Protocol(rb".{6}mini-raft",       peers.read_controllers, "Our own protocol. Kafka's controllers replicate with Fetch."),
    Protocol(rb".{6}minirabbit-link", peers.read_rabbit,      "Our own protocol. RabbitMQ's nodes send Erlang messages."),
    Protocol(rb".{12}\xdd",           peers.read_kv,          "Our own protocol between the nodes of the store."),
    Protocol(rb"\x00",                kafka.read,             "Kafka's protocol."),
    Protocol(rb"",                    _refuse,                "This protocol is unknown."),
)
# fmt: on


def decode(from_dialler: bytes, from_listener: bytes) -> tuple[list[Decoded], list[Decoded]]:
    """Return the messages of both directions of a connection."""
    protocol = next(each for each in PROTOCOLS if re.match(each.first_bytes, from_dialler or from_listener, re.DOTALL))
    requests: dict[int, Decoded] = {}
    dialler_messages = _read_all(protocol, Reader(from_dialler, is_dialler=True, requests=requests))
    listener_messages = _read_all(protocol, Reader(from_listener, is_dialler=False, requests=requests))
    return dialler_messages, listener_messages


def _read_all(protocol: Protocol, reader: Reader) -> list[Decoded]:
    """Return the messages of one direction.  What cannot be decoded is one last message without fields."""
    messages: list[Decoded] = []
    start = 0
    while start < len(reader.data) and len(messages) < MESSAGES_MAX:
        reader.message = Decoded(reader.data, start, protocol=protocol.about)
        try:
            protocol.read(reader)
        except Exception:  # a client may send anything, and each codec has errors of its own
            break
        reader.message.end = reader.position
        messages.append(reader.message)
        start = reader.position
    if start < len(reader.data):
        rest = Decoded(reader.data, start, len(reader.data), protocol.about, "not decoded", is_understood=False)
        rest.doc = "These bytes are not shown, because a password in them could not be found."
        rest.is_reply = not reader.is_dialler
        messages.append(rest)
    return messages
