"""The library `h2` reads all that the whole balancer sends, to a client and to a backend, under backpressure.

The codec trusts its callers to keep to the windows, the frame size, the peer's limit on streams and the order of a message.
`h2` checks all of these, and the fields too.  Here it shrinks its windows, refills them late, and lets its socket wait.
"""

import asyncio
from collections import defaultdict
from dataclasses import dataclass, field
from random import Random

import h11
import pytest
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.settings import SettingCodes, Settings
from hyperframe.frame import Frame, RstStreamFrame

from lb.http2.session import Session
from tests.effort import THOROUGH
from tests.lb.fast.rig import DATE
from tests.lb.http2.client import ON, WIDE, fields
from tests.lb.rig import ok, simulated

BYTES = Random(1).randbytes(1_000_000)
SIZES = (0, 0, 1, 900, 900, 16_384, 16_385, 70_000, 150_000)
LONG_FIELD = ("x-long", "x" * 17_000)  # it needs a CONTINUATION frame
TRAILERS = [("sum", "1")]
BACKEND_STREAMS_MAX = 3
REQUESTS = 30


@dataclass
class Message:
    fields: dict = field(default_factory=dict)  # of its head and its trailers
    body: bytes = b""


def reset_streams(frames):
    """Return the streams that RST_STREAM frames end."""
    found = set()
    view = memoryview(frames)
    while view:
        frame, length = Frame.parse_frame_header(view[:9])
        if isinstance(frame, RstStreamFrame):
            found.add(frame.stream_id)
        view = view[9 + length :]
    return found


class End:
    """One end of a connection.  With `is_narrow` its windows hold the balancer back, and otherwise its socket does."""

    def __init__(self, peer, random, is_client, is_narrow):
        self.peer = peer
        self.random = random
        self.is_narrow = is_narrow
        self.delays_s = (1,) if is_client and not is_narrow else (0, 0, 0.01, 0.2)
        self.received = defaultdict(Message)
        self.reset = set()  # the streams that either side has reset
        self.unsent = {}  # the rest of each body, and its trailers
        self.h2 = H2Connection(H2Configuration(is_client, header_encoding="ascii"))
        if not is_client:
            self.h2.local_settings = Settings(False, {SettingCodes.MAX_CONCURRENT_STREAMS: BACKEND_STREAMS_MAX})
        self.h2.initiate_connection()
        self.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 10_000 if is_narrow else WIDE})
        if not is_narrow:
            self.h2.increment_flow_control_window(WIDE)

    def send(self, stream_id, head, body, trailers=()):
        self.h2.send_headers(stream_id, head, end_stream=not body)
        if body:
            self.unsent[stream_id] = body, trailers

    def cancel(self, stream_id):
        self.h2.reset_stream(stream_id)
        self.reset.add(stream_id)

    def flush(self):
        """Write as much of each body as the balancer's windows allow."""
        for stream_id, (body, trailers) in list(self.unsent.items()):
            del self.unsent[stream_id]
            if stream_id in self.reset:
                continue
            while body and (size := min(self.h2.local_flow_control_window(stream_id), 16_384)):
                self.h2.send_data(stream_id, body[:size], end_stream=len(body) <= size and not trailers)
                body = body[size:]
            if body:
                self.unsent[stream_id] = body, trailers
            elif trailers:
                self.h2.send_headers(stream_id, trailers, end_stream=True)
        self.peer.write(self.h2.data_to_send())

    async def read(self):
        """Write, read once after a while, and return the streams whose messages have ended.  Raises if `h2` objects."""
        self.flush()
        await asyncio.sleep(self.random.choice(self.delays_s))
        data = await self.peer.reader.read(100_000)
        if not data:
            raise ConnectionError
        found = self.h2.receive_data(data)

        # `h2` does not raise for every fault of a single stream, but resets it.
        answers = self.h2.data_to_send()
        assert reset_streams(answers) <= self.reset
        self.peer.write(answers)

        self.reset |= {event.stream_id for event in found if isinstance(event, events.StreamReset)}
        for event in found:
            self._note(event)
        if (
            self.is_narrow
            and self.random.random() < 0.1
            and self.h2.open_inbound_streams + self.h2.open_outbound_streams
        ):
            self.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: self.random.choice((3000, 10_000, 100_000))})
        ended = {event.stream_id for event in found if isinstance(event, events.StreamEnded)}
        return sorted(ended - self.reset)

    def _note(self, event):
        match event:
            case events.RequestReceived() | events.ResponseReceived() | events.TrailersReceived():
                self.received[event.stream_id].fields.update(event.headers)
            case events.DataReceived() if event.data:
                self.received[event.stream_id].body += event.data
                self.h2.increment_flow_control_window(len(event.data))
                stream = self.h2.streams.get(event.stream_id)
                if stream is not None and stream.open:
                    self.h2.increment_flow_control_window(len(event.data), event.stream_id)
            case events.ConnectionTerminated():
                assert event.error_code == 0
                raise ConnectionError


