"""Frames in, events out: the library `h2`, with the limits that it leaves to its user.  No sockets, no clock.

     0            3      4       5               9
    +------------+------+-------+---------------+---------+
    | length u24 | type | flags | stream id u31 | payload |
    +------------+------+-------+---------------+---------+

`h2` parses all that it is fed and cannot pause.  So it is fed one frame at a time, after a look at the frame's header.

Sources: RFC 9113 §4 (frames), §10.5 (denial of service); RFC 7541 (HPACK).
"""

from collections.abc import Iterable
from copy import copy
from functools import lru_cache
from typing import Any

from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.events import ConnectionTerminated, Event
from h2.exceptions import ProtocolError
from h2.settings import SettingCodes, Settings
from hpack import Decoder, Encoder, HeaderTuple, HPACKError, OversizedHeaderListError
from hpack.hpack import encode_integer
from hyperframe.frame import ContinuationFrame, DataFrame, GoAwayFrame, HeadersFrame, SettingsFrame, WindowUpdateFrame

from ..fast.header_blocks import decode_block
from ..wire.heads import Fields

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

# The parts of a frame's header, as the diagram shows them.
HEADER_BYTES = 9
LENGTH = slice(0, 3)
TYPE_AT = 3
FLAGS_AT = 4
STREAM_ID = slice(5, HEADER_BYTES)
END_HEADERS = 0x04  # a flag

# The payload of a GOAWAY.
GOAWAY_LAST_STREAM_ID = slice(0, 4)
GOAWAY_ERROR_CODE = slice(4, 8)
GOAWAY_BYTES_MIN = 8

# Two instructions of HPACK.
NO_DYNAMIC_TABLE = b"\x20"  # sets the table's size to 0, which fits whatever the peer has allowed
LITERAL_FIELD = b"\0"  # a name and a value follow, and no table keeps them

SETTING_BYTES = 6
FRAME_BYTES = 16 * 1024
"""The longest payload in both directions.  Short frames let the streams take turns."""
STREAMS_MAX = 100
WINDOW_BYTES = 65_535
"""A client may send this much of each body before the backend has taken any of it.  It is the protocol's default."""
FIELD_BYTES = 32
"""HPACK counts this for each field, besides its name and value.  A single byte of a block can stand for a whole field."""
SETTINGS_MAX = 256
"""The most settings that a client may send on one connection.  `h2` remembers each one, even if it is unknown."""
UNCHECKED = H2Configuration(
    client_side=False,
    validate_inbound_headers=False,
    normalize_inbound_headers=False,
    validate_outbound_headers=False,
    normalize_outbound_headers=False,
)
"""messages.py checks the fields."""


class Violation(Exception):
    """The peer has broken a rule or a limit, and its whole connection must end."""

    def __init__(self, code: ErrorCodes, reason: str) -> None:
        super().__init__(reason)
        self.code = code


class LateData(Event):
    """A DATA frame was on its way when we reset its stream, and has been dropped (RFC 9113 §5.1)."""


