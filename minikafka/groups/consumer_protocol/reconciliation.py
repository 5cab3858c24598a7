"""Reconciliation: with each heartbeat, a member takes one step from the partitions that it has towards its target.

A reads p0 and p1 in epoch 1.  B joins, and the target of epoch 2 gives p1 to B:

    heartbeat              response
    B: I join              epoch 2, nothing       p1 still has an owner, so B waits           UNRELEASED
    A: I am here           epoch 1, p0            A must give up p1, and keeps its epoch      UNREVOKED
                                                  A stops reading p1, and commits its offset with epoch 1
    A: I own only p0       epoch 2                p1 has no owner now                         STABLE
    B: I am here           epoch 2, p1            B resumes at the offset that A committed    STABLE

So a partition never has two owners.  If A does not report in time, it is removed from the group.  It may still be
reading then, but its commits are refused.

Source: KIP-848, "Member Reconciliation"; Kafka `CurrentAssignmentBuilder`.
"""

from collections.abc import Callable
from typing import NamedTuple

Partition = tuple[bytes, int]
"""The id of a topic, and the index of one of its partitions."""
Partitions = frozenset[Partition]

# The states of a member: it has its target, it must give partitions up, or it waits for those of another member.
STABLE = 0
UNREVOKED = 1
UNRELEASED = 2


class Current(NamedTuple):
    """A member's current assignment.

    previous_epoch   its epoch before the last step; the member still uses that one if the response was lost
    assigned         the partitions that it may read
    revoking         the partitions that it was told to give up; it is their owner until it reports that it has
    """

    epoch: int = 0
    previous_epoch: int = 0
    state: int = STABLE
    assigned: Partitions = frozenset()
    revoking: Partitions = frozenset()


def reconciled(
    current: Current,
    target: Partitions,
    target_epoch: int,
    reported: Partitions | None,
    is_free: Callable[[Partition], bool],
) -> Current:
    """Return the member's assignment after one heartbeat.

    reported   the partitions that the member says it owns; None if the heartbeat does not say
    is_free    returns whether no other member owns a partition
    """

    def may_still_read(partitions: Partitions) -> bool:
        return bool(partitions if reported is None else partitions & reported)

    if current.state == STABLE and current.epoch == target_epoch:
        return current

    # 1. Wait until the member has given up what it was told to.
    if may_still_read(current.revoking):
        return current

    # 2. Take away what is not in its target.  The epoch stays, so that the member can commit its last offsets.  But if it
    #    has just given up other partitions, the epoch rises by one, so that a late commit for those is refused.
    kept = current.assigned & target
    revoking = current.assigned - target
    if may_still_read(revoking):
        epoch = current.epoch + 1 if current.revoking else current.epoch
        return Current(epoch, current.epoch, UNREVOKED, kept, revoking)

    # 3. Move the member to the new epoch, and give it those partitions of its target that have no other owner.
    assigned = kept.union(filter(is_free, target - kept))
    if (target_epoch, assigned) == (current.epoch, current.assigned):
        return current
    return Current(target_epoch, current.epoch, STABLE if assigned == target else UNRELEASED, assigned)
