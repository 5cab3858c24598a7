"""Batches whose header has a wrong largest timestamp: -1 from sarama 1.45.0, or the last record's from kafka-go."""

import asyncio
from dataclasses import replace

import pytest

from minikafka.handlers.list_offsets import MAX_TIMESTAMP
from minikafka.log.settings import LogSettings
from minikafka.records.batch import HEADER_SIZE, build_batch, read_header, seal, stamp_newest
from minikafka.records.compression import Codec
from minikafka.records.record import Record
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.fetch import ListOffsetsRequest
from tests.minikafka.log.rig import NOW, append, delete_old_segments, disk, open_log
from tests.minikafka.simulated_nodes import in_world
from tests.waiting import eventually

SETTINGS = LogSettings(retention_ms=1000, timestamp_after_max_ms=10_000)
NEWEST = NOW + 900


def batch_with(header_ms, start_ms=NOW, newest_ms=NEWEST, **arguments):
    """Return a batch of five records whose third is the newest, with this largest timestamp in its header."""
    times = [start_ms, start_ms, newest_ms, start_ms, start_ms]
    records = [Record(b"k", b"v", timestamp_ms=each) for each in times]
    data = bytearray(build_batch(records, timestamp_ms=start_ms, **arguments))
    stamp_newest(data, read_header(data), header_ms)
    return data


def replicate(log, data):
    log.append_as_follower(data, NOW)
    log.high_watermark = log.log_end_offset


def stored_log(on, **arguments):
    """Return a log with an old record, and behind it a batch that its leader has not corrected."""
    log = open_log(on, SETTINGS)
    append(log, "old")
    replicate(log, batch_with(-1, base_offset=1, **arguments))
    return log


@pytest.mark.parametrize("codec", Codec)
@pytest.mark.parametrize("header_ms", [-1, 0, NOW - 1, NOW + 10_001])
def test_a_leader_corrects_an_implausible_largest_timestamp(codec, header_ms):
    log = open_log(disk(), SETTINGS)
    log.append_as_leader(bytes(batch_with(header_ms, codec=codec)), 0, NOW)
    assert [batch.max_timestamp for batch, _ in log.active.good_batches()] == [NEWEST]
    assert log.offset_for_time(NOW + 1, 5) == log.offset_of_max_timestamp() == (NEWEST, 2, 0)


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.GZIP])
def test_a_header_of_minus_one_does_not_hide_a_record_from_the_future(codec):
    with pytest.raises(KafkaError) as error:
        open_log(disk(), SETTINGS).append_as_leader(batch_with(-1, newest_ms=NOW + 10_001, codec=codec), 0, NOW)
    assert error.value.code == ErrorCode.INVALID_TIMESTAMP


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.GZIP])
@pytest.mark.parametrize("rolls", [False, True])
@pytest.mark.parametrize("restarts", [False, True])
def test_a_stored_batch_expires_with_its_newest_record_and_is_not_rewritten(codec, rolls, restarts):
    on = disk()
    log = stored_log(on, codec=codec)
    path = log.active.path
    stored = on.read(path)
    if rolls:
        log.roll(NOW)
    if restarts:
        log = open_log(on, SETTINGS)
        log.high_watermark = log.log_end_offset
    assert delete_old_segments(log, NEWEST + 1000) == 0
    assert on.read(path) == stored
    assert delete_old_segments(log, NEWEST + 1001) == 1


@pytest.mark.parametrize("codec", Codec)
@pytest.mark.parametrize("way", ["produced", "replicated", "loaded"])
def test_a_batch_with_the_time_of_its_last_record_expires_with_its_newest_record(codec, way):
    on = disk()
    log = open_log(on, SETTINGS)
    if way == "replicated":
        replicate(log, batch_with(NOW, codec=codec))
    else:
        log.append_as_leader(batch_with(NOW, codec=codec), 0, NOW)
    if way == "loaded":
        log = open_log(on, SETTINGS)
    log.high_watermark = log.log_end_offset
    assert [delete_old_segments(log, NEWEST + age_ms) for age_ms in (1000, 1001)] == [0, 1]


def test_a_lookup_finds_the_newest_record_of_such_a_batch_only_if_the_topic_limits_the_age():
    found = []
    for settings in (SETTINGS, replace(SETTINGS, timestamp_before_max_ms=3_153_600_000_000)):
        log = open_log(disk(), settings)
        log.append_as_leader(batch_with(NOW), 0, NOW)
        found.append(log.offset_for_time(NOW + 1, 5))
    assert found == [None, (NEWEST, 2, 0)]


def test_a_plausible_header_with_a_producer_id_is_trusted():
    log = stored_log(disk())
    replicate(log, batch_with(NOW, newest_ms=NOW + 5000, base_offset=6, producer_id=7, base_sequence=0))
    assert delete_old_segments(log, NEWEST + 1001) == 1


def test_an_implausible_header_with_a_producer_id_is_not_trusted():
    log = open_log(disk(), SETTINGS)
    replicate(log, batch_with(NOW - 1, producer_id=7, producer_epoch=0, base_sequence=0))
    assert [delete_old_segments(log, NEWEST + age_ms) for age_ms in (1000, 1001)] == [0, 1]


