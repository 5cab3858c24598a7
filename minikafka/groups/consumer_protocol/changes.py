"""A change of a group: it is made in memory at once, written to the log, and answered when it is committed.

The next heartbeat must see the change even before it is committed, or two members could get the same free partition.
Its response waits behind this one, so no member acts on anything that the next coordinator could lack.  If the log
refuses the records, the change is undone.

Source: Kafka `CoordinatorRuntime`, which undoes a change by going back to a snapshot.
"""

from typing import Any

from minikafka.groups.consumer_protocol.group import CURRENT, EPOCH, MEMBER, TARGET, ConsumerGroup
from minikafka.groups.consumer_protocol.records import record_of
from minikafka.groups.group import Group
from minikafka.groups.group_records import group_tombstone
from minikafka.groups.membership import Membership
from minikafka.groups.writes import OnOutcome
from minikafka.records.consumer_groups import ConsumerGroupMetadataValue


def ignore(error: object) -> None:
    """Do nothing.  This is the `on_result` callback of a change for which no request waits."""


class Change:
    """All that one request or one timer changes in `group`.  Its records are appended in one batch."""

    def __init__(self, membership: Membership, group: ConsumerGroup) -> None:
        self.membership = membership
        self.group = group
        self._steps: list[tuple[int, str, Any, Any]] = []  # kind, name, old value, new value
        self._registered = membership.groups.get(group.group_id)
        """What had the group's id before this change: `group` itself, an empty classic group, or None."""

    def put(self, kind: int, name: str, value: Any) -> None:
        """Set an entry of the group (see group.py), or delete it if `value` is None.  Keep the old value for an undo."""
        if value != self.group.entries[kind].get(name):
            self._steps.append((kind, name, self.group.put(kind, name, value), value))

    def set_epoch(self, epoch: int, topics_hash: int) -> None:
        self.put(EPOCH, "", ConsumerGroupMetadataValue(epoch=epoch, metadata_hash=topics_hash))

    def raise_epoch(self) -> None:
        """Raise the group epoch, so that a new target is computed."""
        self.set_epoch(self.group.epoch + 1, self.group.topics_hash)

    def remove(self, member_id: str) -> None:
        """Remove a member, which frees its partitions."""
        for kind in (CURRENT, TARGET, MEMBER):
            self.put(kind, member_id, None)

    def write(self, on_result: OnOutcome = ignore, successor: Group | None = None) -> None:
        """Write the change.  Call `on_result` when it and all earlier changes are committed, or with an error.

        successor   the classic group that has the group's id from now on
        """
        membership = self.membership
        group = self.group
        before = self._registered
        records = [record_of(group.group_id, kind, name, new) for kind, name, _, new in self._steps]
        if isinstance(before, Group):  # an empty classic group changes its protocol
            records.insert(0, group_tombstone(group.group_id))
        membership.groups[group.group_id] = successor or group

        def ended(committed: bool) -> None:
            """Undo the change in memory if its records were not committed."""
            if committed:
                return
            for kind, name, old, _ in reversed(self._steps):
                group.put(kind, name, old)
            # The plan for the next target may rest on the undone entries, so planning.py must start over.
            group.planning = None
            group.planned_offset = None
            group.matched_names = None
            if before is None:
                membership.groups.pop(group.group_id, None)
            else:
                membership.groups[group.group_id] = before

        membership.writes.add(records, membership.now.now_ms, on_result, ended)


def make_classic(membership: Membership, group: ConsumerGroup, on_result: OnOutcome = ignore) -> Group:
    """Delete the records of an empty group, and return the classic group that keeps its offsets."""
    change = Change(membership, group)
    successor = Group(group.group_id, membership.now.wall_ms)
    for kind, entries in group.entries.items():
        for name in list(entries):
            change.put(kind, name, None)
    change.write(on_result, successor)
    return successor
