"""The readers of RESP and of peer frames, on streams that are cut anywhere and on noise."""

from random import Random

import hiredis
import pytest

from chaos.redis.wire import encode
from kvstore.wire import peer, resp

REQUESTS = [[b"SET", b"a\r\n$1\r\nb", b""], [b"GET", b"k"], [b"PING"]]
STREAM = encode(REQUESTS[0]) + encode(REQUESTS[1]) + b"*0\r\n\r\nPING\n"


def requests_in(*pieces):
    reader, found = resp.RequestReader(), []
    try:
        for piece in pieces:
            reader.receive(piece)
            while request := reader.next_request():
                found.append(request)
    except resp.ProtocolError as error:
        found.append(str(error))
    return found


def test_the_same_requests_come_out_wherever_the_stream_is_cut():
    for second in range(len(STREAM) + 1):
        for first in range(second + 1):
            assert requests_in(STREAM[:first], STREAM[first:second], STREAM[second:]) == REQUESTS


@pytest.mark.heavy
def test_the_fast_and_the_plain_parser_agree_on_corrupt_requests():
    random = Random(1)
    for _ in range(3000):
        data = bytearray(encode(random.choice(REQUESTS)))
        data[random.randrange(len(data))] = random.choice(b"\r\n$*-0129 x\0")
        careful, quick = requests_in(*(bytes([byte]) for byte in data)), resp.single_request(bytes(data))
        assert requests_in(bytes(data)) == careful
        assert quick is None or [quick] == careful


@pytest.mark.parametrize(
    ("data", "told"),
    [
        (b"*99999999999\r\n", "multibulk length"),
        (b"*1\r\n$999999999\r\n", "bulk length"),
        (b"*1\r\n$-1\r\n", "bulk length"),
        pytest.param(b"x" * 70_000, "too big", id="endless"),
        (b"POST / HTTP/1.1\r\n\r\nSET a b\r\n", "not HTTP"),
        (b'SET a "b"\r\n', "quotes"),
    ],
)
def test_what_is_no_request_is_refused_before_anything_runs(data, told):
    (error,) = requests_in(data)
    assert told in error


@pytest.mark.parametrize(("protocol", "pairs"), [(2, [b"k", 1]), (3, {b"k": 1})])
def test_hiredis_reads_the_replies(protocol, pairs):
    reader = hiredis.Reader()
    reader.feed(resp.encode(["OK", b"a\r\n", None, [], {b"k": 1}], protocol) + resp.encode_error("ERR", "a\r\n+b"))
    assert (reader.gets(), str(reader.gets()), reader.gets()) == ([b"OK", b"a\r\n", None, [], pairs], "ERR a +b", False)


def test_the_same_frames_come_out_wherever_the_stream_is_cut():
    packed = peer.pack((1, "get", 0, (b"key",)))
    stream = 2 * peer.encode_frame(1.5, [packed], len(packed))
    for cut in range(len(stream) + 1):
        reader = peer.FrameReader()
        assert reader.receive(stream[:cut]) + reader.receive(stream[cut:]) == 2 * [(1.5, ((1, "get", 0, (b"key",)),))]


def test_a_large_frame_is_refused_before_the_handshake():
    with pytest.raises(ValueError, match="too large"):
        peer.FrameReader().receive(b"GET / HTTP/1.1\r\n")


def test_empty_requests_are_skipped_wherever_the_stream_is_cut():
    stream = b"\n \r\n*0\r\n\r\n GET k\r\n\n\n*1\r\n$1\r\n\n\r\n"
    for cut in range(len(stream)):
        assert requests_in(stream[:cut], stream[cut:]) == [[b"GET", b"k"], [b"\n"]]
