"""The requests with which a client reassigns partitions.  Every function raises KafkaError.

    set_throttle ── reassign ── under_way and backlog, until all is copied ── elect_preferred ── remove_throttle

The controller runs a reassignment by itself, also after the client has ended.  But nobody else removes a throttle.

Source: KIP-455, KIP-73, KIP-460; Kafka's `ReassignPartitionsCommand`.
"""

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress

from minikafka.client import admin
from minikafka.client.cluster import Cluster, raise_for
from minikafka.client.offsets import TopicPartition
from minikafka.client.rebalance_plan import Assignment
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.cluster import DescribeLogDirsRequest
from minikafka.wire.messages.topics import (
    AlterPartitionReassignmentsRequest,
    ListPartitionReassignmentsRequest,
)

RATES = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
SENDERS = "leader.replication.throttled.replicas"
RECEIVERS = "follower.replication.throttled.replicas"
ALL_BROKERS = ""
SIZES_TIMEOUT_S = 2.0


async def under_way(cluster: Cluster) -> tuple[Assignment, Assignment]:
    """Return the replicas that the moving partitions had before, and those that they will have."""
    response = await admin.ask_controller(cluster, ListPartitionReassignmentsRequest(topics=None))
    before: Assignment = {}
    after: Assignment = {}
    for topic in response.topics:
        for moving in topic.partitions:
            partition = (topic.name, moving.partition_index)
            before[partition] = [broker for broker in moving.replicas if broker not in moving.adding_replicas]
            after[partition] = [broker for broker in moving.replicas if broker not in moving.removing_replicas]
    return before, after


async def reassign(cluster: Cluster, targets: Mapping[TopicPartition, list[int] | None], resizes: bool = True) -> None:
    """Start moving partitions.  The target None cancels a reassignment.  `resizes` allows another number of replicas."""
    Topic = AlterPartitionReassignmentsRequest.Topic
    topics = [
        Topic(name=name, partitions=[Topic.Partition(partition_index=i, replicas=targets[name, i]) for i in indexes])
        for name, indexes in admin.by_topic(targets).items()
    ]
    request = AlterPartitionReassignmentsRequest(topics=topics, allow_replication_factor_change=resizes)
    response = await admin.ask_controller(cluster, request)
    for topic in response.responses:
        for each in topic.partitions:
            if each.error_code != ErrorCode.NO_REASSIGNMENT_IN_PROGRESS:
                raise_for(each.error_code, f"{topic.name}-{each.partition_index}: {each.error_message}")


async def backlog(cluster: Cluster, targets: Assignment) -> tuple[int, set[int]]:
    """Return how many bytes the `targets` lack on the brokers that answer, and those of their brokers that are silent."""
    sizes: dict[TopicPartition, dict[int, int]] = defaultdict(dict)
    answered = set()
    topics = [
        DescribeLogDirsRequest.Topic(topic=name, partitions=each) for name, each in admin.by_topic(targets).items()
    ]

    async def ask(broker: int) -> None:
        with suppress(KafkaError):
            response = await cluster.ask(broker, DescribeLogDirsRequest(topics=topics), SIZES_TIMEOUT_S)
            answered.add(broker)
            for log_dir in response.results:
                for topic in log_dir.topics:
                    for each in topic.partitions:
                        sizes[topic.name, each.partition_index][broker] = each.partition_size

    await asyncio.gather(*map(ask, cluster.brokers))
    missing_bytes = 0
    for partition, size_by_broker in sizes.items():
        largest = max(size_by_broker.values())
        for broker in answered.intersection(targets[partition]):
            missing_bytes += largest - size_by_broker.get(broker, 0)
    silent = {broker for replicas in targets.values() for broker in replicas} - answered
    return missing_bytes, silent


async def elect_preferred(cluster: Cluster, topic_partitions: Iterable[TopicPartition]) -> None:
    """Let the preferred leaders of these partitions lead.  One that is not in sync is skipped."""
    await admin.elect_leaders(cluster, topic_partitions)


async def set_throttle(cluster: Cluster, before: Assignment, targets: Assignment, rate: int) -> None:
    """Limit the bytes per second that each broker sends, and that it receives, for the new replicas of `targets`."""
    # Kafka's tool sets a rate on each broker.  A rate for all brokers can be removed even while one of them is down.
    await admin.alter_configs(cluster, admin.BROKER, ALL_BROKERS, [(key, admin.SET, str(rate)) for key in RATES])
    changes = {}
    for name, indexes in admin.by_topic(targets).items():
        old = {f"{index}:{broker}" for index in indexes for broker in before[name, index]}
        new = {f"{index}:{broker}" for index in indexes for broker in targets[name, index]} - old
        changes[name] = [(SENDERS, admin.SET, ",".join(sorted(old))), (RECEIVERS, admin.SET, ",".join(sorted(new)))]
    await admin.alter_configs_of_many(cluster, admin.TOPIC, changes)


async def is_throttled(cluster: Cluster) -> bool:
    """Return whether a rate is set for all brokers."""
    found = await admin.describe_configs(cluster, admin.BROKER, [ALL_BROKERS])
    return any(each.name in RATES for each in found[ALL_BROKERS])


async def remove_throttle(cluster: Cluster) -> None:
    """Remove the throttled replicas of all topics.  The rate goes last, since `is_throttled` looks at it."""
    await cluster.retrying(cluster.refresh)
    deletions = [(key, admin.DELETE, None) for key in (SENDERS, RECEIVERS)]
    await admin.alter_configs_of_many(cluster, admin.TOPIC, dict.fromkeys(cluster.topics, deletions))
    await admin.alter_configs(cluster, admin.BROKER, ALL_BROKERS, [(key, admin.DELETE, None) for key in RATES])
