"""Resetting the offsets of a group, so that it reads records again or skips them.

Kafka has no request for this.  A tool computes the new offsets, and commits them as a consumer would.

Source: KIP-122.
"""

from collections.abc import Mapping
from typing import NamedTuple

from minikafka.client import admin
from minikafka.client.cluster import Cluster
from minikafka.client.offsets import EARLIEST, LATEST, TopicPartition, offsets_at
from minikafka.topic_names import some_of
from minikafka.wire.errors import ErrorCode, KafkaError

INACTIVE = ("Empty", "Dead")


class Target(NamedTuple):
    """Where a group goes.  At most one field is set; if none is, the group keeps its committed offsets."""

    earliest: bool = False
    latest: bool = False
    offset: int | None = None
    time_ms: int | None = None  # the first record from this time on
    shift: int = 0  # added to the committed offset


async def check_inactive(cluster: Cluster, group: str) -> None:
    """Raise NON_EMPTY_GROUP if the group has members, because they would overwrite the new offsets."""
    state = (await admin.describe_group(cluster, group)).group_state
    if state not in INACTIVE:
        reason = f"offsets can only be reset while the group '{group}' is inactive; it is {state}"
        raise KafkaError(ErrorCode.NON_EMPTY_GROUP, reason)


def check_shiftable(partitions: list[TopicPartition], committed: Mapping[TopicPartition, admin.Committed]) -> None:
    """Raise INVALID_REQUEST if a partition has no committed offset.  Any default could make the group skip records."""
    uncommitted = [f"{topic}-{index}" for topic, index in partitions if (topic, index) not in committed]
    if uncommitted:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"there is no committed offset to shift for {some_of(uncommitted)}")


async def new_offsets(
    cluster: Cluster,
    partitions: list[TopicPartition],
    committed: Mapping[TopicPartition, admin.Committed],
    target: Target,
) -> dict[TopicPartition, int]:
    """Return the offset of `target` in each partition.  An offset outside of the log is moved to its nearest end.

    Raises KafkaError, also if a partition that is to be shifted has no committed offset.
    """
    if target.shift:
        check_shiftable(partitions, committed)
    await cluster.refresh(sorted({topic for topic, _ in partitions}))
    first = await offsets_at(cluster, partitions, EARLIEST)
    last = await offsets_at(cluster, partitions, LATEST)
    if target.earliest:
        offsets = first
    elif target.latest:
        offsets = last
    elif target.offset is not None:
        offsets = dict.fromkeys(partitions, target.offset)
    elif target.time_ms is not None:
        found = await offsets_at(cluster, partitions, target.time_ms)
        offsets = {each: offset if offset >= 0 else last[each] for each, offset in found.items()}
    else:
        offsets = {}
        for partition in partitions:
            if partition in committed:
                offsets[partition] = committed[partition].offset + target.shift
            else:
                offsets[partition] = last[partition]

    inside_log = {}
    for partition, offset in offsets.items():
        inside_log[partition] = min(max(offset, first[partition]), last[partition])
    return inside_log
