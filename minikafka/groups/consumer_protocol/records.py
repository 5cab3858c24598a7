"""The entries of a group as records of __consumer_offsets, and back.  The formats are Kafka's."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from minikafka.groups.consumer_protocol.group import (
    CURRENT,
    EPOCH,
    MEMBER,
    PATTERN,
    TARGET,
    TARGET_EPOCH,
    ConsumerGroup,
)
from minikafka.groups.consumer_protocol.reconciliation import Current, Partitions
from minikafka.records.consumer_groups import ConsumerGroupCurrentMemberAssignmentValue as CurrentValue
from minikafka.records.consumer_groups import ConsumerGroupTargetAssignmentMemberValue as TargetValue
from minikafka.records.consumer_groups import ConsumerGroupTargetAssignmentMetadataValue as TargetEpochValue
from minikafka.records.coordinator import KEYS, VALUES, decode_key, decode_versioned, encode_key, encode_versioned
from minikafka.records.record import Record

NAMED_BY = {
    EPOCH: None,
    TARGET_EPOCH: None,
    MEMBER: "member_id",
    TARGET: "member_id",
    CURRENT: "member_id",
    PATTERN: "regular_expression",
}
"""For each kind of entry, the field of its key that holds its name."""


def as_list(partitions: Partitions, item: type[Any]) -> list[Any]:
    """Return partitions as messages and records list them: one `item` for each topic."""
    by_topic: dict[bytes, list[int]] = {}
    for topic_id, index in partitions:
        by_topic.setdefault(topic_id, []).append(index)
    return [item(topic_id=topic_id, partitions=sorted(by_topic[topic_id])) for topic_id in sorted(by_topic)]


def as_set(topics: Iterable[Any]) -> Partitions:
    """Return the partitions of a list in a message or a record."""
    return frozenset((topic.topic_id, index) for topic in topics for index in topic.partitions)


def record_of(group_id: str, kind: int, name: str, value: Any) -> Record:
    """Return the record of an entry.  If `value` is None, return its tombstone."""
    field = NAMED_BY[kind]
    key_fields = {"group_id": group_id}
    if field:
        key_fields[field] = name
    key = encode_key(KEYS[kind](**key_fields))
    if value is None:
        return Record(key, None)

    if kind == TARGET_EPOCH:
        value = TargetEpochValue(assignment_epoch=value)
    elif kind == TARGET:
        value = TargetValue(topic_partitions=as_list(value, TargetValue.TopicPartitions))
    elif kind == CURRENT:
        value = CurrentValue(
            member_epoch=value.epoch,
            previous_member_epoch=value.previous_epoch,
            state=value.state,
            assigned_partitions=as_list(value.assigned, CurrentValue.TopicPartitions),
            partitions_pending_revocation=as_list(value.revoking, CurrentValue.TopicPartitions),
        )
    return Record(key, encode_versioned(value))


def restore(group: ConsumerGroup, records: Mapping[bytes, bytes]) -> Iterator[None]:
    """Fill a group from the last value of each of its keys, and yield after each.  Raises WireError."""
    for key_bytes, value_bytes in records.items():
        key = decode_key(key_bytes)
        kind = key.__api_key__
        field = NAMED_BY[kind]
        name = getattr(key, field) if field else ""
        value: Any = decode_versioned(VALUES[kind], value_bytes)
        if kind == TARGET_EPOCH:
            value = value.assignment_epoch
        elif kind == TARGET:
            value = as_set(value.topic_partitions)
        elif kind == CURRENT:
            assigned = as_set(value.assigned_partitions)
            revoking = as_set(value.partitions_pending_revocation)
            value = Current(value.member_epoch, value.previous_member_epoch, value.state, assigned, revoking)
        group.put(kind, name, value)
        yield
