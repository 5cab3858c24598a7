"""DescribeProducers: the idempotent producers that a partition's leader remembers.

Source: KIP-664; Kafka `ReplicaManager.activeProducerState`.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from minikafka.topic_names import check_name
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.transactions import DescribeProducersRequest, DescribeProducersResponse

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

Topic = DescribeProducersResponse.Topic
Partition = Topic.Partition


def describe_producers(
    broker: Broker,
    request: DescribeProducersRequest,
    context: RequestContext,
    reply: Callable[[DescribeProducersResponse], None],
) -> None:
    """Answer what is known of each producer of these partitions, or NOT_LEADER_OR_FOLLOWER if another broker leads."""
    reply(
        DescribeProducersResponse(
            topics=[
                Topic(
                    name=requested.name,
                    partitions=[describe(broker, requested.name, index) for index in requested.partition_indexes],
                )
                for requested in request.topics
            ]
        )
    )


def describe(broker: Broker, topic: str, index: int) -> Partition:
    """Return the producers of one partition, or the error that says why they cannot be described."""
    try:
        check_name(topic)
        partition = broker.partition_named(topic, index)
        if not partition.leading:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    except KafkaError as error:
        return Partition(
            partition_index=index, error_code=error.code, error_message=str(error) or None, active_producers=[]
        )
    return Partition(
        partition_index=index,
        error_message=None,
        active_producers=[
            Partition.ActiveProducer(
                producer_id=id,
                producer_epoch=known.epoch,
                last_sequence=known.last_sequence,
                last_timestamp=known.last_timestamp,
                coordinator_epoch=known.coordinator_epoch,
                current_txn_start_offset=known.open_since,
            )
            for id, known in partition.log.producers.producers.items()
        ],
    )
