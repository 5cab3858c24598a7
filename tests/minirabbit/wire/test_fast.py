"""The fast paths change nothing: the same bytes give the same items, errors and replies as on the plain path."""

from collections import Counter
from itertools import pairwise
from random import Random

import pytest

from minirabbit.errors import FrameError
from minirabbit.settings.options import OPTIONS
from minirabbit.wire import methods as m
from minirabbit.wire.fast import FastReader
from minirabbit.wire.reader import Reader
from serving.readers import read_arguments
from tests.minirabbit.memory_client import Client, make_broker, publishing
from tests.minirabbit.wire.frames import ACK, HEARTBEAT, PUBLISH, frame, header, message
from tests.minirabbit.wire.rig import STREAM

PATHS = {"_read_whole_messages", "_read_repeated", "_read_method_run"}
RUNS = frame(1, 1, ACK) * 3 + message(1, b"same") * 3 + frame(1, 2, ACK) * 2 + message(2, b"") * 3 + STREAM


@pytest.fixture
def taken(monkeypatch):
    """How many items each fast path has read."""
    counts = Counter()

    def counting(path):
        def counted(*arguments):
            before = len(arguments[-1])
            after = path(*arguments)
            counts[path.__name__] += len(arguments[-1]) - before
            return after

        return counted

    for name in PATHS:
        monkeypatch.setattr(FastReader, name, counting(getattr(FastReader, name)))
    return counts


def outcome(kind, *pieces):
    """All that a user of a reader can see after each piece."""
    reader = kind(frame_max=64, body_max=16)
    return [(reader.receive(piece), str(reader.error), reader.error_method, reader.held_bytes) for piece in pieces]


def test_both_readers_agree_wherever_the_stream_is_cut(taken):
    for cut in range(len(RUNS) + 1):
        assert outcome(FastReader, RUNS[:cut], RUNS[cut:]) == outcome(Reader, RUNS[:cut], RUNS[cut:]), cut
    assert set(+taken) == PATHS


@pytest.mark.heavy
@pytest.mark.parametrize("change", [1, 2, 0x10, 0x80])
def test_both_readers_agree_whichever_byte_is_corrupt(change):
    for at in range(len(RUNS)):
        corrupt = RUNS[:at] + bytes([RUNS[at] ^ change]) + RUNS[at + 1 :]
        assert outcome(FastReader, corrupt) == outcome(Reader, corrupt), at


@pytest.mark.parametrize("stream", [b"none yet\xce", b"\xce" * 9, bytes(9)])
def test_nothing_counts_as_repeated_before_the_first_message(stream):
    assert outcome(FastReader, stream) == outcome(Reader, stream)


def test_a_lowered_limit_holds_for_a_repeated_message():
    reader = FastReader(frame_max=200)
    assert reader.receive(message(1, bytes(150))) == [(1, PUBLISH, header(150), bytes(150))]
    reader.frame_max = 100
    assert (reader.receive(message(1, bytes(150))), type(reader.error)) == ([], FrameError)


def test_messages_that_begin_alike_share_what_stands_before_their_bodies():
    reader = FastReader()
    first, second, third = reader.receive(message(1, b"one") + message(1, b"two")) + reader.receive(message(1, b"six"))
    assert first[1] is second[1] is third[1]
    assert first[2] is second[2] is third[2]


def traffic(random):
    """Return what one client sends, in pieces: runs of publishes and acks, and now and then a mistake."""
    parts = [m.ConfirmSelect().frame(1), m.QueueDeclare(queue="q", durable=True).frame(1)]
    parts += [m.BasicQos(prefetch_count=random.choice((0, 5))).frame(1), m.BasicConsume(queue="q").frame(1)]
    published = settled = 0
    for _ in range(12):
        key, size, count = random.choice("qqqx"), random.choice((0, 1, 10, 10, 300)), random.randint(1, 5)
        options = random.choice(({}, {}, {"delivery_mode": 2}, {"mandatory": True}, {"headers": {"a": 1}}))
        parts += [publishing(random.randbytes(size), key, **options) for _ in range(count)]
        published += count * (key == "q")
        for _ in range(random.randint(0, min(4, published - settled))):
            settled += 1
            parts.append(random.choice((m.BasicAck(settled),) * 5 + (m.BasicReject(settled, False),)).frame(1))
        parts.append(random.choice((b"", b"", HEARTBEAT)))
    mistakes = (m.BasicAck(999).frame(1), publishing(b"x", "q", "missing"), publishing(bytes(2000), "q"), b"\x09" * 8)
    if random.random() < 0.5:
        parts.insert(random.randrange(4, len(parts)), random.choice(mistakes))
    stream = bytearray(b"".join(parts))
    if random.random() < 0.3:
        stream[random.randrange(len(stream))] ^= 1 << random.randrange(8)
    cuts = sorted(random.sample(range(len(stream)), random.choice((0, 3, 100))))
    return [bytes(stream[start:end]) for start, end in pairwise([0, *cuts, len(stream)])]


def replies(seed, fast_paths):
    """Return the bytes that a broker sends after each piece of this seed's traffic."""
    client, sent = Client(make_broker(fast_paths=fast_paths, max_message_size=1000)), []
    for piece in traffic(Random(seed)):
        client.write(piece)
        sent.append(b"".join(client.session.take_output()))
    return sent


@pytest.mark.heavy
def test_a_broker_sends_the_same_bytes_with_and_without_its_fast_paths(taken):
    plain = [replies(seed, fast_paths=False) for seed in range(100)]
    assert not taken
    assert [replies(seed, fast_paths=True) for seed in range(100)] == plain
    assert set(+taken) == PATHS
    everything = b"".join(piece for pieces in plain for piece in pieces)
    for method in (m.BasicDeliver, m.BasicAck, m.BasicReturn, m.ChannelClose, m.ConnectionClose):
        assert method.ID in everything


def test_the_fast_paths_are_on_unless_the_setting_says_otherwise():
    assert OPTIONS.load().fast_paths is True
    assert OPTIONS.load(read_arguments(["--fast-paths", "false"]).given).fast_paths is False
