"""What each request does to a transaction: pure functions from the committed state to the next one.

A function returns the state it was given if there is nothing to write, for example for a retry.  In a Prepare state,
the outcome is decided, and *markers* carry it to the partitions.  No request sees such a state, because the coordinator
lets requests wait until the markers are written.

There are two versions of the protocol.  In the first, a producer keeps its epoch for many transactions, so a request that
the network has delayed can land in the wrong transaction.  In the second (KIP-890), every end of a transaction raises the
epoch, and such a request is fenced.

Source: KIP-98, KIP-360, KIP-890; Kafka `TransactionCoordinator`.  Next: coordinator.py.
"""

from collections.abc import Callable, Collection

from minikafka.groups.pending_offsets import TopicPartition
from minikafka.transactions.state import NOBODY, NONE, Identity, State, Transaction
from minikafka.wire.errors import ErrorCode, KafkaError

LAST_EPOCH = 2**15 - 2
"""The highest epoch that a producer gets.  The one above it is kept for the markers that fence this producer."""

NewId = Callable[[], int]
"""Returns an unused producer id.  Raises COORDINATOR_LOAD_IN_PROGRESS if none is at hand."""


def initialize(current: Transaction | None, asking: Identity, timeout_ms: int, new_id: NewId) -> Transaction:
    """Return the state after InitProducerId: Empty with a new epoch, or PrepareAbort if a transaction must end first.

    `asking` is NOBODY for a producer that starts.  A running producer gives its id and epoch.  These must be the current
    ones, or those from just before the epoch was raised (`predecessor`).  Any other producer gets PRODUCER_FENCED.
    """
    if current is None:
        return Transaction(Identity(new_id(), 0), timeout_ms)
    if asking not in (NOBODY, current.producer, current.predecessor):
        raise KafkaError(ErrorCode.PRODUCER_FENCED)
    if current.state is State.ONGOING:
        return fence(current, new_id)
    producer_id, epoch = current.producer
    if asking not in (NOBODY, current.producer):  # a retry: the epoch has been raised for this producer already
        return Transaction(current.producer, timeout_ms, predecessor=asking)
    if epoch >= LAST_EPOCH:
        return Transaction(Identity(new_id(), 0), timeout_ms, previous_producer_id=producer_id, predecessor=asking)
    return Transaction(Identity(producer_id, epoch + 1), timeout_ms, predecessor=asking)


def owned_by(current: Transaction | None, producer: Identity) -> Transaction:
    """Return `current` if it belongs to `producer`.  Raises INVALID_PRODUCER_ID_MAPPING or PRODUCER_FENCED."""
    if current is None or current.producer.producer_id != producer.producer_id:
        raise KafkaError(ErrorCode.INVALID_PRODUCER_ID_MAPPING)
    if current.producer.epoch != producer.epoch or producer.epoch > LAST_EPOCH:
        raise KafkaError(ErrorCode.PRODUCER_FENCED)
    return current


def add_partitions(
    current: Transaction | None, producer: Identity, topic_partitions: Collection[TopicPartition], wall_ms: int
) -> Transaction:
    """Return the state with the partitions in the transaction, which begins now unless it is open.  Raises as `owned_by`."""
    current = owned_by(current, producer)
    if current.state is not State.ONGOING:
        return current._replace(state=State.ONGOING, partitions=frozenset(topic_partitions), started_ms=wall_ms)
    if current.partitions.issuperset(topic_partitions):
        return current
    return current._replace(partitions=current.partitions.union(topic_partitions))


def end(current: Transaction | None, producer: Identity, commit: bool) -> Transaction:
    """Return the state after an EndTxn of the first version.  Raises INVALID_TXN_STATE, or as `owned_by`."""
    current = owned_by(current, producer)
    if current.state is not State.ONGOING:
        return repeated(current, commit)
    return current._replace(state=State.PREPARE_COMMIT if commit else State.PREPARE_ABORT, client_version=0)


def end_with_new_epoch(
    current: Transaction | None, producer: Identity, commit: bool, wall_ms: int, new_id: NewId
) -> Transaction:
    """Return the state after an EndTxn of the second version.  Raises INVALID_TXN_STATE, or as `owned_by`.

    An abort needs no open transaction, because the producer cannot know whether a Produce without a response opened one.
    """
    # A retry still has the epoch from before the end.  If the epoch is 0 now, that was the last one of the previous id.
    if current is not None and current.state in (State.COMPLETE_COMMIT, State.COMPLETE_ABORT):
        producer_id, epoch = current.producer
        ended_by = Identity(producer_id, epoch - 1) if epoch else Identity(current.previous_producer_id, LAST_EPOCH)
        if producer == ended_by:
            return repeated(current, commit)

    current = owned_by(current, producer)
    if current.state is not State.ONGOING:
        if commit:
            raise KafkaError(ErrorCode.INVALID_TXN_STATE)
        current = current._replace(started_ms=wall_ms)
    return with_new_epoch(current, State.PREPARE_COMMIT if commit else State.PREPARE_ABORT, new_id)


def repeated(current: Transaction, commit: bool) -> Transaction:
    """Return `current` if it has the outcome that a repeated EndTxn asks for.  Raises INVALID_TXN_STATE otherwise."""
    if current.state is not (State.COMPLETE_COMMIT if commit else State.COMPLETE_ABORT):
        raise KafkaError(ErrorCode.INVALID_TXN_STATE)
    return current


def fence(current: Transaction, new_id: NewId) -> Transaction:
    """Return the state that aborts a transaction without asking its producer, whose later requests are then refused."""
    return with_new_epoch(current, State.PREPARE_ABORT, new_id)


def with_new_epoch(current: Transaction, decision: State, new_id: NewId) -> Transaction:
    """Return the Prepare state `decision` with the next epoch.  The markers carry that epoch to the partitions."""
    producer_id, epoch = current.producer
    return current._replace(
        state=decision,
        producer=Identity(producer_id, epoch + 1),
        predecessor=current.producer,
        next_producer_id=new_id() if epoch >= LAST_EPOCH else NONE,
        client_version=2,
    )


def complete(current: Transaction) -> Transaction:
    """Return the state that follows a Prepare state when all markers are committed."""
    same_id = current.next_producer_id == NONE
    return current._replace(
        state=State.COMPLETE_COMMIT if current.state is State.PREPARE_COMMIT else State.COMPLETE_ABORT,
        partitions=frozenset(),
        producer=current.next_producer,
        previous_producer_id=current.previous_producer_id if same_id else current.producer.producer_id,
        next_producer_id=NONE,
    )
