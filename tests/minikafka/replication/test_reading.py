"""What a replica gives to consumers and followers (KIP-392)."""

import pytest

from minikafka.records.batch import build_batch
from minikafka.records.marker import ABORT, COMMIT, Marker, build_marker
from minikafka.records.record import Record
from minikafka.replication.reading import Answer, failed, read
from minikafka.wire.errors import ErrorCode
from tests.minikafka.replication.replicas import WALL, batch, registration, replica


@pytest.fixture
def follower():
    """Return a follower with two batches of one record each.  Its high watermark is between them."""
    partition = replica(me=2)
    partition.update(registration(leader=1), now_ms=0)
    for offset, value in enumerate("ab"):
        data = bytearray(batch(value))
        data[:8] = offset.to_bytes(8, "big")
        data[12:16] = bytes(4)  # the leader's epoch
        partition.append_from_leader(data, WALL)
    partition.adopt_watermark(1, 0)
    return partition


def test_a_follower_gives_what_lies_below_the_watermark_it_knows(follower):
    answer = read(follower, 0, 1 << 20, at_least_one=True, leader_only=False)
    first = bytes(follower.log.read(0, 1 << 20, 1).records)
    assert (answer.error_code, answer.high_watermark, bytes(answer.records)) == (ErrorCode.NONE, 1, first)
    assert bytes(read(follower, 1, 1 << 20, at_least_one=True, leader_only=False).records) == b""


def test_beyond_its_end_an_offset_is_out_of_range(follower):
    answer = read(follower, 3, 1 << 20, at_least_one=True, leader_only=False)
    assert answer == failed(0, ErrorCode.OFFSET_OUT_OF_RANGE)


def test_a_follower_refuses_a_fetch_that_needs_the_leader(follower):
    assert read(follower, 0, 1 << 20, at_least_one=True) == failed(0, ErrorCode.NOT_LEADER_OR_FOLLOWER)


@pytest.mark.parametrize(
    "epoch, error", [(0, ErrorCode.NONE), (1, ErrorCode.UNKNOWN_LEADER_EPOCH), (-1, ErrorCode.NONE)]
)
def test_epochs_are_compared_whoever_leads(follower, epoch, error):
    answer: Answer = read(follower, 0, 0, at_least_one=False, current_leader_epoch=epoch, leader_only=False)
    assert answer.error_code is error


@pytest.fixture
def transactions():
    """A log as Apache Kafka wrote it, read here by a replica that leads alone: each line is a batch of one record.

    0  producer 7
    1  producer 8
    2  producer 7 aborts
    3  nobody's
    4  producer 7
    5  producer 7 commits
    6  producer 8 aborts
    7  producer 9, open
    """
    partition = replica(me=2)
    partition.update(registration(leader=1), now_ms=0)
    written = [
        in_transaction(7),
        in_transaction(8),
        build_marker(Marker(ABORT, 0), producer_id=7, producer_epoch=0, timestamp_ms=WALL),
        bytearray(batch("plain")),
        in_transaction(7, sequence=1),
        build_marker(Marker(COMMIT, 0), producer_id=7, producer_epoch=0, timestamp_ms=WALL),
        build_marker(Marker(ABORT, 0), producer_id=8, producer_epoch=0, timestamp_ms=WALL),
        in_transaction(9),
    ]
    for offset, data in enumerate(written):
        data[:8] = offset.to_bytes(8, "big")
        data[12:16] = bytes(4)
        partition.append_from_leader(data, WALL)
    partition.update(registration(leader=2, replicas=(2,), isr=(2,), leader_epoch=1, partition_epoch=1), now_ms=0)
    assert partition.log.high_watermark == len(written)
    return partition


def in_transaction(producer_id: int, sequence: int = 0) -> bytearray:
    return build_batch(
        [Record(None, b"x")],
        timestamp_ms=WALL,
        producer_id=producer_id,
        producer_epoch=0,
        base_sequence=sequence,
        transactional=True,
    )


def aborted(answer: Answer) -> list[tuple[int, int]] | None:
    found = answer.aborted_transactions
    return None if found is None else [(each.producer_id, each.first_offset) for each in found]


def test_a_reader_of_committed_records_is_told_which_transactions_were_aborted(transactions):
    answer = read(transactions, 0, 1 << 20, at_least_one=True, committed_only=True)
    assert aborted(answer) == [(7, 0), (8, 1)]
    assert (answer.last_stable_offset, answer.high_watermark) == (7, 8)
    assert bytes(answer.records) == bytes(transactions.log.read(0, 1 << 20, 7).records)


@pytest.mark.parametrize("offset, batches, told", [(0, 1, [(7, 0)]), (3, 1, [(8, 1)]), (4, 9, [(8, 1)]), (7, 9, [])])
def test_only_transactions_with_a_part_in_the_answer_are_told(transactions, offset, batches, told):
    size = len(in_transaction(7)) * batches
    assert aborted(read(transactions, offset, size, at_least_one=True, committed_only=True)) == told


def test_without_room_for_a_batch_nothing_is_said_of_transactions(transactions):
    assert aborted(read(transactions, 0, 10, at_least_one=False, committed_only=True)) is None
    assert aborted(read(transactions, 0, 0, at_least_one=False, committed_only=True)) == []


def test_a_reader_of_all_records_is_told_of_no_transactions(transactions):
    answer = read(transactions, 0, 1 << 20, at_least_one=True)
    assert aborted(answer) is None
    assert bytes(answer.records) == bytes(transactions.log.read(0, 1 << 20, 8).records)


def test_less_than_no_bytes_are_an_error_where_there_is_something_to_read(transactions):
    assert read(transactions, 0, -1, at_least_one=True) == failed(0, ErrorCode.UNKNOWN_SERVER_ERROR)
    assert read(transactions, 8, -1, at_least_one=True).error_code is ErrorCode.NONE
