"""The fast paths of the frame reader.  You may skip this file: reader.py is complete, and gives the same items.

Nearly all messages are small, and their three frames arrive side by side.  Three sequences are read in one step each:

    whole messages       method | header | body          no `_Content` is needed
    repeated messages    all bytes before the body are those of the last message, so a comparison replaces the parsing
    a run of methods     frames with the same size and beginning, as acks have

A fast path raises no error.  If anything is unusual, it reads nothing, and leaves the frame to the plain reader.
Repeated messages share their payload and their header, which saves memory and makes the caches keyed by them quick.

The setting `fast_paths = false` turns all this off.  docs/benchmarks/README.md says how to measure what it saves.
"""

import struct

from minirabbit.wire.reader import (
    BASIC,
    BODY,
    END,
    HEADER,
    HEADER_MIN,
    METHOD,
    OVERHEAD,
    PAYLOAD_AT,
    WITH_CONTENT,
    Item,
    Reader,
    frame_start,
)

METHOD_ID_BYTES = 4
"""A method's payload begins with its id: the numbers of its class and of the method."""

# These two functions unpack the first fields of a header frame and of a body frame, as `frame_start` does for any frame.
header_start = struct.Struct(">BHIHHQ").unpack_from  # the start of the frame, then class, weight and body size
body_start = struct.Struct(">BBHI").unpack_from  # the end of the frame before it, too


class FastReader(Reader):
    """A reader that tries the fast paths before it reads a single frame."""

    __slots__ = ("_before_body", "_last")

    def __init__(self, frame_max: int = 131072, body_max: int = 128 * 1024 * 1024) -> None:
        super().__init__(frame_max, body_max)
        # Of the last whole message: the bytes before its body, and its channel, method, header and body size.
        self._before_body = b""
        self._last = 0, b"", b"", 0

    def _read_next(self, data: bytes, position: int, items: list[Item]) -> int | None:
        """Read one or more items at `position`, or else one frame.  Return the position after them, or None."""
        after = None
        if not self._contents:  # otherwise a channel is in the middle of a content, or is dropped
            payload_at = position + PAYLOAD_AT
            method_id = data[payload_at : payload_at + METHOD_ID_BYTES]
            if method_id not in WITH_CONTENT:
                after = self._read_method_run(data, position, items)
            elif self._before_body and data.startswith(self._before_body, position):
                after = self._read_repeated(data, position, items)
            else:
                after = self._read_whole_messages(data, position, items)
        return after or super()._read_next(data, position, items)

    def _read_whole_messages(self, data: bytes, position: int, items: list[Item]) -> int | None:
        """Read messages whose frames lie side by side, until one repeats the message before it."""
        after = None
        length = len(data)
        frame_max = self.frame_max
        body_max = min(frame_max, self.body_max)
        while length - position > OVERHEAD:
            # Find where the three frames would lie.  Each `..._end` is the position of a frame's end marker.
            kind, channel, method_size = frame_start(data, position)
            method_end = position + PAYLOAD_AT + method_size
            if kind != METHOD or method_size > frame_max or method_end + OVERHEAD + HEADER_MIN >= length:
                break
            payload = data[position + PAYLOAD_AT : method_end]
            kind, header_channel, header_size, class_id, _, body_size = header_start(data, method_end + 1)
            header_end = method_end + OVERHEAD + header_size
            body_at = header_end + OVERHEAD if body_size else header_end  # an empty body has no frame
            body_end = body_at + body_size

            # Check all that the plain reader checks.
            if not (
                payload[:METHOD_ID_BYTES] in WITH_CONTENT
                and data[method_end] == END
                and kind == HEADER
                and header_channel == channel
                and class_id == BASIC
                and HEADER_MIN <= header_size <= frame_max
                and body_size <= body_max
                and body_end < length
                and (not body_size or body_start(data, header_end) == (END, BODY, channel, body_size))
                and data[body_end] == END
            ):
                break

            header = data[method_end + OVERHEAD : header_end]
            items.append((channel, payload, header, data[body_at:body_end]))
            self._before_body = data[position:body_at]
            self._last = (channel, payload, header, body_size)
            position = body_end + 1
            after = position
            if data.startswith(self._before_body, position):
                break
        return after

    def _read_repeated(self, data: bytes, position: int, items: list[Item]) -> int | None:
        """Read the messages at `position` that differ from the last whole message only in their bodies."""
        before_body = self._before_body
        channel, payload, header, body_size = self._last
        step = len(before_body) + body_size + 1
        if step > self.frame_max:  # the limit may have been lowered since that message
            return None

        items_before = len(items)
        layout = f"{len(before_body)}s{body_size}sB"  # all before the body, the body, and the end marker
        for start, body, end in struct.iter_unpack(layout, _whole_steps(data, position, step)):
            if start != before_body or end != END:
                break
            items.append((channel, payload, header, body))
        count = len(items) - items_before
        return position + count * step if count else None

    def _read_method_run(self, data: bytes, position: int, items: list[Item]) -> int | None:
        """Read the methods without a content at `position` that differ only in their arguments."""
        kind, channel, size = frame_start(data, position)
        if kind != METHOD or not METHOD_ID_BYTES <= size <= self.frame_max:
            return None
        payload_at = position + PAYLOAD_AT
        head = data[position:payload_at]
        method = data[payload_at : payload_at + METHOD_ID_BYTES]
        step = size + OVERHEAD
        items_before = len(items)
        if not data.startswith(head, position + step):  # a single method is read by the plain reader
            return None

        layout = f"{PAYLOAD_AT}s{size}sB"  # the start of the frame, its payload, and the end marker
        for start, payload, end in struct.iter_unpack(layout, _whole_steps(data, position, step)):
            if start != head or end != END or payload[:METHOD_ID_BYTES] != method:
                break
            items.append((channel, payload, None, b""))
        count = len(items) - items_before
        return position + count * step if count else None


def _whole_steps(data: bytes, position: int, step: int) -> memoryview:
    """Return the data from `position` on, cut to a multiple of `step` bytes."""
    excess = (len(data) - position) % step
    return memoryview(data)[position : len(data) - excess]
