"""DescribeLogDirs: which partitions are in each log directory of this broker, and how large they are.

    kafka-log-dirs --describe, and the sizes of topics in user interfaces

A log directory that can no longer be read is listed with KAFKA_STORAGE_ERROR and no partitions.  Replicas never move between
log directories here, so there are no "future" replicas.  The size of a disk is reported as unknown (-1), and so
is its free space, except that a full disk has 0.

Source: KIP-113, KIP-827; Kafka `ReplicaManager.describeLogDirs`.
"""

from collections.abc import Callable
from itertools import groupby
from operator import itemgetter
from typing import TYPE_CHECKING

from minikafka.log.data_folder import DataFolder
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.cluster import DescribeLogDirsRequest, DescribeLogDirsResponse

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

LogDir = DescribeLogDirsResponse.LogDir


def describe_log_dirs(
    broker: Broker,
    request: DescribeLogDirsRequest,
    context: RequestContext,
    reply: Callable[[DescribeLogDirsResponse], None],
) -> None:
    """Answer with the sizes of the partitions that are asked for, by log directory; None asks for all."""
    wanted = None
    if request.topics is not None:
        wanted = {(topic.topic, index) for topic in request.topics for index in topic.partitions}
    reply(DescribeLogDirsResponse(results=[describe(log_dir, wanted) for log_dir in broker.folders.folders]))


def describe(folder: DataFolder, wanted: set[tuple[str, int]] | None) -> LogDir:
    """Describe one log directory, with those of its partitions that are `wanted`."""
    if not folder.online:
        return LogDir(error_code=ErrorCode.KAFKA_STORAGE_ERROR, log_dir=folder.path, topics=[])
    held = sorted(partition for partition in folder.logs if wanted is None or partition in wanted)
    topics = []
    for name, keys in groupby(held, key=itemgetter(0)):
        partitions = []
        for _, index in keys:
            log = folder.logs[name, index]
            lag = max(0, log.high_watermark - log.log_end_offset)
            partitions.append(LogDir.Topic.Partition(partition_index=index, partition_size=log.size, offset_lag=lag))
        topics.append(LogDir.Topic(name=name, partitions=partitions))
    return LogDir(log_dir=folder.path, usable_bytes=0 if folder.is_full else -1, topics=topics)
