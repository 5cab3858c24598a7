"""The encoders of the most frequent frames: deliveries, replies to Basic.Get, returned messages, and confirms.

A message leaves in the slices in which it came, after a new method frame:

    1 | channel | size | Basic.Deliver, consumer tag | delivery tag, redelivered | exchange, routing key | 0xCE
    2 | channel | size | the content header as it came | 0xCE
    3 | channel | size | the body | 0xCE                                  several of these if it is larger than a frame

From one delivery of a consumer to the next only the delivery tag and the body differ as a rule.  `Deliveries` keeps what lies
between them, which makes a delivery one join of five pieces.

A stored message keeps its header BCC, because those keys also route its dead letter.  Each encoder for a client removes it.
"""

import struct

from minirabbit.wire.methods import BasicAck, BasicDeliver, BasicGetOk, BasicNack, BasicReturn
from minirabbit.wire.properties import without_bcc
from minirabbit.wire.reader import BODY, END, HEADER, METHOD, OVERHEAD

HEARTBEAT = b"\x08\x00\x00\x00\x00\x00\x00\xce"
ACK_SIZE = 13
"""The payload of Basic.Ack and of Basic.Nack: the method's id, the delivery tag, and a byte with the two bits below."""
MULTIPLE = 1
REQUEUE = 2

# Each of these functions packs some fields.  A frame starts with its kind, its channel and its size.
frame_start = struct.Struct(">BHI").pack
next_frame = struct.Struct(">BBHI").pack  # the end marker of one frame, and the start of the next
method_start = struct.Struct(">BHI4s").pack  # the start of a frame, and the method's id
delivery = struct.Struct(">Q?").pack  # the delivery tag and `redelivered`
ack_or_nack = struct.Struct(">BHI4sQBB").pack  # a whole frame


class Deliveries:
    """Writes the deliveries of one consumer.

    channel        its channel
    consumer_tag   its name on the channel
    frame_max      the largest frame that was agreed on, in bytes
    """

    __slots__ = ("_address", "_before_body", "_before_tag", "_body_max", "_header", "channel", "frame_max", "tag")

    def __init__(self, channel: int, consumer_tag: str, frame_max: int) -> None:
        raw = consumer_tag.encode("utf-8", "surrogateescape")
        self.channel = channel
        self.frame_max = frame_max
        self._body_max = frame_max - OVERHEAD
        self.tag = b"%c%b" % (len(raw), raw)  # the consumer tag as a short string: its length, then its bytes
        # Consecutive messages often have the same address or the same header, so the bytes around them are kept.
        self._address = self._before_tag = b""
        self._header = self._before_body = b""

    def frames(self, delivery_tag: int, redelivered: bool, address: bytes, header: bytes, body: bytes) -> bytes:
        """Basic.Deliver with its content; the last three are `Message.address`, `Message.header` and `Message.body`."""
        if address != self._address:
            self._address = address
            # The method's id takes 4 bytes.  The delivery tag and `redelivered` take 9.
            size = 4 + len(self.tag) + 9 + len(address)
            self._before_tag = method_start(METHOD, self.channel, size, BasicDeliver.ID) + self.tag
        if header != self._header:
            self._header = header
            self._before_body = _bytes_before_body(self.channel, without_bcc(header), len(body), self.frame_max)
        if len(body) > self._body_max:
            until_body = (self._before_tag, delivery(delivery_tag, redelivered), address, self._before_body)
            return b"".join((*until_body, *_split_body(self.channel, body, self.frame_max), b"\xce"))
        return b"".join(
            (self._before_tag, delivery(delivery_tag, redelivered), address, self._before_body, body, b"\xce")
        )


def get_ok(
    channel: int,
    delivery_tag: int,
    redelivered: bool,
    address: bytes,
    message_count: int,
    header: bytes,
    body: bytes,
    frame_max: int,
) -> bytes:
    """Basic.GetOk with its content; `message_count` messages are still ready in the queue."""
    arguments = b"%b%b%b" % (delivery(delivery_tag, redelivered), address, message_count.to_bytes(4, "big"))
    return with_content(channel, BasicGetOk.ID + arguments, without_bcc(header), body, frame_max)


def returned(
    channel: int, reply_code: int, reply_text: str, address: bytes, header: bytes, body: bytes, frame_max: int
) -> bytes:
    """Basic.Return with its content: a mandatory message that no queue took."""
    text = reply_text.encode()
    arguments = b"%b%c%b%b" % (reply_code.to_bytes(2, "big"), len(text), text, address)
    return with_content(channel, BasicReturn.ID + arguments, without_bcc(header), body, frame_max)


def with_content(channel: int, payload: bytes, header: bytes, body: bytes, frame_max: int) -> bytes:
    """Any method with its content; `payload` is the encoded method."""
    start = frame_start(METHOD, channel, len(payload))
    until_body = _bytes_before_body(channel, header, len(body), frame_max)
    return b"".join((start, payload, until_body, *_split_body(channel, body, frame_max), b"\xce"))


def _bytes_before_body(channel: int, header: bytes, body_size: int, frame_max: int) -> bytes:
    """All bytes from the end of the method's payload to the first one of the body; an empty body has no frame."""
    raw = next_frame(END, HEADER, channel, len(header)) + header
    if not body_size:
        return raw
    first_piece_size = min(body_size, frame_max - OVERHEAD)
    return raw + next_frame(END, BODY, channel, first_piece_size)


def _split_body(channel: int, body: bytes, frame_max: int) -> list[bytes | memoryview]:
    """Return the pieces of a body, with a frame boundary between each two.  They are views, so nothing is copied yet."""
    piece_size = frame_max - OVERHEAD
    view = memoryview(body)
    pieces: list[bytes | memoryview] = [view[:piece_size]]
    for start in range(piece_size, len(body), piece_size):
        piece = view[start : start + piece_size]
        pieces += (next_frame(END, BODY, channel, len(piece)), piece)
    return pieces


def ack(channel: int, delivery_tag: int, multiple: bool = False) -> bytes:
    """Basic.Ack, with which the broker confirms publishes."""
    bits = MULTIPLE if multiple else 0
    return ack_or_nack(METHOD, channel, ACK_SIZE, BasicAck.ID, delivery_tag, bits, END)


def nack(channel: int, delivery_tag: int, multiple: bool = False, requeue: bool = True) -> bytes:
    """Basic.Nack, with which the broker refuses publishes; it sets `requeue` then, as RabbitMQ does."""
    bits = MULTIPLE if multiple else 0
    if requeue:
        bits |= REQUEUE
    return ack_or_nack(METHOD, channel, ACK_SIZE, BasicNack.ID, delivery_tag, bits, END)
