"""The checks of records that work without decoding them."""

from random import Random

import pytest

from minikafka.log.partition_log import PartitionLog
from minikafka.log.settings import LogSettings
from minikafka.log.validation import newest_by_steps, newest_of_few, text_for_client
from minikafka.records.batch import HEADER_SIZE, build_batch, checksum_holds, read_header
from minikafka.records.compression import Codec, unpack
from minikafka.records.record import Record
from minikafka.wire.errors import ErrorCode, KafkaError
from tests.golden.batches import changed
from tests.minikafka.log.rig import disk

NOW = 1_795_000_000_000
SIZES = [*range(130), *range(8120, 8200), 16_300, 16_400, 20_000]


def log() -> PartitionLog:
    return PartitionLog.open(disk(), "data/t-0", topic_id=None, settings=LogSettings(), now_ms=NOW)


def refused(records: bytes) -> ErrorCode:
    where = log()
    with pytest.raises(KafkaError) as error:
        where.append_as_leader(records, 0, NOW)
    assert where.log_end_offset == 0
    return error.value.code


def outcome_of(ask, records) -> int | ErrorCode:
    try:
        return ask(records, read_header(records), "t-0")
    except KafkaError as error:
        return error.code


def test_one_look_at_a_single_record_says_what_stepping_over_it_says():
    random = Random(1)
    for size in SIZES:
        records = build_batch([Record(None, bytes(size), timestamp_ms=NOW)], timestamp_ms=NOW)
        assert outcome_of(newest_of_few, records) == outcome_of(newest_by_steps, records) == NOW
        for _ in range(20):
            corrupt = bytearray(records)
            corrupt[HEADER_SIZE + random.randrange(min(8, len(records) - HEADER_SIZE))] = random.choice(
                (0, 1, 2, 128, 255)
            )
            assert outcome_of(newest_of_few, corrupt) == outcome_of(newest_by_steps, corrupt)


@pytest.mark.parametrize(
    "payload", [b"", b"\0", b"\x08\0\0\0", b"\x0a\0\0\0\1\0", b"\x01" * 7, b"\x80" * 4, b"\xfe\xff\xff\xff\x0f"]
)
def test_bytes_that_are_too_few_for_a_record_are_none(payload):
    batch = build_batch([Record(None, b"", timestamp_ms=NOW)], timestamp_ms=NOW)
    records = changed(bytes(batch[:HEADER_SIZE]) + payload, length=HEADER_SIZE - 12 + len(payload))
    assert refused(records) == ErrorCode.INVALID_RECORD


@pytest.mark.parametrize("count", [2, 3, 4, 1000])
def test_more_records_than_there_are_bytes_for_are_refused(count):
    batch = build_batch([Record(None, bytes(8), timestamp_ms=NOW)], timestamp_ms=NOW)
    assert refused(changed(bytes(batch), record_count=count, last_offset_delta=count - 1)) == ErrorCode.INVALID_RECORD


@pytest.mark.parametrize("times", [(0, 0), (5, 9, 7), (9, 1, 5), (-1,)])
def test_the_largest_timestamp_of_a_few_records_is_written_where_another_stands(times):
    records = [Record(None, b"x", timestamp_ms=NOW + time) for time in times]
    right = bytes(build_batch(records, timestamp_ms=NOW))
    where = log()
    where.append_as_leader(changed(right, max_timestamp=NOW - 5), 0, NOW)
    stored = bytes(where.read(0, 1 << 20, len(times)).records)
    header = read_header(stored)
    assert (header.max_timestamp, checksum_holds(stored, 0, header)) == (NOW + max(times), True)
    assert stored[HEADER_SIZE:] == right[HEADER_SIZE:]


@pytest.mark.parametrize("codec", Codec)
@pytest.mark.parametrize("size", [0, 1, 100, 300, 100_000])
@pytest.mark.parametrize("count", [1, 3, 4, 100])
def test_whatever_producers_pack_is_taken(codec, size, count):
    value = Random(size).randbytes(size // count)
    where = log()
    records = build_batch([Record(value, value, timestamp_ms=NOW)] * count, timestamp_ms=NOW, codec=codec)
    assert where.append_as_leader(records, 0, NOW).last_offset == count - 1


@pytest.mark.parametrize("settings", [LogSettings(compact=True), LogSettings(codec=Codec.GZIP)])
def test_a_batch_that_must_be_read_and_unpacks_to_too_much_is_refused_with_the_cause(settings, monkeypatch, caplog):
    monkeypatch.setattr(unpack, "__defaults__", (1000,))
    where = log()
    where.configure(settings)
    with pytest.raises(KafkaError) as error:
        where.append_as_leader(build_batch([Record(b"k", bytes(2000))], timestamp_ms=NOW, codec=Codec.ZSTD), 0, NOW)
    assert error.value.code == ErrorCode.MESSAGE_TOO_LARGE
    assert "zstd: unpacks to more than 1000 bytes" in text_for_client(error.value)
    assert text_for_client(error.value) in caplog.text
