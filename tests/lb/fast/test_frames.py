"""The fast path for frames gives the same events and bytes as `h2` alone."""

import re
import struct
from collections import Counter
from itertools import product
from pathlib import Path
from random import Random

import hpack
import pytest
from h2.errors import ErrorCodes
from h2.events import PriorityUpdated
from h2.exceptions import ProtocolError

from lb.fast.frames import FITS_H2, H2_SERIES, SENDING, FastBackendCodec, FastCodec
from lb.http2.codec import BackendCodec, Codec, Violation
from tests.lb.http2.client import PING, data, fields, headers, opening, reset, settings, window

DATA, HEADERS, PRIORITY, CONTINUATION = 0, 1, 2, 9
END_STREAM, END_HEADERS, PADDED, HAS_PRIORITY = 0x01, 0x04, 0x08, 0x20
TOP_BIT = 2**31  # reserved in the id of a frame's stream, and "exclusive" in a priority

needs_the_fast_path = pytest.mark.skipif(not FITS_H2, reason="the fast path is off with this version of h2")
both_sides = pytest.mark.parametrize(("plain", "fast"), [(Codec, FastCodec), (BackendCodec, FastBackendCodec)])


def course(codec_type, seed):
    """Yield all that a codec says while it sends and receives random frames, of which some are wrong."""
    random = Random(seed)
    codec = codec_type(65_536)
    codec.buffer += settings({}) if codec.is_client else opening()
    for stream_id in range(1, 100, 2):
        head = [(b":status", b"200"), (b"a", b"b" * random.choice((1, 1, 1, 20_000)))]
        if codec.is_client:
            codec.send_headers(stream_id, head[1:])
        ends = [data(stream_id, b"z", True), headers(stream_id, head[1:]), reset(stream_id)]
        others = [data(stream_id, b"x"), data(stream_id, b"y", pad_length=3), window(stream_id, 5), PING]
        frames = [headers(stream_id, head, False), *random.sample(others, 2), random.choice(ends)]
        if random.random() < 0.1:
            frames.insert(random.randrange(5), random.choice(frames))
        try:
            for index, frame in enumerate(frames):
                codec.buffer += frame
                while (found := codec.next_events()) is not None:
                    yield repr(found), codec.decoder.fields
                if index == 1 and codec.streams[stream_id].state_machine.state in SENDING:
                    if not codec.is_client:
                        codec.send_headers(stream_id, [(b":status", b"103")])
                        codec.send_headers(stream_id, head)
                    codec.send_data(stream_id, b"body", random.random() < 0.5)
                    yield codec.local_flow_control_window(stream_id), codec.remote_flow_control_window(stream_id)
        except (Violation, ProtocolError) as error:
            yield repr(error), codec.data_to_send()
            return
        yield codec.data_to_send()


def test_the_fast_path_is_on_with_the_pinned_version_of_h2():
    """Otherwise a new pin would turn off both the fast path and the next test, and nobody would notice."""
    constraints = (Path(__file__).parents[3] / "constraints.txt").read_text()
    (pinned,) = re.findall(r"^h2==(\S+)", constraints, re.MULTILINE)
    assert pinned.startswith(H2_SERIES)


@pytest.mark.heavy
@needs_the_fast_path
@both_sides
def test_both_paths_agree(plain, fast):
    for seed in range(15):
        assert list(course(fast, seed)) == list(course(plain, seed))


def frame(kind, flags, stream_id, payload):
    return len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream_id) + payload


