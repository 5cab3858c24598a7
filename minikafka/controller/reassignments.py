"""AlterPartitionReassignments and ListPartitionReassignments: an operator moves partitions to other brokers.

A reassignment first adds the new replicas, and removes the old ones only when the whole target is in sync.  So it never
leaves a partition with fewer copies.  This is the reassignment of [1,2,3] to [4,2,3]:

                                    replicas   adding  removing  ISR      leader
    before                          1,2,3                        1,2,3    1
    the request                     4,2,3,1    4       1         1,2,3    1       broker 4 begins to copy
    the leader proposes broker 4    4,2,3                        4,2,3    4       broker 1 deletes its log
    or a cancellation instead       2,3,1                        1,2,3    1       broker 4 deletes its log

This module only begins and cancels reassignments.  Nothing monitors one: `partition_changes.change` completes it
with the change of the ISR that makes this possible.  So a new controller has nothing to recover, and there is no timeout.

Source: KIP-455, KIP-860; Kafka `ReplicationControlManager.alterPartitionReassignments`, `PartitionReassignmentReplicas`.
Next: replication/throttle.py limits the speed of the copying.
"""

from collections.abc import Callable, Sequence

from minikafka.controller.assignments import check_assignment, default_directory
from minikafka.controller.features import MINIKAFKA_VERSION, require_feature
from minikafka.controller.image import MetadataImage, PartitionRegistration, Topic
from minikafka.controller.partition_changes import end_reassignment
from minikafka.controller.partitions import change_partition, unclean_allowed
from minikafka.controller.state import ControllerState, Decision, decided
from minikafka.records.metadata import PartitionChangeRecord
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.topics import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)

Altered = AlterPartitionReassignmentsResponse.Topic
Listed = ListPartitionReassignmentsResponse.Topic


def alter_reassignments(state: ControllerState, request: AlterPartitionReassignmentsRequest, now_ms: int) -> Decision:
    """Begin, redirect or cancel reassignments.  Each partition gets its own result, before anything is copied."""
    changes: dict[tuple[str, int], PartitionChangeRecord | None] = {}

    def alter(name: str, index: int, target: Sequence[int] | None) -> None:
        """Begin the reassignment of one partition, or cancel it if `target` is None.  Raises KafkaError."""
        topic = state.image.topic(name)
        if topic is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"Unable to find a topic named {name}.")
        partition = state.image.partition(topic.id, index)
        if partition is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"Unable to find partition {name}:{index}.")
        if (name, index) in changes:  # both records would be computed from the same old state
            raise KafkaError(ErrorCode.INVALID_REQUEST, "The partition occurs twice in the request.")

        if target is None:
            reassigned = cancelled(state, topic, index)
        else:
            check_assignment(state, target, None)
            if not request.allow_replication_factor_change and len(target) != len(partition.target):
                message = f"The replication factor is changed from {len(partition.target)} to {len(target)}"
                raise KafkaError(ErrorCode.INVALID_REPLICATION_FACTOR, message)
            reassigned = moving_to(state.image, partition, target)
        changes[name, index] = change_partition(state, topic, index, reassigned=reassigned)

    response = answer_each(state.image, request, alter)
    return decided([record for record in changes.values() if record is not None], response)


def moving_to(image: MetadataImage, partition: PartitionRegistration, target: Sequence[int]) -> PartitionRegistration:
    """Return `partition` at the beginning of a reassignment to `target`, which replaces any in progress."""
    removing = sorted(set(partition.replicas) - set(target))
    adding = sorted(replica for replica in target if replica not in partition.replicas or replica in partition.adding)
    replicas = (*target, *removing)
    directories = tuple(
        partition.directory_of(replica) if replica in partition.replicas else default_directory(image.brokers[replica])
        for replica in replicas
    )
    return partition._replace(
        replicas=replicas, directories=directories, adding=tuple(adding), removing=tuple(removing)
    )


def cancelled(state: ControllerState, topic: Topic, index: int) -> PartitionRegistration:
    """Return a partition without the replicas that its reassignment has added.

    Raises NO_REASSIGNMENT_IN_PROGRESS, or INVALID_REPLICA_ASSIGNMENT if no other replica is in sync.
    """
    partition = topic.partitions[index]
    if not partition.is_reassigning:
        raise KafkaError(ErrorCode.NO_REASSIGNMENT_IN_PROGRESS)
    reverted = end_reassignment(partition, dropped=partition.adding)
    if not reverted.isr and not unclean_allowed(state, topic.name):
        raise KafkaError(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            f"Unable to revert partition assignment for {topic.name}:{index} because it would require an unclean "
            "leader election.",
        )
    return reverted


def answer_each(
    image: MetadataImage,
    request: AlterPartitionReassignmentsRequest,
    alter: Callable[[str, int, Sequence[int] | None], None],
) -> AlterPartitionReassignmentsResponse:
    """Call `alter(topic, partition, target)` for each partition, and return the response with the errors it raises.

    While the cluster may have nodes that cannot move partitions, each partition gets UNSUPPORTED_VERSION instead.
    """

    def result(name: str, requested: AlterPartitionReassignmentsRequest.Topic.Partition) -> Altered.Partition:
        try:
            require_feature(image, MINIKAFKA_VERSION, "Moving a partition")
            alter(name, requested.partition_index, requested.replicas)
        except KafkaError as error:
            return Altered.Partition(
                partition_index=requested.partition_index, error_code=error.code, error_message=str(error)
            )
        return Altered.Partition(partition_index=requested.partition_index, error_message=None)

    return AlterPartitionReassignmentsResponse(
        allow_replication_factor_change=request.allow_replication_factor_change,
        error_message=None,
        responses=[
            Altered(name=topic.name, partitions=[result(topic.name, requested) for requested in topic.partitions])
            for topic in request.topics
        ],
    )


def list_reassignments(state: ControllerState, request: ListPartitionReassignmentsRequest, now_ms: int) -> Decision:
    """Answer with the moving partitions among those named, or among all.  Unknown ones are left out without an error."""
    image = state.image
    requested: list[tuple[Topic | None, Sequence[int]]]
    if request.topics is None:
        requested = [(topic, range(len(topic.partitions))) for topic in image.topics.values()]
    else:
        requested = [(image.topic(named.name), named.partition_indexes) for named in request.topics]

    topics = []
    for topic, indexes in requested:
        if topic is None:
            continue
        moving = []
        for index in indexes:
            partition = image.partition(topic.id, index)
            if partition is not None and partition.is_reassigning:
                moving.append(
                    Listed.Partition(
                        partition_index=index,
                        replicas=list(partition.replicas),
                        adding_replicas=list(partition.adding),
                        removing_replicas=list(partition.removing),
                    )
                )
        if moving:
            topics.append(Listed(name=topic.name, partitions=moving))
    return decided([], ListPartitionReassignmentsResponse(error_message=None, topics=topics))
