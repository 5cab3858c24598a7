"""A partition's log from outside: what it takes, what it gives back, when it rolls, what it does about a broken disk."""

import asyncio
import errno
from contextlib import closing
from dataclasses import replace
from random import Random
from unittest.mock import patch

import pytest

from durable.real_disk import RealDisk
from minikafka.compaction.batches import rebuilt
from minikafka.log import replica_log
from minikafka.log.appended import Appended
from minikafka.log.open_files import OpenFiles
from minikafka.log.partition_log import PartitionLog
from minikafka.log.settings import LogSettings
from minikafka.log.validation import Origin
from minikafka.records.batch import build_batch, read_header, read_records, walk
from minikafka.records.compression import Codec, unpack
from minikafka.records.marker import ABORT, COMMIT, Marker, build_marker
from minikafka.records.record import Record
from minikafka.wire.errors import ErrorCode, KafkaError
from simulation.disk import Image, SimulatedDisk
from simulation.loop import SimulatedLoop
from tests.minikafka.log.rig import (
    FOLDER,
    LARGE,
    NOW,
    SMALL,
    TOPIC_ID,
    append,
    batch,
    delete_old_segments,
    disk,
    open_log,
)


def offsets(log: PartitionLog, offset: int = 0, up_to: int | None = None, max_bytes: int = 10_000) -> list[int]:
    """Return the offsets of the records in one read."""
    data = log.read(offset, max_bytes, log.log_end_offset if up_to is None else up_to).records
    return [record.offset for position, _ in walk(data) for record in read_records(data, position)]


def code_of(call, *arguments, **named) -> ErrorCode:
    with pytest.raises(KafkaError) as refused:
        call(*arguments, **named)
    return refused.value.code


def bases(log: PartitionLog) -> list[int]:
    return [segment.base_offset for segment in log.segments]


def begin_transaction(log: PartitionLog, producer_id: int, producer_epoch: int = 0) -> None:
    append(log, "x", producer_id=producer_id, producer_epoch=producer_epoch, base_sequence=0, transactional=True)


def end_transaction(log: PartitionLog, producer_id: int, kind: int) -> None:
    marker = build_marker(Marker(kind, 0), producer_id=producer_id, producer_epoch=0, timestamp_ms=NOW)
    log.append_as_leader(marker, 0, NOW, Origin.COORDINATOR)


def flush(log: PartitionLog, skip_active: bool = False) -> None:
    with closing(SimulatedLoop(Random(1))) as loop:
        loop.run_until_complete(log.flush(skip_active))


def durable_files(log: PartitionLog) -> Image:
    """Return the files that the worst power failure would leave, by their paths."""
    return log.disk.image(survives=lambda change: False)


# -- appending ---------------------------------------------------------------------------------------------------------


def test_the_leader_gives_offsets_and_stamps_its_epoch():
    log = open_log(disk(), LARGE)
    assert log.append_as_leader(batch("a", "b"), 4, NOW) == Appended(0, 1, -1, 0, False, 2)
    assert log.append_as_leader(batch("c"), 4, NOW) == Appended(2, 2, -1, 0, False, 1)
    found = [(header.base_offset, header.leader_epoch) for _, header in walk(log.read(0, 1000, 3).records)]
    assert found == [(0, 4), (2, 4)]


def test_the_bytes_that_came_are_stamped_in_place():
    log = open_log(disk(), LARGE)
    append(log, "first")
    data = bytearray(batch("second"))
    log.append_as_leader(memoryview(data), 0, NOW)
    assert data[:8] == (1).to_bytes(8)
    assert log.read(1, 1000, 2).records == data


def test_a_duplicate_is_answered_with_its_first_offset_and_not_written():
    log = open_log(disk(), LARGE)
    mine = {"producer_id": 0, "producer_epoch": 0}
    append(log, "a", "b", base_sequence=0, **mine)
    append(log, "c", base_sequence=2, **mine)
    again = log.append_as_leader(batch("a", "b", base_sequence=0, **mine), 0, NOW)
    assert again == Appended(0, 1, NOW, 0, True, 2)
    assert log.log_end_offset == 3


def test_a_refused_batch_leaves_nothing():
    log = open_log(disk(), LARGE)
    append(log, "a", producer_id=7, producer_epoch=0, base_sequence=0)
    size = log.size
    gap = batch("b", producer_id=7, producer_epoch=0, base_sequence=5)
    assert code_of(log.append_as_leader, gap, 3, NOW) == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert (log.log_end_offset, log.size, log.epochs.entries) == (1, size, [(0, 0)])


