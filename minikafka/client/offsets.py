"""Offsets by time: where a partition begins and ends, and which record was the first at or after a moment.

Source: KIP-79 (ListOffsets by time), KIP-734 (the largest timestamp).
"""

import asyncio
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import NamedTuple

from minikafka.client.cluster import Cluster, Pauses
from minikafka.client.outcomes import NoAnswer
from minikafka.wire.errors import ErrorCode, KafkaError, error_named
from minikafka.wire.messages.fetch import ListOffsetsRequest, ListOffsetsResponse

TopicPartition = tuple[str, int]
"""The name of a topic, and the index of one of its partitions."""

# Special values that may be given instead of a time.
LATEST = -1
EARLIEST = -2
MAX_TIMESTAMP = -3

FAILOVER_S = 15.0
"""How long `available_offsets` waits by default for a leader that fails.  By then, another replica usually leads."""
_ATTEMPT_S = 5.0
"""How long it waits for one response, before it asks the cluster again who leads."""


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


async def available_offsets(
    cluster: Cluster, wanted: Mapping[TopicPartition, int], read_committed: bool = False, wait_s: float = FAILOVER_S
) -> tuple[dict[TopicPartition, int], dict[TopicPartition, KafkaError]]:
    """Return the offsets that the leaders tell within `wait_s`, and an error for each other partition.

    The other arguments are those of `find_offsets`.  A partition without a leader is not waited for.
    """
    offsets: dict[TopicPartition, int] = {}
    errors: dict[TopicPartition, KafkaError] = {}

    async def ask(leader: int, timestamps: dict[TopicPartition, int]) -> None:
        # The partitions count as failed until the response comes, because the time may run out before.
        silence = NoAnswer(ErrorCode.REQUEST_TIMED_OUT, f"broker {leader} has not answered", leader)
        errors.update(dict.fromkeys(timestamps, silence))
        timeout_s = min(_ATTEMPT_S, cluster.timeouts.request)
        try:
            response: ListOffsetsResponse = await cluster.ask(leader, _request(timestamps, read_committed), timeout_s)
        except KafkaError as error:
            errors.update(dict.fromkeys(timestamps, error))
            return
        for topic in response.topics:
            for each in topic.partitions:
                partition = (topic.name, each.partition_index)
                if each.error_code:
                    errors[partition] = KafkaError(error_named(each.error_code))
                else:
                    offsets[partition] = each.offset
                    errors.pop(partition, None)

    async def ask_all_leaders() -> bool:
        """Ask for the offsets that are still missing, and return whether another attempt may find more."""
        by_leader: dict[int, dict[TopicPartition, int]] = {}
        for partition, timestamp in wanted.items():
            if partition not in offsets:
                try:
                    by_leader.setdefault(cluster.leader(*partition), {})[partition] = timestamp
                except KafkaError as error:
                    errors[partition] = error
        await asyncio.gather(*(ask(leader, timestamps) for leader, timestamps in by_leader.items()))
        failed = [partition for requested in by_leader.values() for partition in requested if partition in errors]
        return any(errors[partition].code.retriable for partition in failed)

    # Ask all leaders at once, so that a silent one holds up no other.  Repeat that while a failover may be under way.
    if not wanted:
        return offsets, errors
    pauses = Pauses(cluster.random)
    with suppress(TimeoutError):
        async with asyncio.timeout(wait_s):
            while await ask_all_leaders():
                await asyncio.sleep(pauses.next_s())
                with suppress(KafkaError):
                    await cluster.refresh(sorted({topic for topic, _ in errors}))
    return offsets, errors


async def offsets_at(
    cluster: Cluster, topic_partitions: Iterable[TopicPartition], when: int
) -> dict[TopicPartition, int]:
    """Return the offset of each partition in `topic_partitions` for one time in ms, or for LATEST or EARLIEST."""
    found = await find_offsets(cluster, dict.fromkeys(topic_partitions, when))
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
