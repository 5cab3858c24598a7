"""The eligible leader replicas (ELR): those that have left the ISR, but may still lead without a loss.

With the ELR, a partition can lose its in-sync replicas one by one and still lose no record.  While the
ISR is smaller than `min.insync.replicas`, the high watermark does not move.  So a replica that leaves the ISR then
still holds every acknowledged record, and the ELR remembers it.  The ELR is cleared when the ISR is large enough again.
A broker that returns from an unclean stop leaves the ELR at once, because it may have lost its page cache.

    min.insync.replicas=2   ISR     ELR   leader
    at first                1 2 3         1
    3 is fenced             1 2           1        writes go on, so 3 falls behind
    2 is fenced             1       2     1        the high watermark stands still
    1 is fenced                     1 2   none     1 is the last known leader; Kafka stores that in `last_known_elr`
    2 returns               2       1     2        it is elected from the ELR

Source: KIP-966, Kafka 4.1 `PartitionChangeBuilder`.  Next: elections.py chooses the leader.
"""

from collections.abc import Iterable

from minikafka.controller.image import NO_LEADER, PartitionRegistration


def eligible_after(
    partition: PartitionRegistration, isr: Iterable[int], min_isr: int, unclean_stopped: Iterable[int] = ()
) -> tuple[int, ...]:
    """Return the ELR for the new `isr`: replicas that left the ISR or were eligible, unless they stopped uncleanly."""
    isr = set(isr)
    if len(isr) >= min(min_isr, len(partition.replicas)):
        return ()  # the high watermark can move, so a replica outside the ISR may lack committed records
    candidates = dict.fromkeys(partition.elr + partition.isr)  # an ordered set
    excluded = isr.union(unclean_stopped)
    return tuple(replica for replica in candidates if replica not in excluded)


def last_known_after(partition: PartitionRegistration, leader: int) -> tuple[int, ...]:
    """Return the new `last_known_elr`, which holds the last leader while there is no leader."""
    if leader != NO_LEADER:
        return ()
    if partition.leader != NO_LEADER:
        return (partition.leader,)
    return partition.last_known_elr


def last_leader_of(partition: PartitionRegistration) -> int:
    """Return the last leader of a partition that has none.  Kafka stores it as the only member of `last_known_elr`."""
    return partition.last_known_elr[0] if len(partition.last_known_elr) == 1 else NO_LEADER
