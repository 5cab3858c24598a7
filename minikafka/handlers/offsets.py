"""Offsets of groups: commit, fetch, delete, at the group's coordinator.

OffsetFetch asks for one group before version 8, and for several since.  The coordinator answers for one group at a
time, in the newer form.  Older requests and responses are converted here.

Source: Kafka `KafkaApis` (`handleOffsetCommitRequest`, `handleOffsetFetchRequest`, `handleOffsetDeleteRequest`).
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from minikafka.groups.coordinator import commit_failed
from minikafka.handlers.groups import coordinator_of
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.offsets import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetDeleteRequest,
    OffsetDeleteResponse,
    OffsetFetchRequest,
    OffsetFetchResponse,
)

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

SEVERAL_GROUPS_SINCE = 8
GROUP_ERROR_SINCE = 2
RequestedGroup = OffsetFetchRequest.Group
FetchedGroup = OffsetFetchResponse.Group


def exists_in(broker: Broker) -> Callable[[str, int], bool]:
    """Return a function that checks whether the cluster has the partition (topic, index)."""
    return lambda topic, index: broker.registration_named(topic, index) is not None


def offset_commit(
    broker: Broker, request: OffsetCommitRequest, context: RequestContext, reply: Callable[[OffsetCommitResponse], None]
) -> None:
    """Store the offsets of a group.  Answer when their records are committed."""
    try:
        log = coordinator_of(broker, request.group_id, may_be_empty=True)
    except KafkaError as error:
        reply(commit_failed(request, error.code))
        return
    log.coordinator.commit_offsets(request, context.api_version, exists_in(broker), log.moment(), reply)
    log.append_records()


def offset_fetch(
    broker: Broker, request: OffsetFetchRequest, context: RequestContext, reply: Callable[[OffsetFetchResponse], None]
) -> None:
    """Answer with the committed offsets of groups.  With `require_stable`, wait for earlier commits first."""
    version = context.api_version
    several = version >= SEVERAL_GROUPS_SINCE
    requested = request.groups if several else [as_group(request)]
    fetched: dict[int, FetchedGroup] = {}

    def respond(number: int, group: FetchedGroup) -> None:
        """Note the result for the group at the position `number`.  The last result sends the response."""
        fetched[number] = group
        if len(fetched) < len(requested):
            return
        if several:
            reply(OffsetFetchResponse(groups=[fetched[number] for number in range(len(requested))]))
        else:
            reply(as_single(group, requested[0], version))

    if not requested:
        reply(OffsetFetchResponse(groups=[]))
    for number, group in enumerate(requested):
        try:
            log = coordinator_of(broker, group.group_id, may_be_empty=True)
        except KafkaError as error:
            respond(number, FetchedGroup(group_id=group.group_id, error_code=error.code))
            continue
        log.coordinator.fetch_offsets(group, request.require_stable, log.moment(), partial(respond, number))
        log.append_records()


def as_group(request: OffsetFetchRequest) -> RequestedGroup:
    """Convert a request older than version 8 to one group of a newer request."""
    topics = None
    if request.topics is not None:
        topics = [
            RequestedGroup.Topic(name=topic.name, partition_indexes=topic.partition_indexes) for topic in request.topics
        ]
    return RequestedGroup(group_id=request.group_id, topics=topics)


def as_single(group: FetchedGroup, requested: RequestedGroup, version: int) -> OffsetFetchResponse:
    """Convert a group's response to a response older than version 8.  Version 1 has its errors in the partitions."""
    Topic = OffsetFetchResponse.Topic
    error_code = group.error_code
    if version < GROUP_ERROR_SINCE and error_code != ErrorCode.NONE:
        return OffsetFetchResponse(
            topics=[
                Topic(
                    name=topic.name,
                    partitions=[
                        Topic.Partition(partition_index=index, committed_offset=-1, metadata="", error_code=error_code)
                        for index in topic.partition_indexes
                    ],
                )
                for topic in requested.topics or []
            ]
        )
    return OffsetFetchResponse(
        error_code=error_code,
        topics=[
            Topic(
                name=topic.name,
                partitions=[
                    Topic.Partition(
                        partition_index=each.partition_index,
                        committed_offset=each.committed_offset,
                        committed_leader_epoch=each.committed_leader_epoch,
                        metadata=each.metadata,
                        error_code=each.error_code,
                    )
                    for each in topic.partitions
                ],
            )
            for topic in group.topics
        ],
    )


def offset_delete(
    broker: Broker, request: OffsetDeleteRequest, context: RequestContext, reply: Callable[[OffsetDeleteResponse], None]
) -> None:
    """Delete offsets of a group.  Answer when the deletion is committed."""
    try:
        log = coordinator_of(broker, request.group_id)
    except KafkaError as error:
        reply(OffsetDeleteResponse(error_code=error.code))
        return
    log.coordinator.delete_offsets(request, exists_in(broker), log.moment(), reply)
    log.append_records()
