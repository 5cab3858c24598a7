"""A small gRPC client and server, for the simulation and the tests.  They share no code with the balancer.

The balancer does not look into messages, so a body here is just bytes.  A window is refilled only by reading.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing, suppress

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import StreamClosedError
from h2.settings import SettingCodes, Settings
from hyperframe.frame import GoAwayFrame

logger = logging.getLogger(__name__)

Block = Sequence[tuple[str, str]]
GRPC = ("content-type", "application/grpc")
HEAD = ((":status", "200"), GRPC)
OK = (("grpc-status", "0"),)
ANY_STREAM = 2**31 - 1
GRACE_S = 5.0


class Call:
    """One end of a stream."""

    def __init__(self, channel: Channel, stream_id: int) -> None:
        self.channel = channel
        self.id = stream_id
        self.fields: dict[str, str] = {}  # of the peer's head and trailers
        self.unread = b""
        self.sent = 0
        self.has_ended = False  # the peer's direction
        self.is_reset = False
        self.reset_code: int | None = None  # if the peer has reset it
        self.changed = asyncio.Event()

    async def until(self, condition: Callable[[], object]) -> None:
        """Wait until `condition` holds, or the stream is reset."""
        while not self.is_reset and not condition():
            self.changed.clear()
            await self.changed.wait()

    def send_fields(self, block: Block, last: bool = False) -> None:
        """Send a head or trailers."""
        if not self.is_reset:
            self.channel.codec.send_headers(self.id, block, last)
            self.channel.flush()

    async def send(self, data: bytes, last: bool = False) -> None:
        """Send `data` as fast as the windows allow."""
        codec = self.channel.codec
        while True:
            await self.until(lambda: codec.local_flow_control_window(self.id) > 0)
            if self.is_reset:
                return
            size = min(len(data), codec.local_flow_control_window(self.id), codec.max_outbound_frame_size)
            codec.send_data(self.id, data[:size], last and size == len(data))
            self.channel.flush()
            self.sent += size
            data = data[size:]
            if not data:
                return

    async def read(self) -> bytes:
        """Return the next bytes of the body, or nothing at its end."""
        await self.until(lambda: self.unread or self.has_ended)
        data = self.unread
        self.unread = b""
        self.channel.codec.acknowledge_received_data(len(data), self.id)
        self.channel.flush()
        return data

    async def result(self) -> tuple[bytes, str | None]:
        """Return the rest of the body, and the `grpc-status`."""
        body = b""
        while data := await self.read():
            body += data
        return body, self.fields.get("grpc-status")

    def reset(self, code: ErrorCodes = ErrorCodes.CANCEL) -> None:
        """End the stream with RST_STREAM, unless it has ended."""
        if not self.is_reset:
            self.is_reset = True
            self.changed.set()
            with suppress(StreamClosedError):
                self.channel.codec.reset_stream(self.id, code)
            self.channel.flush()


class Channel:
    """One end of a connection.  With a `server` it takes calls, and otherwise it makes them."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, server: Server | None = None
    ) -> None:
        self.writer = writer
        self.calls: dict[int, Call] = {}
        self.pinged_at: list[float] = []
        self._server = server
        self._last_accepted = ANY_STREAM
        self.codec = H2Connection(H2Configuration(client_side=server is None, header_encoding="utf-8"))
        if server is not None:
            self.codec.local_settings = Settings(False, {SettingCodes.MAX_CONCURRENT_STREAMS: server.streams_max})
        self.codec.initiate_connection()
        self.codec.increment_flow_control_window(2**30)
        self.flush()
        self.reading = asyncio.create_task(self._read(reader))

    def flush(self) -> None:
        """Write the frames that are ready."""
        data = self.codec.data_to_send()
        if data and not self.writer.is_closing():
            self.writer.write(data)

    def begin(self, path: str = "/echo", metadata: Block = ()) -> Call:
        """Open a call."""
        call = Call(self, self.codec.get_next_available_stream_id())
        call.is_reset = self.writer.is_closing()
        self.calls[call.id] = call
        target = ((":method", "POST"), (":scheme", "http"), (":path", path), (":authority", "shop"))
        call.send_fields((*target, GRPC, ("te", "trailers"), *metadata))
        return call

    async def unary(self, body: bytes = b"", path: str = "/echo", metadata: Block = ()) -> tuple[bytes, str | None]:
        """Make a whole call, and return its result."""
        call = self.begin(path, metadata)
        _, result = await asyncio.gather(call.send(body, last=True), call.result())
        return result

    def go_away(self, last_accepted: int, code: ErrorCodes = ErrorCodes.NO_ERROR) -> None:
        """Send GOAWAY, and ignore the later streams."""
        self._last_accepted = last_accepted
        if not self.writer.is_closing():
            self.writer.write(GoAwayFrame(last_stream_id=last_accepted, error_code=code).serialize())

    async def _read(self, reader: asyncio.StreamReader) -> None:
        with closing(self.writer), suppress(OSError):
            while data := await reader.read(2**16):
                for event in self.codec.receive_data(data):
                    self._note(event)
                self.flush()
        for call in self.calls.values():
            call.is_reset = True
            call.changed.set()

    def _note(self, event: events.Event) -> None:
        if isinstance(event, events.ConnectionTerminated):
            raise ConnectionError
        if isinstance(event, events.PingReceived):
            self.pinged_at.append(asyncio.get_running_loop().time())
        stream_id = getattr(event, "stream_id", 0)
        if isinstance(event, events.RequestReceived) and self._server and stream_id <= self._last_accepted:
            self.calls[stream_id] = Call(self, stream_id)
            self._server.execute(self.calls[stream_id])
        call = self.calls.get(stream_id)
        if call is None:  # the connection's window may have grown
            for each in self.calls.values():
                each.changed.set()
            return
        call.changed.set()
        match event:
            case events.RequestReceived() | events.ResponseReceived() | events.TrailersReceived():
                call.fields.update((str(name), str(value)) for name, value in event.headers)
            case events.DataReceived():
                call.unread += event.data
            case events.StreamEnded():
                call.has_ended = True
            case events.StreamReset():
                call.reset_code = event.error_code
                call.is_reset = True


