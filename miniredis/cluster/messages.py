"""The messages of the cluster bus, byte for byte as redis-server sends them.  So both kinds of node form one cluster.

    +----------------------+------+     PING, PONG, MEET    gossip entries of 104 bytes, and then extensions
    | header, 2,256 bytes  | body |     FAIL                the id of the failed node
    +----------------------+------+     UPDATE              an epoch, an id, and that node's slots
                                        PUBLISH             two lengths, a channel and a message

Every header says who the sender is, and has a bitmap of the slots of the sender or of its master.  Numbers are big-endian.

The bus has no authentication, and its texts end up in nodes.conf and in replies.  So each id, address and name is checked.

Source: Redis 7.2 `cluster.h`.
"""

import enum
import ipaddress
import re
import struct
from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple

from miniredis.keyspace.slots import SLOTS


class Type(enum.IntEnum):
    """What a message is for.  CLUSTER INFO counts them under these names."""

    PING = 0
    PONG = 1
    MEET = 2  # a PING that asks the receiver to admit the sender
    FAIL = 3
    PUBLISH = 4
    AUTH_REQ = 5  # a replica asks for a vote
    AUTH_ACK = 6  # the vote
    UPDATE = 7  # the receiver has claimed slots that have a newer owner
    MFSTART = 8  # a replica asks its master for a manual failover
    MODULE = 9
    PUBLISHSHARD = 10


GOSSIPING = (Type.PING, Type.PONG, Type.MEET)
PUBLISHING = (Type.PUBLISH, Type.PUBLISHSHARD)

# The flags of a node.
MASTER = 1
REPLICA = 2
PFAIL = 4
FAIL = 8
MYSELF = 16
HANDSHAKE = 32
NOADDR = 64
NOFAILOVER = 512
# The flags of a message.
PAUSED = 1  # the sender takes no writes, because of a manual failover
FORCE_VOTE = 2  # vote although the sender's master has not failed
KNOWS_EXTENSIONS = 4
# The types of extensions.
HOSTNAME = 0
FORGOTTEN_NODE = 2
SHARD_ID = 3

SIGNATURE = b"RCmb"
VERSION = 1
START = struct.Struct(">4sIH2xH")  # signature, length, version, type
HEADER = struct.Struct(
    ">4sIH"  # signature, length, version
    "HHH"  # port, type, number of gossip entries
    "QQQ"  # current epoch, config epoch, offset
    "40s2048s40s46s"  # sender, slots, master, ip
    "H32x"  # number of extensions
    "HHBB2x"  # bus port, flags, whether the cluster is down, message flags
)
SENDER = slice(40, 80)  # where the header has the sender's id
GOSSIP = struct.Struct(">40sII46sHHH4x")  # the fields of `Gossip`
EXTENSION = struct.Struct(">IH2x")  # its length with these 8 bytes, and its type
BAN = struct.Struct(">40sQ")  # an id, and for how many seconds it is banned
UPDATE = struct.Struct(">Q40s2048s")  # a node's config epoch, its id and its slots
LENGTHS = struct.Struct(">II")  # of a channel and a payload
EPOCH_MAX = 2**63 - 1  # so that a higher one still fits into the header

NODE_ID = re.compile("[0-9a-z]{40}")
HOST_NAME = re.compile("[A-Za-z0-9.-]{0,255}")


class BadMessage(Exception):
    """The bytes are no message of the bus.  The text says why."""


class Gossip(NamedTuple):
    """What the sender knows about a third node.  The times are seconds since 1970."""

    id: str
    ping_sent_s: int
    pong_received_s: int
    ip: str
    port: int
    bus_port: int
    flags: int


@dataclass(slots=True)
class Message:
    # The header.  A replica sends the config epoch and the slots of its master.
    type: int
    sender: str
    current_epoch: int = 0
    config_epoch: int = 0
    offset: int = 0  # in the replication stream
    slots: int = 0
    master: str = ""
    ip: str = ""  # if it is empty, the address of the connection counts
    port: int = 0
    bus_port: int = 0
    flags: int = 0
    is_down: bool = False
    message_flags: int = KNOWS_EXTENSIONS

    # PING, PONG and MEET.
    gossip: list[Gossip] = field(default_factory=list)
    hostname: str = ""
    shard_id: str = ""
    bans: dict[str, int] = field(default_factory=dict)

    # FAIL and UPDATE are about another node.
    subject: str = ""
    subject_epoch: int = 0
    subject_slots: int = 0

    # PUBLISH and PUBLISHSHARD.
    channel: bytes = b""
    payload: bytes = b""


# -- writing ------------------------------------------------------------------------------------------------------------


def encode(message: Message) -> bytes:
    """Return the bytes of `message`.  The lines of the header's fields match those of HEADER."""
    extensions = _extensions(message)
    body = _body(message) + b"".join(extensions)
    header = HEADER.pack(
        SIGNATURE, HEADER.size + len(body), VERSION,
        message.port, message.type, len(message.gossip),
        message.current_epoch, message.config_epoch, message.offset,
        message.sender.encode(), _bitmap(message.slots), message.master.encode(), message.ip.encode(),
        len(extensions),
        message.bus_port, message.flags, message.is_down, message.message_flags,
    )  # fmt: skip
    return header + body


def _body(message: Message) -> bytes:
    if message.type == Type.FAIL:
        return message.subject.encode()
    if message.type == Type.UPDATE:
        return UPDATE.pack(message.subject_epoch, message.subject.encode(), _bitmap(message.subject_slots))
    if message.type in PUBLISHING:
        return LENGTHS.pack(len(message.channel), len(message.payload)) + message.channel + message.payload

    entries = []
    for id_, sent_s, received_s, ip, port, bus_port, flags in message.gossip:
        entries.append(GOSSIP.pack(id_.encode(), sent_s, received_s, ip.encode(), port, bus_port, flags))
    return b"".join(entries)


