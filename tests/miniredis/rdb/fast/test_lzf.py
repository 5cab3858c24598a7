"""liblzf gives the bytes and the errors of our own LZF, and a server works without it."""

import sys
from random import Random
from types import SimpleNamespace

import pytest

from miniredis.rdb import lzf as plain
from miniredis.rdb.corruption import Corrupt
from miniredis.rdb.fast import lzf as fast
from tests.effort import THOROUGH
from tests.miniredis.engine_fixtures import Redis

TEXT = b"the quick brown fox jumps over the lazy dog; " * 50


def texts(count):
    """Yield texts of many lengths.  Many of them save just enough, or just too little."""
    random = Random(1)
    for _ in range(count):
        words = [random.randbytes(random.randrange(1, 20)) for _ in range(random.randrange(1, 40))]
        yield b"".join(random.choices(words, k=random.choice([0, 1, 3, 5, 8, 20, 300])))


def outcome(decompress, packed, size):
    try:
        return decompress(packed, size)
    except Corrupt as corruption:
        return corruption.reason, corruption.args


def test_the_library_is_in_use_wherever_it_is_a_dependency():
    assert fast.LIBRARY is not None or sys.version_info >= (3, 15)


@pytest.mark.heavy
def test_both_compress_to_the_same_bytes():
    for text in texts(20_000 if THOROUGH else 1000):
        assert fast.compress(text) == fast.compress(bytearray(text)) == plain.compress(text), text


def test_a_large_text_whose_samples_look_random_stays_uncompressed():
    noise = Random(1).randbytes(12_000)
    text = noise[:3000] + bytes(40_000) + noise[3000:9000] + bytes(40_000) + noise[9000:]
    assert (fast.compress(text), plain.compress(text)) == (None, None)


@pytest.mark.heavy
def test_corrupt_data_gives_the_same_text_or_the_same_error():
    random = Random(2)
    for text in texts(20_000 if THOROUGH else 1000):
        packed = plain.compress(text) or text
        at = random.randrange(len(packed) + 1)
        for data in (packed, packed[:at], packed[:at] + random.randbytes(1) + packed[at + 1 :]):
            for size in (len(text), len(text) + 1, len(text) // 2, 1 << 60):
                assert outcome(fast.decompress, data, size) == outcome(plain.decompress, data, size), (data, size)


def test_an_impossible_size_does_not_reach_the_library(monkeypatch):
    monkeypatch.setattr(fast, "LIBRARY", SimpleNamespace())
    with pytest.raises(Corrupt, match="2 compressed bytes cannot expand to 177"):
        fast.decompress(b"\x00a", 177)


@pytest.mark.parametrize(
    "module",
    [
        None,
        SimpleNamespace(),
        SimpleNamespace(compress=lambda data, limit: data, decompress=lambda data, limit: data),
        SimpleNamespace(compress=lambda data, limit: plain.compress(data), decompress=lambda data, limit: None),
    ],
    ids=["missing", "without the functions", "other bytes", "no decompression"],
)
def test_another_module_of_that_name_is_not_used(monkeypatch, module):
    monkeypatch.setitem(sys.modules, "lzf", module)
    assert fast.find_library() is None


@pytest.mark.parametrize(
    ("library", "fast_paths"), [(None, True), (SimpleNamespace(), False)], ids=["not installed", "switched off"]
)
def test_dump_and_restore_are_the_same_without_the_library(monkeypatch, library, fast_paths):
    redis = Redis()
    redis("SET", "text", TEXT)
    reply = redis("DUMP", "text")
    monkeypatch.setattr(fast, "LIBRARY", library)  # a call of the empty namespace would raise
    redis = Redis(fast_paths=fast_paths)
    redis("RESTORE", "text", 0, reply.partition(b"\r\n")[2][:-2])
    assert (redis("DUMP", "text"), redis.ask("GET text"), len(reply) < 200) == (reply, TEXT.decode(), True)
