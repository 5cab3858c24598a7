"""The rules of replication, on plain numbers."""

import pytest

from minikafka.replication.rules import (
    has_diverged,
    high_watermark,
    is_lagging,
    must_wait,
    readable_end,
    truncation_offset,
)


@pytest.mark.parametrize(("in_sync", "expected"), [({2, 3, 4}, 3), ({2, 4}, 5), (set(), 7)])
def test_the_high_watermark_is_the_smallest_log_end_in_sync(in_sync, expected):
    assert high_watermark(7, {2: 5, 3: 3, 4: 6}, in_sync) == expected


def test_the_high_watermark_does_not_pass_the_leaders_own_end():
    """With an fsync for each write, a follower may have records that the leader has not flushed yet."""
    assert high_watermark(4, {2: 5}, {2}) == 4


def test_only_acks_all_waits_and_only_until_its_last_record_is_committed():
    assert [must_wait(acks, 5, high_watermark=5) for acks in (0, 1, -1)] == [False, False, True]
    assert not must_wait(-1, 5, high_watermark=6)


@pytest.mark.parametrize(
    ("follower", "committed_only", "expected"), [(True, False, 7), (True, True, 7), (False, False, 5), (False, True, 2)]
)
def test_a_consumer_reads_only_committed_records_and_a_follower_reads_all(follower, committed_only, expected):
    assert readable_end(7, 5, 2, follower=follower, committed_only=committed_only) == expected


def test_a_follower_lags_if_it_lacks_records_for_too_long():
    assert [is_lagging(3, 7, 0, now_ms, 1000) for now_ms in (1000, 1001)] == [False, True]
    assert not is_lagging(7, 7, 0, 5000, 1000)


def test_logs_diverge_if_the_leader_lacks_the_followers_epoch_or_a_part_of_it():
    assert has_diverged([(0, 0), (1, 2)], 3, follower_epoch=0, follower_end=3)
    assert has_diverged([(1, 0), (3, 9)], 9, follower_epoch=2, follower_end=3)
    assert has_diverged([(1, 0)], 9, follower_epoch=2, follower_end=3)
    assert not has_diverged([(0, 0), (1, 2)], 3, follower_epoch=0, follower_end=2)


def test_a_follower_that_ends_below_all_of_the_leaders_epochs_has_not_diverged():
    assert [has_diverged([(4, 7)], 9, follower_epoch=2, follower_end=end) for end in (7, 8)] == [False, True]


def test_a_follower_truncates_to_the_end_of_the_last_epoch_that_may_be_shared():
    assert truncation_offset(follower_epoch=0, follower_epoch_end=3, leader_epoch=0, leader_epoch_end=2) == 2
    assert truncation_offset(follower_epoch=0, follower_epoch_end=2, leader_epoch=0, leader_epoch_end=3) == 2
    assert truncation_offset(follower_epoch=0, follower_epoch_end=4, leader_epoch=1, leader_epoch_end=3) == 4
