"""A change of one partition: its state and a new ISR go in, and one PartitionChangeRecord comes out.

Every change raises the *partition epoch*.  The *leader epoch* rises only if the record names a leader.

A *reassignment* takes a partition to other brokers (reassignments.py).  Its *target* is the replicas that the partition
has afterwards.  The change that brings the whole target into the ISR also completes the reassignment.

Source: Kafka 4.1 `PartitionChangeBuilder`.  elections.py chooses the leader, and explains the ISR and the ELR.
"""

from collections.abc import Callable, Collection, Iterable
from typing import Any

from minikafka.controller import elections, eligible
from minikafka.controller.elections import Election
from minikafka.controller.image import (
    NO_LEADER,
    NO_LEADER_CHANGE,
    NO_RECOVERY_CHANGE,
    PartitionRegistration,
)
from minikafka.records.metadata import PartitionChangeRecord


def change(
    partition: PartitionRegistration,
    topic_id: bytes,
    index: int,
    *,
    may_lead: Callable[[int], bool],
    min_isr: int,
    isr: Iterable[int] | None = None,
    unclean_stopped: Iterable[int] = (),
    election: Election = Election.ONLINE,
    leader_recovery_state: int | None = None,
    reassigned: PartitionRegistration | None = None,
) -> PartitionChangeRecord | None:
    """Return the record that gives `partition` the ISR `isr` and a matching leader, or None if nothing changes.

    isr              None keeps the current ISR
    unclean_stopped  brokers that may have lost records
    min_isr          the topic's `min.insync.replicas`, at least 1
    reassigned       the partition with other lists of replicas, if this change begins or cancels a reassignment
    """
    # Stage 1: apply what the caller asks for.  The new ISR may complete a reassignment.
    with_replicas = reassigned or partition
    with_isr = with_replicas if isr is None else with_replicas._replace(isr=tuple(isr))
    requested = complete_if_in_sync(with_isr)

    # Stage 2: derive the ELR from the replicas that have left the ISR.
    elr = eligible.eligible_after(with_replicas, requested.isr, min(min_isr, len(requested.replicas)), unclean_stopped)
    recovery = partition.leader_recovery_state if leader_recovery_state is None else leader_recovery_state
    with_elr = requested._replace(elr=elr, leader_recovery_state=recovery)

    # Stage 3: elect the leader.
    elected = elections.elect(with_elr, may_lead, election)
    with_leader = elections.with_leader(elected, with_elr, min_isr)
    last_leader = eligible.last_known_after(with_replicas, elected.leader)

    # Stage 4: the election may have changed the ISR again, and so may complete a reassignment that stage 1 did not.
    final = complete_if_in_sync(with_leader._replace(last_known_elr=last_leader))
    record = difference(partition, final, topic_id, index)
    return None if changes_nothing(record) else record


def end_reassignment(partition: PartitionRegistration, dropped: Collection[int]) -> PartitionRegistration:
    """Return `partition` with no reassignment in progress, and without the replicas `dropped` in any of its lists."""

    def kept(replicas: tuple[int, ...]) -> tuple[int, ...]:
        return tuple(replica for replica in replicas if replica not in dropped)

    return partition._replace(
        replicas=kept(partition.replicas),
        directories=tuple(map(partition.directory_of, kept(partition.replicas))),
        isr=kept(partition.isr),
        elr=kept(partition.elr),
        last_known_elr=kept(partition.last_known_elr),
        leader=NO_LEADER if partition.leader in dropped else partition.leader,
        adding=(),
        removing=(),
    )


def complete_if_in_sync(partition: PartitionRegistration) -> PartitionRegistration:
    """Return `partition` after the end of its reassignment if the whole target is in sync, and otherwise unchanged."""
    if partition.is_reassigning and set(partition.target) <= set(partition.isr):
        return end_reassignment(partition, dropped=partition.removing)
    return partition


def difference(
    before: PartitionRegistration, after: PartitionRegistration, topic_id: bytes, index: int
) -> PartitionChangeRecord:
    """Return the record that turns `before` into `after`.

    If a replica is removed, the record names the leader even if it stays, and so raises the leader epoch.  Otherwise a
    late fetch of the removed replica could count for a new, empty replica on the same broker.
    """

    def changed(old: tuple[Any, ...], new: tuple[Any, ...]) -> list[Any] | None:
        """Return the new value, or None, which in a record means no change."""
        return None if new == old else list(new)

    same_epoch = after.leader == before.leader and set(before.replicas) <= set(after.replicas)
    recovery = after.leader_recovery_state
    return PartitionChangeRecord(
        partition_id=index,
        topic_id=topic_id,
        isr=changed(before.isr, after.isr),
        leader=NO_LEADER_CHANGE if same_epoch else after.leader,
        replicas=changed(before.replicas, after.replicas),
        directories=changed(before.directories, after.directories),
        adding_replicas=changed(before.adding, after.adding),
        removing_replicas=changed(before.removing, after.removing),
        leader_recovery_state=NO_RECOVERY_CHANGE if recovery == before.leader_recovery_state else recovery,
        eligible_leader_replicas=changed(before.elr, after.elr),
        last_known_elr=changed(before.last_known_elr, after.last_known_elr),
    )


def changes_nothing(record: PartitionChangeRecord) -> bool:
    """Return whether all fields of `record` have their defaults, which mean no change."""
    return record == PartitionChangeRecord(partition_id=record.partition_id, topic_id=record.topic_id)