def test_the_records_of_a_clients_batch_are_checked():
    log = open_log(disk(), replace(LARGE, compact=True))
    without_key = build_batch([Record(None, b"v")], timestamp_ms=NOW)
    assert code_of(log.append_as_leader, without_key, 0, NOW) == ErrorCode.INVALID_RECORD


def test_coordinators_may_write_control_batches():
    log = open_log(disk(), LARGE)
    marker = build_marker(Marker(COMMIT, 0), producer_id=7, producer_epoch=0, timestamp_ms=NOW)
    assert code_of(log.append_as_leader, bytes(marker), 0, NOW) == ErrorCode.INVALID_RECORD
    assert log.append_as_leader(marker, 0, NOW, Origin.COORDINATOR).base_offset == 0


def test_a_marker_for_an_older_epoch_of_its_producer_is_refused():
    log = open_log(disk(), LARGE)
    begin_transaction(log, 7, producer_epoch=1)
    assert code_of(end_transaction, log, 7, COMMIT) == ErrorCode.INVALID_PRODUCER_EPOCH


def test_the_cache_of_positions_is_bounded(monkeypatch):
    monkeypatch.setattr(replica_log, "BATCH_POSITIONS_MAX", 2)
    log = open_log(disk(), LARGE)
    for _ in range(5):
        append(log, "x")
    assert len(log.active.batch_positions) <= 2
    assert offsets(log, 1) == [1, 2, 3, 4]


