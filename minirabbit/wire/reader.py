"""From a byte stream to methods with their contents: what a peer sent, whole, in order.  No socket, no clock.

A method travels in one frame.  Some methods carry a content: a header frame with its size and properties, then body frames.

     0      1         3          7                 7+size
    +------+---------+----------+-----------------+------+
    | kind | channel | size u32 | payload         | 0xCE |      kind: 1 method, 2 content header, 3 body, 8 heartbeat
    +------+---------+----------+-----------------+------+

The reader works in two steps.  It cuts the stream into frames, and keeps an incomplete frame for the next read.  Then it
puts the frames of a message together.  The frames of several channels may be mixed, so each channel has its own `_Content`:

    no content ── method ──▶ waits for the header ── header ──▶ waits for the body ── last body frame ──▶ an item

fast.py reads the usual sequences of frames in one step.  You may skip it.

Source: AMQP 0-9-1, section 4.2.3, "General Frame Format", and 4.2.6, "Content Framing".  Next: methods.py.
"""

import struct

from minirabbit.errors import AmqpError, FrameError, UnexpectedFrame
from minirabbit.wire.methods import METHODS, ChannelClose, ChannelCloseOk, ChannelOpen

PROTOCOL_HEADER = b"AMQP\x00\x00\x09\x01"
"""What a client sends before its first frame: the protocol's name and the version 0-9-1."""

METHOD = 1
HEADER = 2
BODY = 3
HEARTBEAT = 8
KINDS = frozenset((METHOD, HEADER, BODY, HEARTBEAT))
END = 0xCE
PAYLOAD_AT = 7
"""Where the payload begins in a frame: after its kind, its channel and its size."""
OVERHEAD = 8
"""The bytes of a frame around its payload."""
BASIC = 60
"""The only class whose methods carry a content."""
HEADER_MIN = 14
"""The least payload of a content header: class, weight, body size, and one set of property flags."""
CONTENT_COST = 400
"""The approximate memory overhead of an incomplete content."""

WITH_CONTENT = frozenset(name for name, method in METHODS.items() if method.CONTENT)
ENDS_CHANNEL = frozenset((ChannelClose.ID, ChannelCloseOk.ID))

type Item = tuple[int, bytes, bytes | None, bytes]
"""The channel, the payload of the method frame, the payload of the content header frame, and the body.

    (1, payload, None, b"")       a method without content
    (1, payload, header, body)    a method with its content, such as Basic.Publish
    (1, payload, None, header)    a method whose content is larger than `body_max`; `announced_size(header)` says how large.
                                  That is an error of the channel: reading goes on, and the channel is dropped (`Reader.drop`)
"""

frame_start = struct.Struct(">BHI").unpack_from


def announced_size(header: bytes) -> int:
    """The size of the body that a content header announces."""
    return int.from_bytes(header[4:12], "big")


