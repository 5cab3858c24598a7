"""The committed offsets in memory, and their removal when they expire or their topic or group is deleted.

    group -> (topic, partition) -> the value of its record in __consumer_offsets, as bytes

An offset stays encoded, because a consumer reads it back only once, and a million short byte strings are cheap.  An
offset is added or removed only when its record or its tombstone, a record without a value, is committed.  So each change
is passed to writes.py with two callbacks: `ended` changes the memory, and `on_result` answers the request.

An offset that was committed in a transaction is *pending* until that transaction ends (pending_offsets.py).

A long job is a generator that yields after each slice of its work, so that the broker can serve requests in between.

Source: Kafka `OffsetMetadataManager.java`; KIP-211 (what expires when).  offsets.py answers the requests.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator

from minikafka.groups.consumer_protocol.changes import make_classic
from minikafka.groups.consumer_protocol.group import ConsumerGroup
from minikafka.groups.group import EMPTY, Group
from minikafka.groups.group_records import group_tombstone, offset_tombstone
from minikafka.groups.membership import Membership
from minikafka.groups.pending_offsets import PendingOffsets, TopicPartition
from minikafka.records.coordinator import OffsetCommitValue, decode_versioned
from minikafka.records.record import Record
from minikafka.wire.errors import ErrorCode
from serving.background import isolated

SLICE = 500
"""The number of offsets or groups that one slice examines."""


class Deletion:
    """A deleted topic whose offsets are still being removed.

    again           the (group, partition) pairs whose offset was committed again after the deletion.  These offsets
                    belong to a new topic with the same name, so they stay.  offsets.py adds them.
    earlier_ended   whether all commits that were in flight at the deletion have succeeded or failed by now
    """

    def __init__(self, topic: str) -> None:
        self.topic = topic
        self.again: set[tuple[str, TopicPartition]] = set()
        self.earlier_ended = False


def read_value(value: bytes) -> OffsetCommitValue:
    """Decode a stored offset."""
    return decode_versioned(OffsetCommitValue, value)


class OffsetStore:
    """The offsets of all groups of one coordinator."""

    def __init__(self, membership: Membership) -> None:
        self.membership = membership
        self.by_group: dict[str, dict[TopicPartition, bytes]] = {}
        self.pending = PendingOffsets()
        self.in_flight: Counter[str] = Counter()  # group -> how many of its commits offsets.py is writing
        self.deletions: list[Deletion] = []  # those in progress; nearly always none

    def keep(self, group_id: str, offsets: Iterable[tuple[TopicPartition, bytes | None]]) -> None:
        """Apply committed records to the memory.  A value sets an offset, and None, a tombstone, removes it.

        Either wins over the partition's pending offsets, whose records are older.  An unknown group is created.
        """
        stored = self.by_group.setdefault(group_id, {})
        for partition, value in offsets:
            if value is None:
                self.pending.delete(group_id, partition)
                stored.pop(partition, None)
            else:
                self.pending.supersede(group_id, partition)
                stored[partition] = value
        if not stored:
            del self.by_group[group_id]
        else:
            self._ensure_group(group_id)

    def _partitions(self, group_id: str) -> list[TopicPartition]:
        """Return the partitions for which a group has an offset, committed or pending."""
        committed_partitions = self.by_group.get(group_id, ())
        pending_partitions = self.pending.partitions(group_id)
        return list(dict.fromkeys((*committed_partitions, *pending_partitions)))

    def _in_use(self, group_id: str) -> bool:
        """Return whether a commit of the group is being written, or waits for the end of its transaction."""
        return group_id in self.in_flight or group_id in self.pending.by_group

    def _ensure_group(self, group_id: str) -> None:
        """Create the group without members if it does not exist."""
        if group_id not in self.membership.groups:
            self.membership.groups[group_id] = Group(group_id, self.membership.now.wall_ms)

    def _write_tombstones(
        self, group_id: str, partitions: list[TopicPartition], on_result: Callable[[ErrorCode], None]
    ) -> None:
        """Write the tombstones for some offsets of a group, and remove the offsets when those are committed."""

        def ended(committed: bool) -> None:
            if committed:
                self.drop(group_id, partitions)

        records = [offset_tombstone(group_id, *partition) for partition in partitions]
        self.membership.writes.add(records, self.membership.now.now_ms, on_result, ended)

    def tombstones(self, group_id: str) -> list[Record]:
        """Return the tombstones for all offsets of a group, and for the group itself."""
        records = [offset_tombstone(group_id, topic, index) for topic, index in self._partitions(group_id)]
        records.append(group_tombstone(group_id))
        return records

    def drop(self, group_id: str, offsets: Iterable[TopicPartition]) -> None:
        """Remove offsets from the memory, now that their tombstones are committed."""
        self.keep(group_id, ((partition, None) for partition in offsets))

    # -- deleted topics ------------------------------------------------------------------------------------------------

    def topic_deleted(self, topic: str) -> Iterator[None]:
        """Return an iterator that deletes every group's offsets in `topic`, one slice at a time.

        Only offsets whose commit was requested before this call are deleted.  The topic may be created again, and
        groups may commit offsets in the new topic, long before the iterator has reached the last group.
        """
        deletion = Deletion(topic)
        self.deletions.append(deletion)

        def ended(committed: bool) -> None:
            deletion.earlier_ended = True

        # A write without records ends when all earlier writes have ended.
        self.membership.writes.add([], self.membership.now.now_ms, lambda error: None, ended)
        return self._delete_topic_offsets(deletion)

    def _delete_topic_offsets(self, deletion: Deletion) -> Iterator[None]:
        """Delete the topic's offsets, in two passes if earlier commits are still in flight."""
        had_commits_in_flight = not deletion.earlier_ended
        yield from self._deletion_pass(deletion)
        if had_commits_in_flight:
            # Their offsets were not in memory yet, so the first pass may have missed them.
            while not deletion.earlier_ended:
                yield
            yield from self._deletion_pass(deletion)
        self.deletions.remove(deletion)

    def _deletion_pass(self, deletion: Deletion) -> Iterator[None]:
        """Go through all groups once, and write the tombstones for their offsets in the deleted topic.

        A coordinator that takes over does not resume this job, so offsets without a tombstone by then would stay.
        To finish soon, we put many groups into one write.
        """
        to_delete: list[tuple[str, TopicPartition]] = []
        group_ids = list(self.by_group | self.pending.by_group)  # a copy, because both may change between slices
        for count, group_id in enumerate(group_ids, 1):
            for partition in self._partitions(group_id):
                topic, _ = partition
                if topic == deletion.topic and (group_id, partition) not in deletion.again:
                    to_delete.append((group_id, partition))
            if count % SLICE == 0 or len(to_delete) >= SLICE:
                self._write_tombstones_of_groups(to_delete)
                to_delete = []
                yield
        self._write_tombstones_of_groups(to_delete)
        yield

    def _write_tombstones_of_groups(self, to_delete: list[tuple[str, TopicPartition]]) -> None:
        """Write the tombstones for offsets of several groups."""
        if not to_delete:
            return

        def ended(committed: bool) -> None:
            if committed:
                for group_id, partition in to_delete:
                    self.drop(group_id, [partition])

        records = [offset_tombstone(group_id, *partition) for group_id, partition in to_delete]
        self.membership.writes.add(records, self.membership.now.now_ms, lambda error: None, ended)

    # -- expired offsets and deleted groups ----------------------------------------------------------------------------

    def expire(self) -> Iterator[None]:
        """Delete offsets that were unused for the retention time, and groups with nothing left.  Yield between slices.

        A group with commits on their way is in use.
        """
        groups = self.membership.groups
        for group_id in list(groups):
            group = groups.get(group_id)
            if group is None or self._in_use(group_id):
                continue
            with isolated("the expiry of a group's offsets"):
                yield from self._expire_group(group)

    def _expire_group(self, group: Group | ConsumerGroup) -> Iterator[None]:
        """Delete a group's expired offsets, and the group itself if it is unused and has no others."""
        group_id = group.group_id
        wall_ms = self.membership.now.wall_ms

        # Find the expired offsets.  Those of a topic that the group still reads never expire.
        expired: list[tuple[TopicPartition, bytes]] = []
        stored = self.by_group.get(group_id, {})
        for count, (partition, value) in enumerate(list(stored.items()), 1):
            topic, _ = partition
            if not group.subscribes_to(topic) and self._has_expired(group, value, wall_ms):
                expired.append((partition, value))
            if count % SLICE == 0:
                yield
        yield

        # Delete them, except those that have been committed again since we looked.
        if self._in_use(group_id) or self.membership.groups.get(group_id) is not group:
            return  # the group was used or replaced between two slices
        stored = self.by_group.get(group_id, {})
        partitions = [partition for partition, value in expired if stored.get(partition) == value]
        if len(partitions) == len(stored) and group.is_unused:
            self.delete_group(group, lambda error: None)
        elif partitions:
            self._write_tombstones(group_id, partitions, lambda error: None)

    def _has_expired(self, group: Group | ConsumerGroup, value: bytes, wall_ms: int) -> bool:
        offset = read_value(value)
        since_ms = group.expiry_base(offset.commit_timestamp)
        if since_ms is None:
            return False
        if offset.expire_timestamp >= 0:  # the commit has named a retention time of its own
            return wall_ms >= offset.expire_timestamp
        return wall_ms - since_ms >= self.membership.settings.offsets_retention_ms

    def delete_group(self, group: Group | ConsumerGroup, on_result: Callable[[ErrorCode], None]) -> None:
        """Write the tombstones of a group and its offsets, and remove the group when they are committed.

        If a member joins before that, or is given an id to join with, the group remains but loses its offsets.
        """
        # A group of the consumer protocol has records of several kinds.  `make_classic` deletes these, and leaves an
        # empty group of the older, "classic" protocol.  So the steps below serve both protocols.
        classic = make_classic(self.membership, group) if isinstance(group, ConsumerGroup) else group
        group_id = group.group_id
        partitions = self._partitions(group.group_id)
        generation = classic.generation
        joining_ids = set(classic.pending_members)

        def ended(committed: bool) -> None:
            if not committed:
                return
            self.drop(group_id, partitions)
            has_given_new_id = not joining_ids.issuperset(classic.pending_members)
            joined_since = classic.generation != generation or has_given_new_id
            unused = classic.state is EMPTY and not joined_since
            is_same_group = self.membership.groups.get(group_id) is classic
            if unused and is_same_group and group_id not in self.by_group:
                self.membership.remove_group(classic)

        self.membership.writes.add(self.tombstones(group_id), self.membership.now.now_ms, on_result, ended)