def test_a_follower_keeps_offsets_and_epochs_and_leaves_out_a_cut_batch():
    leader, follower = open_log(disk(), LARGE), open_log(disk(), LARGE)
    for number in range(5):
        append(leader, f"value-{number}", epoch=number // 2, producer_id=7, producer_epoch=0, base_sequence=number)
    data = bytes(leader.read(0, 10_000, 5).records)
    assert follower.append_as_follower(data[:-1], NOW) == Appended(0, 3, -1, 0, False, 4)
    assert follower.append_as_follower(leader.read(4, 10_000, 5).records, NOW).last_offset == 4
    assert follower.read(0, 10_000, 5).records == data
    assert follower.epochs.entries == leader.epochs.entries == [(0, 0), (1, 2), (2, 4)]
    assert follower.producers.producers[7].batches == leader.producers.producers[7].batches


def test_several_batches_of_a_follower_are_one_write(monkeypatch):
    leader, on = open_log(disk(), LARGE), disk()
    for number in range(20):
        append(leader, str(number))
    follower = open_log(on, LARGE)
    file = follower.files.get(follower.active.path)
    writes = []
    monkeypatch.setattr(file, "append", lambda data: writes.append(bytes(data)) or len(data))
    data = bytes(leader.read(0, 10_000, 20).records)
    follower.append_as_follower(data, NOW)
    assert writes == [data]


def test_a_follower_refuses_a_corrupt_batch_and_offsets_that_it_has_already():
    leader, follower = open_log(disk(), LARGE), open_log(disk(), LARGE)
    append(leader, "a")
    data = bytearray(leader.read(0, 1000, 1).records)
    data[-1] ^= 1
    assert code_of(follower.append_as_follower, data, NOW) == ErrorCode.CORRUPT_MESSAGE
    data[-1] ^= 1
    assert code_of(follower.append_as_follower, data + data, NOW) == ErrorCode.UNKNOWN_SERVER_ERROR
    follower.append_as_follower(data, NOW)
    assert code_of(follower.append_as_follower, data, NOW) == ErrorCode.UNKNOWN_SERVER_ERROR
    assert follower.log_end_offset == 1


def test_a_follower_leaves_batches_of_an_epoch_it_has_not_heard_of():
    leader, follower = open_log(disk(), LARGE), open_log(disk(), LARGE)
    append(leader, "a", epoch=1)
    append(leader, "b", epoch=2)
    follower.append_as_follower(leader.read(0, 1000, 2).records, NOW, leader_epoch=1)
    assert follower.log_end_offset == 1


# -- rolling -----------------------------------------------------------------------------------------------------------


def test_a_segment_that_would_become_too_large_is_full():
    log = open_log(disk(), replace(SMALL, segment_bytes=3 * len(batch("abc"))))
    for _ in range(7):
        append(log, "abc")
    assert bases(log) == [0, 3, 6]
    assert log.rolled


def test_a_segment_is_full_after_some_time_of_its_records():
    log = open_log(disk(), replace(LARGE, segment_ms=100))
    for time in (0, 100, 101, 150, 202):
        append(log, "x", now_ms=NOW + time)
    assert bases(log) == [0, 2, 4]


def test_a_segment_is_full_when_its_index_is():
    log = open_log(disk(), replace(LARGE, segment_index_bytes=48, index_interval_bytes=0))
    for time in range(12):
        append(log, "x", now_ms=NOW + time)
    assert bases(log) == [0, 4, 8]


def test_offsets_in_a_segment_stay_within_32_bits():
    log = open_log(disk(), LARGE)
    for base in (0, 1 << 31, (1 << 32) + 5):
        log.append_as_follower(build_batch([Record(b"k", b"v")], base_offset=base, timestamp_ms=NOW), NOW)
    assert bases(log) == [0, 1, (1 << 32) + 5]
    assert offsets(log, 1, max_bytes=1) == [1 << 31]
    assert offsets(log, 1 << 32) == [(1 << 32) + 5]


def test_jitter_lets_segments_roll_at_different_times():
    ages = set()
    for seed in range(20):
        log = open_log(disk(), replace(LARGE, segment_ms=100, segment_jitter_ms=50), random=Random(seed))
        append(log, "x")
        age = next(age for age in range(200) if append(log, "x", now_ms=NOW + age) and len(log.segments) > 1)
        assert 51 <= age <= 101
        ages.add(age)
    assert len(ages) > 5


def test_an_idle_segment_rolls_when_asked():
    log = open_log(disk(), replace(LARGE, segment_ms=100))
    assert not log.roll_if_due(NOW + 1000)
    append(log, "x")
    assert not log.roll_if_due(NOW + 100)
    assert log.roll_if_due(NOW + 101)
    assert bases(log) == [0, 1]


def test_a_clock_that_was_set_back_delays_a_roll_by_no_more_than_segment_ms():
    log = open_log(disk(), replace(LARGE, segment_ms=100))
    append(log, "x")
    earlier_ms = NOW - 5000
    assert [log.roll_if_due(earlier_ms + age_ms) for age_ms in (0, 100, 101)] == [False, False, True]


# -- reading -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("offset", [-1, 6])
def test_offsets_outside_the_log_are_out_of_range(offset):
    log = open_log(disk(), LARGE)
    append(log, "a", "b", "c", "d", "e")
    assert code_of(log.read, offset, 1000, 5) == ErrorCode.OFFSET_OUT_OF_RANGE


def test_between_the_bound_and_the_end_there_is_nothing_to_read():
    """A new leader's high watermark lags: consumers wait then, and do not start over."""
    log = open_log(disk(), LARGE)
    append(log, "a")
    append(log, "b")
    assert [offsets(log, offset, up_to=1) for offset in (0, 1, 2)] == [[0], [], []]


def test_a_batch_that_contains_the_offset_is_given_whole():
    log = open_log(disk(), LARGE)
    append(log, "a", "b", "c")
    assert offsets(log, 2) == [0, 1, 2]


def test_a_batch_that_contains_the_bound_is_not_given():
    log = open_log(disk(), LARGE)
    append(log, "a")
    append(log, "b", "c")
    assert offsets(log, 0, up_to=2) == [0]


def test_batches_that_compaction_has_emptied_are_skipped_except_the_last_below_the_bound():
    log = open_log(disk(), LARGE)
    for base_offset in range(2):
        data = build_batch([Record(b"k", b"v")], base_offset=base_offset, timestamp_ms=NOW)
        log.append_as_follower(rebuilt(read_header(data), b"", [], None), NOW)
    append(log, "a")
    assert [log.first_with_records(0, up_to) for up_to in (3, 2)] == [2, 1]


def test_one_batch_is_given_even_if_it_is_too_large():
    """KIP-74."""
    log = open_log(disk(), LARGE)
    append(log, "a")
    append(log, "b")
    size = len(batch("a"))
    for max_bytes in (0, 1, 12, size - 1, size):
        assert len(log.read(0, max_bytes, 2).records) == size
    assert len(log.read(0, size + 10, 2).records) == size + 10
    assert len(log.read(0, size - 1, 2, at_least_one=False).records) == 0


def test_a_read_behind_a_corrupt_header_is_refused():
    log = open_log(disk(), LARGE)
    append(log, "a")
    append(log, "b")
    log.roll(NOW)
    path = log.segments[0].path
    stored = bytearray(log.disk.read(path))
    stored[8:12] = bytes(4)  # the length of the first batch
    log.disk.open(path, "w").append(stored)
    assert code_of(log.read, 1, 1000, 2) == ErrorCode.CORRUPT_MESSAGE


def test_the_bytes_between_two_offsets_span_segments():
    log = open_log(disk())
    for _ in range(12):
        append(log, "value")
    size = len(batch("value"))
    assert len(log.segments) == 3
    for start in range(13):
        for end in range(start, 14):
            assert log.bytes_between(start, end) == (min(end, 12) - start) * size


def test_readers_of_committed_records_stop_at_an_open_transaction():
    log = open_log(disk(), LARGE)
    append(log, "a")
    append(log, "b", producer_id=7, producer_epoch=0, base_sequence=0, transactional=True)
    log.high_watermark = 2
    assert log.last_stable_offset == 1
    marker = build_marker(Marker(ABORT, 0), producer_id=7, producer_epoch=0, timestamp_ms=NOW)
    log.append_as_leader(marker, 0, NOW, Origin.COORDINATOR)
    assert log.last_stable_offset == 1
    log.high_watermark = 3
    assert log.last_stable_offset == 3
    assert [tuple(entry) for entry in log.aborted_transactions(0, 3)] == [(7, 1, 2, 3)]
    assert log.aborted_transactions(0, 1) == []


def test_the_last_stable_offset_lies_between_the_log_start_and_the_high_watermark():
    log = open_log(disk(), LARGE)
    append(log, "a")
    begin_transaction(log, 7)
    assert (log.high_watermark, log.last_stable_offset) == (0, 0)
    append(log, "b", "c")
    log.high_watermark = 4
    log.advance_log_start(3)
    assert log.last_stable_offset == 3


def test_only_aborted_transactions_are_indexed_and_each_only_once():
    log = open_log(disk(), LARGE)
    for producer_id, kind in (7, COMMIT), (8, ABORT):
        begin_transaction(log, producer_id)
        end_transaction(log, producer_id, kind)
    append(log, "x")
    log.truncate_to(4)  # this replays the markers
    assert [entry.producer_id for entry in log.active.transactions.read()] == [8]


def test_an_aborted_transaction_is_found_although_its_marker_is_in_a_later_segment():
    log = open_log(disk(), LARGE)
    begin_transaction(log, 7)
    begin_transaction(log, 8)
    end_transaction(log, 8, ABORT)
    log.roll(NOW)
    end_transaction(log, 7, ABORT)
    assert [entry.producer_id for entry in log.aborted_transactions(0, 2)] == [8, 7]


# -- times -------------------------------------------------------------------------------------------------------------


def test_a_search_by_timestamp_finds_a_record_inside_a_batch():
    log = open_log(disk(), LARGE)
    records = [Record(b"k", b"v", (), NOW + time) for time in (10, 30, 20)]
    log.append_as_leader(build_batch(records, timestamp_ms=NOW, codec=1), 3, NOW)
    found = [log.offset_for_time(NOW + time, 3) for time in (0, 10, 11, 30, 31)]
    assert [entry and (entry.timestamp_ms - NOW, entry.offset, entry.leader_epoch) for entry in found] == [
        (10, 0, 3), (10, 0, 3), (30, 1, 3), (30, 1, 3), None,
    ]  # fmt: skip


def test_the_largest_timestamp_may_lie_anywhere():
    log = open_log(disk())
    assert log.offset_of_max_timestamp() is None
    for time in (1, 9, 3, 2, 9, 1, 4, 5, 6, 1, 1):
        append(log, "value", now_ms=NOW + time)
    assert log.offset_of_max_timestamp() == (NOW + 9, 1, 0)


def test_a_time_beyond_the_bound_is_not_found():
    log = open_log(disk(), LARGE)
    append(log, "a", now_ms=NOW)
    append(log, "b", now_ms=NOW + 10)
    assert log.offset_for_time(NOW + 5, up_to=1) is None


# -- truncating and deleting -------------------------------------------------------------------------------------------


def test_old_segments_are_renamed_and_removed_later():
    on = disk()
    log = open_log(on, replace(SMALL, retention_ms=100, file_delete_delay_ms=1000))
    for number in range(9):
        append(log, f"value-{number}", now_ms=NOW + number)
    log.high_watermark = 9
    first_of_second = bases(log)[1]
    assert delete_old_segments(log, NOW + 104) == 1
    assert (log.log_start_offset, bases(log)[0]) == (first_of_second, first_of_second)
    assert sum(name.endswith(".deleted") for name in on.listdir(FOLDER)) >= 3
    assert [log.delete_renamed(NOW + age_ms) for age_ms in (1103, 1104)] == [0, 1]
    assert [name for name in on.listdir(FOLDER) if name.endswith(".deleted")] == []


def test_retention_by_time_deletes_even_the_active_segment():
    log = open_log(disk(), replace(LARGE, retention_ms=100))
    append(log, "old")
    log.high_watermark = 1
    assert delete_old_segments(log, NOW + 101) == 1
    assert (log.log_start_offset, log.log_end_offset, bases(log)) == (1, 1, [1])


def test_retention_by_size_counts_the_whole_log_although_a_call_may_delete_only_one_segment():
    log = open_log(disk(), replace(LARGE, retention_bytes=len(batch("x"))))
    for _ in range(3):
        append(log, "x")
        log.roll(NOW)
    log.high_watermark = 3
    assert [delete_old_segments(log, NOW, count_max=1) for _ in range(3)] == [1, 1, 0]


def test_a_segment_whose_records_are_all_deleted_takes_no_new_one():
    log = open_log(disk(), LARGE)
    append(log, "deleted")
    log.high_watermark = 1
    log.advance_log_start(1)
    append(log, "new")
    assert bases(log) == [0, 1]


def test_an_active_segment_whose_records_are_all_deleted_goes_only_if_the_disk_is_full():
    log = open_log(disk(), LARGE)
    append(log, "deleted")
    log.high_watermark = 1
    log.advance_log_start(1)
    assert [delete_old_segments(log, NOW, needs_room=is_full) for is_full in (False, True)] == [0, 1]


def test_records_above_the_high_watermark_cannot_be_deleted():
    log = open_log(disk(), LARGE)
    append(log, "a", "b")
    log.high_watermark = 1
    assert code_of(log.advance_log_start, 2) == ErrorCode.OFFSET_OUT_OF_RANGE
    assert log.advance_log_start(1)
    assert not log.advance_log_start(1)
    assert code_of(log.read, 0, 1000, 2) == ErrorCode.OFFSET_OUT_OF_RANGE


def test_a_truncation_also_rolls_back_the_state_that_is_derived_from_the_records():
    """A sequence left behind would make the retry a duplicate of a record that is gone."""
    log = open_log(disk(), LARGE)
    mine = {"producer_id": 7, "producer_epoch": 0}
    append(log, "a", epoch=1, now_ms=NOW, base_sequence=0, **mine)
    append(log, "b", epoch=2, now_ms=NOW + 50, base_sequence=1, **mine)
    log.high_watermark = 2
    log.truncate_to(1)
    assert (log.log_end_offset, log.high_watermark, log.epochs.entries) == (1, 1, [(1, 0)])
    assert log.offset_of_max_timestamp() == (NOW, 0, 1)
    assert not log.append_as_leader(batch("b", base_sequence=1, **mine), 3, NOW).duplicate


def test_a_truncation_at_the_end_of_the_log_changes_nothing():
    log = open_log(disk(), LARGE)
    append(log, "a")
    log.roll(NOW)
    log.truncate_to(1)
    assert (bases(log), log.log_end_offset) == ([0, 1], 1)


def test_a_truncation_below_the_log_start_lowers_it():
    log = open_log(disk(), LARGE)
    for value in "abc":
        append(log, value)
    log.high_watermark = 3
    log.advance_log_start(2)
    log.truncate_to(1)
    assert (log.log_start_offset, log.log_end_offset) == (1, 1)


def test_a_truncation_at_the_first_offset_empties_the_log():
    log = open_log(disk(), LARGE)
    append(log, "a")
    log.truncate_to(0)
    assert (bases(log), log.size, log.log_end_offset) == ([0], 0, 0)


def test_what_was_read_stays_whole_when_the_log_is_cut(tmp_path):
    """Reading a mapping past the end of its file kills the process.  Only a real disk can show this."""
    log = PartitionLog.open(RealDisk(), str(tmp_path / "topic-0"), topic_id=TOPIC_ID, settings=SMALL, now_ms=NOW)
    for number in range(9):
        append(log, f"value-{number}")
    view = log.read(0, 10_000, log.log_end_offset).records
    content = bytes(view)
    log.truncate_to(1)
    append(log, "another")
    assert bytes(view) == content
    assert offsets(log) == [0, 1]
    log.close(NOW)


# -- disks that fail ---------------------------------------------------------------------------------------------------


def test_a_full_disk_refuses_a_batch_whole_until_there_is_room():
    on = disk()
    log = open_log(on, LARGE)
    append(log, "a")
    size = log.size
    on.options.capacity = on.used() + 20
    assert code_of(log.append_as_leader, batch("b"), 0, NOW) == ErrorCode.KAFKA_STORAGE_ERROR
    assert log.offline is None
    assert on.size(log.active.path) == size
    assert log.log_end_offset == 1
    on.options.capacity = None
    assert append(log, "b") == 1


def test_a_follower_forgets_the_epoch_of_a_batch_that_found_no_room():
    leader, follower = open_log(disk(), LARGE), open_log(disk(), LARGE)
    append(leader, "a" * 50, epoch=3)
    follower.disk.options.capacity = follower.disk.used() + 50
    assert code_of(follower.append_as_follower, leader.read(0, 1000, 1).records, NOW) == ErrorCode.KAFKA_STORAGE_ERROR
    assert (follower.offline, follower.epochs.entries) == (None, [])


def test_a_log_takes_no_batch_after_a_failed_write():
    log = open_log(disk(), LARGE)
    append(log, "a")
    log.disk.fail_next("append")
    assert [code_of(append, log, value) for value in "bc"] == [ErrorCode.KAFKA_STORAGE_ERROR] * 2
    assert log.log_end_offset == 1


@pytest.mark.parametrize(
    "read", [lambda log: log.read(0, 1000, 1), lambda log: log.first_with_records(0, 1)], ids=["read", "skip"]
)
def test_a_failed_read_is_logged_once(read, caplog):
    log = open_log(disk(), LARGE)
    append(log, "a")
    with patch.object(OpenFiles, "get", side_effect=OSError(errno.EMFILE, "Too many open files")):
        assert [code_of(read, log), code_of(read, log)] == [ErrorCode.KAFKA_STORAGE_ERROR] * 2
    assert caplog.messages == [
        f"The log of {log.name} is offline, because a read has failed: [Errno {errno.EMFILE}] Too many open files"
    ]


def test_a_failed_fsync_is_never_tried_again():
    on, loop = disk(), SimulatedLoop(Random(1))
    log = open_log(on, LARGE)
    append(log, "a")
    on.fail_next("fsync")
    assert code_of(loop.run_until_complete, log.flush()) == ErrorCode.KAFKA_STORAGE_ERROR
    assert code_of(loop.run_until_complete, log.flush()) == ErrorCode.KAFKA_STORAGE_ERROR
    assert log.recovery_point == 0
    log.close(NOW)
    loop.close()


def test_a_flush_moves_the_recovery_point_to_where_it_began():
    on, loop = disk(), SimulatedLoop(Random(1))
    log = open_log(on)
    for _ in range(9):
        append(log, "value")

    async def flush_and_append() -> None:
        flushing = asyncio.ensure_future(log.flush())
        await asyncio.sleep(0)
        append(log, "meanwhile")
        await flushing

    assert (log.rolled, log.unflushed) == (True, 9)
    loop.run_until_complete(flush_and_append())
    assert (log.rolled, log.recovery_point, log.unflushed) == (False, 9, 1)
    loop.close()


def test_a_flush_of_the_full_segments_leaves_out_the_active_one():
    log = open_log(disk(), LARGE)
    append(log, "a")
    log.roll(NOW)
    append(log, "b")
    flush(log, skip_active=True)
    assert (log.recovery_point, log.unflushed) == (1, 1)


def test_a_flush_makes_the_topic_id_durable_with_the_first_records():
    log = open_log(disk(), LARGE)
    append(log, "a")
    flush(log)
    path = f"{FOLDER}/partition.metadata"
    assert durable_files(log)[path] == log.disk.read(path)


def test_a_flush_makes_a_new_leader_epoch_durable():
    log = open_log(disk(), LARGE)
    for epoch in (1, 2):
        append(log, "x", epoch=epoch)
        flush(log)
    assert durable_files(log)[log.epochs.path] == b"0\n2\n1 0\n2 1\n"


def test_a_flush_makes_the_name_of_a_new_transaction_index_durable():
    log = open_log(disk(), LARGE)
    begin_transaction(log, 7)
    flush(log)
    end_transaction(log, 7, ABORT)
    flush(log)
    assert f"{FOLDER}/00000000000000000000.txnindex" in durable_files(log)


def test_a_clean_stop_makes_the_records_and_epochs_durable_and_saves_the_producers():
    log = open_log(disk(), LARGE)
    append(log, "a", producer_id=7, producer_epoch=0, base_sequence=0)
    log.close(NOW)
    durable = durable_files(log)
    for path in log.active.path, log.epochs.path:
        assert durable[path] == log.disk.read(path)
    assert log.disk.exists(log.snapshot_path(1))


def test_a_log_may_be_deleted_during_the_fsync_of_its_topic_id():
    log = open_log(disk())
    append(log, "a")
    log.epochs.make_durable()  # so the flush begins with the topic id

    async def flush_and_delete() -> None:
        flushing = asyncio.ensure_future(log.flush())
        await asyncio.sleep(0)
        log.close_files()
        log.disk.rename(FOLDER, f"{FOLDER}-delete")
        await flushing

    with closing(SimulatedLoop(Random(1))) as loop:
        loop.run_until_complete(flush_and_delete())
    assert (log.offline, log.recovery_point) == (None, 0)


def while_the_folder_is_synced(change) -> PartitionLog:
    """Return a log that has met `change(log)` while its flush waited for the fsync of its directory."""
    loop, log = SimulatedLoop(Random(1)), open_log(disk())
    append(log, "value")

    async def sync_and_change() -> None:
        sync = asyncio.ensure_future(log.sync(log.end_position()))
        await asyncio.sleep(0)
        assert not log.directory.is_durable
        change(log)
        await sync

    loop.run_until_complete(sync_and_change())
    loop.close()
    return log


def test_a_name_that_changes_during_the_fsync_of_the_folder_stays_in_doubt():
    assert while_the_folder_is_synced(lambda log: None).directory.is_durable
    assert not while_the_folder_is_synced(lambda log: log.roll(NOW)).directory.is_durable


def test_a_log_may_be_deleted_during_the_fsync_of_its_folder():
    log = while_the_folder_is_synced(lambda log: (log.close_files(), log.disk.rename(FOLDER, f"{FOLDER}-delete")))
    assert (log.recovery_point, log.disk.exists(FOLDER)) == (0, False)


def test_a_crash_brings_back_no_epoch_that_was_dropped_for_having_no_record():
    on = disk()
    log = open_log(on, LARGE)
    append(log, "a", epoch=1)
    log.epochs.assign(3, 1)
    log.close(NOW)
    durable = on.read(log.epochs.path)
    log.epochs.drop_empty(log.log_end_offset)
    append(log, "b", epoch=1)
    on.open(log.epochs.path, "w").append(durable)  # as if the power had failed before the new file was durable
    assert open_log(on, LARGE, clean=False, recovery_point=1).epochs.entries == [(1, 0)]


@pytest.mark.heavy
@pytest.mark.parametrize("operation", range(1, 200, 3))
def test_a_kill_between_any_two_system_calls_leaves_a_log_that_opens(operation):
    on = disk()
    log = open_log(on)

    def strike() -> None:
        on.crash()

    on.strike_before(operation, strike)
    try:
        for number in range(30):
            append(log, f"value-{number}", epoch=number // 7, producer_id=7, producer_epoch=0, base_sequence=number)
            if number % 11 == 10:
                log.truncate_to(log.log_end_offset)
        log.close(NOW)
    except SystemExit:
        pass
    known = log.log_end_offset
    on.crash()
    again = open_log(on, clean=False)
    assert known <= again.log_end_offset <= known + 1
    end = again.log_end_offset
    append(again, "next", epoch=9, producer_id=7, producer_epoch=0, base_sequence=end)
    assert offsets(again, end) == [end]


# -- many --------------------------------------------------------------------------------------------------------------


@pytest.mark.heavy
def test_a_thousand_logs_need_few_open_files():
    on: SimulatedDisk = disk()
    files = OpenFiles(on, limit=10)
    logs = [
        PartitionLog.open(on, f"data/t-{number}", topic_id=TOPIC_ID, settings=LogSettings(), now_ms=NOW, files=files)
        for number in range(1000)
    ]
    assert len(files) == 0
    for round_ in range(2):
        for log in logs[:50]:
            append(log, f"round-{round_}")
    assert len(files) == 10
    assert all(offsets(log) == [0, 1] for log in logs[:50])


def test_records_without_a_timestamp_are_kept_from_their_last_append_on():
    log = open_log(disk(), replace(SMALL, segment_bytes=10_000, retention_ms=1000))
    for at_ms in (NOW, NOW + 900):
        log.append_as_leader(batch("x", timestamp_ms=-1), 0, at_ms)
    log.high_watermark = log.log_end_offset
    assert [delete_old_segments(log, at_ms) for at_ms in (NOW + 1001, NOW + 1900, NOW + 1901)] == [0, 0, 1]


def test_settings_that_are_known_after_the_start_hold_for_the_segment_that_is_written():
    log = open_log(disk(), LogSettings())
    log.configure(replace(LogSettings(), index_interval_bytes=0, segment_index_bytes=36))
    for number in range(6):
        append(log, f"value-{number}")
    assert bases(log) == [0, 3]


@pytest.mark.parametrize("rule", [{"codec": 1}, {"codec": 4}, {"max_message_bytes": 70}], ids=str)
def test_a_marker_is_neither_compressed_nor_too_large(rule):
    log = open_log(disk(), replace(SMALL, **rule))
    marker = bytes(build_marker(Marker(ABORT, 0), producer_id=9, producer_epoch=0, timestamp_ms=NOW))
    log.append_as_leader(marker, 0, NOW, Origin.COORDINATOR)
    assert log.active.batch_bytes(0)[16:] == marker[16:]


@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.SNAPPY, Codec.LZ4, Codec.ZSTD])
def test_a_search_in_a_batch_that_unpacks_too_far_names_the_limit(codec, monkeypatch, caplog):
    log = open_log(disk(), LARGE)
    records = [Record(b"k", bytes(1000), timestamp_ms=time_ms) for time_ms in (NOW - 1, NOW)]
    log.append_as_leader(bytes(build_batch(records, codec=codec, timestamp_ms=NOW)), 0, NOW)
    monkeypatch.setattr(unpack, "__defaults__", (500,))
    assert code_of(log.offset_for_time, NOW, 2) == ErrorCode.CORRUPT_MESSAGE
    assert "unpacks to more than 500 bytes" in caplog.text
    assert "damaged" not in caplog.text


