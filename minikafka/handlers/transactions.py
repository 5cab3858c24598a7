"""The requests of a transaction, in the order in which they are sent.

    InitProducerId       producer -> coordinator         a new epoch, which fences every earlier producer of this id
    AddPartitionsToTxn   producer -> coordinator         before the first write to a partition; also for a verification
    AddOffsetsToTxn      producer -> coordinator         adds the group's partition of __consumer_offsets
    TxnOffsetCommit      producer -> group coordinator   offsets that count if the transaction commits
    EndTxn               producer -> coordinator         commit or abort
    WriteTxnMarkers      coordinator -> leaders          also from a tool that aborts a hanging transaction

A handler checks its request and passes it on, with a callback that runs when the outcome is known.

Source: KIP-98, KIP-447, KIP-588, KIP-890; Kafka `KafkaApis`.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from minikafka.controller.features import has_transactions
from minikafka.groups.coordinator import commit_failed
from minikafka.groups.placement import partition_for
from minikafka.groups.writes import InTransaction
from minikafka.handlers.groups import coordinator_of
from minikafka.handlers.internal_topics import GROUP_OFFSETS
from minikafka.handlers.offsets import exists_in
from minikafka.records.marker import ABORT, COMMIT, Marker
from minikafka.transactions import rules
from minikafka.transactions.coordinator import Outcome
from minikafka.transactions.markers import write_marker
from minikafka.transactions.state import Identity, State, Transaction, by_topic
from minikafka.transactions.verification import Errors, Verification
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.offsets import OffsetCommitRequest, OffsetCommitResponse
from minikafka.wire.messages.transactions import (
    AddOffsetsToTxnRequest,
    AddOffsetsToTxnResponse,
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    EndTxnRequest,
    EndTxnResponse,
    InitProducerIdRequest,
    InitProducerIdResponse,
    TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)
from minikafka.wire.types import StringTooLong

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.groups.service import Coordinating
    from minikafka.network.client_connection import RequestContext

FENCED_SINCE = 2  # the first version that knows PRODUCER_FENCED
INIT_FENCED_SINCE = 4  # the same for InitProducerId
FROM_BROKERS_SINCE = 4  # of AddPartitionsToTxn
ABORTABLE_SINCE = 4  # of TxnOffsetCommit
SECOND_PROTOCOL_SINCE = 5  # of EndTxn and TxnOffsetCommit
AS_OFFSET_COMMIT = 8
"""A TxnOffsetCommit is handled like an OffsetCommit of this version, and gets that version's error codes."""


def known_error(error: ErrorCode, context: RequestContext, since: int = FENCED_SINCE) -> ErrorCode:
    """Return `error`, or INVALID_PRODUCER_EPOCH for a client that is too old to know PRODUCER_FENCED."""
    too_old = error is ErrorCode.PRODUCER_FENCED and context.api_version < since
    return ErrorCode.INVALID_PRODUCER_EPOCH if too_old else error


def init_transactions(
    broker: Broker,
    request: InitProducerIdRequest,
    context: RequestContext,
    reply: Callable[[InitProducerIdResponse], None],
) -> None:
    """Answer an InitProducerId that has a transactional id, after the id's open transaction has been aborted."""
    if not request.transactional_id:
        error = ErrorCode.INVALID_REQUEST
    elif not has_transactions(broker.image):
        error = ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    elif not 0 < request.transaction_timeout_ms <= broker.settings.transaction_max_timeout_ms:
        error = ErrorCode.INVALID_TRANSACTION_TIMEOUT
    else:
        producer = Identity(request.producer_id, request.producer_epoch)
        timeout_ms = request.transaction_timeout_ms
        rule = partial(rules.initialize, asking=producer, timeout_ms=timeout_ms, new_id=broker.transactions.new_id)
        initialize = partial(broker.transactions.request, request.transactional_id, rule)
        initialize(partial(_initialized, initialize, context, reply))
        return
    reply(InitProducerIdResponse(error_code=error, producer_epoch=-1))


def _initialized(
    initialize: Callable[[Callable[[Outcome], None]], None],
    context: RequestContext,
    reply: Callable[[InitProducerIdResponse], None],
    outcome: Outcome,
) -> None:
    """Send the producer its id and epoch.  If its open transaction is being aborted, `initialize` again after that."""
    if isinstance(outcome, ErrorCode):
        reply(InitProducerIdResponse(error_code=known_error(outcome, context, INIT_FENCED_SINCE), producer_epoch=-1))
    elif outcome.state is State.PREPARE_ABORT:
        initialize(partial(_initialized, initialize, context, reply))
    else:
        producer_id, epoch = outcome.producer
        reply(InitProducerIdResponse(producer_id=producer_id, producer_epoch=epoch))


