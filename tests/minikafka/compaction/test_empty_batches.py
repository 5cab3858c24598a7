"""The batches that a cleaning leaves without records: how few stay, and who gets them."""

from dataclasses import replace

import pytest

from minikafka.log import replica_log
from minikafka.records.batch import walk
from minikafka.records.marker import ABORT, COMMIT
from minikafka.replication.reading import read
from tests.minikafka.compaction.logs import clean, end, new_log, roll, shown, write
from tests.minikafka.log.rig import NOW, open_log
from tests.minikafka.replication.replicas import leader


def fetch(log, offset, **how):
    """Return the base offset and the number of records of each batch in a response, and its aborted transactions."""
    partition = leader()
    partition.log = log
    answer = read(partition, offset, 1 << 20, at_least_one=True, **how)
    aborted = [each.first_offset for each in answer.aborted_transactions or ()]
    return [(batch.base_offset, batch.record_count) for _, batch in walk(answer.records)], aborted


def overwritten(count, *, by_many):
    """Return a cleaned log in which `count` segments have written one key.  Each producer's last batch stays."""
    log = new_log(segment_bytes=100)
    for number in range(count):
        write(
            log, f"a={number}", **({"producer_id": number, "producer_epoch": 0, "base_sequence": 0} if by_many else {})
        )
    roll(log)
    assert len(log.segments) == count + 1 and clean(log)
    return log


def test_segments_of_which_nothing_stays_leave_no_empty_batch():
    log = overwritten(30, by_many=False)
    assert (shown(log), [each.base_offset for each in log.segments]) == ({29: "a=29"}, [0, 30])


def test_a_start_after_a_crash_takes_no_cleaned_segment_for_a_hole():
    log = new_log(segment_bytes=150)
    for word in "a=1", "b=1", "b=2", "b=3", "b=4", "b=5":
        write(log, word)
    roll(log)
    clean(log)
    assert shown(open_log(log.disk, log.settings, clean=False)) == {0: "a=1", 1: "empty", 5: "b=5"}


@pytest.mark.parametrize("offset", [0, 17, 29])
def test_a_consumer_gets_the_first_batch_with_records_from_any_segment(offset):
    assert fetch(overwritten(30, by_many=True), offset) == ([(29, 1)], [])


def test_a_follower_gets_the_empty_batches():
    assert fetch(overwritten(3, by_many=True), 0, follower=True) == ([(0, 0)], [])


def test_a_consumer_gets_the_last_empty_batch_if_it_may_read_nothing_after_it():
    log = overwritten(5, by_many=True)
    log.high_watermark = 4
    assert fetch(log, 0) == ([(3, 0)], [])


def test_one_fetch_skips_a_limited_number_of_batches(monkeypatch):
    monkeypatch.setattr(replica_log, "SKIPPED_MAX", 3)
    assert fetch(overwritten(5, by_many=True), 0) == ([(2, 0)], [])


def test_read_committed_gets_the_marker_of_each_aborted_transaction_that_it_is_told_of():
    log = new_log()
    write(log, "a=1", producer=7)
    end(log, 7, ABORT)
    roll(log)
    clean(log)
    write(log, "a=2", producer=7)
    end(log, 7, COMMIT)
    roll(log)
    assert shown(log) == {0: "empty", 1: "ABORT", 2: "a=2", 3: "COMMIT"}
    assert fetch(log, 0, committed_only=True) == ([(1, 1)], [0])


def test_a_search_by_append_time_finds_a_record_that_is_still_there():
    log = new_log()
    log.configure(replace(log.settings, log_append_time=True))
    write(log, "a=1", producer_id=7, producer_epoch=0, base_sequence=0)
    write(log, "a=2 a=3")
    roll(log)
    clean(log)
    assert (shown(log), log.offset_for_time(NOW, 3).offset) == ({0: "empty", 2: "a=3"}, 2)
