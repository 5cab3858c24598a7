"""AlterPartition: a leader proposes an in-sync set, the controller decides.

A leader must not shrink its ISR by itself.  It would acknowledge records that a removed replica lacks, and the
controller could still elect that replica.  So the leader asks, and waits for the larger of the two sets until it has
the response.

    the proposal says           the image says                                response
    a later epoch               an earlier one                                NOT_CONTROLLER: we are the old controller
    leader epoch                a later one                                   FENCED_LEADER_EPOCH: somebody else leads
    I lead                      another leads                                 INVALID_REQUEST
    partition epoch             a later one                                   INVALID_UPDATE_VERSION: based on an old ISR
    new ISR                     not replicas, or without the leader           INVALID_REQUEST
    member with its epoch       fenced, stopping, or registered again since   INELIGIBLE_REPLICA

The member's broker epoch (KIP-903) closes a gap.  A follower may catch up, lose the tail of its log in a power failure,
and come back.  Its new epoch shows that the leader's information about it is out of date.

Source: KIP-497, KIP-841, KIP-903; Kafka `ReplicationControlManager.alterPartition`.
"""

from minikafka.controller.brokers import check_broker_epoch
from minikafka.controller.image import RECOVERED, RECOVERING, PartitionRegistration
from minikafka.controller.partitions import change_partition
from minikafka.controller.state import ControllerState, Decision, decided
from minikafka.records.metadata import MetadataRecord
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.controller import AlterPartitionRequest, AlterPartitionResponse

ANY_EPOCH = -1  # version 2 names members without epochs

Proposal = AlterPartitionRequest.Topic.Partition
Outcome = AlterPartitionResponse.Topic.Partition


def alter_partition(state: ControllerState, request: AlterPartitionRequest, now_ms: int) -> Decision:
    """Decide on the proposals of one leader.  Each partition gets its own result."""
    try:
        check_broker_epoch(state, request.broker_id, request.broker_epoch)
    except KafkaError as error:
        return decided([], AlterPartitionResponse(error_code=error.code))

    records: list[MetadataRecord] = []
    topics = []
    seen: set[tuple[bytes, int]] = set()
    for topic in request.topics:
        outcomes = []
        for proposal in topic.partitions:
            key = (topic.topic_id, proposal.partition_index)
            try:
                if key in seen:
                    raise KafkaError(ErrorCode.INVALID_REQUEST, "A partition occurs twice in the request.")
                seen.add(key)
                outcomes.append(alter_one(state, request.broker_id, topic.topic_id, proposal, records))
            except KafkaError as error:
                outcomes.append(Outcome(partition_index=proposal.partition_index, error_code=error.code))
        topics.append(AlterPartitionResponse.Topic(topic_id=topic.topic_id, partitions=outcomes))
    return decided(records, AlterPartitionResponse(topics=topics))


def alter_one(
    state: ControllerState,
    broker_id: int,
    topic_id: bytes,
    proposal: Proposal,
    records: list[MetadataRecord],
) -> Outcome:
    """Add the proposed change, if any, to `records`, and return the partition's new state.  Raises KafkaError."""
    topic = state.image.topics.get(topic_id)
    if topic is None:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID)
    index = proposal.partition_index
    partition = state.image.partition(topic_id, index)
    if partition is None:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    members = proposed_members(proposal)
    check_proposal(state, broker_id, partition, proposal, members)

    record = change_partition(
        state,
        topic,
        index,
        isr=[replica for replica in partition.replicas if replica in members],
        leader_recovery_state=proposal.leader_recovery_state,
    )
    after = partition
    if record is not None:
        records.append(record)
        after = partition.merge(record)
        if after.leader != broker_id:  # the new ISR has completed a reassignment away from this broker
            raise KafkaError(ErrorCode.NEW_LEADER_ELECTED)
    return Outcome(
        partition_index=index,
        leader_id=after.leader,
        leader_epoch=after.leader_epoch,
        isr=list(after.isr),
        leader_recovery_state=after.leader_recovery_state,
        partition_epoch=after.partition_epoch,
    )


def proposed_members(proposal: Proposal) -> dict[int, int]:
    """Return the proposed ISR: each broker id, with the broker epoch that the leader saw in its fetches."""
    if proposal.new_isr:
        return dict.fromkeys(proposal.new_isr, ANY_EPOCH)
    return {member.broker_id: member.broker_epoch for member in proposal.new_isr_with_epochs}


def check_proposal(
    state: ControllerState,
    broker_id: int,
    partition: PartitionRegistration,
    proposal: Proposal,
    members: dict[int, int],
) -> None:
    """Raise KafkaError for a bad proposal.  The checks follow the table at the top of this module."""
    if proposal.leader_epoch > partition.leader_epoch or proposal.partition_epoch > partition.partition_epoch:
        raise KafkaError(ErrorCode.NOT_CONTROLLER)
    if proposal.leader_epoch < partition.leader_epoch:
        raise KafkaError(ErrorCode.FENCED_LEADER_EPOCH)
    if broker_id != partition.leader:
        raise KafkaError(ErrorCode.INVALID_REQUEST)
    if proposal.partition_epoch < partition.partition_epoch:
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION)

    # The new ISR must consist of distinct replicas and include the leader.
    are_distinct = len(proposal.new_isr or proposal.new_isr_with_epochs) == len(members)
    are_replicas = members.keys() <= set(partition.replicas)
    if not (are_distinct and are_replicas and broker_id in members):
        raise KafkaError(ErrorCode.INVALID_REQUEST)
    if proposal.leader_recovery_state not in (RECOVERED, RECOVERING):
        raise KafkaError(ErrorCode.INVALID_REQUEST)

    # A recovering leader must be alone in its ISR, and a recovered one cannot go back to recovering.
    if proposal.leader_recovery_state == RECOVERING and (
        len(members) > 1 or partition.leader_recovery_state == RECOVERED
    ):
        raise KafkaError(ErrorCode.INVALID_REQUEST)
    if not all(may_be_in_sync(state, member, epoch) for member, epoch in members.items()):
        raise KafkaError(ErrorCode.INELIGIBLE_REPLICA)


def may_be_in_sync(state: ControllerState, broker_id: int, broker_epoch: int) -> bool:
    """Return whether a broker is active, and has not restarted since it had `broker_epoch`."""
    broker = state.image.brokers.get(broker_id)
    return broker is not None and broker.active and broker_epoch in (ANY_EPOCH, broker.epoch)
