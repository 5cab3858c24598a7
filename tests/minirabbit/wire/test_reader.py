"""The stream of a connection, however it is cut, mixed or corrupt."""

import random
import struct
from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from minirabbit.errors import AmqpError, FrameError, UnexpectedFrame
from minirabbit.wire.fast import FastReader
from minirabbit.wire.reader import Item, Reader, announced_size
from tests.minirabbit.wire.frames import ACK, CLOSE, CLOSE_OK, PUBLISH, frame, header, message
from tests.minirabbit.wire.rig import OTHER, PERSISTENT, STREAM

ITEMS: list[Item] = [
    (1, PUBLISH, header(3), b"one"),
    (1, PUBLISH, header(3), b"two"),
    (1, PUBLISH, header(5), b"three"),
    (1, PUBLISH, header(0), b""),
    (1, ACK, None, b""),
    (2, OTHER, header(3, PERSISTENT), b"two"),
    (2, PUBLISH, header(16), b"a body in pieces"),
    (2, PUBLISH, header(3), b"two"),
    (3, ACK, None, b""),
    (1, PUBLISH, header(4), b"mixd"),
]


@pytest.fixture(scope="module", params=[Reader, FastReader])
def new_reader(request):
    """Each test runs with the plain reader, and with the fast one."""
    return request.param


def received(reader: Reader, *pieces: bytes) -> list[Item]:
    return [item for piece in pieces for item in reader.receive(piece)]


def test_the_same_items_come_out_wherever_the_stream_is_cut(new_reader):
    for cut in range(len(STREAM) + 1):
        reader = new_reader()
        assert (cut, received(reader, STREAM[:cut], STREAM[cut:])) == (cut, ITEMS)
        assert (reader.error, reader.held_bytes) == (None, 0)


def test_a_stream_may_come_octet_by_octet(new_reader):
    assert received(new_reader(), *(STREAM[at : at + 1] for at in range(len(STREAM)))) == ITEMS


BODIES = st.binary(max_size=12) | st.sampled_from([b"same", message(1, b"same"), b"\xce" + message(1, b"same")])


@pytest.mark.heavy
@settings(max_examples=50, deadline=None)
@given(
    st.lists(st.tuples(st.integers(1, 2), st.sampled_from([PUBLISH, OTHER]), BODIES, st.integers(1, 200)), max_size=12),
    st.data(),
)
def test_whatever_is_published_is_received_in_any_pieces(new_reader, messages, data):
    """Bodies may hold frames themselves, or exactly the octets that precede the next body."""
    stream = b"".join(message(channel, body, payload, piece=piece) for channel, payload, body, piece in messages)
    cuts = data.draw(st.lists(st.integers(0, len(stream)), max_size=4))
    pieces = [stream[start:end] for start, end in pairwise([0, *sorted(cuts), len(stream)])]
    expected = [(channel, payload, header(len(body)), body) for channel, payload, body, _ in messages]
    assert received(new_reader(), *pieces) == expected


def test_acknowledgements_in_a_row_are_read_like_single_ones(new_reader):
    acks = [ACK[:11] + bytes([number]) + ACK[12:] for number in range(5)]
    others = [CLOSE_OK, ACK[:2] + b"\x00\x5a" + ACK[4:]]  # another size; Basic.Reject of the same size
    methods = [*acks, others[0], acks[0], others[1], *acks]
    stream = b"".join(frame(1, 1, method) for method in methods) + frame(1, 2, ACK) + frame(1, 1, ACK)
    expected = [(1, method, None, b"") for method in methods] + [(2, ACK, None, b""), (1, ACK, None, b"")]
    for cut in range(len(stream)):
        assert (cut, received(new_reader(), stream[:cut], stream[cut:])) == (cut, expected)
    corrupt = new_reader()
    assert received(corrupt, stream[:62] + b"\x00" + stream[63:]) == expected[:2]
    assert type(corrupt.error) is FrameError


