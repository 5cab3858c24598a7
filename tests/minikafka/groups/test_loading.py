"""A coordinator loads the log of its predecessor."""

import time
from random import Random

import pytest

from minikafka.groups.coordinator import GroupCoordinator
from minikafka.groups.loading import SLICE
from minikafka.groups.settings import GroupSettings
from minikafka.groups.timers import Moment
from minikafka.records.batch import BadBatch, build_batch
from minikafka.records.coordinator import OffsetCommitKey, OffsetCommitValue, encode_key, encode_versioned
from minikafka.records.marker import ABORT, COMMIT, Marker, build_marker
from minikafka.records.record import Record
from tests.minikafka.groups.harness import Harness


def value(offset: int, version: int = 3) -> bytes:
    return encode_versioned(OffsetCommitValue(offset=offset, metadata="", commit_timestamp=1), version)


def key(group: str, partition: int = 0) -> bytes:
    return encode_key(OffsetCommitKey(group=group, topic="t", partition=partition))


def loaded(*batches: bytearray) -> Harness:
    harness = Harness()
    harness.coordinator = GroupCoordinator(0, GroupSettings(), Random(1))
    for batch in batches:
        for _ in harness.coordinator.load(batch):
            pass
    harness.finish_loading()
    return harness


def test_the_last_value_of_a_key_holds_and_a_tombstone_ends_it():
    records = [
        Record(key("a"), value(1)), Record(key("b"), value(2)), Record(key("c"), value(3)),
        Record(key("a"), value(4)), Record(key("b"), None),
    ]  # fmt: skip
    harness = loaded(build_batch(records[:3], timestamp_ms=1), build_batch(records[3:], timestamp_ms=1))
    assert [harness.offsets(group) for group in "abc"] == [{("t", 0): 4}, {}, {("t", 0): 3}]
    assert sorted(harness.coordinator.groups) == ["a", "c"]


def test_every_version_of_a_value_is_read():
    harness = loaded(
        *(build_batch([Record(key("g", version), value(version, version))], timestamp_ms=1) for version in range(5))
    )
    assert harness.offsets() == {("t", version): version for version in range(5)}


def test_the_older_kind_of_key_is_the_same_key():
    older = b"\0\0" + key("g")[2:]
    harness = loaded(build_batch([Record(key("g"), value(1)), Record(older, value(2))], timestamp_ms=1))
    assert harness.offsets() == {("t", 0): 2}


def test_malformed_records_and_unknown_types_of_key_are_skipped():
    records = [
        Record(b"\0\3\0\1g", b"\0\0"),
        Record(b"\0\x63", b"x"),
        Record(b"\0", b""),
        Record(b"any text", b"x"),
        Record(b"\0\x63\0\1g", b"\0\0"),
        Record(None, b"x"),
        Record(b"\0\1\0\x05g", b"x"),
        Record(b"\0\2\0\1h", b"\0\3junk"),
        Record(key("g"), value(7)),
    ]
    harness = loaded(build_batch(records, timestamp_ms=1))
    assert (harness.offsets(), sorted(harness.coordinator.groups)) == ({("t", 0): 7}, ["g"])


NEWER = {
    "type 1 in version 5": Record(key("g"), b"\0\5" + value(7)[2:]),
    "type 2 in version 5": Record(b"\0\2\0\1g", b"\0\5"),
    "type 3 in version 1": Record(b"\0\3\0\1g", b"\0\1"),
}


@pytest.mark.parametrize("what", NEWER)
def test_a_record_of_a_newer_broker_stops_the_loading(what):
    with pytest.raises(BadBatch, match=f"the group 'g' has a record of {what}, which is unknown"):
        loaded(build_batch([NEWER[what]], timestamp_ms=1))


@pytest.mark.parametrize("what", NEWER)
def test_a_record_of_a_newer_broker_does_no_harm_after_its_tombstone(what):
    records = [NEWER[what], Record(NEWER[what].key, None), Record(key("h"), value(7))]
    assert loaded(build_batch(records, timestamp_ms=1)).offsets("h") == {("t", 0): 7}


def test_control_batches_are_skipped():
    marker = build_batch([Record(key("g"), value(7))], timestamp_ms=1, control=True)
    assert loaded(marker).offsets() == {}


def test_it_reads_in_slices():
    batch = build_batch([Record(key("g", number % 8), value(number)) for number in range(10 * SLICE)], timestamp_ms=1)
    coordinator = GroupCoordinator(0, GroupSettings(), Random(1))
    assert sum(1 for _ in coordinator.load(batch)) == 10


def test_a_topic_deleted_meanwhile_is_forgotten_in_the_end():
    harness = Harness()
    harness.coordinator = coordinator = GroupCoordinator(0, GroupSettings(), Random(1))
    for _ in coordinator.load(build_batch([Record(key("g"), value(7))], timestamp_ms=1)):
        pass
    coordinator.topic_deleted("t")
    harness.finish_loading()
    harness.flush()
    harness.run(50)
    assert harness.offsets() == {}


def test_one_that_resigned_while_it_read_does_not_begin():
    coordinator = GroupCoordinator(0, GroupSettings(), Random(1))
    coordinator.resign(Moment(0, 0))
    assert list(coordinator.finish_loading(Moment(0, 0))) == [None]
    assert coordinator.next_deadline_ms is None


@pytest.mark.heavy
def test_a_hundred_thousand_commits_are_read_in_a_second():
    """A million took some 3 s on two shared cores; a tenth of that, with room for a busy machine."""
    batches = []
    for start in range(0, 100_000, 1000):
        records = [
            Record(key(f"group-{number % 1000}", number // 1000), value(number))
            for number in range(start, start + 1000)
        ]
        batches.append(build_batch(records, timestamp_ms=1))
    began = time.process_time()
    harness = loaded(*batches)
    assert time.process_time() - began < 3
    assert sum(map(len, harness.coordinator.offsets.by_group.values())) == 100_000


def test_offsets_of_a_transaction_count_when_it_was_committed():
    def batches(producer_id: int, end: int | None) -> list[bytearray]:
        record = Record(key(f"g{producer_id}"), value(7))
        of = {"producer_id": producer_id, "producer_epoch": 0, "timestamp_ms": 1}
        marker = [build_marker(Marker(end, 0), **of)] if end is not None else []
        return [build_batch([record], base_sequence=0, transactional=True, **of), *marker]

    harness = loaded(*batches(1, ABORT), *batches(2, COMMIT), *batches(3, None))
    assert sorted(harness.coordinator.groups) == ["g2", "g3"]  # as before the load, g3 exists for its pending offset
    assert harness.offsets("g2") == {("t", 0): 7}