class Reader:
    """Turns the reads from one connection into items.

    frame_max     the largest frame that was agreed on, in bytes; a frame may be 8 bytes larger, as with RabbitMQ
    body_max      the largest body that is accepted; 128 MiB is RabbitMQ's `max_message_size`
    error         what ended reading, or None; the items returned with it came before the mistake and still count
    error_method  the first four bytes of the method whose content was wrong, for Connection.Close; zeros if there is none
    """

    __slots__ = ("_contents", "_contents_bytes", "_needed", "_rest", "body_max", "error", "error_method", "frame_max")

    def __init__(self, frame_max: int = 131072, body_max: int = 128 * 1024 * 1024) -> None:
        self.frame_max = frame_max
        self.body_max = body_max
        self.error: AmqpError | None = None
        self.error_method = bytes(4)
        self._contents: dict[int, _Content] = {}  # half received, by channel
        self._contents_bytes = 0
        self._rest = bytearray()  # the first bytes of an incomplete frame
        self._needed = 0  # the size that `_rest` must reach before it is read again

    # -- from bytes to frames -----------------------------------------------------------------------------------------

    def receive(self, data: bytes) -> list[Item]:
        """Return the items that `data` completes.  Heartbeats give none.  After an error nothing more is read."""
        items: list[Item] = []
        if self.error is not None:
            return items
        if self._rest:
            if len(self._rest) + len(data) < self._needed:
                self._rest += data
                return items
            data = b"".join((self._rest, data))
            self._rest = bytearray()
        try:
            self._read_all(data, items)
        except AmqpError as error:
            self.error = error.with_traceback(None)  # the traceback would hold the received bytes in a cycle
            self._contents_bytes = 0
            self._contents.clear()
        return items

    def _read_all(self, data: bytes, items: list[Item]) -> None:
        """Read all whole frames, and keep the beginning of the next one."""
        position = 0
        self._needed = OVERHEAD
        while len(data) - position >= OVERHEAD:
            after = self._read_next(data, position, items)
            if after is None:
                break
            position = after
        if position < len(data):
            self._rest += memoryview(data)[position:]

    def _read_next(self, data: bytes, position: int, items: list[Item]) -> int | None:
        """Read the frame at `position`, and return the position after it.  Return None if it is incomplete."""
        kind, channel, size = frame_start(data, position)
        if size > self.frame_max:
            raise FrameError(_refusal(kind, size, self.frame_max))
        end: int = position + PAYLOAD_AT + size
        if end >= len(data):
            self._needed = size + OVERHEAD
            return None
        if data[end] != END:
            raise FrameError(f"a frame of {size} octets ends with octet {data[end]} and not with {END}")
        self._handle_frame(kind, channel, data[position + PAYLOAD_AT : end], items)
        return end + 1

    # -- from frames to items -----------------------------------------------------------------------------------------

    def _handle_frame(self, kind: int, channel: int, payload: bytes, items: list[Item]) -> None:
        """Take one frame, and append the item that it completes.  Raises FrameError or UnexpectedFrame."""
        if kind not in KINDS:
            raise FrameError(_refusal(kind, len(payload), self.frame_max))
        content = self._contents.get(channel)
        if kind == HEARTBEAT:
            if payload:
                raise FrameError("a heartbeat has no payload and belongs to channel 0")
            if channel:
                raise UnexpectedFrame("type 8, all octets = <<>>")  # RabbitMQ's text
        elif content is DROPPED:
            self._discard_frame(kind, channel, payload, items)
        elif kind == METHOD:
            self._handle_method(channel, content, payload, items)
        elif content is None:
            raise UnexpectedFrame("expected method frame, got non method frame instead")
        elif kind == HEADER:
            self._handle_header(channel, content, payload, items)
        else:
            self._handle_body(channel, content, payload, items)

    def _handle_method(self, channel: int, content: _Content | None, payload: bytes, items: list[Item]) -> None:
        """Take a method, which its first four bytes name.  It is an item at once, unless a content follows."""
        if len(payload) < 4:
            raise FrameError(f"a method frame of {len(payload)} octets names no method")
        if content is not None:
            raise self._unexpected(content)
        if payload[:4] in WITH_CONTENT:
            self._contents[channel] = _Content(payload)
            self._contents_bytes += len(payload) + CONTENT_COST
        else:
            items.append((channel, payload, None, b""))

    def _handle_header(self, channel: int, content: _Content, payload: bytes, items: list[Item]) -> None:
        """Take a content header, which says how many bytes the body has."""
        if content.header:
            raise self._unexpected(content)
        if len(payload) < HEADER_MIN:
            raise FrameError(f"a content header has {HEADER_MIN} octets at least, and this one {len(payload)}")
        class_id = int.from_bytes(payload[:2], "big")
        if class_id != BASIC:
            text = f"expected content header for class {BASIC}, got one for class {class_id} instead"
            raise self._unexpected(content, text)
        content.header = payload
        content.missing = announced_size(payload)
        self._contents_bytes += len(payload)
        if content.missing > self.body_max:
            items.append((channel, content.method, None, payload))
            self.drop(channel)
        elif not content.missing:
            items.append((channel, content.method, payload, b""))
            self._forget(channel)

    def _handle_body(self, channel: int, content: _Content, payload: bytes, items: list[Item]) -> None:
        """Take a piece of a body.  The last one completes the content."""
        if not content.header:
            raise self._unexpected(content)
        content.missing -= len(payload)
        if content.missing < 0:
            raise FrameError(f"a body is {-content.missing} octets longer than its content header says")
        content.body += payload
        self._contents_bytes += len(payload)
        if not content.missing:
            items.append((channel, content.method, content.header, bytes(content.body)))
            self._forget(channel)

    def _unexpected(self, content: _Content, text: str = "") -> UnexpectedFrame:
        """The error for a frame that does not continue a content."""
        self.error_method = content.method[:4]
        return UnexpectedFrame(text or content.expected())

    def _forget(self, channel: int) -> None:
        """Forget the content of this channel, which is complete or was abandoned."""
        content = self._contents.pop(channel, DROPPED)
        if content is not DROPPED:
            self._contents_bytes -= len(content.method) + len(content.header) + len(content.body) + CONTENT_COST

    @property
    def held_bytes(self) -> int:
        """What frames and contents that are not complete hold in memory, for the alarm."""
        return self._contents_bytes + len(self._rest)

    # -- channels that are closed for an error ------------------------------------------------------------------------

    def drop(self, channel: int) -> None:
        """Discard all frames of a closing channel, including an incomplete content.

        The peer may have sent many frames before it learns of the error.  The discarding ends with its Channel.CloseOk
        or its own Channel.Close, which is the next item of the channel.  A Channel.Open ends it too, because the peer
        waits for a reply.
        """
        self._forget(channel)
        self._contents[channel] = DROPPED

    def keep(self, channel: int) -> None:
        """Ends `drop`, for a channel whose Channel.Close was already among the items."""
        if self._contents.get(channel) is DROPPED:
            del self._contents[channel]

    def _discard_frame(self, kind: int, channel: int, payload: bytes, items: list[Item]) -> None:
        """Discard a frame of a dropped channel, unless it is one of the methods that end `drop`."""
        method_id = payload[:4]
        if kind == METHOD and (method_id in ENDS_CHANNEL or method_id == ChannelOpen.ID):
            del self._contents[channel]
            items.append((channel, payload, None, b""))


class _Content:
    """A method whose content has not come whole.

    The pieces of the body are copied into one growing buffer: a list of them would cost 50 bytes for a piece of one byte.
    """

    __slots__ = ("body", "header", "method", "missing")

    def __init__(self, method: bytes) -> None:
        self.method = method
        self.header = b""
        self.body = bytearray()
        self.missing = 0  # bytes of the body that are still to come

    def expected(self) -> str:
        """What should have come instead of another frame, in RabbitMQ's words."""
        if self.header:
            return "expected content body, got non content body frame instead"
        return f"expected content header for class {BASIC}, got non content header frame instead"


DROPPED = _Content(b"")
"""Marks a channel whose frames are being discarded."""


def _refusal(kind: int, size: int, frame_max: int) -> str:
    """Return the error text for a frame with an unknown kind or too large a size."""
    if kind not in KINDS:
        return f"there is no frame type {kind}"
    return f"a frame with {size} octets of payload, and frame-max {frame_max} allows {frame_max - OVERHEAD}"