def response_to(path, body, random):
    """Return the fields and the body of the response to a request, whose path has the sizes of both bodies."""
    _, request_size, response_size = path.split("/")
    assert body == BYTES[: int(request_size)]
    return random.choice(([], [], [], [LONG_FIELD])), BYTES[: int(response_size)]


@pytest.mark.heavy
@pytest.mark.parametrize("seed", range(10 if THOROUGH else 1))
@pytest.mark.parametrize("is_narrow", [True, False], ids=["narrow windows", "a full socket"])
@pytest.mark.parametrize("pool", ["", ON], ids=["a pool in HTTP/1", "a pool in HTTP/2"])
@simulated
async def test_h2_reads_all_that_the_balancer_sends(rig, monkeypatch, pool, is_narrow, seed):
    random = Random(seed)
    pauses = []
    pause_writing = Session.pause_writing
    monkeypatch.setattr(Session, "pause_writing", lambda session: pauses.append(pause_writing(session)))

    async def serve_http1(peer):
        while True:
            request = await peer.read(h11.Connection(h11.SERVER))
            more, body = response_to(request.head.target.decode(), request.body, random)
            hint = random.choice((b"", b"", b"", b"HTTP/1.1 103 Hints\r\n\r\n"))
            peer.write(hint + ok(body, DATE + "".join(f"{name}: {value}\r\n" for name, value in more).encode()))

    async def serve_http2(peer):
        backend = End(peer, random, is_client=False, is_narrow=is_narrow)
        while True:
            for stream_id in await backend.read():
                request = backend.received[stream_id]
                more, body = response_to(request.fields[":path"], request.body, random)
                backend.send(stream_id, [(":status", "200"), *more], body, random.choice(((), TRAILERS)))

    await rig.origin(script=serve_http2 if pool else serve_http1)
    await rig.start(ON, pool)
    client = End(await rig.connect(), random, is_client=True, is_narrow=is_narrow)

    # Eight requests are open at a time, and some of them are cancelled.
    expected = {}
    waiting = []
    while waiting or len(expected) < REQUESTS:
        while len(waiting) < 8 and len(expected) < REQUESTS:
            stream_id = client.h2.get_next_available_stream_id()
            upload = BYTES[: random.choice((0, random.choice(SIZES)))]
            fills_socket = stream_id == 1 and not is_narrow
            expected[stream_id] = BYTES if fills_socket else BYTES[: random.choice(SIZES)]
            more = random.choice(([], [], [], [LONG_FIELD]))
            head = fields("PUT" if upload else "GET", f"/{len(upload)}/{len(expected[stream_id])}", *more)
            client.send(stream_id, head, upload, random.choice(((), TRAILERS)))
            waiting.append(stream_id)
        for stream_id in await client.read():
            response = client.received[stream_id]
            assert (response.fields[":status"], response.body) == ("200", expected[stream_id])
            waiting.remove(stream_id)
        assert client.reset.isdisjoint(waiting)
        if len(waiting) > 1 and random.random() < 0.05:
            client.cancel(waiting.pop(random.randrange(1, len(waiting))))

    assert len(client.reset) < REQUESTS // 2
    assert pauses or is_narrow