def test_an_unchecked_segment_is_deleted_by_size_but_not_by_age():
    log = stored_log(disk())
    segment = log.active
    assert log.delete_due_segments(NOW + 5000, 4, needs_room=False) == 0
    log.settings = replace(SETTINGS, retention_bytes=0)
    assert log.delete_due_segments(NOW + 5000, 4, needs_room=False) == 1
    assert segment.timestamps_unchecked_from == 0


def test_a_batch_that_arrives_after_a_check_is_checked_too():
    log = stored_log(disk())
    assert delete_old_segments(log, NEWEST + 1000) == 0
    replicate(log, batch_with(-1, newest_ms=NEWEST + 500, base_offset=6))
    assert [delete_old_segments(log, NEWEST + age_ms) for age_ms in (1500, 1501)] == [0, 1]


def test_a_truncated_batch_keeps_no_segment():
    log = stored_log(disk())
    assert delete_old_segments(log, NOW + 1001) == 0
    log.truncate_to(1)
    assert delete_old_segments(log, NOW + 1001) == 1


def test_corrupt_records_expire_with_the_first_timestamp_of_their_batch():
    log = stored_log(disk())
    data = batch_with(-1, start_ms=NOW + 2000, base_offset=6)
    data[HEADER_SIZE:] = b"\xff" * (len(data) - HEADER_SIZE)
    seal(data)
    replicate(log, data)
    assert [delete_old_segments(log, NOW + age_ms) for age_ms in (3000, 3001)] == [0, 1]


def test_neither_a_young_segment_nor_one_with_trusted_headers_is_read():
    assert not stored_log(disk()).check_expired_step(NOW + 999)
    log = open_log(disk(), SETTINGS)
    log.append_as_leader(batch_with(-1, producer_id=7, producer_epoch=0, base_sequence=0), 0, NOW)
    assert not log.check_expired_step(NOW + 5000)


def test_a_large_segment_is_checked_in_steps():
    log = stored_log(disk())
    for _ in range(3):
        append(log, "x" * 20_000)
    replicate(log, batch_with(-1, newest_ms=NOW + 5000, base_offset=9))
    assert [log.check_expired_step(NOW + 6000 - 1) for _ in range(5)] == [True, True, True, True, False]
    assert log.active.newest_ms == NOW + 5000


def test_the_producer_of_a_stored_batch_is_not_forgotten_at_once():
    log = stored_log(disk(), producer_id=7, producer_epoch=0, base_sequence=0)
    assert [log.producers.expire(NOW + age_ms, 5000) for age_ms in (4999, 5000)] == [0, 1]


def test_the_size_limit_still_deletes_a_fresh_stored_batch():
    log = stored_log(disk())
    log.settings = replace(SETTINGS, retention_bytes=0)
    assert delete_old_segments(log, NOW + 1001) == 1


@pytest.mark.heavy
@pytest.mark.parametrize(
    "topic", [{"retention_ms": "5000"}, {"cleanup_policy": "compact", "min_compaction_lag_ms": "5000"}], ids=str
)
@pytest.mark.parametrize("client_name", ["sarama", "kafka-go"])
def test_a_broker_removes_stored_records_only_when_they_are_old(topic, client_name):
    async def story(nodes):
        client = await nodes.connect()
        await client.create("t", **topic)
        broker = nodes.node[1].broker
        log = broker.partition_named("t", 0).log
        now_ms = broker.wall_ms()
        append(log, "old", now_ms=now_ms - 60_000)
        header_ms = -1 if client_name == "sarama" else now_ms - 60_000
        replicate(log, batch_with(header_ms, now_ms - 60_000, now_ms, base_offset=1))
        size = log.size
        await asyncio.sleep(4.5)
        assert log.size == size
        await eventually(lambda: log.size < size)

    in_world(story, log_cleaner_backoff_ms=100, log_roll_ms=500, log_retention_check_interval_ms=100)


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.GZIP])
@pytest.mark.parametrize("segment_bytes", [1 << 20, 1 << 30])
def test_a_lookup_by_time_finds_the_records_that_a_header_hides(codec, segment_bytes):
    """Each hidden record follows more than one step of the check, and entries of the time index."""

    async def story(nodes) -> list[tuple[int, int]]:
        client = await nodes.connect()
        await client.create("t", segment_bytes=str(segment_bytes), retention_ms="-1")
        broker = nodes.node[1].broker
        log = broker.partition_named("t", 0).log
        for hidden_ms in (NOW + 100, NOW + 300, NOW + 200):
            for _ in range(3):
                append(log, "x" * 100_000)
            log.append_as_leader(batch_with(NOW, newest_ms=hidden_ms, codec=codec), 0, NOW)
        append(log, "honest", now_ms=NOW + 250)
        log.high_watermark = log.log_end_offset

        found = []
        for timestamp in (NOW, NOW + 1, NOW + 101, MAX_TIMESTAMP, NOW + 301):
            requested = ListOffsetsRequest.Topic.Partition(partition_index=0, timestamp=timestamp)
            request = ListOffsetsRequest(
                replica_id=-1, topics=[ListOffsetsRequest.Topic(name="t", partitions=[requested])]
            )
            answer = (await client.ask(request, 7)).topics[0].partitions[0]
            found.append((answer.offset, answer.timestamp))
        return found

    assert in_world(story) == [(0, NOW), (5, NOW + 100), (13, NOW + 300), (13, NOW + 300), (-1, -1)]
