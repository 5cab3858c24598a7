"""Leader elections: one partition's state goes in, and one PartitionChangeRecord comes out.

The *ISR* is the set of in-sync replicas.  A broker is *fenced* while the controller misses its heartbeats.

    who may lead, in this order                        it holds                                recovery state
    1. a member of the ISR                             every acknowledged record               RECOVERED
    2. no ISR: an eligible leader replica (ELR)        everything below the high watermark     RECOVERED
    3. neither: the last known leader                  what its disk kept                      RECOVERING
    4. if unclean.leader.election.enable: any replica  whatever it has                         RECOVERING

Among several candidates, the first in the list of replicas wins.  A candidate must be active (neither fenced nor
stopping), and its log directory must work.  If there is no candidate, the partition has no leader (-1) and waits.
As a last resort, an unclean election takes a replica whose log is gone (`partitions.empty_replica`).

With the **ELR** (KIP-966), a partition can lose its in-sync replicas one by one and still lose no record.  While the
ISR is smaller than `min.insync.replicas`, the high watermark does not move.  So a replica that leaves the ISR then
still holds every acknowledged record, and the ELR remembers it.  The ELR is cleared when the ISR is large enough again.
A broker that returns from an unclean stop leaves the ELR at once, because it may have lost its page cache.

Every change raises the *partition epoch*.  The *leader epoch* rises only if the record names a leader.

A *reassignment*, or move, takes a partition to other brokers (reassignments.py).  Its *target* is the replicas that the
partition has afterwards.  Every change also asks whether it completes a reassignment: see `completed`.

Source: KIP-966, Kafka 4.1 `PartitionChangeBuilder`.  brokers.py, isr.py and elect_leaders.py decide when to elect.
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from enum import IntEnum
from typing import Any

from minikafka.controller.image import (
    NO_LEADER,
    NO_LEADER_CHANGE,
    NO_RECOVERY_CHANGE,
    RECOVERING,
    MetadataImage,
    PartitionRegistration,
)
from minikafka.records.metadata import PartitionChangeRecord


class Election(IntEnum):
    """The kinds of election.  The first two have the numbers that ElectLeaders uses."""

    PREFERRED = 0  # elect the first replica if it can lead
    UNCLEAN = 1  # accept a loss of records to get a leader
    ONLINE = 2  # keep a leader that can lead, else take the first that can


@dataclass(frozen=True, slots=True)
class Elected:
    leader: int
    from_elr: bool = False
    unclean: bool = False  # records may be lost


def elect(partition: PartitionRegistration, may_lead: Callable[[int], bool], election: Election) -> Elected:
    """Choose the leader for `partition`, which must already have its new ISR and ELR."""

    def is_safe(replica: int) -> bool:
        """Return whether a replica may lead, and is known to have all committed records."""
        eligible = partition.isr or partition.elr
        return replica in eligible and may_lead(replica)

    # A clean election takes the first live replica that is known to have all committed records.
    if election is Election.PREFERRED:
        candidates = [partition.preferred_leader, partition.leader, *partition.replicas]
    else:
        candidates = [partition.leader, *partition.replicas]
    for replica in candidates:
        if replica != NO_LEADER and is_safe(replica):
            return Elected(replica, from_elr=not partition.isr)

    # Any other choice may lose committed records.  Despite its name, `last_known_elr` holds the last leader.
    if not partition.isr and not partition.elr and len(partition.last_known_elr) == 1:
        (last_leader,) = partition.last_known_elr
        if may_lead(last_leader):
            return Elected(last_leader, unclean=True)
    if election is Election.UNCLEAN:
        # A replica that a reassignment is adding may have nothing yet, so it comes last.
        for replica in sorted(partition.replicas, key=lambda replica: replica in partition.adding):
            if may_lead(replica):
                return Elected(replica, unclean=True)
    return Elected(NO_LEADER)


def eligible_after(
    partition: PartitionRegistration, isr: Iterable[int], min_isr: int, unclean_stopped: Iterable[int] = ()
) -> tuple[int, ...]:
    """Return the ELR for the new `isr`: replicas that left the ISR or were eligible, unless they stopped uncleanly."""
    isr = set(isr)
    if len(isr) >= min(min_isr, len(partition.replicas)):
        return ()
    candidates = dict.fromkeys(partition.elr + partition.isr)
    excluded = isr.union(unclean_stopped)
    return tuple(replica for replica in candidates if replica not in excluded)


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


def completed(partition: PartitionRegistration) -> PartitionRegistration:
    """Return `partition` after the end of its reassignment if the whole target is in sync, and otherwise unchanged."""
    if partition.is_reassigning and set(partition.target) <= set(partition.isr):
        return end_reassignment(partition, dropped=partition.removing)
    return partition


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
    requested = completed(with_isr)

    # Stage 2: derive the ELR from the replicas that have left the ISR.
    elr = eligible_after(with_replicas, requested.isr, min(min_isr, len(requested.replicas)), unclean_stopped)
    recovery = partition.leader_recovery_state if leader_recovery_state is None else leader_recovery_state
    with_elr = requested._replace(elr=elr, leader_recovery_state=recovery)

    # Stage 3: elect the leader.
    elected = elect(with_elr, may_lead, election)
    with_leader = _led_by(elected, with_elr, min_isr)
    last_leader = last_known_after(with_replicas, elected.leader)

    # Stage 4: the election may have changed the ISR again, and so may complete a reassignment that stage 1 did not.
    final = completed(with_leader._replace(last_known_elr=last_leader))
    record = difference(partition, final, topic_id, index)
    return None if changes_nothing(record) else record


def _led_by(elected: Elected, partition: PartitionRegistration, min_isr: int) -> PartitionRegistration:
    """Return `partition` with the elected leader.  A leader from outside the ISR becomes its only member."""
    leader = elected.leader
    if elected.unclean:
        # What the others hold beyond this leader's log is given up: they are neither in sync nor eligible.
        return partition._replace(leader=leader, isr=(leader,), elr=(), leader_recovery_state=RECOVERING)
    if elected.from_elr:
        return partition._replace(leader=leader, isr=(leader,), elr=eligible_after(partition, (leader,), min_isr))
    return partition._replace(leader=leader)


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


def last_known_after(partition: PartitionRegistration, leader: int) -> tuple[int, ...]:
    """Return the new `last_known_elr`, which holds the last leader while there is no leader.

    That holds whatever the ISR is: its members cannot lead now, and may all return from an unclean stop.
    """
    if leader != NO_LEADER:
        return ()
    if partition.leader != NO_LEADER:
        return (partition.leader,)
    return partition.last_known_elr


def changes_nothing(record: PartitionChangeRecord) -> bool:
    """Return whether all fields of `record` have their defaults, which mean no change."""
    return record == PartitionChangeRecord(partition_id=record.partition_id, topic_id=record.topic_id)


def can_lead(
    image: MetadataImage, partition: PartitionRegistration, unfencing: int | None = None
) -> Callable[[int], bool]:
    """Return a function that says whether a replica of `partition` may lead.

    Its broker must be active, or be `unfencing`, which is about to be active; and its log directory must work.
    """

    def may_lead(replica: int) -> bool:
        """Return whether the replica's broker is active, and its log directory works."""
        broker = image.brokers.get(replica)
        if broker is None or not (broker.active or replica == unfencing):
            return False
        return broker.has_online(partition.directory_of(replica))

    return may_lead
