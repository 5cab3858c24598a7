"""Loading a partition of __consumer_offsets from its start, to recover the state of the previous coordinator.

The last record of a key counts, and a tombstone deletes the key.  So values are kept as bytes, and only the groups that
are left at the end are decoded.  Malformed records and unknown types of key are skipped.

A value in a newer version stops the loading, as in Kafka, unless a later record has replaced it.  To skip it could hand out
partitions twice, or reset an offset.

Offsets that were committed in a transaction are pending until its marker has been read (pending_offsets.py).

Loading runs in slices, because a million commits take some seconds and other clients must still be served.

Source: Kafka `CoordinatorLoaderImpl`, `GroupCoordinatorShard.replay`.
"""

from collections.abc import Iterator
from struct import Struct
from struct import error as StructError

from minikafka.groups.consumer_protocol.group import ConsumerGroup
from minikafka.groups.consumer_protocol.records import NAMED_BY, restore
from minikafka.groups.group import Group
from minikafka.groups.group_records import group_from
from minikafka.groups.pending_offsets import PendingOffsets, TopicPartition
from minikafka.records.batch import BadBatch, Buffer, read_records, walk
from minikafka.records.coordinator import VALUES, GroupMetadataValue, decode_versioned
from minikafka.records.marker import COMMIT, read_marker
from minikafka.wire.types import WireError

SLICE = 500
"""The number of records in one slice, which takes some milliseconds."""

# The types of keys.
LEGACY_OFFSET = 0
OFFSET = 1
GROUP = 2  # a group of the classic protocol; the types for the consumer protocol are the keys of NAMED_BY

TYPE_AND_LENGTH = Struct(">hh")
LENGTH = Struct(">h")
PARTITION = Struct(">i")
VERSIONS = {
    kind: tuple(map(LENGTH.pack, VALUES[kind].__versions__)) for kind in (LEGACY_OFFSET, OFFSET, GROUP, *NAMED_BY)
}
"""For each known type of key, the known versions of its value.  Each is packed as the two bytes that begin a value."""


class Loading:
    """What has been read so far."""

    def __init__(self) -> None:
        self.offsets: dict[str, dict[TopicPartition, bytes]] = {}
        self.groups: dict[str, bytes] = {}
        self.consumer_groups: dict[str, dict[bytes, bytes]] = {}  # group id -> key -> value
        self.pending = PendingOffsets()
        self.unknown: dict[bytes, str] = {}  # key -> an error text, if its last value has an unknown version
        self.records = 0
        self.skipped = 0

    def feed(self, data: Buffer) -> Iterator[None]:
        """Replay some whole batches in the order of the log, and yield after each slice.

        Raises BadBatch.
        """
        for position, batch in walk(data):
            if batch.is_control:
                marker = read_marker(data, position)
                if marker is not None:
                    for group_id, partition, value in self.pending.end(batch.producer_id, marker.kind == COMMIT):
                        self.offsets.setdefault(group_id, {})[partition] = value
                continue
            producer_id = batch.producer_id if batch.is_transactional else None
            for record in read_records(data, position):
                if record.key is not None:
                    self._replay(record.key, record.value, producer_id)
                self.records += 1
                if self.records % SLICE == 0:
                    yield

    def _replay(self, key: bytes, value: bytes | None, producer_id: int | None) -> None:
        """Apply one record.  `producer_id` is given if the record belongs to a transaction."""
        # Decode the key: its kind, the group id, and for an offset also the topic and the partition.
        try:
            kind, length = TYPE_AND_LENGTH.unpack_from(key)
            end = TYPE_AND_LENGTH.size + length
            group_id = key[TYPE_AND_LENGTH.size : end].decode()
            if kind in (OFFSET, LEGACY_OFFSET):
                (topic_length,) = LENGTH.unpack_from(key, end)
                start = end + LENGTH.size
                end = start + topic_length
                (index,) = PARTITION.unpack_from(key, end)
                partition = key[start:end].decode(), index
            elif kind not in VERSIONS:
                self.skipped += 1
                return
        except ValueError, StructError:
            self.skipped += 1
            return

        # Note a value in an unknown version.  A later record may still replace it.
        if value is not None and not value.startswith(VERSIONS[kind]):
            version = int.from_bytes(value[:2])
            self.unknown[key] = f"the group {group_id!r} has a record of type {kind} in version {version}"
            return
        self.unknown.pop(key, None)

        # Store the value, or apply the tombstone.
        if kind == GROUP:
            if value is None:
                self.groups.pop(group_id, None)
            else:
                self.groups[group_id] = value
        elif kind in NAMED_BY:  # one of the records of a group of the consumer protocol
            records = self.consumer_groups.setdefault(group_id, {})
            if value is not None:
                records[key] = value
            else:
                records.pop(key, None)
            if not records:
                del self.consumer_groups[group_id]
        elif producer_id is not None:  # from here on, the record is an offset
            self.pending.add(producer_id, group_id, partition, value)
        elif value is not None:
            self.pending.supersede(group_id, partition)
            self.offsets.setdefault(group_id, {})[partition] = value
        else:
            self.pending.delete(group_id, partition)
            self.offsets.get(group_id, {}).pop(partition, None)

    def finish(self, wall_ms: int) -> Iterator[Group | ConsumerGroup | None]:
        """Yield the remaining groups, each with its last generation.  None marks the end of a slice.  Raises BadBatch."""
        if self.unknown:
            raise BadBatch(f"{min(self.unknown.values())}, which is unknown.  Upgrade this broker")
        for group_id in [group_id for group_id, kept in self.offsets.items() if not kept]:
            del self.offsets[group_id]
        yield None

        # Decode the groups of both protocols.
        for group_id, value in self.groups.items():
            try:
                yield group_from(group_id, decode_versioned(GroupMetadataValue, value))
            except WireError:
                self.skipped += 1
        for group_id, records in list(self.consumer_groups.items()):
            group = ConsumerGroup(group_id)
            try:
                yield from restore(group, records)
                yield group
            except WireError:
                del self.consumer_groups[group_id]
                self.skipped += 1

        # A group that has only offsets gets no members.
        for count, group_id in enumerate(self.offsets, 1):
            if group_id not in self.groups and group_id not in self.consumer_groups:
                yield Group(group_id, wall_ms)
            if count % SLICE == 0:
                yield None
