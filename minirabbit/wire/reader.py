"""From a byte stream to methods with their contents: what a peer sent, whole, in order.  No socket, no clock.

A method travels in one frame.  Some methods carry a content: a header frame with its size and properties, then body frames.

     0      1         3          7                 7+size
    +------+---------+----------+-----------------+------+
    | kind | channel | size u32 | payload         | 0xCE |      kind: 1 method, 2 content header, 3 body, 8 heartbeat
    +------+---------+----------+-----------------+------+

Contents of several channels may mix frame by frame.  Nearly all messages are small, though, and arrive as three frames, one
after the other in one read.  So there are three paths, and each passes on to the next what is not simple enough for it:

    1. A publisher repeats itself: for the same routing key, properties and size, all bytes in front of the body are equal.
       One comparison replaces the parsing.
    2. The three frames lie side by side: they are read together, without keeping any state.
    3. Single frames (`_frame`): a content that is not complete waits in a `_Content`, and each error is reported exactly.

Items from the first path share their payload and their header, which saves memory and makes caches keyed by them quick.

Source: AMQP 0-9-1, section 4.2.3, "General Frame Format", and 4.2.6, "Content Framing".  Next: methods.py.
"""

from __future__ import annotations

import struct
from typing import TypeAlias

from minirabbit.errors import AmqpError, FrameError, UnexpectedFrame
from minirabbit.wire.methods import METHODS, ChannelClose, ChannelCloseOk, ChannelOpen

PROTOCOL_HEADER = b"AMQP\x00\x00\x09\x01"
"""What a client sends before its first frame: the protocol's name and the version 0-9-1."""

METHOD, HEADER, BODY, HEARTBEAT = 1, 2, 3, 8
KINDS = frozenset((METHOD, HEADER, BODY, HEARTBEAT))
END = 0xCE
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

Item: TypeAlias = tuple[int, bytes, bytes | None, bytes]
"""The channel, the payload of the method frame, the payload of the content header frame, and the body.

    (1, payload, None, b"")       a method without content
    (1, payload, header, body)    a method with its content, such as Basic.Publish
    (1, payload, None, header)    a method whose content is larger than `body_max`; `announced_size(header)` says how large.
                                  That is an error of the channel: reading goes on, and the channel is dropped (`Reader.drop`)
"""