@pytest.mark.heavy
def test_a_body_of_sixteen_mebibytes_comes_whole(new_reader):
    body = random.Random(16).randbytes(16 * 1024 * 1024)
    stream = message(1, body, piece=131064)
    pieces = [stream[start : start + 65536] for start in range(0, len(stream), 65536)]
    assert received(new_reader(), *pieces) == [(1, PUBLISH, header(len(body)), body)]


# ------------------------------------------------------------------------------------------------------------ mistakes

GOOD = message(1, b"good")
HALF = frame(1, 1, PUBLISH)
OPEN = HALF + frame(2, 1, header(4))

MISTAKES = {
    "wrong end": (HALF[:-1] + b"\xcf", FrameError, "a frame of 11 octets ends with octet 207 and not with 206"),
    "unknown type": (frame(4, 1, b""), FrameError, "there is no frame type 4"),
    "http": (b"GET / HTTP/1.1\r\n", FrameError, "there is no frame type 71"),
    "method without number": (frame(1, 1, b"\x00\x3c\x00"), FrameError, "a method frame of 3 octets names no method"),
    "heartbeat with payload": (frame(8, 0, b"x"), FrameError, "a heartbeat has no payload and belongs to channel 0"),
    "heartbeat on a channel": (frame(8, 1, b""), UnexpectedFrame, "type 8, all octets = <<>>"),
    "short header": (
        HALF + frame(2, 1, bytes(13)),
        FrameError,
        "a content header has 14 octets at least, and this one 13",
    ),
    "long body": (OPEN + frame(3, 1, b"12345"), FrameError, "a body is 1 octets longer than its content header says"),
    "header without method": (
        frame(2, 1, header(4)),
        UnexpectedFrame,
        "expected method frame, got non method frame instead",
    ),
    "body without method": (
        frame(3, 1, b"body"),
        UnexpectedFrame,
        "expected method frame, got non method frame instead",
    ),
    "body without header": (
        HALF + frame(3, 1, b"body"),
        UnexpectedFrame,
        "expected content header for class 60, got non content header frame instead",
    ),
    "body after an empty message": (
        message(1, b"") + frame(3, 1, b""),
        UnexpectedFrame,
        "expected method frame, got non method frame instead",
    ),
    "two headers": (
        OPEN + frame(2, 1, header(4)),
        UnexpectedFrame,
        "expected content body, got non content body frame instead",
    ),
    "method instead of a header": (
        HALF + frame(1, 1, ACK),
        UnexpectedFrame,
        "expected content header for class 60, got non content header frame instead",
    ),
    "method in a body": (OPEN + GOOD, UnexpectedFrame, "expected content body, got non content body frame instead"),
    "header of another class": (
        HALF + frame(2, 1, b"\x00\x32" + header(4)[2:]),
        UnexpectedFrame,
        "expected content header for class 60, got one for class 50 instead",
    ),
}


@pytest.mark.parametrize(("octets", "kind", "explanation"), MISTAKES.values(), ids=MISTAKES)
def test_each_mistake_gets_its_error_after_what_came_before_it(new_reader, octets, kind, explanation):
    reader = new_reader()
    items = received(reader, GOOD + octets + GOOD, GOOD)
    good = (1, PUBLISH, header(4), b"good")
    assert items == [good] + [(1, PUBLISH, header(0), b"")] * octets.startswith(message(1, b""))
    assert (type(reader.error), reader.error.explanation) == (kind, explanation)
    assert reader.held_bytes == 0


def test_an_error_within_a_content_names_its_method(new_reader):
    inside, outside = new_reader(), new_reader()
    received(inside, OPEN + GOOD)
    received(outside, frame(3, 1, b""))
    assert (inside.error_method, outside.error_method) == (PUBLISH[:4], bytes(4))


