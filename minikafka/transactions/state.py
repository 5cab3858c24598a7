"""What a coordinator knows of one transactional id, and the record that keeps it in __transaction_state.

               a partition is added           EndTxn                   all markers are committed
    Empty ---------------------------> Ongoing ------> PrepareCommit ---------------------------> CompleteCommit
                                          |
                                          +----------> PrepareAbort ----------------------------> CompleteAbort
                             EndTxn, the timeout, or a new producer

The next transaction begins from a Complete state as it does from Empty.  Each record holds the whole state, so the last
record of an id is all that compaction must keep.

Source: KIP-98, "Transaction Log"; Kafka `TransactionMetadata`, `TransactionLog`.  Next: rules.py.
"""

from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple

from minikafka.groups.pending_offsets import TopicPartition
from minikafka.records.coordinator import (
    TransactionLogKey,
    TransactionLogValue,
    decode_versioned,
    encode_transaction_key,
    encode_versioned,
)
from minikafka.records.record import Record

NONE = -1
"""The value of a missing producer id, epoch or time."""


class State(IntEnum):
    """The states by their numbers in the log.  The last two are never written, but tools may ask for them."""

    EMPTY = 0
    ONGOING = 1
    PREPARE_COMMIT = 2
    PREPARE_ABORT = 3
    COMPLETE_COMMIT = 4
    COMPLETE_ABORT = 5
    DEAD = 6
    PREPARE_EPOCH_FENCE = 7

    @property
    def label(self) -> str:
        """The name that tools show, such as PrepareCommit."""
        return self.name.title().replace("_", "")


PREPARED = (State.PREPARE_COMMIT, State.PREPARE_ABORT)


class Identity(NamedTuple):
    """A producer.  Only the one with the newest epoch of its id may write; the others are fenced."""

    producer_id: int
    epoch: int


NOBODY = Identity(NONE, NONE)


class Transaction(NamedTuple):
    """The state of a transactional id.  Times are milliseconds since 1970."""

    producer: Identity
    timeout_ms: int
    state: State = State.EMPTY
    partitions: frozenset[TopicPartition] = frozenset()
    started_ms: int = NONE
    updated_ms: int = NONE
    previous_producer_id: int = NONE  # the id whose epochs were used up
    next_producer_id: int = NONE  # in a Prepare state: the id that follows, if the epochs are used up
    client_version: int = 0  # 2 if the end of the transaction has raised the epoch
    predecessor: Identity = NOBODY  # the producer that may not know its new epoch yet; not kept in the log

    @property
    def next_producer(self) -> Identity:
        """The id and epoch with which the producer writes its next transaction."""
        return self.producer if self.next_producer_id == NONE else Identity(self.next_producer_id, 0)


def by_topic(topic_partitions: Iterable[TopicPartition]) -> Iterable[tuple[str, list[int]]]:
    """Return each topic of `topic_partitions` with its partitions, both sorted."""
    topics: dict[str, list[int]] = {}
    for topic, index in sorted(topic_partitions):
        topics.setdefault(topic, []).append(index)
    return topics.items()


def record_of(transactional_id: str, transaction: Transaction | None) -> Record:
    """Return the record that keeps `transaction`, or the tombstone of the id for None."""
    key = encode_transaction_key(TransactionLogKey(transactional_id=transactional_id))
    if transaction is None:
        return Record(key, None)
    topics = [
        TransactionLogValue.Topic(topic=topic, partition_ids=indexes)
        for topic, indexes in by_topic(transaction.partitions)
    ]
    value = TransactionLogValue(
        producer_id=transaction.producer.producer_id,
        producer_epoch=transaction.producer.epoch,
        previous_producer_id=transaction.previous_producer_id,
        next_producer_id=transaction.next_producer_id,
        transaction_timeout_ms=transaction.timeout_ms,
        transaction_status=transaction.state,
        transaction_partitions=None if transaction.state is State.EMPTY else topics,
        transaction_last_update_timestamp_ms=transaction.updated_ms,
        transaction_start_timestamp_ms=transaction.started_ms,
        client_transaction_version=transaction.client_version,
    )
    return Record(key, encode_versioned(value))


def transaction_from(data: bytes) -> Transaction:
    """Return the state in the value of a record.  Raises WireError, or ValueError for an unknown state."""
    value = decode_versioned(TransactionLogValue, data)
    topics = value.transaction_partitions or ()
    return Transaction(
        producer=Identity(value.producer_id, value.producer_epoch),
        timeout_ms=value.transaction_timeout_ms,
        state=State(value.transaction_status),
        partitions=frozenset((each.topic, index) for each in topics for index in each.partition_ids),
        started_ms=value.transaction_start_timestamp_ms,
        updated_ms=value.transaction_last_update_timestamp_ms,
        previous_producer_id=value.previous_producer_id,
        next_producer_id=value.next_producer_id,
        client_version=value.client_transaction_version,
    )