class Peer:
    """Makes the frames of several streams at once, in all forms that RFC 9113 §6 allows.  A few of them are wrong."""

    def __init__(self, random, is_server):
        self.random = random
        self.is_server = is_server
        self.encoder = hpack.Encoder()
        self.last_id = -1
        self.sending = []  # the streams that it has begun and not ended

    def rarely(self):
        return self.random.random() < 0.01

    def priority(self, stream_id):
        parent = stream_id if self.rarely() else self.random.choice((0, stream_id + 2, 2**31 - 1))
        return struct.pack(">IB", parent | self.random.choice((0, TOP_BIT)), self.random.randrange(256))

    def maybe_padded(self, kind, flags, stream_id, payload):
        if self.random.random() < 0.8:
            return frame(kind, flags, stream_id, payload)
        size = self.random.choice((0, 1, 255))
        return frame(kind, flags | PADDED, stream_id, bytes([size]) + payload + bytes(size))

    def head(self, stream_id, block_fields, flags):
        block = self.encoder.encode(block_fields, huffman=self.random.random() < 0.5)
        priority = b""
        if self.random.random() < 0.5:
            flags |= HAS_PRIORITY
            priority = self.priority(stream_id)
        if self.random.random() < 0.8:
            return [self.maybe_padded(HEADERS, flags | END_HEADERS, stream_id, priority + block)]
        cut = self.random.randint(0, len(block))
        first = self.maybe_padded(HEADERS, flags, stream_id, priority + block[:cut])
        return [first, frame(CONTINUATION, END_HEADERS, stream_id, block[cut:])]

    def begin(self):
        """Return the frames of a new request, or of the response to one."""
        self.last_id += self.random.choice((2, 2, 2, 20))
        flags = self.random.choice((0, END_STREAM))
        if not flags:
            self.sending.append(self.last_id)
        if not self.is_server:
            return self.head(self.last_id, fields("POST", f"/{self.last_id}"), flags)
        interim = self.head(self.last_id, [(":status", "103")], 0) if self.random.random() < 0.2 else []
        return interim + self.head(self.last_id, [(":status", "200")], flags)

    def go_on(self):
        """Return the frames that continue or end a stream.  Sometimes that stream has ended, or has never begun."""
        random = self.random
        is_stray = not self.sending or random.random() < 0.05
        stream_id = random.randint(1, self.last_id + 2) | 1 if is_stray else random.choice(self.sending)
        what = random.choice(("data", "data", "last data", "trailers", "reset", "window", "priority", "ping"))
        if what in ("last data", "trailers", "reset") and not is_stray:
            self.sending.remove(stream_id)
        match what:
            case "data" | "last data":
                flags = END_STREAM if what == "last data" else 0
                return [self.maybe_padded(DATA, flags, stream_id, bytes(random.choice((0, 1, 100, 16_000))))]
            case "trailers":
                return self.head(stream_id, random.choice(([], [("sum", "1")])), END_STREAM)
            case "reset":
                return [reset(stream_id)]
            case "window":
                return [window(random.choice((0, stream_id)), 1000)]
            case "priority":
                return [frame(PRIORITY, 0, stream_id, self.priority(stream_id))]
        return [PING]

    def corrupt(self, whole):
        """Return a frame with one fault."""
        random = self.random
        kind, flags, stream_id = struct.unpack_from(">BBI", whole, 3)
        payload = whole[9:]
        faulty = [
            frame(random.randrange(11), flags, stream_id, payload),
            frame(kind, flags ^ 1 << random.randrange(8), stream_id, payload),
            frame(kind, flags, random.choice((0, stream_id + 1, stream_id | TOP_BIT)), payload),
            frame(kind, flags, stream_id, payload[: random.randrange(7)]),
            frame(kind, flags, stream_id, random.randbytes(len(payload))),
            whole + whole,
            b"",
        ]
        return random.choice(faulty)


def conversation(codec_type, seed):
    """Yield all that a codec reports and sends while it talks with a Peer, until the connection fails."""
    random = Random(seed)
    codec = codec_type(65_536)
    peer = Peer(random, is_server=codec.is_client)
    codec.buffer += settings({}) if codec.is_client else opening()
    ours = []  # the streams that our side has begun and not ended
    for _ in range(100):
        is_new = not peer.sending or random.random() < 0.3
        frames = peer.begin() if is_new else peer.go_on()
        if is_new and codec.is_client:
            codec.send_headers(peer.last_id, [(b":method", b"POST")])
            ours.append(peer.last_id)
        sent = b"".join(peer.corrupt(each) if random.random() < 0.02 else each for each in frames)

        cut = random.randint(0, len(sent))
        try:
            for piece in sent[:cut], sent[cut:]:
                codec.buffer += piece
                while (found := codec.next_events()) is not None:
                    yield "events", [described(each) for each in found if not isinstance(each, PriorityUpdated)]
                    yield "fields", codec.decoder.fields, codec.inbound_flow_control_window
        except Violation as violation:
            yield "violation", violation.code, codec.take_output(), codec.goaway()
            return

        if is_new and not codec.is_client and can_send(codec, peer.last_id):
            codec.send_headers(peer.last_id, [(b":status", b"200")])
            ours.append(peer.last_id)
        if ours and random.random() < 0.5:
            end_one(codec, ours.pop(random.randrange(len(ours))), random)
        yield "output", codec.take_output(), codec.outbound_flow_control_window