async def echo(call: Call) -> None:
    """Send each piece of the request back at once."""
    call.send_fields(HEAD)
    while data := await call.read():
        await call.send(data)
    call.send_fields(OK, last=True)


class Server:
    """A backend that runs `handler` for each call."""

    def __init__(self, handler: Callable[[Call], Awaitable[None]] = echo, streams_max: int = 100) -> None:
        self.handler = handler
        self.streams_max = streams_max
        self.channels: list[Channel] = []
        self.calls: list[Call] = []
        self._handlers: list[asyncio.Future[None]] = []

    async def start(self, host: str | None = None, port: int = 8000) -> None:
        """Listen."""
        self._listener = await asyncio.start_server(self.accept, host, port)

    def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve a new connection."""
        self.channels.append(Channel(reader, writer, self))

    def execute(self, call: Call) -> None:
        """Run the handler in the background."""
        self.calls.append(call)
        self._handlers.append(asyncio.ensure_future(self.handler(call)))

    async def stop(self) -> None:
        """Shut down gracefully.  The two GOAWAYs have no pause between them, so that calls cross the second one too."""
        self._listener.close()
        await asyncio.sleep(0.05)  # for the connections that are just being accepted
        for channel in self.channels:
            channel.go_away(ANY_STREAM)
            channel.go_away(channel.codec.highest_inbound_stream_id)
        if self.channels:
            await asyncio.wait([channel.reading for channel in self.channels], timeout=GRACE_S)
        for channel in self.channels:
            if not channel.reading.done():
                logger.warning("The stop gives up on %s", channel.writer.get_extra_info("peername"))
