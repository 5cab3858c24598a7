"""Frees the logs of partitions that have moved away while this broker was not reading the metadata log.

A broker that reads the record of a finished reassignment deletes its log at once.  After a start or a snapshot, it only
sees that the partition has no replica here.  The controllers may as well have lost the reassignment that brought the
partition here, and then this log may be its last copy.  Epochs and offsets do not tell, because both are used again.

So the log is set aside, and the partition's leader is asked for the log's last batch.  The log is deleted only if the
leader has committed a batch with the same offset, epoch and checksum.  Logs that share a batch share all earlier ones.
It is deleted too if the leader's log starts above it: retention or DeleteRecords has taken those records, or later ones.

In any other case the log is kept, also if this broker stops before the answer.  Apache Kafka keeps every such log.
"""

import asyncio
import logging
from typing import TYPE_CHECKING, Any, NamedTuple

from minikafka.controller.image import NO_LEADER
from minikafka.log.partition_log import PartitionLog
from minikafka.network.broker_links import BrokerLinks
from minikafka.records.batch import HEADER_SIZE
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.fetch import FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse

if TYPE_CHECKING:
    from minikafka.broker import Broker

logger = logging.getLogger("minikafka.log")

RETRY_S = 2.0
CONSUMER = -1  # as a replica id
EARLIEST = -2  # as a timestamp


class MovedLog(NamedTuple):
    """A log that is set aside at `path`, with the offset of its last record and the header of that record's batch."""

    path: str
    topic_id: bytes
    partition: int
    last_offset: int
    last_header: bytes


class MovedLogs:
    """The logs that `broker` has set aside, and that may still turn out to be spare."""

    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.remover = broker.folders.remover
        self._fetches = BrokerLinks(broker, "moved-logs", version=13)
        self._lookups = BrokerLinks(broker, "log-starts", version=7)
        self._undecided: list[MovedLog] = []

    def set_aside(self, log: PartitionLog, topic_id: bytes, index: int) -> None:
        """Set aside the log of a partition that has no replica here, and start to ask whether it is still needed."""
        if log.log_start_offset == log.log_end_offset:  # it has no record
            self.remover.delete(log)
            return
        last_offset = log.log_end_offset - 1
        try:
            last_batch = log.read(last_offset, max_bytes=1, up_to=log.log_end_offset).records
        except KafkaError:
            last_batch = b""  # no batch of the leader equals this
        last_header = bytes(last_batch[:HEADER_SIZE])

        path = self.remover.set_aside(log, "the metadata has no such replica on this broker")
        if path:
            if not self._undecided:
                self.broker.background.start(self._decide_all(), "moved logs")
            self._undecided.append(MovedLog(path, topic_id, index, last_offset, last_header))

    async def _decide_all(self) -> None:
        """Ask the leaders until each log is deleted, or is known to be kept."""
        try:
            while self._undecided:
                await asyncio.sleep(RETRY_S)
                for moved in list(self._undecided):
                    is_spare = await self._is_spare(moved)
                    if is_spare is None:
                        continue
                    self._undecided.remove(moved)
                    if is_spare:
                        self.remover.delete_stray(
                            moved.path, "the leader of its partition has, or has deleted, its records"
                        )
                    else:
                        logger.warning(
                            "%s may have the only copy of some records: remove it if you do not need them", moved.path
                        )
        finally:
            self._fetches.close()
            self._lookups.close()

    async def _is_spare(self, moved: MovedLog) -> bool | None:
        """Return whether the leader has the last batch of a log or starts above it, or None if it cannot tell yet."""
        registration = self.broker.image.partition(moved.topic_id, moved.partition)
        if registration is None:
            return False
        if registration.leader == NO_LEADER:
            return None
        fetched = await self._fetch_last_batch(registration.leader, moved)
        if fetched is None:
            return None
        if fetched.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
            start = await self._log_start(registration.leader, moved)
            return None if start is None else start > moved.last_offset
        if not fetched.records:  # another error, or the leader has committed nothing at that offset so far
            return None
        return bytes(fetched.records[:HEADER_SIZE]) == moved.last_header

    async def _fetch_last_batch(self, leader: int, moved: MovedLog) -> FetchResponse.Topic.Partition | None:
        """Fetch one batch as a consumer, which gets only committed records.  Return None if there is no answer."""
        requested = FetchRequest.Topic.Partition(
            partition=moved.partition, fetch_offset=moved.last_offset, partition_max_bytes=1
        )
        request = FetchRequest(topics=[FetchRequest.Topic(topic_id=moved.topic_id, partitions=[requested])])
        response: FetchResponse | None = await _call(self._fetches, leader, request)
        if response is None or not response.responses:
            return None
        return response.responses[0].partitions[0]

    async def _log_start(self, leader: int, moved: MovedLog) -> int | None:
        """Return the first offset of the leader's log, or None if there is no answer."""
        topic = self.broker.image.topics.get(moved.topic_id)
        if topic is None:
            return None
        requested = ListOffsetsRequest.Topic.Partition(partition_index=moved.partition, timestamp=EARLIEST)
        topics = [ListOffsetsRequest.Topic(name=topic.name, partitions=[requested])]
        request = ListOffsetsRequest(replica_id=CONSUMER, topics=topics)
        response: ListOffsetsResponse | None = await _call(self._lookups, leader, request)
        if response is None:
            return None
        answer = response.topics[0].partitions[0]
        return None if answer.error_code else answer.offset


async def _call(links: BrokerLinks, node: int, request: object) -> Any:
    """Return a broker's response, or None if none comes."""
    responses: asyncio.Queue[Any] = asyncio.Queue()
    links.call(node, request, responses.put_nowait)
    return await responses.get()