frame_start = struct.Struct(">BHI").unpack_from
header_start = struct.Struct(">BHIHHQ").unpack_from
body_start = struct.Struct(">BBHI").unpack_from  # the end of the frame before it, too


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

    __slots__ = (
        *("body_max", "error", "error_method", "frame_max"),
        *("_contents", "_contents_bytes", "_last", "_rest", "_wanted"),
    )

    def __init__(self, frame_max: int = 131072, body_max: int = 128 * 1024 * 1024) -> None:
        self.frame_max = frame_max
        self.body_max = body_max
        self.error: AmqpError | None = None
        self.error_method = bytes(4)
        self._contents: dict[int, _Content] = {}  # half received, by channel
        self._contents_bytes = 0
        self._rest = bytearray()  # the first bytes of a frame,
        self._wanted = 0  # and how many it takes to read on
        self._last = b"none yet", 0, b"", b"", 0
        """The last message that came in one piece: all bytes in front of its body, its channel, its method's payload, its
        content header, and the size of its body."""

    @property
    def held_bytes(self) -> int:
        """What frames and contents that are not complete hold in memory, for the alarm."""
        return self._contents_bytes + len(self._rest)

    def receive(self, data: bytes) -> list[Item]:
        """The items that `data` completes.  Heartbeats give none.  After an error nothing more is read."""
        items: list[Item] = []
        if self.error is not None:
            return items
        if self._rest:
            if len(self._rest) + len(data) < self._wanted:
                self._rest += data
                return items
            data = b"".join((self._rest, data))
            self._rest = bytearray()
        try:
            position = self._read(data, items)
        except AmqpError as error:
            self.error = error
            self._contents_bytes = 0
            self._contents.clear()
            return items
        if position < len(data):
            self._rest += memoryview(data)[position:]
        return items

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

    def _read(self, data: bytes, items: list[Item]) -> int:
        """Appends what is whole to `items`; returns where the first incomplete frame begins.  Raises AmqpError."""
        position, length, frame_max, contents = 0, len(data), self.frame_max, self._contents
        body_max = min(frame_max, self.body_max)  # of a body that fits one frame
        before_body, last_channel, last_payload, last_header, last_size = self._last
        while length - position >= OVERHEAD:
            # First path.  The last body came after these same bytes, so only the body differs.
            if data.startswith(before_body, position) and not contents:
                body_at, first = len(before_body), position
                start = position + body_at
                while (end := start + last_size) < length and data[end] == END and data[position:start] == before_body:
                    items.append((last_channel, last_payload, last_header, data[start:end]))
                    position = end + 1
                    start = position + body_at
                if position > first:
                    continue

            # One frame.
            kind, channel, size = frame_start(data, position)
            if size > frame_max:
                raise FrameError(_refusal(kind, size, frame_max))
            end = position + 7 + size
            if end >= length:
                break
            if data[end] != END:
                raise FrameError(f"a frame of {size} octets ends with octet {data[end]} and not with {END}")
            payload = data[position + 7 : end]
            if kind != METHOD or contents or size < 4:
                self._frame(kind, channel, payload, items)
                position = end + 1
                continue
            if payload[:4] not in WITH_CONTENT:
                items.append((channel, payload, None, b""))
                # Acknowledgements come in runs: frames of the same size with the same beginning.
                start_of_frame = data[position : position + 11]
                position = end + 1
                end += size + OVERHEAD
                while end < length and data[end] == END and data.startswith(start_of_frame, position):
                    items.append((channel, data[position + 7 : end], None, b""))
                    position = end + 1
                    end += size + OVERHEAD
                continue

            # Second path.  A content header and one frame with the whole body follow the method.
            if end + 8 + HEADER_MIN < length:
                next_kind, next_channel, next_size, class_id, _, body_size = header_start(data, end + 1)
                header_end = end + 8 + next_size
                start = header_end + 8
                body_end = start + body_size
                if (
                    next_kind == HEADER
                    and next_channel == channel
                    and class_id == BASIC
                    and HEADER_MIN <= next_size <= frame_max
                    and 0 < body_size <= body_max
                    and body_end < length
                    and body_start(data, header_end) == (END, BODY, channel, body_size)
                    and data[body_end] == END
                ):
                    last_channel, last_payload, last_size = channel, payload, body_size
                    last_header = data[end + 8 : header_end]
                    before_body = data[position:start]
                    items.append((channel, payload, last_header, data[start:body_end]))
                    position = body_end + 1
                    continue
            self._frame(kind, channel, payload, items)
            position = end + 1

        # What is left is the beginning of a frame, or nothing.
        self._last = before_body, last_channel, last_payload, last_header, last_size
        self._wanted = OVERHEAD
        if length - position >= OVERHEAD:
            self._wanted += frame_start(data, position)[2]
        return position

    def _frame(self, kind: int, channel: int, payload: bytes, items: list[Item]) -> None:
        """Handle one frame on the third path; append the item that it completes.  Raises FrameError or UnexpectedFrame."""
        if kind not in KINDS:
            raise FrameError(_refusal(kind, len(payload), self.frame_max))
        content = self._contents.get(channel)
        if kind == HEARTBEAT:
            if channel or payload:
                raise FrameError("a heartbeat has no payload and belongs to channel 0")
        elif content is DROPPED:
            if kind == METHOD and (payload[:4] in ENDS_CHANNEL or payload[:4] == ChannelOpen.ID):
                del self._contents[channel]
                items.append((channel, payload, None, b""))
        elif kind == METHOD:
            if len(payload) < 4:
                raise FrameError(f"a method frame of {len(payload)} octets names no method")
            if content is not None:
                raise self._unexpected(content)
            if payload[:4] in WITH_CONTENT:
                self._contents[channel] = _Content(payload)
                self._contents_bytes += len(payload) + CONTENT_COST
            else:
                items.append((channel, payload, None, b""))
        elif content is None:
            raise UnexpectedFrame("expected method frame, got non method frame instead")
        elif kind == HEADER:
            self._header(channel, content, payload, items)
        else:
            self._body(channel, content, payload, items)

    def _header(self, channel: int, content: _Content, payload: bytes, items: list[Item]) -> None:
        """Takes a content header: from here on it is known how many bytes are to come."""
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

    def _body(self, channel: int, content: _Content, payload: bytes, items: list[Item]) -> None:
        """Takes a piece of a body, and completes the content with the last one."""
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