def test_a_follower_refuses_a_batch_that_ends_before_it_begins(monkeypatch):
    monkeypatch.setattr("minikafka.log.partition_log.checksum_holds", lambda *_: True)
    data = bytearray(batch("a"))
    data[23:27] = (-1).to_bytes(4, signed=True)  # the last offset delta
    assert code_of(open_log(disk()).append_as_follower, data, NOW) == ErrorCode.UNKNOWN_SERVER_ERROR


def test_a_log_that_restarts_at_another_offset_keeps_no_record():
    log = open_log(disk())
    append(log, "a", producer_id=7, producer_epoch=0, base_sequence=0)
    log.truncate_fully_and_start_at(50)
    assert (bases(log), log.log_start_offset, log.epochs.entries, log.producers.producers) == ([50], 50, [], {})
    assert append(log, "b") == 50


@pytest.mark.parametrize("occasion", ["retention", "close"])
def test_deleted_segments_free_their_space_after_the_delay(occasion):
    log = open_log(disk(), LARGE)
    append(log, "a" * 5000)
    log.roll(NOW)
    log.high_watermark = 1
    log.advance_log_start(1)
    assert delete_old_segments(log, NOW) == 1
    assert log.disk.used() > 5000
    later = NOW + LARGE.file_delete_delay_ms
    if occasion == "close":
        log.close(later)
    else:
        log.delete_due_segments(later, 10, needs_room=False)
    assert log.disk.used() < 5000