def described(event):
    """Return an event's type and values.  The balancer ignores priorities, and the fast path does not report them."""
    return type(event).__name__, {
        name: repr(value) for name, value in vars(event).items() if name != "priority_updated"
    }


def can_send(codec, stream_id):
    return stream_id in codec.streams and codec.streams[stream_id].state_machine.state in SENDING


def end_one(codec, stream_id, random):
    if not can_send(codec, stream_id):
        return
    codec.send_data(stream_id, b"body")
    match random.choice(("data", "data", "trailers", "reset")):
        case "data":
            codec.send_data(stream_id, memoryview(b"end"), True)
        case "trailers":
            codec.send_headers(stream_id, [(b"sum", b"2")], True)
        case "reset":
            codec.reset_stream(stream_id)


@pytest.mark.heavy
@needs_the_fast_path
@both_sides
def test_both_paths_agree_on_priorities_padding_continuations_and_malformed_frames(plain, fast):
    violations = Counter()
    for seed in range(100):
        expected = list(conversation(plain, seed))
        assert list(conversation(fast, seed)) == expected, f"seed {seed}"
        violations.update(code.name for what, code, *_ in expected if what == "violation")
    assert violations.keys() >= {"PROTOCOL_ERROR", "COMPRESSION_ERROR", "FRAME_SIZE_ERROR", "STREAM_CLOSED"}


def after_a_closed_stream(codec_type, how, stray):
    """Return what a codec makes of the frame `stray`, after stream 3 has been closed and stream 5 has begun."""
    codec = codec_type(65_536)
    request, response = [(b":method", b"GET")], [(b":status", b"200")]
    ours, theirs = (request, response) if codec.is_client else (response, request)

    def receive(sent):
        codec.buffer += sent
        return [described(event) for found in iter(codec.next_events, None) for event in found]

    receive(settings({}) if codec.is_client else opening())
    for stream_id in 1, 3, 5:
        ends = stream_id == 3 and how == "by both ends"
        if codec.is_client:
            codec.send_headers(stream_id, ours, ends)
        receive(headers(stream_id, theirs, ends))
        if not codec.is_client:
            codec.send_headers(stream_id, ours, ends)
        if stream_id == 3 and how == "by our reset":
            codec.reset_stream(3)
        elif stream_id == 3 and how == "by their reset":
            receive(reset(3))
    try:
        return receive(stray), codec.take_output()
    except Violation as violation:
        return violation.code, codec.take_output()


@pytest.mark.heavy
@needs_the_fast_path
@both_sides
@pytest.mark.parametrize("how", ["by both ends", "by our reset", "by their reset"])
def test_both_paths_agree_on_each_type_of_frame_for_a_closed_stream(plain, fast, how):
    """`h2` has forgotten such a stream by then, and the fast path has not."""
    payloads = b"", b"\x88", b"\0\0\0\2", b"\0\0\0\2\x88", b"\x7f\xff\xff\xff"
    for kind, flags, payload in product(range(11), (0, END_HEADERS, END_HEADERS | END_STREAM), payloads):
        stray = frame(kind, flags, 3, payload)
        assert after_a_closed_stream(fast, how, stray) == after_a_closed_stream(plain, how, stray), stray


@pytest.mark.parametrize("codec_type", [Codec, BackendCodec])
def test_a_continuation_of_no_header_block_ends_the_connection(codec_type):
    """RFC 9113 §6.10."""
    code, _ = after_a_closed_stream(codec_type, "by our reset", frame(CONTINUATION, END_HEADERS, 3, b""))
    assert code == ErrorCodes.PROTOCOL_ERROR


@needs_the_fast_path
def test_a_request_with_a_priority_takes_the_fast_path(monkeypatch):
    codec = FastCodec(65_536)
    codec.buffer += opening() + headers(1, fields())  # `h2` itself takes the first request of a connection
    while codec.next_events() is not None:
        pass
    monkeypatch.delattr("h2.connection.H2Connection.receive_data")
    priority = struct.pack(">IB", TOP_BIT | 1, 255)
    block = hpack.Encoder().encode([(":path", "/")])
    codec.buffer += frame(HEADERS, END_STREAM | END_HEADERS | HAS_PRIORITY, 3, priority + block)
    assert [type(each).__name__ for each in codec.next_events()] == ["RequestReceived", "StreamEnded"]
    assert codec.decoder.fields == ((b":path", b"/"),)
