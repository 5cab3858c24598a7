"""Metadata: the brokers, and the leader of each partition.  It is every client's first request after ApiVersions.

The response comes from this broker's image, which is a moment behind the controller's.  If it names an old leader, the
client gets NOT_LEADER_OR_FOLLOWER from that broker, and asks again.

`controller_id` names a live broker, not the controller: admin calls go to any broker, which forwards them (KIP-590).

Source: Kafka `KafkaApis.handleTopicMetadataRequest`, `KRaftMetadataCache`.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from minikafka.controller.image import MetadataImage, PartitionRegistration
from minikafka.controller.image import Topic as TopicImage
from minikafka.handlers.internal_topics import is_internal
from minikafka.topic_names import check_name
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.metadata import MetadataRequest, MetadataResponse
from minikafka.wire.types import ZERO_UUID

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

Topic = MetadataResponse.Topic
Partition = MetadataResponse.Topic.Partition

LISTENER_NOT_FOUND_SINCE = 6
BY_ID_SINCE = 12
"""Versions 10 and 11 have the field for a topic id, but Kafka does not support it in them."""

# A client may ask which operations it is allowed.  Each has one bit, and all are allowed, because there are no ACLs.
TOPIC_OPERATIONS = 0b1101_1111_1000
"""READ WRITE CREATE DELETE ALTER DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS, from the lowest bit that is set."""
CLUSTER_OPERATIONS = 0b1_1111_1010_0000
"""CREATE ALTER DESCRIBE CLUSTER_ACTION DESCRIBE_CONFIGS ALTER_CONFIGS IDEMPOTENT_WRITE."""
NOT_REQUESTED = -(2**31)  # in place of these bits, if the client has not asked for them


def metadata(
    broker: Broker, request: MetadataRequest, context: RequestContext, reply: Callable[[MetadataResponse], None]
) -> None:
    """Answer with the brokers and the requested topics."""
    image = broker.image

    # List the brokers that the client can reach through its listener.
    brokers = []
    for node in image.brokers.values():
        endpoint = node.endpoint(context.listener)
        if endpoint is not None and not node.fenced:
            brokers.append(
                MetadataResponse.Broker(node_id=node.id, host=endpoint.host, port=endpoint.port, rack=node.rack)
            )
    cluster_operations = CLUSTER_OPERATIONS if request.include_cluster_authorized_operations else NOT_REQUESTED
    response = MetadataResponse(
        brokers=brokers,
        cluster_id=image.cluster_id,
        controller_id=broker.any_live_broker(),
        topics=[],
        cluster_authorized_operations=cluster_operations,
    )
    operations = TOPIC_OPERATIONS if request.include_topic_authorized_operations else NOT_REQUESTED
    requested = request.topics

    # Null asks for all topics.  In version 0, an empty list does.
    if requested is None or (context.api_version == 0 and not requested):
        response.topics = [describe(image, topic, context, operations) for topic in image.topics.values()]
        reply(response)
        return

    # An ill-formed request is refused as a whole.  That response lists no brokers, as in Kafka.
    refusal = request_error(requested, context.api_version)
    if refusal is not None:
        reply(
            MetadataResponse(
                brokers=[],
                cluster_id=None,
                controller_id=-1,
                error_code=refusal,
                topics=[absent(each.name or "", refusal, each.topic_id) for each in requested],
                cluster_authorized_operations=NOT_REQUESTED,
            )
        )
        return

    # Describe each topic, and start to create the missing ones if that is allowed.
    missing: list[str] = []
    for each in without_duplicates(requested):
        by_id = each.topic_id != ZERO_UUID
        topic = image.topics.get(each.topic_id) if by_id else image.topic(each.name or "")
        if topic is not None:
            response.topics.append(describe(image, topic, context, operations))
        elif by_id:
            response.topics.append(absent(None, ErrorCode.UNKNOWN_TOPIC_ID, each.topic_id))
        else:
            name = each.name or ""
            try:
                check_name(name)
            except KafkaError as error:
                response.topics.append(absent(name, error.code))
                continue
            response.topics.append(absent(name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))
            missing.append(name)
    if missing and request.allow_auto_topic_creation and broker.settings.auto_create_topics_enable:
        broker.auto_creation.create_soon(missing)  # the client asks again, and finds them
    reply(response)


def request_error(requested: list[MetadataRequest.Topic], version: int) -> ErrorCode | None:
    """Return the error for a request whose topic ids and names are not valid in `version`, or None."""
    if version < BY_ID_SINCE:
        uses_ids = any(each.name is None or each.topic_id != ZERO_UUID for each in requested)
        return ErrorCode.INVALID_REQUEST if uses_ids else None
    lacks_a_name = any(each.name is None for each in requested)
    if lacks_a_name and all(each.topic_id == ZERO_UUID for each in requested):
        return ErrorCode.UNKNOWN_SERVER_ERROR  # the mistake is the client's, but this is what Kafka answers
    return None


def without_duplicates(requested: list[MetadataRequest.Topic]) -> list[MetadataRequest.Topic]:
    """Return the topics without duplicates.  If any is requested by id, those requested by name are ignored."""
    by_id = {each.topic_id: each for each in requested if each.topic_id != ZERO_UUID}
    if by_id:
        return list(by_id.values())
    by_name = {each.name: each for each in requested}
    return list(by_name.values())


def absent(name: str | None, error: ErrorCode, topic_id: bytes = ZERO_UUID) -> Topic:
    """Return the response for a topic that cannot be described because of `error`."""
    return Topic(
        error_code=error,
        name=name,
        topic_id=topic_id,
        is_internal=name is not None and is_internal(name),
        partitions=[],
        topic_authorized_operations=NOT_REQUESTED,
    )


def describe(image: MetadataImage, topic: TopicImage, context: RequestContext, operations: int) -> Topic:
    """Return what a client is told of a topic.  It depends on the listener that the client uses."""
    return Topic(
        error_code=ErrorCode.NONE,
        name=topic.name,
        topic_id=topic.id,
        is_internal=is_internal(topic.name),
        partitions=[
            describe_partition(image, index, registration, context)
            for index, registration in enumerate(topic.partitions)
        ],
        topic_authorized_operations=operations,
    )


def describe_partition(
    image: MetadataImage, index: int, registration: PartitionRegistration, context: RequestContext
) -> Partition:
    """Return leader and replicas of a partition.  The leader is named only if the client can reach it.

    Version 0 has no field for offline replicas.  It lists the other replicas, with the error REPLICA_NOT_AVAILABLE.
    """
    error = leader_error(image, registration.leader, context)
    replicas = list(registration.replicas)
    isr = list(registration.isr)
    offline = [replica for replica in replicas if is_offline(image, registration, replica, context.listener)]
    if context.api_version == 0 and offline:
        replicas = [replica for replica in replicas if replica not in offline]
        isr = [replica for replica in isr if replica not in offline]
        error = error or ErrorCode.REPLICA_NOT_AVAILABLE
    return Partition(
        error_code=error,
        partition_index=index,
        leader_id=registration.leader if error in (ErrorCode.NONE, ErrorCode.REPLICA_NOT_AVAILABLE) else -1,
        leader_epoch=registration.leader_epoch,
        replica_nodes=replicas,
        isr_nodes=isr,
        offline_replicas=offline,
    )


def leader_error(image: MetadataImage, leader: int, context: RequestContext) -> ErrorCode:
    """Return why the client cannot reach the leader, or NONE.  Older clients do not know LISTENER_NOT_FOUND."""
    registered = image.brokers.get(leader)
    if registered is None or registered.fenced:
        return ErrorCode.LEADER_NOT_AVAILABLE
    if registered.endpoint(context.listener) is None:
        knows_the_error = context.api_version >= LISTENER_NOT_FOUND_SINCE
        return ErrorCode.LISTENER_NOT_FOUND if knows_the_error else ErrorCode.LEADER_NOT_AVAILABLE
    return ErrorCode.NONE


def is_offline(image: MetadataImage, registration: PartitionRegistration, replica: int, listener: str) -> bool:
    """Return whether clients of `listener` cannot read from `replica`.

    This is so if its broker or its log directory is gone, or if the broker has no such listener.
    """
    holder = image.brokers.get(replica)
    return (
        holder is None
        or holder.fenced
        or holder.endpoint(listener) is None
        or not holder.has_online(registration.directory_of(replica))
    )
