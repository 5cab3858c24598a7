"""Changes of partitions under the rules of their topics, as brokers leave and return.  State in, records out.

partition_changes.py knows one partition and no topic.  This module gives it the topic's `min.insync.replicas`, whether
unclean elections are allowed, and which broker is about to leave.  It also finds the partitions that an event affects:

    broker fenced, stopping, a directory lost     every partition with it in the ISR          `leave`
    broker back                                   every partition without a leader            `elect_leaderless`
    broker registered after an unclean stop       every one with it in the ISR or the ELR     `forget_unclean`
    now and then                                  preferred leader in the ISR, not leading    `rebalance`

A replica may have lost its log.  If the log is corrupt, its broker reports it in the special LOST_DIRECTORY.  If a disk was
replaced, the metadata names a log directory that the broker no longer has.  Such a replica cannot lead; `empty_replica` has
the exception.

Kafka: `ReplicationControlManager.generateLeaderAndIsrUpdates`, `maybeBalancePartitionLeaders`.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from minikafka.controller.assignments import default_directory
from minikafka.controller.elections import Election, may_lead_in
from minikafka.controller.image import (
    LOST_DIRECTORY,
    MISSING_DIRECTORY,
    NO_LEADER,
    Broker,
    PartitionRegistration,
    ResourceType,
    Topic,
)
from minikafka.controller.partition_changes import change
from minikafka.controller.state import ControllerState
from minikafka.records.metadata import PartitionChangeRecord
from minikafka.settings.effective import broker_layers, value_in_effect
from minikafka.settings.topic_options import TOPIC_OPTIONS

REBALANCED_AT_ONCE_MAX = 1_000  # elections in one decision, as in Kafka


def setting(state: ControllerState, topic_name: str, name: str, in_the_file: str) -> Any:
    """Return a topic's parsed setting as this controller sees it.  `in_the_file` is the value in this node's file."""
    option = TOPIC_OPTIONS.options[name]
    own = state.image.configs.get((ResourceType.TOPIC, topic_name), {})
    layers = broker_layers(state.image, state.settings.node_id, {name: in_the_file})
    return option.parse(value_in_effect(option, own, layers).value)


def min_isr(state: ControllerState, topic_name: str) -> int:
    """Return the topic's `min.insync.replicas`."""
    return int(setting(state, topic_name, "min.insync.replicas", str(state.settings.min_insync_replicas)))


def unclean_allowed(state: ControllerState, topic_name: str) -> bool:
    """Return whether the topic may elect a leader that could lack committed records."""
    in_the_file = str(state.settings.unclean_leader_election_enable)
    return bool(setting(state, topic_name, "unclean.leader.election.enable", in_the_file))


class Rules(NamedTuple):
    """What the settings of a topic say about elections."""

    min_isr: int
    unclean_allowed: bool


def rules_of(state: ControllerState, topic: Topic) -> Rules:
    """Return the two settings of a topic that an election depends on."""
    return Rules(min_isr(state, topic.name), unclean_allowed(state, topic.name))


def change_partition(
    state: ControllerState,
    topic: Topic,
    index: int,
    *,
    isr: Iterable[int] | None = None,
    leaving: int | None = None,
    unfencing: int | None = None,
    unclean_stopped: Iterable[int] = (),
    election: Election | None = None,
    leader_recovery_state: int | None = None,
    rules: Rules | None = None,
    reassigned: PartitionRegistration | None = None,
) -> PartitionChangeRecord | None:
    """Return the record of `partition_changes.change` for one partition, under the rules of its topic.

    leaving    a broker that may not lead, because this decision is about to make it inactive
    unfencing  a broker that may lead, because this decision is about to make it active
    election   None: online, or unclean where the topic allows it
    rules      the topic's rules; a caller that changes many partitions looks them up once
    """
    partition = topic.partitions[index]
    is_requested = election is Election.UNCLEAN  # by an operator, and not by the topic's setting

    # Take the defaults from the topic's settings.
    if rules is None:
        rules = rules_of(state, topic)
    if election is None:
        election = Election.UNCLEAN if rules.unclean_allowed else Election.ONLINE

    # If only a replica without a log is left, it gets a log directory in which its broker creates an empty one.
    if election is Election.UNCLEAN and partition.leader == NO_LEADER:
        before = reassigned or partition
        empty = empty_replica(state, before, unfencing, is_requested)
        if empty is not None:
            reassigned = before.with_directory(empty.id, default_directory(empty))
            unclean_stopped = (*unclean_stopped, empty.id)

    # The image does not show this decision yet, so correct it for `unfencing` and `leaving`.
    in_image = may_lead_in(state.image, reassigned or partition, unfencing)

    def may_lead(replica: int) -> bool:
        """Return whether a replica may lead once this decision is applied."""
        return replica != leaving and in_image(replica)

    return change(
        partition,
        topic.id,
        index,
        may_lead=may_lead,
        min_isr=rules.min_isr,
        isr=isr,
        unclean_stopped=unclean_stopped,
        election=election,
        leader_recovery_state=leader_recovery_state,
        reassigned=reassigned,
    )