def test_a_frame_may_be_eight_octets_larger_than_agreed(new_reader):
    reader = new_reader(frame_max=4096)
    fits = message(1, bytes(4096), piece=4096)
    assert received(reader, fits) == [(1, PUBLISH, header(4096), bytes(4096))]
    received(reader, message(1, bytes(4097), piece=4097)[: -4098 + 7])  # refused before its payload comes
    assert str(reader.error) == "FRAME_ERROR - a frame with 4097 octets of payload, and frame-max 4096 allows 4088"


@settings(max_examples=50, deadline=None)
@given(st.integers(0, len(STREAM) - 1), st.integers(0, 255), st.integers(1, 40))
def test_a_corrupt_octet_anywhere_is_an_error_or_another_item(new_reader, at, octet, step):
    corrupt = STREAM[:at] + bytes([octet]) + STREAM[at + 1 :]
    reader = new_reader(frame_max=4096)
    items = received(reader, *(corrupt[start : start + step] for start in range(0, len(corrupt), step)))
    assert reader.error is None or isinstance(reader.error, AmqpError)
    whole = new_reader(frame_max=4096)
    assert (items, str(reader.error)) == (received(whole, corrupt), str(whole.error))


# --------------------------------------------------------------------------------- channels that are closed for an error


def test_a_body_above_the_maximum_is_refused_at_its_header_and_reading_goes_on(new_reader):
    reader = new_reader(body_max=4)
    items = received(
        reader, message(1, b"12345") + message(1, b"more") + message(2, b"1234") + frame(1, 1, CLOSE_OK), GOOD
    )
    assert items == [
        (1, PUBLISH, None, header(5)),
        (2, PUBLISH, header(4), b"1234"),
        (1, CLOSE_OK, None, b""),
        (1, PUBLISH, header(4), b"good"),
    ]
    assert (reader.error, announced_size(items[0][3])) == (None, 5)


def test_nothing_is_held_of_a_body_that_is_refused(new_reader):
    reader = new_reader()
    received(reader, frame(1, 1, PUBLISH) + frame(2, 1, header(2**63)) + frame(3, 1, bytes(100_000)))
    assert (reader.held_bytes, reader.error) == (0, None)


@pytest.mark.parametrize("end", [CLOSE, CLOSE_OK])
def test_a_dropped_channel_is_silent_until_it_is_closed(new_reader, end):
    reader = new_reader()
    received(reader, OPEN)
    reader.drop(1)
    assert reader.held_bytes == 0
    assert received(reader, frame(3, 1, b"body") + GOOD + frame(1, 1, ACK) + frame(1, 1, end) + GOOD) == [
        (1, end, None, b""),
        (1, PUBLISH, header(4), b"good"),
    ]


def test_a_dropped_channel_can_be_kept_again(new_reader):
    reader = new_reader()
    reader.drop(1)
    reader.keep(1)
    reader.keep(2)
    assert received(reader, GOOD) == [(1, PUBLISH, header(4), b"good")]


# -------------------------------------------------------------------------------------------------------------- memory


def test_what_is_half_received_is_counted(new_reader):
    reader = new_reader()
    received(reader, frame(1, 1, PUBLISH) + frame(2, 1, header(200_000)) + frame(3, 1, bytes(100_000)) + b"\x03")
    assert 100_000 < reader.held_bytes < 101_000
    received(reader, frame(3, 1, bytes(100_000))[1:])
    assert reader.held_bytes == 0


def test_frames_of_one_octet_cost_no_more_than_their_body(new_reader):
    reader = new_reader()
    received(reader, frame(1, 1, PUBLISH) + frame(2, 1, header(2**20)))
    before = reader.held_bytes
    received(reader, frame(3, 1, b"x") * 10_000)
    assert reader.held_bytes - before == 10_000


def test_ten_thousand_contents_begun_count_more_than_their_octets(new_reader):
    reader = new_reader()
    received(reader, *(frame(1, channel, PUBLISH) for channel in range(1, 10_001)))
    assert reader.held_bytes > 10_000 * struct.calcsize("P") * 16
