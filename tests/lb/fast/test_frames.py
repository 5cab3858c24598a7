"""The fast path for frames gives the same events and bytes as `h2` alone."""

import re
from pathlib import Path
from random import Random

import pytest
from h2.exceptions import ProtocolError

from lb.fast.frames import FITS_H2, H2_SERIES, SENDING, FastBackendCodec, FastCodec
from lb.http2.codec import BackendCodec, Codec, Violation
from tests.lb.http2.client import PING, data, headers, opening, reset, settings, window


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
@pytest.mark.skipif(not FITS_H2, reason="the fast path is off with this version of h2")
@pytest.mark.parametrize(("plain", "fast"), [(Codec, FastCodec), (BackendCodec, FastBackendCodec)])
def test_both_paths_agree(plain, fast):
    for seed in range(15):
        assert list(course(fast, seed)) == list(course(plain, seed))
