"""The group coordinators of a broker: one for each partition of __consumer_offsets that it leads.

groups/coordinator.py decides, and coordinator_log.py connects it to its partition.  This file adds what only groups need.

Source: Kafka `GroupCoordinatorService`.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from minikafka.coordinator_log import CoordinatorLog, CoordinatorLogs, logger
from minikafka.groups.consumer_protocol.assignors import ASSIGNORS
from minikafka.groups.coordinator import GroupCoordinator
from minikafka.groups.settings import GroupSettings
from minikafka.handlers.internal_topics import GROUP_OFFSETS
from minikafka.records.batch import build_batch
from minikafka.settings.typed_settings import KafkaSettings

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.replication.partition import Partition

MINUTE_MS = 60_000


class Coordinating(CoordinatorLog[GroupCoordinator]):
    """One partition of __consumer_offsets that this broker leads, with the coordinator of its groups."""

    def __init__(self, broker: Broker, partition: Partition, settings: GroupSettings) -> None:
        coordinator = GroupCoordinator(partition.index, settings, broker.random, lambda: broker.image)
        super().__init__(broker, partition, coordinator)

    def next_batch(self, wall_ms: int) -> bytearray:
        """Return the next batch to append.  Offsets of a transaction, and its marker, name their producer."""
        records = self.coordinator.take_records()
        transaction = self.coordinator.membership.writes.taken_transaction
        if transaction is None:
            return build_batch(records, timestamp_ms=wall_ms)
        return build_batch(
            records,
            timestamp_ms=wall_ms,
            producer_id=transaction.producer_id,
            producer_epoch=transaction.producer_epoch,
            transactional=True,
            control=transaction.is_marker,
        )


class Coordination(CoordinatorLogs[Coordinating]):
    """All group coordinators of `broker`."""

    def __init__(self, broker: Broker) -> None:
        self.settings = group_settings(broker.settings)
        super().__init__(broker, GROUP_OFFSETS, lambda partition: Coordinating(broker, partition, self.settings))

    def find(self, group_id: str) -> Coordinating:
        """Return the coordinator of a group.  Raises NOT_COORDINATOR if it is not on this broker."""
        return self.responsible_for(group_id)

    def topic_deleted(self, topic: str) -> None:
        """Forget the committed offsets of a deleted topic."""
        for log in self.led.values():
            log.coordinator.topic_deleted(topic)
            log.append_records()


def group_settings(settings: KafkaSettings) -> GroupSettings:
    """Return the settings of server.properties that group coordinators need."""
    return GroupSettings(
        initial_rebalance_delay_ms=settings.group_initial_rebalance_delay_ms,
        session_timeout_ms_min=settings.group_min_session_timeout_ms,
        session_timeout_ms_max=settings.group_max_session_timeout_ms,
        group_size_max=settings.group_max_size,
        offset_metadata_bytes_max=settings.offset_metadata_max_bytes,
        commit_timeout_ms=settings.offsets_commit_timeout_ms,
        offsets_retention_ms=settings.offsets_retention_minutes * MINUTE_MS,
        retention_check_ms=settings.offsets_retention_check_interval_ms,
        consumer_session_ms=settings.group_consumer_session_timeout_ms,
        consumer_heartbeat_ms=settings.group_consumer_heartbeat_interval_ms,
        consumer_group_size_max=settings.group_consumer_max_size,
        assignors=known_assignors(settings.group_consumer_assignors),
    )


def known_assignors(names: Iterable[str]) -> tuple[str, ...]:
    """Return the assignors that `group.consumer.assignors` names.  Java classes other than Kafka's own are ignored."""
    known = []
    for name in names:
        short = name.removeprefix("org.apache.kafka.coordinator.group.assignor.").removesuffix("Assignor").lower()
        if short in ASSIGNORS:
            known.append(short)
        else:
            logger.warning("group.consumer.assignors: minikafka cannot load %r, and goes on without it", name)
    return tuple(known or ASSIGNORS)
