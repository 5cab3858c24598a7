"""With and without the fast path, the check of a batch's records gives the same timestamp or the same error."""

from dataclasses import replace
from random import Random

import pytest

from minikafka.log import fast, validation
from minikafka.log.settings import LogSettings
from minikafka.records.batch import HEADER_SIZE, build_batch, read_header, recompress, stamp_time
from minikafka.records.compression import Codec
from minikafka.records.record import Record
from minikafka.wire.errors import KafkaError
from tests.effort import THOROUGH

NOW_MS = 1_790_000_000_000
SEEDS = range(200 if THOROUGH else 8)
TOPICS = (
    LogSettings(compact=True),
    LogSettings(timestamp_before_max_ms=1000),
    LogSettings(compact=True, log_append_time=True),
)


def outcome(data, settings):
    try:
        return validation.check_records(data, read_header(data), "orders-0", settings, NOW_MS)
    except KafkaError as error:
        return error.code, str(error), getattr(error, "record_errors", None)


def assert_alike(data):
    for settings in TOPICS:
        assert outcome(data, settings) == outcome(data, replace(settings, fast_paths=False)), data


def random_record(random, sizes):
    def part():
        return None if random.random() < 0.1 else random.randbytes(random.choice(sizes))

    headers = [(random.choice(["id", "id", "id", "", "größe"]), part()) for _ in range(random.randrange(3))]
    return Record(part(), part(), headers, NOW_MS + random.choice([0, 0, 0, 1, 63, 64, -1, -5000, 10**7]))


@pytest.mark.parametrize("codec", Codec)
def test_a_usual_batch_is_not_decoded(monkeypatch, codec):
    records = [Record(b"k" * size, b"v" * size or None, [("id", b"h" * size)], NOW_MS + size) for size in range(200)]
    data = build_batch(records, codec=codec, timestamp_ms=NOW_MS)
    monkeypatch.setattr(validation, "read_records", None)
    assert outcome(data, TOPICS[0]) == NOW_MS + 199


def test_the_setting_leaves_each_batch_to_the_plain_path(monkeypatch):
    monkeypatch.setattr(fast, "timestamp_range", None)
    data = build_batch([Record(b"key", b"value")], timestamp_ms=NOW_MS)
    assert outcome(data, LogSettings(compact=True, fast_paths=False)) == NOW_MS


@pytest.mark.heavy
@pytest.mark.parametrize("seed", SEEDS)
def test_random_batches_are_judged_alike(seed):
    random = Random(seed)
    for _ in range(50):
        records = [random_record(random, [0, 1, 63, 64, 130, 8191, 8192]) for _ in range(random.randrange(1, 4))]
        data = build_batch(records, codec=random.choice(list(Codec)), timestamp_ms=NOW_MS)
        assert_alike(data)
        stamp_time(data, read_header(data), NOW_MS + 7)
        assert_alike(data)


@pytest.mark.heavy
@pytest.mark.parametrize("seed", SEEDS)
def test_a_batch_with_any_byte_changed_is_judged_alike(seed):
    random = Random(seed)
    records = [Record(b"key", bytes(70), [("id", b"7")]), random_record(random, [0, 3, 64])]
    data = build_batch(records, timestamp_ms=NOW_MS)
    for at in range(HEADER_SIZE, len(data)):
        for byte in (0, 1, data[at] ^ 1, data[at] ^ 0x80, data[at] + 2 & 255, random.randrange(256)):
            assert_alike(data[:at] + bytes([byte]) + data[at + 1 :])
        assert_alike(data[:at])
    packed = recompress(data, read_header(data), Codec.LZ4)
    assert_alike(packed[:-9])