def add_partitions_to_txn(
    broker: Broker,
    request: AddPartitionsToTxnRequest,
    context: RequestContext,
    reply: Callable[[AddPartitionsToTxnResponse], None],
) -> None:
    """Add partitions to the transaction of a producer, or to each of several transactions that a broker names."""
    Response = AddPartitionsToTxnResponse
    from_broker = context.api_version >= FROM_BROKERS_SINCE
    transactions = request.transactions if from_broker else [only_transaction(request)]
    results: list[AddPartitionsToTxnResponse.Transaction] = []

    def added(transactional_id: str, errors: Errors) -> None:
        topics = _results_by_topic(errors, context)
        results.append(Response.Transaction(transactional_id=transactional_id, topic_results=topics))
        if not from_broker:
            reply(Response(results_by_topic_v3_and_below=topics))
        elif len(results) == len(transactions):
            reply(Response(results_by_transaction=results))

    if not transactions:
        reply(Response())
    for each in transactions:
        broker.transactions.add_partitions(
            each.transactional_id,
            Identity(each.producer_id, each.producer_epoch),
            [(topic.name, index) for topic in each.topics for index in topic.partitions],
            partial(added, each.transactional_id),
            verify_only=each.verify_only,
        )


def _results_by_topic(errors: Errors, context: RequestContext) -> list[AddPartitionsToTxnResponse.Topic]:
    """Return the error code of each partition in the form of the response."""
    Response = AddPartitionsToTxnResponse
    topics = []
    for name, indexes in by_topic(errors):
        results = [
            Response.Partition(partition_index=index, partition_error_code=known_error(errors[name, index], context))
            for index in indexes
        ]
        topics.append(Response.Topic(name=name, results_by_partition=results))
    return topics


def only_transaction(request: AddPartitionsToTxnRequest) -> AddPartitionsToTxnRequest.Transaction:
    """Convert a producer's request, which is about one transaction, to an element of the list that brokers send."""
    return AddPartitionsToTxnRequest.Transaction(
        transactional_id=request.v3_and_below_transactional_id,
        producer_id=request.v3_and_below_producer_id,
        producer_epoch=request.v3_and_below_producer_epoch,
        topics=request.v3_and_below_topics,
    )


def add_offsets_to_txn(
    broker: Broker,
    request: AddOffsetsToTxnRequest,
    context: RequestContext,
    reply: Callable[[AddOffsetsToTxnResponse], None],
) -> None:
    """Add a group's partition of __consumer_offsets to a transaction.  That topic need not exist yet."""
    topic = broker.image.topic(GROUP_OFFSETS)
    count = len(topic.partitions) if topic is not None else broker.settings.offsets_topic_num_partitions
    partitions = [(GROUP_OFFSETS, partition_for(request.group_id, count))]
    producer = Identity(request.producer_id, request.producer_epoch)

    def respond(outcome: Outcome) -> None:
        error = outcome if isinstance(outcome, ErrorCode) else ErrorCode.NONE
        reply(AddOffsetsToTxnResponse(error_code=known_error(error, context)))

    rule = partial(rules.add_partitions, producer=producer, topic_partitions=partitions, wall_ms=broker.wall_ms())
    broker.transactions.request(request.transactional_id, rule, respond)


def txn_offset_commit(
    broker: Broker,
    request: TxnOffsetCommitRequest,
    context: RequestContext,
    reply: Callable[[TxnOffsetCommitResponse], None],
) -> None:
    """Verify the transaction, then have the group coordinator write the offsets as a part of it."""
    commit = as_offset_commit(request)
    producer = Identity(request.producer_id, request.producer_epoch)
    try:
        log = coordinator_of(broker, request.group_id)
    except KafkaError as error:
        reply(as_txn_response(commit_failed(commit, error.code)))
        return
    adds_partition = context.api_version >= SECOND_PROTOCOL_SINCE
    verified = partial(_commit_if_verified, broker, log, commit, producer, context, reply)
    Verification(broker, request.transactional_id, producer, [log.partition], adds_partition, verified).begin()


