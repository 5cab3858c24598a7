"""Offsets by time: where a partition begins and ends, and which record was the first at or after a moment.

Source: KIP-79 (ListOffsets by time), KIP-734 (the largest timestamp).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from mini_former.attributes import keep_former_names
from minikafka.client.cluster import Cluster
from minikafka.wire.errors import KafkaError, error_named
from minikafka.wire.messages.fetch import ListOffsetsRequest, ListOffsetsResponse

TopicPartition = tuple[str, int]
"""The name of a topic, and the index of one of its partitions."""

# Special values that may be given instead of a time.
LATEST = -1
EARLIEST = -2
MAX_TIMESTAMP = -3


class Found(NamedTuple):
    """An offset and its record's timestamp.  `offset` is -1 if all records are older; a log's ends have timestamp -1."""

    offset: int
    timestamp_ms: int


async def find_offsets(
    cluster: Cluster, wanted: Mapping[TopicPartition, int], read_committed: bool = False
) -> dict[TopicPartition, Found]:
    """Return each partition's offset for a time in ms, or for LATEST, EARLIEST or MAX_TIMESTAMP.

    read_committed  makes LATEST the last stable offset

    Raises KafkaError if no attempt succeeds within the cluster's `timeouts.total`.
    """
    found: dict[TopicPartition, Found] = {}

    async def attempt() -> dict[TopicPartition, Found]:
        by_leader: dict[int, list[TopicPartition]] = {}
        try:
            for partition in wanted:
                if partition not in found:
                    by_leader.setdefault(cluster.leader(*partition), []).append(partition)
            for leader, partitions in by_leader.items():
                timestamps = {partition: wanted[partition] for partition in partitions}
                response = await cluster.ask(leader, _request(timestamps, read_committed))
                found.update(_read(response))
        except KafkaError as error:
            if error.code.refreshes_metadata:
                await cluster.refresh(sorted({topic for topic, _ in wanted}))
            raise
        return found

    return await cluster.retrying(attempt)


async def offsets_at(cluster: Cluster, places: Iterable[TopicPartition], when: int) -> dict[TopicPartition, int]:
    """Return the offset of each partition in `places` for one time in ms, or for LATEST or EARLIEST."""
    found = await find_offsets(cluster, dict.fromkeys(places, when))
    return {partition: each.offset for partition, each in found.items()}


def _request(timestamps: Mapping[TopicPartition, int], read_committed: bool) -> ListOffsetsRequest:
    topics: dict[str, list[ListOffsetsRequest.Topic.Partition]] = {}
    for (topic, partition), timestamp in timestamps.items():
        topics.setdefault(topic, []).append(
            ListOffsetsRequest.Topic.Partition(partition_index=partition, timestamp=timestamp)
        )
    return ListOffsetsRequest(
        replica_id=-1,
        isolation_level=int(read_committed),
        topics=[ListOffsetsRequest.Topic(name=name, partitions=parts) for name, parts in topics.items()],
        timeout_ms=30_000,
    )


def _read(response: ListOffsetsResponse) -> dict[TopicPartition, Found]:
    found = {}
    for topic in response.topics:
        for each in topic.partitions:
            if each.error_code:
                raise KafkaError(error_named(each.error_code))
            found[topic.name, each.partition_index] = Found(each.offset, each.timestamp)
    return found


keep_former_names(globals())
