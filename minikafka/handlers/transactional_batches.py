"""The batches of a Produce that belong to a transaction.  They are appended only if its coordinator agrees.

transactions/verification.py asks the coordinator, and explains why that is needed.

Source: KIP-890; Kafka `ReplicaManager.handleProduceAppend`.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from minikafka.handlers.produce_request import WITH_TOPIC_IDS, named_once
from minikafka.log.producer_state import FirstBatch
from minikafka.log.validation import NotVerified, Origin, examine
from minikafka.records.batch import BadBatch, Batch, Buffer, is_transactional, read_header
from minikafka.replication.partition import Partition
from minikafka.transactions.state import Identity
from minikafka.transactions.verification import Errors, Verification
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.produce import ProduceRequest

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

# Versions of Produce.
ABORTABLE_SINCE = 11  # the client knows the error TRANSACTION_ABORTABLE
ADDS_PARTITIONS_SINCE = 12  # the second transaction protocol: a Produce itself adds its partitions to the transaction


def verify(broker: Broker, request: ProduceRequest, context: RequestContext, then: Callable[[Errors], None]) -> None:
    """Ask the coordinator about the transactional batches of a request.  Call `then` with each partition's error code."""
    assert request.transactional_id is not None
    batches = transactional_batches(broker, request, context.api_version)
    producers = {Identity(batch.producer_id, batch.producer_epoch) for batch in batches.values()}
    partitions = [(partition.topic, partition.index) for partition in batches]
    if len(producers) != 1:
        then(dict.fromkeys(partitions, ErrorCode.INVALID_PRODUCER_ID_MAPPING))
        return

    # If a producer's first batch is refused, a later one must not be appended before its retry.  So tell each log
    # with which sequence number the producer begins.
    adds_partitions = context.api_version >= ADDS_PARTITIONS_SINCE
    for partition, batch in batches.items():
        sequence = 0 if adds_partitions else batch.base_sequence  # the second protocol begins each transaction at 0
        partition.log.producers.expect(batch.producer_id, FirstBatch(batch.producer_epoch, sequence, broker.wall_ms()))

    def verified(refused: Errors) -> None:
        then(dict.fromkeys(partitions, ErrorCode.NONE) | refused)
        context.resume_connection()

    verification = Verification(
        broker, request.transactional_id, producers.pop(), list(batches), adds_partitions, verified
    )
    verification.begin()
    if not verification.done:
        context.hold_connection()  # otherwise the next batch of the producer could overtake this one


def transactional_batches(broker: Broker, request: ProduceRequest, version: int) -> dict[Partition, Batch]:
    """Return the header of each transactional batch that goes to a partition which this broker leads."""
    found = {}
    for topic, parts in named_once(request.topic_data):
        topic_id = topic.topic_id if version >= WITH_TOPIC_IDS else broker.image.topic_ids.get(topic.name, b"")
        for requested in parts:
            partition = broker.find(topic_id, requested.index)
            records = requested.records or b""
            if partition is not None and partition.leading and is_transactional(records):
                with suppress(BadBatch):  # `check_verified` refuses it
                    found[partition] = read_header(records)
    return found


def check_verified(verdicts: Errors | None, partition: Partition, records: Buffer, version: int) -> None:
    """Raise KafkaError unless the transactional batch `records` has passed its verification.

    The error is one that a client of this version knows how to handle.

    verdicts   the result of `verify`; None if the request may not write in a transaction
    """
    if verdicts is None:
        raise KafkaError(ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
    error = verdicts.get((partition.topic, partition.index))
    if error is None:  # nobody was asked, because the batch is corrupt or another broker was the leader
        examine(records, partition.log.name, partition.log.settings, Origin.CLIENT)  # raises if it is corrupt
        raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    busy = error is ErrorCode.CONCURRENT_TRANSACTIONS and version < ADDS_PARTITIONS_SINCE
    if busy or error is ErrorCode.COORDINATOR_NOT_AVAILABLE:
        # No replica is missing, but producers retry after this error.
        raise NotVerified(ErrorCode.NOT_ENOUGH_REPLICAS, f"The transaction could not be verified: {error.name}")
    if error is ErrorCode.TRANSACTION_ABORTABLE and version < ABORTABLE_SINCE:
        raise NotVerified(ErrorCode.INVALID_TXN_STATE, "Partition was not added to the transaction")
    if error:
        raise NotVerified(error)