def empty_replica(
    state: ControllerState, partition: PartitionRegistration, unfencing: int | None, is_requested: bool
) -> Broker | None:
    """Return the broker that may lead with a new, empty log because no running replica has its log, or None.

    This loses all records, because the other replicas follow the empty log.  So unless an operator has requested the
    election, it waits for any broker that is down and may still have them.
    """
    brokers = [state.image.brokers[replica] for replica in partition.replicas if replica in state.image.brokers]
    running = [broker for broker in brokers if broker.active or broker.id == unfencing]
    awaited = running if is_requested else brokers
    for broker in awaited:
        if broker.has_online(partition.directory_of(broker.id)):
            return None  # this replica may still have its records

    for broker in running:
        # A broker that still holds a corrupt log, or one on a failed disk, would not replace it.
        session = state.sessions.by_broker.get(broker.id)
        failed = session.failed if session is not None else None  # its failed log directories; None if not known yet
        if failed is not None and partition.directory_of(broker.id) not in (LOST_DIRECTORY, *failed):
            return broker
    return None


def forget_corrupt(state: ControllerState, broker_id: int) -> list[PartitionChangeRecord]:
    """Return the records by which the corrupt logs of a starting broker count as missing, until it reports them again."""
    return [
        PartitionChangeRecord(
            partition_id=index,
            topic_id=topic.id,
            directories=list(partition.with_directory(broker_id, MISSING_DIRECTORY).directories),
        )
        for topic, index, partition in state.image.partitions()
        if partition.directory_of(broker_id) == LOST_DIRECTORY
    ]


def leave(
    state: ControllerState, broker_id: int, where: Callable[[PartitionRegistration], bool] = lambda partition: True
) -> list[PartitionChangeRecord]:
    """Return the records that remove a broker from the ISR and leadership of each partition that `where` selects."""
    return _without(state, broker_id, lambda partition: broker_id in partition.isr and where(partition))


def forget_unclean(state: ControllerState, broker_id: int) -> list[PartitionChangeRecord]:
    """Return the records that remove a broker from every ISR and ELR, because it may have lost records."""
    return _without(
        state,
        broker_id,
        lambda partition: broker_id in partition.isr or broker_id in partition.elr,
        unclean_stopped=(broker_id,),
    )


def _without(
    state: ControllerState,
    broker_id: int,
    where: Callable[[PartitionRegistration], bool],
    unclean_stopped: Iterable[int] = (),
) -> list[PartitionChangeRecord]:
    """Return the records that take a broker out of the selected ISRs, with a new leader wherever it has led."""
    changes = []
    for topic, index, rules in _selected(state, where):
        isr = [replica for replica in topic.partitions[index].isr if replica != broker_id]
        record = change_partition(
            state, topic, index, isr=isr, leaving=broker_id, unclean_stopped=unclean_stopped, rules=rules
        )
        changes.append(record)
    return [record for record in changes if record is not None]


def _selected(
    state: ControllerState, where: Callable[[PartitionRegistration], bool]
) -> Iterator[tuple[Topic, int, Rules]]:
    """Yield each partition that `where` selects, with the rules of its topic.  They are looked up once for each topic."""
    for topic in state.image.topics.values():
        rules = None
        for index, partition in enumerate(topic.partitions):
            if where(partition):
                rules = rules or rules_of(state, topic)
                yield topic, index, rules


def elect_leaderless(state: ControllerState, unfencing: int | None = None) -> list[PartitionChangeRecord]:
    """Return the records that elect leaders for partitions without one.  The broker `unfencing` counts as active."""
    changes = (
        change_partition(state, topic, index, unfencing=unfencing, rules=rules)
        for topic, index, rules in _selected(state, lambda partition: partition.leader == NO_LEADER)
    )
    return [record for record in changes if record is not None]


def rebalance(state: ControllerState) -> list[PartitionChangeRecord]:
    """Return the records that give leadership back to preferred replicas, at most REBALANCED_AT_ONCE_MAX."""
    changes = []
    for topic, index, partition in state.image.partitions():
        if partition.leader == partition.preferred_leader or partition.preferred_leader not in partition.isr:
            continue
        record = change_partition(state, topic, index, election=Election.PREFERRED)
        if record is not None:
            changes.append(record)
            if len(changes) == REBALANCED_AT_ONCE_MAX:
                break
    return changes


def leads_anything(state: ControllerState, broker_id: int) -> bool:
    return any(partition.leader == broker_id for _, _, partition in state.image.partitions())
