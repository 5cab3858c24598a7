"""Offsets that were committed inside a transaction which has not ended yet.

They count when the commit marker of their producer follows in the log.  But if two commits name the same partition, the
one whose *record* is later in the log wins, wherever the markers are:

    record 7   producer 1 commits offset 10 in a transaction
    record 8   a tool commits offset 20
    record 9   commit marker of producer 1                      the group's offset stays 20

The log cleaner keeps record 8 and removes record 7.  With any other rule, compaction would change a group's offset.

Source: KIP-447; Kafka `OffsetMetadataManager.replayEndTransactionMarker`.
"""

from collections.abc import Collection

TopicPartition = tuple[str, int]
"""The name of a topic, and the index of one of its partitions."""


class PendingOffsets:
    """The pending offsets of one coordinator.  The methods that change them must be called in the order of the log."""

    def __init__(self) -> None:
        self.by_group: dict[str, dict[TopicPartition, dict[int, bytes | None]]] = {}
        """Group -> partition -> producer id -> value, the oldest first.  A value is None if a later record has won."""
        self._by_producer: dict[int, dict[tuple[str, TopicPartition], None]] = {}
        """Producer id -> the (group, partition) pairs in which it has a pending offset, as an ordered set."""

    def partitions(self, group_id: str) -> Collection[TopicPartition]:
        """Return the partitions for which a group has a pending offset."""
        return self.by_group.get(group_id, ())

    def add(self, producer_id: int, group_id: str, partition: TopicPartition, value: bytes | None) -> None:
        """Remember an offset until the transaction of its producer ends."""
        values = self.by_group.setdefault(group_id, {}).setdefault(partition, {})
        values.pop(producer_id, None)  # so that it becomes the newest
        values[producer_id] = value
        self._by_producer.setdefault(producer_id, {})[group_id, partition] = None

    def supersede(self, group_id: str, partition: TopicPartition) -> None:
        """Let a commit outside of any transaction win over the offsets that are pending now."""
        if partition in self.partitions(group_id):
            values = self.by_group[group_id][partition]
            self.by_group[group_id][partition] = dict.fromkeys(values)  # all values become None

    def delete(self, group_id: str, partition: TopicPartition) -> None:
        """Forget the pending offsets of a partition whose offset is deleted, so that no OffsetFetch waits for them."""
        if partition in self.partitions(group_id):
            for producer_id in self.by_group[group_id].pop(partition):
                del self._by_producer[producer_id][group_id, partition]
            if not self.by_group[group_id]:
                del self.by_group[group_id]

    def end(self, producer_id: int, commit: bool) -> list[tuple[str, TopicPartition, bytes]]:
        """End the transaction of a producer.  Return group, partition and value of the offsets that count from now on."""
        winners = []
        for group_id, partition in self._by_producer.pop(producer_id, ()):
            values = self.by_group[group_id][partition]
            earlier_producers = list(values)[: list(values).index(producer_id)]
            value = values.pop(producer_id)
            if commit and value is not None:
                winners.append((group_id, partition, value))
                values.update(dict.fromkeys(earlier_producers))  # their records have lost to this one
            if not values:
                del self.by_group[group_id][partition]
            if not self.by_group[group_id]:
                del self.by_group[group_id]
        return winners
