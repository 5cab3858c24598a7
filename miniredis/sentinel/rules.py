"""The decisions of a failover, as functions of plain values: agree, vote, elect and choose.

election.py says why they are safe.  It and selection.py apply them.

Source: Redis 7.2 `sentinel.c`, sentinelCheckObjectivelyDown, sentinelGetLeader, compareSlavesForPromotion.
"""


def is_objectively_down(suspects: bool, agreeing: int, quorum: int) -> bool:
    """Return whether a failover may begin.  `suspects` is this sentinel's opinion, and `agreeing` includes it."""
    return suspects and agreeing >= quorum


def may_vote(epoch: int, current_epoch: int, last_vote_epoch: int) -> bool:
    """Return whether a sentinel may vote in `epoch`: the epoch is not over, and the sentinel has not voted in it."""
    return epoch >= current_epoch and epoch > last_vote_epoch


def majority_of(sentinels: int) -> int:
    """Return the smallest number that is more than half of `sentinels`."""
    return sentinels // 2 + 1


def is_elected(votes: int, sentinels: int, quorum: int) -> bool:
    """Return whether a candidate with `votes` leads the failover.  `sentinels` counts all, reachable or not."""
    return votes >= max(majority_of(sentinels), quorum)


def promotion_rank(priority: int, offset: int, run_id: str) -> tuple[int, int, str]:
    """Return the place of a replica among those that could be promoted.  The lowest one becomes the master.

    The operator's priority decides first.  Then the highest offset wins, because that replica lacks the fewest writes.
    The run id only breaks a tie.
    """
    return priority, -offset, run_id