def _extensions(message: Message) -> list[bytes]:
    extensions = []
    for id_, seconds in message.bans.items():
        extensions.append(_extension(FORGOTTEN_NODE, BAN.pack(id_.encode(), seconds)))
    if message.hostname:
        extensions.append(_extension(HOSTNAME, message.hostname.encode() + b"\0"))
    if message.shard_id:
        extensions.append(_extension(SHARD_ID, message.shard_id.encode()))
    return extensions


def _extension(kind: int, content: bytes) -> bytes:
    """Return one extension, padded with zeros to a multiple of 8 bytes."""
    padded = content + bytes(-len(content) % 8)
    return EXTENSION.pack(EXTENSION.size + len(padded), kind) + padded


def _bitmap(slots: int) -> bytes:
    return slots.to_bytes(SLOTS // 8, "little")


# -- reading ------------------------------------------------------------------------------------------------------------


def type_and_length(start: bytes | bytearray) -> tuple[int, int]:
    """Return the type and the length of the message that begins with `start`.  Raises BadMessage."""
    signature, length, version, type_ = START.unpack_from(start)
    if signature != SIGNATURE or version != VERSION or length < HEADER.size:
        raise BadMessage("it does not speak the cluster bus")
    return type_, length


def decode(frame: bytes) -> Message:
    """Return the message in `frame`.  The body of an unknown type is ignored.  Raises BadMessage."""
    try:
        message, gossip_count, extension_count = _read_header(frame)
        body = frame[HEADER.size :]
        if message.type in GOSSIPING:
            _read_gossip(message, body, gossip_count)
            _read_extensions(message, body[gossip_count * GOSSIP.size :], extension_count)
        elif message.type == Type.FAIL:
            message.subject = _id(body)
        elif message.type == Type.UPDATE:
            epoch, subject, slots = UPDATE.unpack(body)
            message.subject = _id(subject)
            message.subject_epoch = _epoch(epoch)
            message.subject_slots = int.from_bytes(slots, "little")
        elif message.type in PUBLISHING:
            channel_length, payload_length = LENGTHS.unpack_from(body)
            payload_start = LENGTHS.size + channel_length
            if payload_start + payload_length != len(body):
                raise BadMessage("the lengths in a message do not add up")
            message.channel = body[LENGTHS.size : payload_start]
            message.payload = body[payload_start:]
    except struct.error:
        raise BadMessage("a message has the wrong length for its type") from None
    return message


def _read_header(frame: bytes) -> tuple[Message, int, int]:
    """Return a message without its body, the number of its gossip entries, and the number of its extensions."""
    (
        _signature, _length, _version,
        port, type_, gossip_count,
        current_epoch, config_epoch, offset,
        sender, slots, master, ip,
        extension_count,
        bus_port, flags, is_down, message_flags,
    ) = HEADER.unpack_from(frame)  # fmt: skip
    has_master = master[0] != 0
    message = Message(
        type=type_,
        sender=_id(sender),
        current_epoch=_epoch(current_epoch),
        config_epoch=_epoch(config_epoch),
        offset=offset,
        slots=int.from_bytes(slots, "little"),
        master=_id(master) if has_master else "",
        ip=_ip(ip),
        port=port,
        bus_port=bus_port,
        flags=flags,
        is_down=bool(is_down),
        message_flags=message_flags,
    )
    return message, gossip_count, extension_count


def _read_gossip(message: Message, body: bytes, count: int) -> None:
    for index in range(count):
        id_, sent, received, ip, port, bus_port, flags = GOSSIP.unpack_from(body, index * GOSSIP.size)
        message.gossip.append(Gossip(_id(id_), sent, received, _ip(ip), port, bus_port, flags))


def _read_extensions(message: Message, data: bytes, count: int) -> None:
    """Read `count` extensions into `message`.  Those of an unknown type are skipped."""
    at = 0
    for _ in range(count):
        length, kind = EXTENSION.unpack_from(data, at)
        if length < EXTENSION.size:
            raise BadMessage("an extension is too short")
        content = data[at + EXTENSION.size : at + length]
        at = at + length
        if kind == HOSTNAME:
            hostname, _, _ = content.partition(b"\0")
            message.hostname = _checked(HOST_NAME, hostname, "host name")
        elif kind == SHARD_ID:
            message.shard_id = _id(content)
        elif kind == FORGOTTEN_NODE:
            id_, seconds = BAN.unpack(content)
            message.bans[_id(id_)] = seconds
    if at != len(data):
        raise BadMessage("the lengths in a message do not add up")


def _id(data: bytes) -> str:
    return _checked(NODE_ID, data, "id")


def _checked(pattern: re.Pattern[str], data: bytes, what: str) -> str:
    text = data.decode("latin-1")
    if not pattern.fullmatch(text):
        raise BadMessage(f"a message has an invalid {what}")
    return text


def _epoch(number: int) -> int:
    if number > EPOCH_MAX:
        raise BadMessage("a message has an invalid epoch")
    return number


@lru_cache(1024)
def _ip(data: bytes) -> str:
    """Return the address in a field.  redis-server sends whatever `cluster-announce-ip` says, which may be a name."""
    text, _, _ = data.partition(b"\0")
    return normal_ip(text) or _checked(re.compile(r"[\w.:-]*", re.ASCII), text, "address")


def normal_ip(text: bytes) -> str:
    """Return the usual spelling of an IP address, or "" if `text` is none."""
    try:
        return "" if b"%" in text else str(ipaddress.ip_address(text.decode("latin-1")))
    except ValueError:
        return ""
