"""The coordinator of all groups that one partition of __consumer_offsets keeps.

    requests, ticks --> | joining, membership, offsets | --> records to append       (take_records)
                        |   groups   timers   writes   | <-- where the log ends now  (appended, refused)
    responses       <-- |                              | <-- the high watermark      (committed)

The partition's leader is the coordinator.  It first reads the whole log (`load`), and it stops when another broker
becomes the leader (`resign`).  The code is sans-IO, so each call gets the current time.  After each call, the owner
appends any new records and sets one timer to `next_deadline_ms`.

A response that depends on records waits until they are committed: assignments, offset commits, deletions.  Other responses
are given at once.

Source: Kafka `GroupCoordinatorShard`, `CoordinatorRuntime`.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from enum import Enum, auto
from random import Random

from minikafka.controller.image import MetadataImage
from minikafka.groups.consumer_protocol.describe import described as described_consumer_group
from minikafka.groups.consumer_protocol.group import ConsumerGroup
from minikafka.groups.consumer_protocol.heartbeats import Heartbeats
from minikafka.groups.describe import described, listed
from minikafka.groups.group import Group, JoinReply, SyncReply
from minikafka.groups.joining import Caller, Joining, join
from minikafka.groups.leaving import leave
from minikafka.groups.loading import Loading
from minikafka.groups.membership import Membership
from minikafka.groups.offsets import FetchedGroup, Offsets
from minikafka.groups.responses import client_error_for, sync_failed
from minikafka.groups.settings import GroupSettings
from minikafka.groups.timers import Moment
from minikafka.groups.writes import InTransaction, OnOutcome
from minikafka.records.batch import Buffer
from minikafka.records.marker import Marker
from minikafka.records.record import Record
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.groups import (
    ConsumerGroupDescribeResponse,
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
    DeleteGroupsResponse,
    DescribeGroupsResponse,
    HeartbeatRequest,
    HeartbeatResponse,
    JoinGroupRequest,
    JoinGroupResponse,
    LeaveGroupRequest,
    LeaveGroupResponse,
    ListGroupsResponse,
    SyncGroupRequest,
)
from minikafka.wire.messages.offsets import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetDeleteRequest,
    OffsetDeleteResponse,
    OffsetFetchRequest,
)
from serving.background import isolated

HOUSEKEEPING_PAUSE_MS = 5
"""The pause between two slices of background work."""


class Phase(Enum):
    """The phases of a coordinator's life."""

    LOADING = auto()
    ACTIVE = auto()
    RESIGNED = auto()


REFUSALS = {
    Phase.LOADING: ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    Phase.RESIGNED: ErrorCode.NOT_COORDINATOR,
}


