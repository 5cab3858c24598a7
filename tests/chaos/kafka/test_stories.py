"""The stories of Kafka's violations name the election that did the harm, and the faults of its round."""

import struct

import pytest

from chaos.frame import Violated
from chaos.kafka.checker import Election, History
from chaos.kafka.stories import stories_of
from chaos.kafka.wire import batch_of
from chaos.timeline import Moment, Timeline
from chaos.violations import story_of

ROUNDS = [[Moment(1.0, "kill -9 kafka-1")], [Moment(5.0, "kill -9 kafka-2")]]
LEADER_EPOCH_POSITION = 12


@pytest.fixture
def history():
    history = History()
    history.elections = [
        Election(2.0, partition=1, leader=3, epoch=1, isr=(1, 2, 3)),
        Election(3.0, partition=0, leader=2, epoch=1, isr=(1, 2, 3)),
        Election(7.0, partition=0, leader=1, epoch=2, isr=(3, 2)),
    ]
    return history


def batch_in(epoch, timestamp_ms=0):
    batch = bytearray(batch_of([b"a"], timestamp_ms))
    struct.pack_into(">i", batch, LEADER_EPOCH_POSITION, epoch)
    return bytes(batch)


def story_of_logs(history, replicas):
    with Timeline(print, lambda: 9.0), pytest.raises(Violated) as raised:
        history.verify({0: replicas})
    return story_of([str(raised.value)], ROUNDS)


def test_equal_values_differ_in_their_epochs_since_the_election_between_these(history):
    assert story_of_logs(history, {2: batch_in(1), 3: batch_in(0)}) == [
        "The replicas of partition 0 differ.",
        "  1.0 s  kill -9 kafka-1",
        "  3.0 s  kafka-2 is elected for partition 0 in epoch 1, from the ISR of kafka-1, kafka-2 and kafka-3",
        '  9.0 s  at offset 0, kafka-2 has "a" from epoch 1, and kafka-3 has "a" from epoch 0',
    ]


def test_equal_records_are_said_to_differ_only_in_their_bytes(history):
    story = story_of_logs(history, {2: batch_in(0), 3: batch_in(0, timestamp_ms=1)})
    assert story[-1] == "  9.0 s  kafka-2 and kafka-3 have the same records, but not the same bytes"


def test_a_lost_record_is_told_with_the_next_election_of_its_partition(history):
    sent = history.producer("plain", 0, idempotent=False)
    sent.values = [b"a"]
    sent.offsets = {0: 0}
    sent.acknowledged_at = {0: 4.0}
    assert story_of(list(stories_of(history, 0, [], now=9.0)), ROUNDS) == [
        "An acknowledged record is lost.",
        '  4.0 s  partition 0 acknowledges "a" at offset 0',
        "  5.0 s  kill -9 kafka-2",
        "  7.0 s  kafka-1 is elected for partition 0 in epoch 2, although the ISR was only kafka-2 and kafka-3",
        "  9.0 s  the log lacks this record, and has nothing at offset 0",
    ]


def test_a_wrong_offset_that_no_later_leader_has_written_needs_no_fault(history):
    sent = history.producer("plain", 0, idempotent=False)
    sent.values = [b"a"]
    sent.offsets = {0: 1}
    sent.acknowledged_at = {0: 0.5}
    assert story_of_logs(history, {2: batch_in(0)}) == [
        "A record is not at its acknowledged offset.",
        '  0.5 s  partition 0 acknowledges "a" at offset 1',
        "  9.0 s  the log has this record at offset 0",
    ]