class Codec(H2Connection):
    """The server's side of one connection.  Its owner appends what arrives to `buffer`.

    block_bytes_max   the limit of a header block, both as it is sent and as it is decoded
    block_bytes       how much has come of a header block that has not ended
    """

    MAX_CLOSED_STREAMS = 10 * STREAMS_MAX
    decoder: _Decoder
    is_client = False
    may_repeat_settings = False
    """Whether only distinct settings count for SETTINGS_MAX.  gRPC tunes its windows for as long as a connection lives."""

    def __init__(self, block_bytes_max: int, fast_paths: bool = True) -> None:
        config = copy(UNCHECKED)
        config.client_side = self.is_client
        super().__init__(config)
        self.encoder = _Encoder()
        self.decoder = _Decoder(block_bytes_max)
        self.decoder.fast_paths = fast_paths
        self.buffer = bytearray()
        self.block_bytes = 0
        self.decoder.reads_responses = self.is_client
        self._has_preface = self.is_client  # a server sends none
        self._settings = 0  # how many the peer has sent
        self._reset_windows: dict[int, int] = {}  # how many bytes may still come on each stream that we have reset
        self._dropped_bytes = 0  # of late DATA, by which the connection's window is still to be refilled

        limits = {SettingCodes.MAX_CONCURRENT_STREAMS: STREAMS_MAX, SettingCodes.MAX_HEADER_LIST_SIZE: block_bytes_max}
        if self.is_client:
            limits[SettingCodes.ENABLE_PUSH] = 0
        self.local_settings = Settings(client=self.is_client, initial_values=limits)
        self.initiate_connection()

        # For one stream too many `h2` would end the connection, although the client may not know the limit yet.
        del self.local_settings[SettingCodes.MAX_CONCURRENT_STREAMS]

        # Stalled streams must never use up the connection's window, which `h2` refills only when half of it is free.
        self.increment_flow_control_window(2 * STREAMS_MAX * WINDOW_BYTES)

    @property
    def in_head(self) -> bool:
        """Whether a header block has begun and not ended.  Until it ends, no other frame may come."""
        if self.block_bytes > 0:
            return True
        return len(self.buffer) > TYPE_AT and self.buffer[TYPE_AT] == HeadersFrame.type

    def next_events(self) -> list[Event] | None:
        """Take one frame and return its events, or return None until it is complete.  Raises Violation."""
        buffer = self.buffer
        if not self._has_preface and len(buffer) >= len(PREFACE):
            self._feed(len(PREFACE))
            self._has_preface = True
        if not self._has_preface or len(buffer) < HEADER_BYTES:
            return None

        length = int.from_bytes(buffer[LENGTH])
        kind = buffer[TYPE_AT]
        if length > FRAME_BYTES:
            raise Violation(ErrorCodes.FRAME_SIZE_ERROR, f"a frame is longer than {FRAME_BYTES} bytes")
        size = HEADER_BYTES + length
        if len(buffer) < size:
            return None

        # Check the limits, and take the frames that `h2` must not see.
        if kind in (HeadersFrame.type, ContinuationFrame.type):
            # `h2` would allow a stray CONTINUATION on a stream that it has forgotten.
            if kind == ContinuationFrame.type and not self.block_bytes:
                raise Violation(ErrorCodes.PROTOCOL_ERROR, "a CONTINUATION continues no header block")
            self.block_bytes += size
            if self.block_bytes > self.decoder.max_header_list_size:
                raise Violation(ErrorCodes.ENHANCE_YOUR_CALM, "a header block is too long")
            if buffer[FLAGS_AT] & END_HEADERS:
                self.block_bytes = 0
            if self._reset_windows:
                self.decoder.is_late = int.from_bytes(buffer[STREAM_ID]) in self._reset_windows
        elif kind == SettingsFrame.type:
            if self.may_repeat_settings:
                self._settings = len(self.remote_settings)
            self._settings += length // SETTING_BYTES
            if self._settings > SETTINGS_MAX:
                raise Violation(ErrorCodes.ENHANCE_YOUR_CALM, "too many settings")
        elif kind == GoAwayFrame.type:
            is_in_place = int.from_bytes(buffer[STREAM_ID]) == 0 and not self.block_bytes
            if is_in_place:  # `h2` refuses any other
                return [self._take_goaway(size)]
        elif self._reset_windows and kind == DataFrame.type and self._drop_if_late(length):
            return [LateData()]
        return self._feed(size)

    def reset_stream(self, stream_id: int, error_code: ErrorCodes | int = 0) -> None:
        """Send RST_STREAM, and note how much DATA may be on its way.  Raises StreamClosedError."""
        window = self.remote_flow_control_window(stream_id)
        super().reset_stream(stream_id, error_code)
        self._reset_windows[stream_id] = window
        if len(self._reset_windows) > self.MAX_CLOSED_STREAMS:
            oldest = next(iter(self._reset_windows))
            del self._reset_windows[oldest]

    def _drop_if_late(self, length: int) -> bool:
        """Drop the next DATA frame if it is within the window of a stream that we have reset, and return whether it was.

        A window holds thousands of small frames.  `h2` would answer each with a reset, which a peer may take for a flood.
        """
        stream_id = int.from_bytes(self.buffer[STREAM_ID])
        if self.block_bytes or not 0 < length <= self._reset_windows.get(stream_id, 0):
            return False
        self._reset_windows[stream_id] -= length
        self._dropped_bytes += length
        del self.buffer[: HEADER_BYTES + length]
        return True

    def take_output(self) -> bytes:
        """Return the frames that are ready to be sent."""
        output = self.data_to_send()
        if self._dropped_bytes >= WINDOW_BYTES:  # `h2` has not seen these bytes, so it would never give them back
            output += WindowUpdateFrame(0, self._dropped_bytes).serialize()
            self._dropped_bytes = 0
        return output

    def _take_goaway(self, size: int) -> ConnectionTerminated:
        """Read a GOAWAY without `h2`, which would not let the open streams finish."""
        payload = self.buffer[HEADER_BYTES:size]
        del self.buffer[:size]
        if self.is_client and len(payload) < GOAWAY_BYTES_MIN:  # a wrong id would repeat requests that were executed
            raise Violation(ErrorCodes.FRAME_SIZE_ERROR, "a GOAWAY is too short")
        event = ConnectionTerminated()
        event.last_stream_id = int.from_bytes(payload[GOAWAY_LAST_STREAM_ID]) & self.HIGHEST_ALLOWED_STREAM_ID
        event.error_code = int.from_bytes(payload[GOAWAY_ERROR_CODE])
        return event

    def _feed(self, size: int) -> list[Event]:
        """Give `h2` the first `size` bytes of the buffer, and return its events.  Raises Violation."""
        data = self.buffer[:size]
        del self.buffer[:size]
        try:
            return self.receive_data(data)
        except ProtocolError as error:
            raise Violation(error.error_code, str(error)) from error

    def goaway(self) -> bytes:
        """Return a GOAWAY frame.  Unlike `close_connection`, this lets the open streams finish."""
        return GoAwayFrame(last_stream_id=self.highest_inbound_stream_id).serialize()


