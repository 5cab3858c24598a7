"""One group of the consumer protocol.  Its state is a set of entries, and each entry is one record in the log.

    kind           name        value
    EPOCH                      the group epoch, and a hash of the topics for which the target was computed
    MEMBER         member id   what the member has said about itself, above all its subscription
    PATTERN        pattern     the topics that match it
    TARGET         member id   the partitions that the member shall own
    TARGET_EPOCH               the assignment epoch: the group epoch for which the targets were computed
    CURRENT        member id   the partitions that it owns now, and its member epoch

`put` is the only way to change an entry.  So a heartbeat, an undo and the loading of the log all do the same.

Source: Kafka `ConsumerGroup`, `ModernGroup`.
"""

from collections import Counter
from collections.abc import Generator
from typing import Any

from minikafka.groups.consumer_protocol.reconciliation import STABLE, Current, Partition, Partitions
from minikafka.groups.group import CONSUMER
from minikafka.records.consumer_groups import (
    ConsumerGroupMemberMetadataValue,
    ConsumerGroupRegularExpressionValue,
)
from minikafka.wire.errors import ErrorCode, KafkaError

Member = ConsumerGroupMemberMetadataValue
Matches = ConsumerGroupRegularExpressionValue

# The kinds of entries.  The numbers are the types of their keys in __consumer_offsets.
EPOCH = 3
MEMBER = 5
TARGET_EPOCH = 6
TARGET = 7
CURRENT = 8
PATTERN = 16

MEMBER_EPOCH_SINCE = 9  # a version of OffsetCommit


class ConsumerGroup:
    """A group of the consumer protocol.

    owners           partition -> the member that has it, as assigned or as revoking
    static_members   instance id -> member id
    """

    type = CONSUMER
    protocol_type = CONSUMER

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.members: dict[str, Member] = {}
        self.patterns: dict[str, Matches] = {}
        self.targets: dict[str, Partitions] = {}
        self.current: dict[str, Current] = {}
        self.entries: dict[int, dict[str, Any]] = {
            CURRENT: self.current,
            TARGET: self.targets,
            TARGET_EPOCH: {},
            MEMBER: self.members,
            PATTERN: self.patterns,
            EPOCH: {},
        }

        # What `put` derives from the entries.
        self.epoch = 0
        self.topics_hash = 0
        self.assignment_epoch = 0
        self.owners: dict[Partition, str] = {}
        self.static_members: dict[str, str] = {}
        self._subscribed: Counter[str] = Counter()

        # What planning.py keeps between two heartbeats.
        self.planning: Generator[int, None, Any] | None = None  # the plan that is being computed
        self.planned_offset: int | None = None  # the offset of the cluster's metadata when the last plan began
        self.matched_names: int | None = None  # a hash of the topic names against which the patterns were matched

    def put(self, kind: int, name: str, value: Any) -> Any:
        """Set an entry, or delete it if `value` is None.  Return its former value."""
        old = self.entries[kind].pop(name, None)
        if value is not None:
            self.entries[kind][name] = value

        # Update what is derived from the entries.
        if kind == EPOCH:
            self.epoch = value.epoch if value else 0
            self.topics_hash = value.metadata_hash if value else 0
        elif kind == TARGET_EPOCH:
            self.assignment_epoch = value or 0
        elif kind == CURRENT:
            if old:
                for partition in old.assigned | old.revoking:
                    self.owners.pop(partition, None)
            if value:
                self.owners.update(dict.fromkeys(value.assigned | value.revoking, name))
        elif kind == PATTERN:
            self._count_topics(old.topics if old else [], value.topics if value else [])
        elif kind == MEMBER:
            self._count_topics(old.subscribed_topic_names if old else [], value.subscribed_topic_names if value else [])
            if old:
                self.static_members.pop(old.instance_id, None)
            if value and value.instance_id is not None:
                self.static_members[value.instance_id] = name
        return old

    def _count_topics(self, fewer: list[str], more: list[str]) -> None:
        """Count one subscription less for each topic in `fewer`, and one more for each in `more`."""
        self._subscribed.update(more)
        for topic in fewer:
            self._subscribed[topic] -= 1
            if not self._subscribed[topic]:
                del self._subscribed[topic]

    @property
    def state(self) -> str:
        """The state that tools show."""
        if not self.members:
            return "Empty"
        if self.epoch > self.assignment_epoch:
            return "Assigning"
        all_reconciled = all((each.epoch, each.state) == (self.epoch, STABLE) for each in self.current.values())
        return "Stable" if all_reconciled else "Reconciling"

    def check_member(self, member_id: str, instance_id: str | None = None) -> Current:
        """Return a member's current assignment.

        Raises UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID if another member has the instance id.
        """
        holder = member_id if instance_id is None else self.static_members.get(instance_id)
        if holder is None or holder not in self.members:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID, "The group does not have this member.")
        if holder != member_id:
            raise KafkaError(ErrorCode.FENCED_INSTANCE_ID, "Another member has taken over this instance id.")
        return self.current[member_id]

    # -- offsets ------------------------------------------------------------------------------------------------------

    def check_fetch(self, member_id: str | None, epoch: int) -> None:
        """Check a member that asks for offsets.  Tools name none.  Raises UNKNOWN_MEMBER_ID or STALE_MEMBER_EPOCH."""
        if member_id is None and epoch < 0:
            return
        if self.check_member(member_id or "").epoch != epoch:
            raise KafkaError(ErrorCode.STALE_MEMBER_EPOCH)

    def check_commit(self, member_id: str, epoch: int, version: int, transactional: bool) -> None:
        """Check that the sender may commit offsets.  If it names no member, it must find the group empty or be a producer.

        Raises UNKNOWN_MEMBER_ID, UNSUPPORTED_VERSION or STALE_MEMBER_EPOCH.  A producer gets ILLEGAL_GENERATION instead of
        the last, because producers do not know that error.
        """
        if epoch < 0 and (not self.members or (transactional and not member_id)):
            return
        current = self.check_member(member_id)
        if version < MEMBER_EPOCH_SINCE and not transactional:
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION)
        if epoch != current.epoch:
            raise KafkaError(ErrorCode.ILLEGAL_GENERATION if transactional else ErrorCode.STALE_MEMBER_EPOCH)

    def subscribes_to(self, topic: str) -> bool:
        return bool(self.members) and topic in self._subscribed

    def check_delete(self) -> None:
        """Raise NON_EMPTY_GROUP unless the whole group may be deleted."""
        if self.members:
            raise KafkaError(ErrorCode.NON_EMPTY_GROUP)

    def check_delete_offsets(self) -> None:
        """Allow it: the subscriptions of this kind of group are always known."""

    @property
    def is_unused(self) -> bool:
        return not self.members

    def expiry_base(self, commit_ms: int) -> int:
        """Return when the retention of an offset began: at its commit, because no record says when the group emptied."""
        return commit_ms
