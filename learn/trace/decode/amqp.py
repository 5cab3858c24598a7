"""Decodes AMQP 0-9-1, from the declarations in minirabbit/wire.  A method and its content count as one message."""

import re

from minirabbit.wire.methods import METHODS
from minirabbit.wire.properties import PROPERTIES, properties_of

from ..values import describe
from .reader import Reader

METHOD = 1
HEADER = 2
BODY = 3
HEARTBEAT = 8
SIZES = {"Octet": 1, "Short": 2, "Long": 4, "LongLong": 8}
SUMMARY = (
    "exchange", "queue", "routing_key", "delivery_tag", "redelivered", "requeue", "prefetch_count", "reply_text", "body",
    "no_ack", "consumer_tag",
)  # fmt: skip
ROUTINE = re.compile(r"(connection|channel|confirm)\.(?!blocked)", re.IGNORECASE)
REPLIES = re.compile(r"(ok|ack|empty|return)$", re.IGNORECASE)


def read(reader: Reader) -> None:
    """Read the protocol header, a heartbeat, or a method with the frames of its content."""
    message = reader.message
    if reader.is_at(b"AMQP"):
        reader.raw("protocol and version", 8)
        message.title = "protocol header"
        message.is_routine = True
        return
    message.title = "content"  # unless a method comes first; the frames of two channels may be interleaved
    channel = reader.peek(3)[1:]
    _read_frame(reader)
    while reader.is_at(bytes([HEADER]) + channel) or reader.is_at(bytes([BODY]) + channel):
        _read_frame(reader)
    _follow_consumers(reader, int.from_bytes(channel))
    message.summarize(SUMMARY)


def _follow_consumers(reader: Reader, channel: int) -> None:
    """Name the queue of a delivery.  The delivery has only its consumer's tag, which the client or the broker has chosen."""
    message = reader.message
    if message.title == "basic.consume":
        message.subscribes = True
        reader.requests[message.start] = message
    elif message.title in ("basic.consume-ok", "basic.deliver"):
        (tag,) = message.values_of("consumer_tag")
        # With no-wait, there is no reply, and so the first delivery has an unknown tag.
        if message.title == "basic.consume-ok" or (channel, tag) not in reader.queues:
            reader.queues[channel, tag] = _take_subscription(reader, channel, tag)
        if reader.queues[channel, tag]:
            message.detail = ["queue=", *describe(reader.queues[channel, tag])]


def _take_subscription(reader: Reader, channel: int, tag: str) -> str:
    """Forget a channel's first basic.consume that has this tag or none, and return its queue."""
    for position, request in reader.requests.items():
        if request.values_of("channel") == [channel] and request.values_of("consumer_tag") in ([tag], [""]):
            del reader.requests[position]
            (queue,) = request.values_of("queue")
            return str(queue)
    return ""


def _read_frame(reader: Reader) -> None:
    kind = reader.number("frame type", "B")
    with reader.nested():
        reader.number("channel", "H")
        end = reader.frame_end()
        if kind == METHOD:
            _read_method(reader, end)
        elif kind == HEADER:
            _read_content_header(reader, end)
        elif kind == HEARTBEAT:
            reader.message.title = "heartbeat"
            reader.message.is_routine = True
        reader.rest("body", end)
        reader.number("frame end", "B")


def _read_method(reader: Reader, end: int) -> None:
    """Read a method's arguments.  The server's own codec gives their values, and their types give their sizes."""
    method = METHODS[reader.peek(4)]
    decoded = method.decode(reader.peek(end - reader.position))
    reader.add("method", method.NAME, 4)
    previous_type = ""
    for name, wire_type in method.FIELDS.items():
        if wire_type == "Bit":
            size = 0 if previous_type == "Bit" else 1  # neighbouring bits share one byte
        elif wire_type in SIZES:
            size = SIZES[wire_type]
        else:
            size = reader.number(f"length of {name}", "B" if wire_type == "ShortString" else "I")
        if name in ("response", "new_secret"):
            reader.message.passwords.append(_password_in(reader.peek(size)))
        reader.add(name, getattr(decoded, name), size)
        previous_type = wire_type

    message = reader.message
    message.title = method.NAME
    message.doc = method.__doc__ or ""
    message.is_reply = bool(REPLIES.search(method.NAME))
    message.is_error = getattr(decoded, "reply_code", 0) >= 300
    message.is_routine = bool(ROUTINE.match(method.NAME)) and not message.is_error


def _read_content_header(reader: Reader, end: int) -> None:
    properties = properties_of(reader.peek(end - reader.position))
    reader.number("class", "H")
    reader.number("weight", "H")
    reader.number("body size", "Q")
    reader.rest("properties", end)
    with reader.nested():
        for name in PROPERTIES:
            value = getattr(properties, name, None)
            if value:
                reader.add(name, value)


def _password_in(response: bytes) -> bytes:
    """Return the password in a response of AMQPLAIN, which is a table, or of PLAIN, which is `\\0user\\0password`."""
    _, is_table, entry = response.partition(b"\x08PASSWORDS")
    if is_table:
        length = int.from_bytes(entry[:4])
        return entry[4 : 4 + length]
    return response.rpartition(b"\0")[2]
