"""The replicas of new partitions, chosen by the client or by placement.py.  The checks have Kafka's order and messages.

A replica on a fenced, stopping or full broker is accepted, but is left out of the ISR.  A partition without an active broker
is refused, because no broker could ever lead it.

Kafka: `ReplicationControlManager.validateManualPartitionAssignment`, `buildPartitionRegistration`.
"""

from collections.abc import Sequence

from minikafka.controller.image import UNASSIGNED_DIRECTORY, Broker, PartitionRegistration
from minikafka.controller.placement import CannotPlace, fit_to_lead, place
from minikafka.controller.state import ControllerState
from minikafka.wire.errors import ErrorCode, KafkaError


def assigned(
    state: ControllerState, number: int, replicas: Sequence[int], replication_factor: int | None
) -> PartitionRegistration:
    """Return partition `number` on the brokers that a client chose.  All partitions need the same replication factor.

    Raises INVALID_REPLICA_ASSIGNMENT.
    """
    check_assignment(state, replicas, replication_factor)
    partition = new_partition(state, replicas)
    if partition is None:
        raise KafkaError(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            f"All brokers specified in the manual partition assignment for partition {number} are fenced or in "
            "controlled shutdown.",
        )
    return partition


def check_assignment(state: ControllerState, replicas: Sequence[int], replication_factor: int | None) -> None:
    """Raise INVALID_REPLICA_ASSIGNMENT unless `replicas` are distinct registered brokers in the right number."""

    def refused(reason: str) -> KafkaError:
        return KafkaError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, f"The manual partition assignment includes {reason}")

    if not replicas:
        raise refused("an empty replica list.")
    previous = None
    for broker_id in sorted(replicas):
        if broker_id not in state.image.brokers:
            raise refused(f"broker {broker_id}, but no such broker is registered.")
        if broker_id == previous:
            raise refused(f"the broker {broker_id} more than once.")
        previous = broker_id
    if replication_factor is not None and len(replicas) != replication_factor:
        raise refused(
            f"a partition with {len(replicas)} replica(s), but this is not consistent with previous partitions, "
            f"which have {replication_factor} replica(s)."
        )


def placed(state: ControllerState, first: int, count: int, replication_factor: int) -> list[PartitionRegistration]:
    """Return `count` partitions from number `first` on, spread over the brokers.  Raises INVALID_REPLICATION_FACTOR."""
    times = f"Unable to replicate the partition {replication_factor} time(s): "
    try:
        spread = place(state.image.brokers.values(), first, count, replication_factor, state.random)
    except CannotPlace as error:
        raise KafkaError(ErrorCode.INVALID_REPLICATION_FACTOR, f"{times}{error}") from None
    partitions = []
    for replicas in spread:
        partition = new_partition(state, replicas)
        if partition is None:
            raise KafkaError(
                ErrorCode.INVALID_REPLICATION_FACTOR,
                f"{times}All brokers are currently fenced or in controlled shutdown.",
            )
        partitions.append(partition)
    return partitions


def new_partition(state: ControllerState, replicas: Sequence[int]) -> PartitionRegistration | None:
    """Return a partition whose leader is the first replica that is fit to lead, or None if no replica is active."""
    brokers = [state.image.brokers[replica] for replica in replicas]
    isr = tuple([broker.id for broker in fit_to_lead(brokers)])
    if not isr:
        return None
    directories = tuple(map(default_directory, brokers))
    return PartitionRegistration(replicas=tuple(replicas), directories=directories, isr=isr, leader=isr[0])


def default_directory(broker: Broker) -> bytes:
    """Return the log directory of a new replica.  A broker with several directories chooses one and reports it later."""
    return broker.directories[0] if len(broker.directories) == 1 else UNASSIGNED_DIRECTORY
