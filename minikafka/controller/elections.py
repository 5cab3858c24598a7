"""Leader elections: which replica of a partition becomes its leader.

The *ISR* is the set of in-sync replicas.  A broker is *fenced* while the controller misses its heartbeats.
While the ISR is smaller than `min.insync.replicas`, no write is acknowledged.  So a replica that leaves the ISR during that
time still holds every acknowledged record.  Such replicas form the *ELR*, the eligible leader replicas.
A leader is marked RECOVERING if it may lack acknowledged records.

    who may lead, in this order                        it holds                                recovery state
    1. a member of the ISR                             every acknowledged record               RECOVERED
    2. no ISR: a member of the ELR                     every acknowledged record               RECOVERED
    3. neither: the last known leader                  what its disk kept                      RECOVERING
    4. if unclean.leader.election.enable: any replica  whatever it has                         RECOVERING

A leader that can still lead stays, except in a *preferred* election.  Otherwise the first candidate in the list of replicas
wins.  A candidate must be active (neither fenced nor stopping), and its log directory must work.  If there is no candidate,
the partition has no leader (-1) and waits.

Source: KIP-966, Kafka 4.1 `PartitionChangeBuilder`.  brokers.py, isr.py and elect_leaders.py decide when to elect.
Next: partition_changes.py turns the result into a record of the metadata log.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import IntEnum

from minikafka.controller.eligible import eligible_after, last_leader_of
from minikafka.controller.image import (
    NO_LEADER,
    RECOVERING,
    MetadataImage,
    PartitionRegistration,
)


class Election(IntEnum):
    """The kinds of election.  The first two have the numbers that ElectLeaders uses."""

    PREFERRED = 0  # elect the first replica if it can lead
    UNCLEAN = 1  # accept a loss of records to get a leader; asked for by an operator, or by the setting in row 4
    ONLINE = 2  # keep a leader that can lead, else take the first that can


@dataclass(frozen=True, slots=True)
class Elected:
    """The result of an election."""

    leader: int
    from_elr: bool = False
    may_lack_records: bool = False  # rows 3 and 4 of the table above


def elect(partition: PartitionRegistration, may_lead: Callable[[int], bool], election: Election) -> Elected:
    """Choose the leader for `partition`, which must already have its new ISR and ELR."""

    def is_safe(replica: int) -> bool:
        """Return whether a replica may lead, and is known to have all committed records."""
        eligible = partition.isr or partition.elr  # the ELR counts only if the ISR is empty
        return replica in eligible and may_lead(replica)

    # A clean election takes the first live replica that is known to have all committed records.
    if election is Election.PREFERRED:
        candidates = [partition.preferred_leader, partition.leader, *partition.replicas]
    else:
        candidates = [partition.leader, *partition.replicas]
    for replica in candidates:
        if replica != NO_LEADER and is_safe(replica):
            return Elected(replica, from_elr=not partition.isr)

    # Any other choice may lose committed records.  If no replica is known to be complete, waiting for one would not help.
    # So the last leader is taken even without unclean elections, because its log was the longest.
    if not partition.isr and not partition.elr:
        last_leader = last_leader_of(partition)
        if last_leader != NO_LEADER and may_lead(last_leader):
            return Elected(last_leader, may_lack_records=True)
    if election is Election.UNCLEAN:
        # A replica that is just being added to the partition may have nothing yet, so it comes last.
        for replica in sorted(partition.replicas, key=lambda replica: replica in partition.adding):
            if may_lead(replica):
                return Elected(replica, may_lack_records=True)
    return Elected(NO_LEADER)


def may_lead_in(
    image: MetadataImage, partition: PartitionRegistration, unfencing: int | None = None
) -> Callable[[int], bool]:
    """Return the function `may_lead` that `elect` needs, by what the cluster's metadata `image` says of the brokers.

    unfencing  a broker that counts as active, because the same decision is about to unfence it
    """

    def may_lead(replica: int) -> bool:
        """Return whether the replica's broker is active, and its log directory works."""
        broker = image.brokers.get(replica)
        if broker is None or not (broker.active or replica == unfencing):
            return False
        return broker.has_online(partition.directory_of(replica))

    return may_lead


def with_leader(elected: Elected, partition: PartitionRegistration, min_isr: int) -> PartitionRegistration:
    """Return `partition` with the elected leader.  A leader from outside the ISR becomes its only member."""
    leader = elected.leader
    if elected.may_lack_records:
        # What the others hold beyond this leader's log is given up: they are neither in sync nor eligible.
        return partition._replace(leader=leader, isr=(leader,), elr=(), leader_recovery_state=RECOVERING)
    if elected.from_elr:
        return partition._replace(leader=leader, isr=(leader,), elr=eligible_after(partition, (leader,), min_isr))
    return partition._replace(leader=leader)
