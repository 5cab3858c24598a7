"""OffsetForLeaderEpoch: at which offset did a leader epoch end?

If a consumer's position is beyond that offset, it has read records that were truncated since.

Source: KIP-101, KIP-320; Kafka `Partition.lastOffsetForLeaderEpoch`.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.fetch import OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

Topic = OffsetForLeaderEpochResponse.Topic
Answer = OffsetForLeaderEpochResponse.Topic.Partition


def offset_for_leader_epoch(
    broker: Broker,
    request: OffsetForLeaderEpochRequest,
    context: RequestContext,
    reply: Callable[[OffsetForLeaderEpochResponse], None],
) -> None:
    """Answer for each partition with the largest epoch not above the requested one, and the end offset of that epoch."""
    topics = []
    for topic in request.topics:
        responses = []
        for requested in topic.partitions:
            response = Answer(error_code=ErrorCode.NONE, partition=requested.partition, leader_epoch=-1, end_offset=-1)
            try:
                partition = broker.partition_named(topic.topic, requested.partition)
                partition.check_leader(requested.current_leader_epoch)
                log = partition.log
                response.leader_epoch, response.end_offset = log.epochs.end_offset_for(
                    requested.leader_epoch, log.log_end_offset
                )
            except KafkaError as error:
                response.error_code = error.code
            responses.append(response)
        topics.append(Topic(topic=topic.topic, partitions=responses))
    reply(OffsetForLeaderEpochResponse(topics=topics))
