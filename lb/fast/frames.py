"""A fast path for the frames of HTTP/2.  A reader may skip this file.

For each frame, `h2` makes several objects and a line for its log.  Here a usual HEADERS or DATA frame of an open stream is
packed and unpacked directly.  `h2` still keeps the states and the windows, and it handles all other frames.  This needs
private parts of `h2`, so it is used only with the version that the tests compare it with.

Browsers put a priority before the header block of a request.  The balancer ignores priorities, so it makes no event here.

Source: RFC 9113 §6.1 (DATA), §6.2 (HEADERS).
"""

from struct import Struct
from typing import Any

import h2
from h2.connection import AllowedStreamIDs, ConnectionState
from h2.events import Event
from h2.exceptions import ProtocolError
from h2.stream import H2Stream, StreamInputs, StreamState

from ..http2.codec import FRAME_BYTES, HEADER_BYTES, BackendCodec, Codec, Violation

H2_SERIES = "4.4."
FITS_H2 = h2.__version__.startswith(H2_SERIES)
HEADER = Struct(">xHBBI")
"""The length, the type, the flags and the stream.  The first byte of a length up to FRAME_BYTES is 0."""
DATA = 0
HEADERS = 1
END_STREAM = 0x01
END_HEADERS = 0x04
_HAS_PRIORITY = 0x20
_PRIORITY = Struct(">Ix")
"""One bit and the id of the stream that this one depends on, and then a weight."""
CONNECTED = (ConnectionState.CLIENT_OPEN, ConnectionState.SERVER_OPEN)
RECEIVING = (StreamState.OPEN, StreamState.HALF_CLOSED_LOCAL)
SENDING = (StreamState.OPEN, StreamState.HALF_CLOSED_REMOTE)
ODD = 1
"""The streams that a client opens have odd ids."""
SWEEP_IDS = 64
"""Closed streams are swept out whenever the ids have grown by this much.  `h2` would do it for each new stream."""


class FastCodec(Codec):
    """The server's side of one connection, with the fast path."""

    _swept_at = 0  # the id of the stream at which the closed ones were last swept out

    def _feed(self, size: int) -> list[Event]:
        """Hand a usual HEADERS or DATA frame straight to its stream, and any other frame to `h2`.  Raises Violation."""
        # `_headers_buffer` holds the frames of a header block that has not ended.
        if self.state_machine.state not in CONNECTED or self.incoming_buffer._headers_buffer:
            return super()._feed(size)

        length, kind, flags, stream_id = HEADER.unpack_from(self.buffer)
        start = HEADER_BYTES
        other_flags = flags & ~END_STREAM  # a usual frame has no padding and no continuation
        if kind == HEADERS and flags & _HAS_PRIORITY and self._is_valid_priority(length, stream_id):
            start += _PRIORITY.size
            other_flags &= ~_HAS_PRIORITY

        is_head = kind == HEADERS and other_flags == END_HEADERS
        is_data = kind == DATA and other_flags == 0
        is_new = stream_id % 2 == ODD and self.highest_inbound_stream_id < stream_id <= self.HIGHEST_ALLOWED_STREAM_ID
        is_request = is_head and is_new and not self.is_client
        stream = self.streams.get(stream_id)
        is_open = stream is not None and stream.state_machine.state in RECEIVING
        is_usual = is_request or (is_open and (is_head or is_data))
        if not is_usual:
            return super()._feed(size)

        payload = bytes(self.buffer[start:size])
        del self.buffer[:size]
        is_last = bool(flags & END_STREAM)
        try:
            if is_head:
                fields = self.decoder.decode(payload)  # first, since a block that cannot be decoded begins no stream
                if stream is None:
                    stream = self._new_stream(stream_id)
                _, found = stream.receive_headers(fields, is_last, None)
            else:
                self._inbound_flow_control_window_manager.window_consumed(length)
                _, found = self.streams[stream_id].receive_data(payload, is_last, length)
        except ProtocolError as error:
            self.close_connection(error.error_code)
            raise Violation(error.error_code, str(error)) from error
        return found

    def _is_valid_priority(self, length: int, stream_id: int) -> bool:
        """Return whether the next frame's payload begins with a whole priority that names another stream."""
        if length < _PRIORITY.size:
            return False
        (dependency,) = _PRIORITY.unpack_from(self.buffer, HEADER_BYTES)
        parent_id: int = dependency & self.HIGHEST_ALLOWED_STREAM_ID
        return parent_id != stream_id

    def _new_stream(self, stream_id: int) -> H2Stream:
        if stream_id >= self._swept_at + SWEEP_IDS:
            self._swept_at = stream_id
            self._open_streams(ODD)  # `h2` drops the closed streams while it counts the open ones
        return self._begin_new_stream(stream_id, AllowedStreamIDs.ODD)

    def send_headers(
        self, stream_id: int, headers: Any, end_stream: bool = False, *priority: Any, **named: Any
    ) -> None:
        """Send a header block, which is a list of fields in bytes.  The caller keeps to the peer's limit on streams."""
        block = self.encoder.encode(headers)
        name, value = headers[0]
        is_interim = name == b":status" and value.startswith(b"1")
        is_usual = self.state_machine.state in CONNECTED and len(block) <= FRAME_BYTES and not is_interim
        stream = self.streams.get(stream_id)
        if is_usual and self.is_client and stream_id > self.highest_outbound_stream_id:
            stream = self._new_stream(stream_id)
        elif not is_usual or stream is None or stream.state_machine.state not in SENDING:
            super().send_headers(stream_id, headers, end_stream, *priority, **named)
            return
        stream.state_machine.process_input(StreamInputs.SEND_HEADERS)
        self._send_frame(stream, HEADERS, END_HEADERS, block, end_stream)

    def send_data(
        self, stream_id: int, data: bytes | memoryview, end_stream: bool = False, pad_length: Any = None
    ) -> None:
        """Send a piece of a body.  The caller keeps to the windows and to FRAME_BYTES."""
        stream = self.streams.get(stream_id)
        if pad_length is not None or stream is None or stream.state_machine.state not in SENDING:
            super().send_data(stream_id, data, end_stream, pad_length)
            return
        self.outbound_flow_control_window -= len(data)
        stream.outbound_flow_control_window -= len(data)
        self._send_frame(stream, DATA, 0, data, end_stream)

    def _send_frame(self, stream: H2Stream, kind: int, flags: int, payload: bytes | memoryview, is_last: bool) -> None:
        if is_last:
            flags |= END_STREAM
            stream.state_machine.process_input(StreamInputs.SEND_END_STREAM)
        self._data_to_send += HEADER.pack(len(payload), kind, flags, stream.stream_id)
        self._data_to_send += payload


class FastBackendCodec(FastCodec, BackendCodec):
    """The client's side of one connection, with the fast path."""
