"""A client of HTTP/2 that sends whatever frames a test gives it, and notes what comes back."""

import asyncio
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass, field

import hpack
from h2.errors import ErrorCodes
from hyperframe import frame as frames

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
ON = "http2 = true\n"
WIDE = 2**30


def fields(method="GET", path="/", *more, authority="shop"):
    return [(":method", method), (":scheme", "http"), (":path", path), (":authority", authority), *more]


def headers(id, block, end=True):
    """Return the frames of a header block.  It refers to no earlier block, and its fields are sent in the given order."""
    data = b"".join(hpack.Encoder().encode([(*each, True)], huffman=False) for each in block)
    pieces = [data[start : start + 16_384] for start in range(0, len(data) or 1, 16_384)]
    sent = [frames.HeadersFrame(id, pieces[0], flags=["END_STREAM"] * end)]
    sent += [frames.ContinuationFrame(id, piece) for piece in pieces[1:]]
    sent[-1].flags.add("END_HEADERS")
    return b"".join(each.serialize() for each in sent)


def data(id, content, end=False, **options):
    flags = ["END_STREAM"] * end + ["PADDED"] * bool(options)
    return frames.DataFrame(id, content, flags=flags, **options).serialize()


def reset(id):
    return frames.RstStreamFrame(id, ErrorCodes.CANCEL).serialize()


def window(id, size):
    return frames.WindowUpdateFrame(id, size).serialize()


def settings(values):
    return frames.SettingsFrame(0, values).serialize()


def opening(stream_window=WIDE, widens_connection=True):
    first = PREFACE + settings({frames.SettingsFrame.INITIAL_WINDOW_SIZE: stream_window})
    return first + window(0, WIDE) if widens_connection else first


PING = frames.PingFrame(0, b"12345678").serialize()


@dataclass
class Response:
    heads: list = field(default_factory=list)
    body: bytearray = field(default_factory=bytearray)
    ended: bool = False
    reset: ErrorCodes | None = None
    window: int = 65_535  # how much of the request's body may still be sent

    @property
    def statuses(self):
        return [int(head[":status"]) for head in self.heads if ":status" in head]

    @property
    def outcome(self):
        """The final status if the response is whole, and otherwise the code of the reset."""
        return self.statuses[-1] if self.ended else self.reset


class Client:
    def __init__(self, reader, writer, stream_window=WIDE, widens_connection=True):
        self.reader, self.writer, self.write = reader, writer, writer.write
        self.streams, self.order = defaultdict(Response), []  # the second has the stream of each DATA frame
        self.goaway, self.closed, self.pongs, self.last_id = None, False, 0, -1
        self._decoder, self._block = hpack.Decoder(), b""
        self.write(opening(stream_window, widens_connection))

    def begin(self, block=None, end=True):
        """Open a stream, and return its id."""
        self.last_id += 2
        self.write(headers(self.last_id, block or fields(), end))
        return self.last_id

    async def ask(self, block=None, body=None):
        id = self.begin(block, end=body is None)
        if body is not None:
            await self.upload(id, body, end=True)
        return await self.response(id)

    async def upload(self, id, body, end=False):
        """Send a body as fast as the stream's window allows."""
        stream = self.streams[id]
        while body:
            await self.until(lambda: stream.window > 0)
            size = min(len(body), stream.window, 16_384)
            self.write(data(id, body[:size]))
            body, stream.window = body[size:], stream.window - size
        if end:
            self.write(data(id, b"", end=True))

    async def response(self, id):
        await self.until(lambda: self.streams[id].outcome is not None)
        return self.streams[id]

    async def sync(self):
        """Wait until the balancer has read all that was sent so far."""
        before = self.pongs
        self.write(PING)
        await self.until(lambda: self.pongs > before)

    async def read_for(self, seconds):
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self.end()

    async def end(self):
        """Read until the connection ends, and return the code of its last GOAWAY."""
        await self.until(lambda: self.closed)
        return self.goaway and self.goaway.error_code

    async def until(self, condition):
        while not condition():
            assert not self.closed, f"the connection has ended: {self.goaway}"
            try:
                frame, length = frames.Frame.parse_frame_header(memoryview(await self.reader.readexactly(9)))
                frame.parse_body(memoryview(await self.reader.readexactly(length)))
            except EOFError, ConnectionError:
                self.closed = True
            else:
                self._note(frame, self.streams[frame.stream_id])

    def _note(self, frame, stream):
        match frame:
            case frames.HeadersFrame() | frames.ContinuationFrame():
                self._block += frame.data
                if isinstance(frame, frames.HeadersFrame):
                    self._ends = "END_STREAM" in frame.flags
                if "END_HEADERS" in frame.flags:
                    stream.heads.append(dict(self._decoder.decode(self._block)))
                    self._block, stream.ended = b"", self._ends
            case frames.DataFrame():
                assert not stream.ended
                stream.body += frame.data
                stream.ended = "END_STREAM" in frame.flags
                self.order.append(frame.stream_id)
            case frames.RstStreamFrame() if stream.reset is None:
                stream.reset = ErrorCodes(frame.error_code)
            case frames.WindowUpdateFrame():
                stream.window += frame.window_increment
            case frames.PingFrame() if "ACK" in frame.flags:
                self.pongs += 1
            case frames.GoAwayFrame():
                self.goaway = frame


async def connect(rig, stream_window=WIDE, first=b"", **options):
    peer = await rig.connect(**options)
    peer.write(first)
    return Client(peer.reader, peer.writer, stream_window)
