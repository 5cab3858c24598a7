"""DescribeTopicPartitions: topics in pages, for clusters whose metadata does not fit into one response.

    topics a (2 partitions) and b (3), at most 4 in a page
    -> a-0 a-1 b-0 b-1, next: b from 2
    -> b-2, no next

Topics are sorted by name, because the next page begins at a name.  Java's admin client describes topics with this API.
Unlike Metadata, it also lists the replicas that may lead a partition although they are not in sync (KIP-966).

Source: Kafka `DescribeTopicPartitionsRequestHandler`, `KRaftMetadataCache.describeTopicResponse`.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from minikafka.controller.image import NO_LEADER, MetadataImage, PartitionRegistration
from minikafka.handlers.internal_topics import is_internal
from minikafka.handlers.metadata import TOPIC_OPERATIONS, is_offline
from minikafka.topic_names import check_name
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.metadata import DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

Topic = DescribeTopicPartitionsResponse.Topic
Cursor = DescribeTopicPartitionsResponse.NextCursor


def describe_topic_partitions(
    broker: Broker,
    request: DescribeTopicPartitionsRequest,
    context: RequestContext,
    reply: Callable[[DescribeTopicPartitionsResponse], None],
) -> None:
    """Answer with the page that begins at the request's cursor."""
    image = broker.image
    cursor = request.cursor

    # Find the topics from the cursor on.  Refuse a cursor that points outside of the request.
    requested = {topic.name for topic in request.topics}
    first_name = cursor.topic_name if cursor is not None else ""
    names = sorted(name for name in requested or image.topic_ids if name >= first_name)
    is_outside = bool(requested) and first_name not in names
    if cursor is not None and (cursor.partition_index < 0 or is_outside):
        refused = [
            Topic(name=each.name, error_code=ErrorCode.INVALID_REQUEST, partitions=[]) for each in request.topics
        ]
        reply(DescribeTopicPartitionsResponse(topics=refused))
        return

    # Fill the page.  If it gets full, its cursor names the first partition that was left out.
    room = max(1, min(broker.settings.max_request_partition_size_limit, request.response_partition_limit))
    page = DescribeTopicPartitionsResponse(topics=[], next_cursor=None)
    for name in names:
        if room == 0:
            page.next_cursor = Cursor(topic_name=name, partition_index=0)
            break
        topic = image.topic(name)
        if topic is None:
            page.topics.append(absent(name))
            continue
        first = cursor.partition_index if cursor is not None and name == first_name else 0
        partitions = list(enumerate(topic.partitions))[first : first + room]
        page.topics.append(
            Topic(
                name=name,
                topic_id=topic.id,
                is_internal=is_internal(name),
                partitions=[described(image, index, each, context.listener) for index, each in partitions],
                topic_authorized_operations=TOPIC_OPERATIONS,
            )
        )
        room -= len(partitions)
        if first + len(partitions) < len(topic.partitions):
            page.next_cursor = Cursor(topic_name=name, partition_index=first + len(partitions))
            break
    reply(page)


def described(image: MetadataImage, index: int, registration: PartitionRegistration, listener: str) -> Topic.Partition:
    """Describe one partition for clients of `listener`, with the replicas that may lead although they are not in sync."""
    leader = image.brokers.get(registration.leader)
    error = ErrorCode.NONE
    if leader is None or leader.fenced:
        error = ErrorCode.LEADER_NOT_AVAILABLE
    elif leader.endpoint(listener) is None:
        error = ErrorCode.LISTENER_NOT_FOUND
    return Topic.Partition(
        error_code=error,
        partition_index=index,
        leader_id=NO_LEADER if error else registration.leader,
        leader_epoch=registration.leader_epoch,
        replica_nodes=list(registration.replicas),
        isr_nodes=list(registration.isr),
        eligible_leader_replicas=list(registration.elr),
        last_known_elr=list(registration.last_known_elr),
        offline_replicas=[each for each in registration.replicas if is_offline(image, registration, each, listener)],
    )


def absent(name: str) -> Topic:
    """Return the response for a topic that does not exist.  An illegal name gets INVALID_TOPIC_EXCEPTION."""
    error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    try:
        check_name(name)
    except KafkaError as refusal:
        error = refusal.code
    return Topic(
        name=name,
        error_code=error,
        is_internal=is_internal(name),
        partitions=[],
        topic_authorized_operations=TOPIC_OPERATIONS,
    )
