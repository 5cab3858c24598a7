"""The rules of replication, as functions of plain numbers.  partition.py keeps the state, and applies them.

    leader      | a | b | c | d | e | f | g |      log end 7
    follower 2  | a | b | c | d | e |              log end 5, in sync
    follower 3  | a | b | c |                      log end 3, in sync
                            ^ high watermark 3

A record is committed when every in-sync replica has it.  So each of them may become the leader, and no committed record
is lost.  The records above the high watermark may be lost, so no consumer sees them.

An *epoch* is the time in office of one leader.  Its number grows with each election, and every record carries the epoch
in which it was written.  In a log, an epoch *ends* at the offset where a later one begins, or else at the log's end.

Source: Kafka `Partition.scala`; KIP-101, KIP-279, KIP-595.
"""

from collections.abc import Container, Mapping, Sequence

ACKS_ALL = -1


# -- what is committed ----------------------------------------------------------------------------------------------


def high_watermark(leader_end: int, follower_ends: Mapping[int, int], in_sync: Container[int]) -> int:
    """Return the smallest log end among the leader and the followers that are in sync."""
    end = leader_end
    for broker, follower_end in follower_ends.items():
        if broker in in_sync and follower_end < end:
            end = follower_end
    return end


def must_wait(acks: int, last_offset: int, high_watermark: int) -> bool:
    """Return whether the response for a batch that ends with `last_offset` must wait for the followers."""
    return acks == ACKS_ALL and high_watermark <= last_offset


def readable_end(log_end: int, high_watermark: int, last_stable: int, *, follower: bool, committed_only: bool) -> int:
    """Return the offset below which a reader may read.

    last_stable      where the first unfinished transaction begins, or else the high watermark
    committed_only   the isolation level is read_committed
    """
    if follower:
        return log_end
    return last_stable if committed_only else high_watermark


# -- who is in sync -------------------------------------------------------------------------------------------------


def is_lagging(follower_end: int, leader_end: int, caught_up_ms: int, now_ms: int, lag_time_ms: int) -> bool:
    """Return whether a follower lacks records, and has not caught up for longer than `lag_time_ms`."""
    return follower_end != leader_end and now_ms - caught_up_ms > lag_time_ms


# -- where two logs diverge -----------------------------------------------------------------------------------------
#
#     offset       0     1     2     3          Each record is shown with its epoch.
#     leader     | a:0 | b:0 | x:2 | y:2 |
#     follower   | a:0 | b:0 | c:0 | d:1 |
#
# 1. The follower fetches, and says that its log ends at 4, in epoch 1.
# 2. The leader's last epoch up to 1 is 0, so the logs have diverged.  It replies that its epoch 0 ends at 2.
# 3. The follower's epoch 0 ends at 3.  It truncates to the smaller end, 2, and fetches again.


def has_diverged(
    leader_epochs: Sequence[tuple[int, int]], leader_end: int, follower_epoch: int, follower_end: int
) -> bool:
    """Return whether a follower's log has records that the leader's log does not have.

    leader_epochs, leader_end      each epoch in the leader's log with its first offset, and the end of that log
    follower_epoch, follower_end   the epoch of the follower's last record, and its log end
    """
    # Walk back to the leader's last epoch up to the follower's.  Each epoch ends where the next one begins.
    epoch_end = leader_end
    for epoch, first_offset in reversed(leader_epochs):
        if epoch <= follower_epoch:
            # Either the leader lacks the follower's epoch, or it has fewer records of it.
            return epoch < follower_epoch or epoch_end < follower_end
        epoch_end = first_offset
    return epoch_end < follower_end  # the follower's epoch is older than the leader's whole log


def truncation_offset(follower_epoch: int, follower_epoch_end: int, leader_epoch: int, leader_epoch_end: int) -> int:
    """Return the offset from which a follower removes its records, after its log has diverged.

    leader_epoch     the epoch that the leader has named in its reply
    follower_epoch   the last epoch up to that one in the follower's log
    """
    if follower_epoch == leader_epoch:
        return min(follower_epoch_end, leader_epoch_end)  # the logs agree up to where the epoch ends in the shorter one
    return follower_epoch_end  # the follower lacks that epoch, so its next fetch asks about the one before