def _commit_if_verified(
    broker: Broker,
    log: Coordinating,
    commit: OffsetCommitRequest,
    producer: Identity,
    context: RequestContext,
    reply: Callable[[TxnOffsetCommitResponse], None],
    refused: Errors,
) -> None:
    """Write the offsets as a part of the producer's transaction, unless the verification has `refused` that."""
    if refused:
        (error,) = refused.values()
        if error is ErrorCode.TRANSACTION_ABORTABLE and context.api_version < ABORTABLE_SINCE:
            error = ErrorCode.INVALID_TXN_STATE
        elif error is ErrorCode.CONCURRENT_TRANSACTIONS and context.api_version < SECOND_PROTOCOL_SINCE:
            error = ErrorCode.COORDINATOR_NOT_AVAILABLE
        reply(as_txn_response(commit_failed(commit, error)))
        return
    try:
        log.coordinator.commit_offsets(
            commit,
            AS_OFFSET_COMMIT,
            exists_in(broker),
            log.moment(),
            lambda response: reply(as_txn_response(response)),
            InTransaction(*producer),
        )
    except StringTooLong as too_long:  # the verification may have waited, so the connection is not our caller
        context.refuse(too_long)
    log.append_records()


def as_offset_commit(request: TxnOffsetCommitRequest) -> OffsetCommitRequest:
    """Return the OffsetCommit with the same group, member and offsets."""
    Topic = OffsetCommitRequest.Topic

    def converted(requested: TxnOffsetCommitRequest.Topic.Partition) -> OffsetCommitRequest.Topic.Partition:
        return Topic.Partition(
            partition_index=requested.partition_index,
            committed_offset=requested.committed_offset,
            committed_leader_epoch=requested.committed_leader_epoch,
            committed_metadata=requested.committed_metadata,
        )

    return OffsetCommitRequest(
        group_id=request.group_id,
        generation_id_or_member_epoch=request.generation_id,
        member_id=request.member_id,
        group_instance_id=request.group_instance_id,
        topics=[Topic(name=topic.name, partitions=list(map(converted, topic.partitions))) for topic in request.topics],
    )


def as_txn_response(response: OffsetCommitResponse) -> TxnOffsetCommitResponse:
    """Return the response to TxnOffsetCommit with the same errors."""
    Topic = TxnOffsetCommitResponse.Topic
    topics = []
    for topic in response.topics:
        results = [
            Topic.Partition(partition_index=each.partition_index, error_code=each.error_code)
            for each in topic.partitions
        ]
        topics.append(Topic(name=topic.name, partitions=results))
    return TxnOffsetCommitResponse(topics=topics)


def end_txn(
    broker: Broker, request: EndTxnRequest, context: RequestContext, reply: Callable[[EndTxnResponse], None]
) -> None:
    """Commit or abort.  The response comes when the decision is committed; the markers follow."""
    producer = Identity(request.producer_id, request.producer_epoch)

    def rule(current: Transaction | None) -> Transaction:
        if context.api_version >= SECOND_PROTOCOL_SINCE:
            return rules.end_with_new_epoch(
                current, producer, request.committed, broker.wall_ms(), broker.transactions.new_id
            )
        return rules.end(current, producer, request.committed)

    def respond(outcome: Outcome) -> None:
        if isinstance(outcome, ErrorCode):
            reply(EndTxnResponse(error_code=known_error(outcome, context)))
        else:
            producer_id, epoch = outcome.next_producer
            response = EndTxnResponse(producer_id=producer_id, producer_epoch=epoch)
            broker.transactions.after_local_markers(request.transactional_id, partial(reply, response))

    broker.transactions.request(request.transactional_id, rule, respond)


def write_txn_markers(
    broker: Broker,
    request: WriteTxnMarkersRequest,
    context: RequestContext,
    reply: Callable[[WriteTxnMarkersResponse], None],
) -> None:
    """Write markers into partitions that this broker leads.  Answer when each is committed or refused."""
    Result = WriteTxnMarkersResponse.Marker
    response = WriteTxnMarkersResponse(markers=[])
    pending = sum(len(topic.partition_indexes) for requested in request.markers for topic in requested.topics)

    def written(result: WriteTxnMarkersResponse.Marker.Topic, index: int, error: ErrorCode) -> None:
        nonlocal pending
        result.partitions.append(Result.Topic.Partition(partition_index=index, error_code=error))
        pending -= 1
        if not pending:
            reply(response)

    if not pending:
        reply(response)
        return
    for requested in request.markers:
        producer = Identity(requested.producer_id, requested.producer_epoch)
        marker = Marker(COMMIT if requested.transaction_result else ABORT, requested.coordinator_epoch)
        results = [Result.Topic(name=topic.name, partitions=[]) for topic in requested.topics]
        response.markers.append(Result(producer_id=requested.producer_id, topics=results))
        for topic, result in zip(requested.topics, results, strict=True):
            for index in topic.partition_indexes:
                if producer.producer_id < 0 or producer.epoch < 0:
                    written(result, index, ErrorCode.INVALID_REQUEST)
                elif not has_transactions(broker.image):
                    written(result, index, ErrorCode.UNSUPPORTED_VERSION)
                else:
                    write_marker(broker, (topic.name, index), producer, marker, partial(written, result, index))
