"""DescribeQuorum: who leads the metadata log, and how far every controller and broker has got.

    voters      the controllers; the leader knows up to which offset each log agrees with its own
    observers   brokers that are not controllers; each asks for what follows the last offset that it has read

Kafka names the log like a topic, `__cluster_metadata`, and counts its offsets as in any partition: the high watermark
is one more than the last committed offset.  The time of the last contact is reported as -1, because Raft only counts
ticks.

Source: KIP-595, KIP-836; Kafka `KafkaRaftClient.handleDescribeQuorumRequest`.
"""

from collections.abc import Iterable, Mapping

from minikafka.controller.image import MetadataImage
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.cluster import DescribeQuorumRequest, DescribeQuorumResponse
from raft.node import Node as RaftNode

METADATA_TOPIC = "__cluster_metadata"
LISTENER = "CONTROLLER"
NOWHERE = "This server does not host this topic-partition."
UNKNOWN = -1

Topic = DescribeQuorumResponse.Topic
Partition = Topic.Partition
ReplicaState = DescribeQuorumResponse.ReplicaState
Node = DescribeQuorumResponse.Node


def describe_quorum(
    request: DescribeQuorumRequest,
    raft: RaftNode,
    epoch: int,
    image: MetadataImage,
    voters: Mapping[int, tuple[str, int]],
    waiting: Iterable[tuple[int, int]],
) -> DescribeQuorumResponse:
    """Describe the active controller's metadata log.  Any other partition gets UNKNOWN_TOPIC_OR_PARTITION.

    epoch     the Raft term in which this controller has become active
    waiting   each broker that waits for the next record, and the last offset it has read
    """
    response = DescribeQuorumResponse(error_message="", topics=[], nodes=[])
    for requested in request.topics:
        topic = Topic(topic_name=requested.topic_name, partitions=[])
        for each in requested.partitions:
            if requested.topic_name == METADATA_TOPIC and each.partition_index == 0:
                topic.partitions.append(metadata_log(raft, epoch, image, dict(waiting)))
                response.nodes = controllers(voters)
            else:
                topic.partitions.append(
                    Partition(
                        partition_index=each.partition_index,
                        error_code=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
                        error_message=NOWHERE,
                        current_voters=[],
                        observers=[],
                    )
                )
        response.topics.append(topic)
    return response


def metadata_log(raft: RaftNode, epoch: int, image: MetadataImage, waiting: dict[int, int]) -> Partition:
    """Return the state of the log as its leader sees it.  A broker without a waiting fetch has an unknown offset."""
    ends = {member: progress.match_index for member, progress in raft.progress.items()}
    ends[raft.id] = raft.log.last_index
    observers = sorted(broker for broker in image.brokers if broker not in ends)
    observer_ends = {broker: last_read + 1 for broker, last_read in waiting.items()}
    return Partition(
        partition_index=0,
        error_message="",
        leader_id=raft.id,
        leader_epoch=epoch,
        high_watermark=image.offset + 1,
        current_voters=[ReplicaState(replica_id=id, log_end_offset=ends[id] + 1) for id in sorted(ends)],
        observers=[ReplicaState(replica_id=id, log_end_offset=observer_ends.get(id, UNKNOWN)) for id in observers],
    )


def controllers(voters: Mapping[int, tuple[str, int]]) -> list[Node]:
    """Return the address of each controller, from controller.quorum.voters."""
    return [
        Node(node_id=id, listeners=[Node.Listener(name=LISTENER, host=host, port=port)])
        for id, (host, port) in sorted(voters.items())
    ]