class BackendCodec(Codec):
    """The client's side of one connection, as the balancer needs it towards a backend."""

    is_client = True
    may_repeat_settings = True


class _Decoder(Decoder):
    """Keeps the last header block in `fields`, and shows `h2` an empty one.

    `h2` would end the whole connection for a wrong Content-Length, which is the fault of one stream.
    """

    fields: Fields = ()
    decoded = 0  # bytes of all blocks so far
    fast_paths = True
    reads_responses = False
    is_late = False  # whether the block was on its way when we reset its stream

    def decode(self, data: bytes, raw: bool = True) -> Iterable[HeaderTuple]:
        try:
            self.fields = tuple(decode_block(self, data) if self.fast_paths else super().decode(data, raw=True))
        except OversizedHeaderListError:
            raise Violation(ErrorCodes.ENHANCE_YOUR_CALM, "a header block is too long") from None
        except HPACKError:
            raise Violation(ErrorCodes.COMPRESSION_ERROR, "a header block cannot be decoded") from None
        self.decoded += len(data) + FIELD_BYTES * len(self.fields)

        # `h2` must know whether a response is an interim one.  But after a reset it would end the connection for an
        # interim response, although it tolerates any other block (RFC 9113 §5.1).
        if self.reads_responses and self.fields and not self.is_late:
            name, value = self.fields[0]
            if name == b":status":
                return [HeaderTuple(name, value)]
        return ()


class _Encoder(Encoder):
    """Writes each field as it is (RFC 7541 §6.2.2).  In Python, compression would cost more than the rest of a request."""

    def encode(self, headers: Any, huffman: bool = False) -> bytes:
        block = [NO_DYNAMIC_TABLE]
        for name, value in headers:
            block += LITERAL_FIELD, _encode_length(len(name)), name, _encode_length(len(value)), value
        return b"".join(block)


@lru_cache(maxsize=1024)
def _encode_length(length: int) -> bytes:
    return bytes(encode_integer(length, prefix_bits=7))
