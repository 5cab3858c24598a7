"""What a producer is told when a batch of its Produce is refused.  produce.py has the batches that are accepted.

If there are several reasons to refuse the records of a partition, the client is told the first of these, as by Kafka:

    1  the partition does not exist              4  the topic is internal
    2  the records are not exactly one batch     5  another broker leads, or too few replicas are in sync
    3  `acks` is not -1, 0 or 1                  6  the log refuses the batch

Source: Kafka `KafkaApis.handleProduceRequest`, `ReplicaManager.appendRecords`.
"""

from contextlib import suppress
from typing import TYPE_CHECKING

from minikafka.handlers.internal_topics import INTERNAL
from minikafka.handlers.produce_request import ACKS, RequestedTopic
from minikafka.log.producer_state import FirstBatch
from minikafka.log.settings import LogSettings
from minikafka.log.validation import (
    NoBatch,
    Origin,
    RecordsRefused,
    examine,
    refuse_zstd,
    tells_log_start,
    text_for_client,
)
from minikafka.records.batch import BadBatch, Buffer, read_header
from minikafka.replication.partition import Partition
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.produce import ProduceResponse
from serving.garbage import without_traceback

if TYPE_CHECKING:
    from minikafka.broker import Broker

Answer = ProduceResponse.Topic.Partition
BEFORE_THE_FORM = {
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ErrorCode.UNKNOWN_TOPIC_ID,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
}
"""Errors that Kafka finds before it checks the form of the records, which is reason 2 above."""
SENT_AGAIN = (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.KAFKA_STORAGE_ERROR)
"""Errors whose cause may be gone when the next batch arrives.  The producer repeats the refused batch."""


def refuse(
    broker: Broker,
    partition: Partition | None,
    requested: RequestedTopic.Partition,
    refused: KafkaError,
    version: int,
    wall_ms: int,
) -> Answer:
    """Return the response for a batch that was refused.

    Also report a storage error to the broker, and let the log expect the batch again if the producer will retry it.
    """
    records = requested.records or b""
    error = first_reason(refused, records, version)
    if partition is None:
        return failed(requested.index, error, log_start_offset=-1)
    if error.code is ErrorCode.KAFKA_STORAGE_ERROR:
        broker.log_failed(partition, error)
    if error.code in SENT_AGAIN:
        expect_again(partition, records, wall_ms)
    return failed(requested.index, error, partition.log.log_start_offset if tells_log_start(error) else -1)


def refusal(broker: Broker, topic_id: bytes | None, topic: str, index: int, acks: int) -> KafkaError:
    """Return the error for a produce that cannot be passed to its partition."""
    why = KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    if topic_id is None:
        return KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    try:
        broker.partition(topic_id, index)
    except KafkaError as error:
        why = without_traceback(error)
    if why.code in BEFORE_THE_FORM:
        return why
    if acks not in ACKS:
        return KafkaError(ErrorCode.INVALID_REQUIRED_ACKS)
    return KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION) if topic in INTERNAL else why


def first_reason(refused: KafkaError, records: Buffer, version: int) -> KafkaError:
    """Return the error that Kafka would have found first: `refused`, or that `records` are not exactly one batch."""
    if refused.code not in BEFORE_THE_FORM:
        try:
            refuse_zstd(records, version)
            # Only the form matters here, so the log's name and settings are placeholders.
            examine(records, "", LogSettings(), Origin.CLIENT)
        except KafkaError as error:
            if isinstance(error, NoBatch) or error.code is ErrorCode.UNSUPPORTED_COMPRESSION_TYPE:
                return without_traceback(error)
    return refused


def expect_again(partition: Partition, records: Buffer, wall_ms: int) -> None:
    """Note a refused batch.  If it is the first of its producer, a later batch that is in flight must not overtake it."""
    with suppress(BadBatch):
        batch = read_header(records)
        if batch.producer_id >= 0 and batch.base_sequence >= 0:
            first = FirstBatch(batch.producer_epoch, batch.base_sequence, wall_ms)
            partition.log.producers.expect(batch.producer_id, first)


def failed(index: int, error: KafkaError, log_start_offset: int) -> Answer:
    """Return a partition's response that carries `error`."""
    response = Answer(index=index, error_code=error.code, base_offset=-1, log_start_offset=log_start_offset)
    response.error_message = text_for_client(error)
    if isinstance(error, RecordsRefused):
        response.record_errors = [
            Answer.RecordError(batch_index=position, batch_index_error_message=text)
            for position, text in error.record_errors
        ]
    return response


def add_current_leaders(broker: Broker, response: ProduceResponse, listener: str) -> None:
    """Name the leader in each response that says NOT_LEADER_OR_FOLLOWER, and its address.  This saves the client a Metadata
    request (KIP-951)."""
    leaders = dict[int, None]()
    for topic in response.responses:
        topic_id = broker.image.topic_ids.get(topic.name) if topic.name else topic.topic_id
        for partition_response in topic.partition_responses:
            if partition_response.error_code != ErrorCode.NOT_LEADER_OR_FOLLOWER or topic_id is None:
                continue
            known = broker.image.partition(topic_id, partition_response.index)
            if known is not None:
                leaders[known.leader] = None
                partition_response.current_leader = Answer.CurrentLeader(
                    leader_id=known.leader, leader_epoch=known.leader_epoch
                )
    response.node_endpoints = [
        ProduceResponse.NodeEndpoint(node_id=each.node_id, host=each.host, port=each.port, rack=each.rack)
        for each in broker.endpoints(leaders, listener)
    ]