class GroupCoordinator:
    """The coordinator of the groups in partition `index` of __consumer_offsets.

    random   the random generator for member ids
    image    returns the cluster's metadata, with the topics to assign and their ids
    """

    def __init__(
        self, index: int, settings: GroupSettings, random: Random, image: Callable[[], MetadataImage] = MetadataImage
    ) -> None:
        self.index = index
        self.settings = settings
        self.phase = Phase.LOADING
        self.membership = Membership(settings, random)
        self.heartbeats = Heartbeats(self.membership, image)
        self.offsets = Offsets(self.membership, image)
        self.loading = Loading()
        self._housekeeping: deque[Iterator[None]] = deque()

    def __repr__(self) -> str:
        return f"<coordinator {self.index} {self.phase.name} groups={len(self.membership.groups)}>"

    @property
    def groups(self) -> dict[str, Group | ConsumerGroup]:
        return self.membership.groups

    def check(self) -> None:
        """Raise COORDINATOR_LOAD_IN_PROGRESS while loading, and NOT_COORDINATOR after resigning."""
        if self.phase is not Phase.ACTIVE:
            raise KafkaError(REFUSALS[self.phase])

    # -- members ------------------------------------------------------------------------------------------------------

    def join(self, request: JoinGroupRequest, caller: Caller, now: Moment, reply: JoinReply) -> None:
        """Answer a JoinGroup when the next generation begins, or at once if there is nothing to wait for."""
        self.membership.now = now
        try:
            self.check()
            join(self.membership, Joining(request, caller, reply))
        except KafkaError as error:
            reply(join_refused(error.code, request.member_id))

    def sync(self, request: SyncGroupRequest, now: Moment, reply: SyncReply) -> None:
        """Answer a SyncGroup when the leader's assignments are committed."""
        self.membership.now = now
        try:
            self.check()
            if not request.group_id:
                raise KafkaError(ErrorCode.INVALID_GROUP_ID)
            self.membership.sync(request, reply)
        except KafkaError as error:
            reply(sync_failed(error.code))

    def heartbeat(self, request: HeartbeatRequest, now: Moment) -> HeartbeatResponse:
        """Answer a Heartbeat.  While the log is loading, the members are unknown, so every heartbeat succeeds."""
        self.membership.now = now
        try:
            if not request.group_id:
                raise KafkaError(ErrorCode.INVALID_GROUP_ID)
            if self.phase is not Phase.LOADING:
                self.check()
                self.membership.heartbeat(request)
        except KafkaError as error:
            return HeartbeatResponse(error_code=error.code)
        return HeartbeatResponse(error_code=ErrorCode.NONE)

    def leave(self, request: LeaveGroupRequest, now: Moment, reply: Callable[[LeaveGroupResponse], None]) -> None:
        """Answer a LeaveGroup.  The request must list its members, as it does from version 3 on."""
        self.membership.now = now
        try:
            self.check()
            if not request.group_id:
                raise KafkaError(ErrorCode.INVALID_GROUP_ID)
        except KafkaError as error:
            reply(LeaveGroupResponse(error_code=error.code))
            return
        group = self.groups.get(request.group_id)
        if isinstance(group, ConsumerGroup):
            self.heartbeats.evict(group, request, reply)
        else:
            leave(self.membership, request, reply)

    def consumer_heartbeat(
        self,
        request: ConsumerGroupHeartbeatRequest,
        caller: Caller,
        now: Moment,
        reply: Callable[[ConsumerGroupHeartbeatResponse], None],
    ) -> None:
        """Answer a ConsumerGroupHeartbeat when its changes are committed.  Raises KafkaError if it is refused at once."""
        self.membership.now = now
        self.check()
        self.heartbeats.heartbeat(request, caller, reply)

    # -- offsets ------------------------------------------------------------------------------------------------------

    def commit_offsets(
        self,
        request: OffsetCommitRequest,
        version: int,
        exists: Callable[[str, int], bool],
        now: Moment,
        reply: Callable[[OffsetCommitResponse], None],
        transaction: InTransaction | None = None,
    ) -> None:
        """Answer an OffsetCommit when its records are committed.

        exists   returns whether the cluster has a (topic, partition)
        """
        self.membership.now = now
        try:
            self.check()
        except KafkaError as error:
            reply(commit_failed(request, error.code))
            return
        self.offsets.commit(request, version, exists, reply, transaction)

    def end_transaction(
        self, producer_id: int, producer_epoch: int, marker: Marker, now: Moment, on_result: OnOutcome
    ) -> None:
        """Write the marker of a transaction that has committed offsets here, and call `on_result` with the outcome."""
        self.membership.now = now
        self.offsets.end_transaction(producer_id, producer_epoch, marker, on_result)

    def fetch_offsets(
        self,
        requested: OffsetFetchRequest.Group,
        require_stable: bool,
        now: Moment,
        reply: Callable[[FetchedGroup], None],
    ) -> None:
        """Answer with the committed offsets of one group: for the topics asked, or for all topics if `topics` is None.

        A stable fetch waits for earlier commits.  If they are not committed in time, the response is NOT_COORDINATOR.  Other
        requests answer COORDINATOR_NOT_AVAILABLE in this case, but consumers before 3.9 take that as a fatal error here.
        """
        self.membership.now = now

        def respond(group: FetchedGroup) -> None:
            """Reply, with NOT_COORDINATOR in place of COORDINATOR_NOT_AVAILABLE."""
            if group.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE:
                group.error_code = ErrorCode.NOT_COORDINATOR
            reply(group)

        try:
            self.check()
            group = self.groups.get(requested.group_id)
            if isinstance(group, ConsumerGroup):
                group.check_fetch(requested.member_id, requested.member_epoch)
        except KafkaError as error:
            reply(FetchedGroup(group_id=requested.group_id, error_code=error.code))
            return
        self.offsets.fetch(requested, require_stable, respond)

    def delete_offsets(
        self,
        request: OffsetDeleteRequest,
        exists: Callable[[str, int], bool],
        now: Moment,
        reply: Callable[[OffsetDeleteResponse], None],
    ) -> None:
        """Answer an OffsetDelete when its tombstones are committed."""
        self.membership.now = now
        try:
            self.check()
        except KafkaError as error:
            reply(OffsetDeleteResponse(error_code=error.code))
            return
        self.offsets.delete(request, exists, reply)

    def topic_deleted(self, topic: str) -> None:
        """Delete a topic's offsets in the background, including those that are still being loaded."""
        if self.phase is not Phase.RESIGNED:
            self._queue_housekeeping(self.offsets.topic_deleted(topic))

    # -- groups -------------------------------------------------------------------------------------------------------

    def delete_group(self, group_id: str, now: Moment, reply: Callable[[DeleteGroupsResponse.Group], None]) -> None:
        """Delete a group without members, and answer when that is committed.

        Other groups are refused with NON_EMPTY_GROUP or GROUP_ID_NOT_FOUND.
        """
        self.membership.now = now

        def on_outcome(error: ErrorCode) -> None:
            reply(DeleteGroupsResponse.Group(group_id=group_id, error_code=client_error_for(error)))

        try:
            self.check()
            group = self.membership.of_any_protocol(group_id)
            group.check_delete()
        except KafkaError as error:
            on_outcome(error.code)
            return
        self.offsets.delete_group(group, on_outcome)

    def describe(self, group_id: str, version: int) -> DescribeGroupsResponse.Group:
        """Describe a group and its members for the given version of DescribeGroups."""
        try:
            self.check()
        except KafkaError as error:
            return DescribeGroupsResponse.Group(error_code=error.code, group_id=group_id)
        return described(group_id, self.membership.groups.get(group_id), version)

    def describe_consumer_group(self, group_id: str) -> ConsumerGroupDescribeResponse.Group:
        """Describe a group of the consumer protocol.  Raises GROUP_ID_NOT_FOUND for any other, or as `check`."""
        self.check()
        group = self.groups.get(group_id)
        if not isinstance(group, ConsumerGroup):
            reason = "is not a consumer group" if group else "not found"
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id:.1000} {reason}.")
        return described_consumer_group(group, self.heartbeats.image(), self.settings.assignors)

    def list_groups(self, states: Iterable[str], types: Iterable[str]) -> list[ListGroupsResponse.Group]:
        """Return the groups in one of `states` and of one of `types`, ignoring case.  An empty filter matches all.

        Raises COORDINATOR_LOAD_IN_PROGRESS or NOT_COORDINATOR.
        """
        self.check()
        return listed(self.membership.groups.values(), states, types)

    # -- the log ------------------------------------------------------------------------------------------------------

    @property
    def has_records(self) -> bool:
        return self.membership.writes.to_append

    def take_records(self) -> list[Record]:
        """Return the next batch of records.  The owner calls `appended` or `refused`, and repeats until it is empty."""
        return self.membership.writes.take(self.settings.batch_bytes_max)

    def appended(self, end_offset: int, now: Moment) -> None:
        """Note that the records returned by `take_records` are in the log, which now ends at `end_offset`."""
        self.membership.now = now
        self.membership.writes.appended(end_offset)

    def refused(self, error: ErrorCode, now: Moment) -> None:
        """Note that the log refused the records returned by `take_records`."""
        self.membership.now = now
        self.membership.writes.refused(error)

    def committed(self, high_watermark: int, now: Moment) -> None:
        """Apply the changes below `high_watermark`, and answer the requests that wait for them."""
        self.membership.now = now
        self.membership.writes.committed(high_watermark)

    # -- time ---------------------------------------------------------------------------------------------------------

    @property
    def next_deadline_ms(self) -> int | None:
        """The time, on the clock of `Moment.now_ms`, when `tick` must be called; None if nothing is waiting."""
        times = [time for time in (self.membership.timers.next_ms, self.membership.writes.next_ms) if time is not None]
        return min(times) if times else None

    def tick(self, now: Moment) -> None:
        """Time out sessions, rebalances and writes, and run a slice of housekeeping."""
        self.membership.now = now
        if self.phase is Phase.ACTIVE:
            self.membership.writes.expire(now.now_ms)
            self.membership.timers.tick(now.now_ms)

    def _schedule_retention(self) -> None:
        """Look for expired offsets after each offsets.retention.check.interval.ms."""

        def check() -> None:
            self._queue_housekeeping(self.offsets.expire())
            self._schedule_retention()

        at_ms = self.membership.now.now_ms + self.settings.retention_check_ms
        self.membership.timers.set("retention", at_ms, check)

    def _queue_housekeeping(self, work: Iterator[None]) -> None:
        self._housekeeping.append(work)
        if self.phase is Phase.ACTIVE and "housekeeping" not in self.membership.timers:
            self._run_housekeeping()

    def _run_housekeeping(self) -> None:
        """Run one slice of housekeeping, and schedule the next."""
        with isolated("a coordinator's housekeeping"):  # a job that has raised ends in the next slice
            try:
                next(self._housekeeping[0])
            except StopIteration:
                self._housekeeping.popleft()
        if self._housekeeping:
            at_ms = self.membership.now.now_ms + HOUSEKEEPING_PAUSE_MS
            self.membership.timers.set("housekeeping", at_ms, self._run_housekeeping)

    # -- life cycle ---------------------------------------------------------------------------------------------------

    def load(self, data: Buffer) -> Iterator[None]:
        """Read some whole batches of the partition's log, in order; yields now and then, to let others run."""
        return self.loading.feed(data)

    def finish_loading(self, now: Moment) -> Iterator[None]:
        """Become active after the whole log has been read.  Every member gets a fresh session.

        A classic group with more members than the settings now allow has to rebalance.
        """
        membership = self.membership
        self.membership.now = now
        for group in self.loading.finish(now.wall_ms):
            if group is None:
                yield
            else:
                membership.groups[group.group_id] = group
        self.offsets.by_group = self.loading.offsets
        self.offsets.pending = self.loading.pending
        for group_id in self.offsets.pending.by_group:  # its first commit may be in a transaction that is still open
            membership.groups.setdefault(group_id, Group(group_id, now.wall_ms))
        self.loading = Loading()
        if self.phase is Phase.RESIGNED:
            return

        self.phase = Phase.ACTIVE
        for group in list(membership.groups.values()):
            if isinstance(group, ConsumerGroup):
                for member_id, current in group.current.items():
                    self.heartbeats.keep_alive(group, member_id, revokes=bool(current.revoking))
                continue
            for member in group.members.values():
                membership.keep_alive(group, member)
            if len(group.members) > self.settings.group_size_max:
                membership.rebalance(group)
        self._schedule_retention()
        if self._housekeeping:
            self._run_housekeeping()

    def resign(self, now: Moment) -> None:
        """Stop because another broker leads the partition.  All waiting requests get NOT_COORDINATOR."""
        self.membership.now = now
        self.phase = Phase.RESIGNED
        for group in self.membership.groups.values():
            if isinstance(group, ConsumerGroup):
                continue  # its requests wait only for writes
            for member in group.members.values():
                group.joins.answer(member, join_failed(ErrorCode.NOT_COORDINATOR, member.member_id))
                group.syncs.answer(member, sync_failed(ErrorCode.NOT_COORDINATOR))
        self.membership.timers.clear()
        self._housekeeping.clear()
        self.membership.writes.fail(ErrorCode.NOT_COORDINATOR)
        self.membership.timers.clear()  # a failed write may have begun a rebalance, which sets timers


MEMBER_NOT_NAMED = (ErrorCode.NOT_COORDINATOR, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.UNKNOWN_SERVER_ERROR)
"""Errors with which Kafka refuses a JoinGroup without a look at its member id."""


def join_refused(error: ErrorCode, member_id: str) -> JoinGroupResponse:
    """Return the response to a JoinGroup that was refused at once.  `member_id` is the one that it came with."""
    return join_failed(error, "" if error in MEMBER_NOT_NAMED else member_id)


def join_failed(error: ErrorCode, member_id: str) -> JoinGroupResponse:
    return JoinGroupResponse(error_code=error, member_id=member_id)


def commit_failed(request: OffsetCommitRequest, error: ErrorCode) -> OffsetCommitResponse:
    """Return an OffsetCommit response with the same error for each partition."""
    return OffsetCommitResponse(
        topics=[
            OffsetCommitResponse.Topic(
                name=topic.name,
                topic_id=topic.topic_id,
                partitions=[
                    OffsetCommitResponse.Topic.Partition(partition_index=each.partition_index, error_code=error)
                    for each in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )
