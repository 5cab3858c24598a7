"""A member of a consumer group: it joins, gets its assignment, sends heartbeats, and leaves.

    JoinGroup ──> all members are in ──> the leader assigns ──> SyncGroup ──> our assignment ┐
        ^                                                                                    v
        └──── REBALANCE_IN_PROGRESS, or the coordinator has forgotten us ──── Heartbeat, every few seconds

The coordinator answers a JoinGroup only when all members have joined, or when `rebalance_timeout_ms` has passed.  No
member reads while it waits.  This is the eager protocol, in which all partitions are revoked before new ones are
assigned.  (Members of cooperative groups, KIP-429, keep most of their partitions.)

Each rebalance begins a new generation, and requests with an old generation are refused.  So a member whose session has
expired cannot overwrite the commits of its successor.

Source: KIP-62, KIP-345 (static members), KIP-394 (member id first); Kafka's `AbstractCoordinator`.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from minikafka.client.assignors import ASSIGNORS
from minikafka.client.cluster import Cluster, raise_for
from minikafka.client.offsets import TopicPartition
from minikafka.records.coordinator import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
    decode_of_consumer,
    encode_versioned,
)
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.groups import (
    HeartbeatRequest,
    HeartbeatResponse,
    JoinGroupRequest,
    JoinGroupResponse,
    LeaveGroupRequest,
    SyncGroupRequest,
    SyncGroupResponse,
)
from minikafka.wire.types import WireError

PROTOCOL_TYPE = "consumer"
SUBSCRIPTION_VERSION = 1
GRACE_S = 5.0

AGAIN = {ErrorCode.REBALANCE_IN_PROGRESS, ErrorCode.ILLEGAL_GENERATION, ErrorCode.UNKNOWN_MEMBER_ID}
"""The errors after which a member joins again.  After the last two, it joins without its old member id."""
ELSEWHERE = {ErrorCode.NOT_COORDINATOR, ErrorCode.COORDINATOR_NOT_AVAILABLE}


@dataclass(frozen=True)
class MemberSettings:
    """A member's settings.

    assignors    names from `ASSIGNORS`, the preferred one first
    instance_id  set for a static member, which may restart without a rebalance
    """

    assignors: Sequence[str] = ("range",)
    session_timeout_ms: int = 45_000
    rebalance_timeout_ms: int = 300_000
    heartbeat_ms: int = 3_000
    instance_id: str | None = None


class GroupMember:
    """Membership in one group.  `must_join` is true while the member has no valid assignment."""

    def __init__(
        self, cluster: Cluster, group: str, topics: Sequence[str], settings: MemberSettings | None = None
    ) -> None:
        self.cluster = cluster
        self.group = group
        self.topics = sorted(topics)
        self.settings = settings or MemberSettings()
        self.member_id = ""
        self.generation = -1
        self.must_join = True
        self.failure: KafkaError | None = None  # an error that joining again cannot cure, such as being fenced
        self._assigned_counts: dict[str, int] = {}  # how many partitions of each topic we have assigned as the leader

    def has_unassigned_partitions(self) -> bool:
        """Return whether this member leads, and a topic has grown since it assigned the partitions.

        The coordinator does not watch the topics.  It begins a rebalance when the leader joins again.
        """
        topics = self.cluster.topics
        counts = self._assigned_counts
        return any(name in topics and len(topics[name].partitions) > count for name, count in counts.items())

    async def join(self) -> list[TopicPartition]:
        """Join the next generation and return our assignment.  Raises KafkaError."""
        while True:
            try:
                return await self.cluster.retrying(self._join_once, self.settings.rebalance_timeout_ms / 1000)
            except KafkaError as error:
                if error.code not in AGAIN:
                    raise
                if error.code != ErrorCode.REBALANCE_IN_PROGRESS:
                    self._forget()

    async def _join_once(self) -> list[TopicPartition]:
        """Send JoinGroup and then SyncGroup, and return this member's partitions."""
        joined = await self._ask_to_join()
        self.member_id = joined.member_id
        self.generation = joined.generation_id
        assignments: dict[str, list[TopicPartition]] = {}
        self._assigned_counts = {}
        if joined.leader == joined.member_id:
            assignments = await self._assign(joined)
        if joined.skip_assignment:  # a static leader has returned: it watches the topics, but the assignments stay
            assignments = {}
        synced: SyncGroupResponse = await self._ask(
            SyncGroupRequest(
                group_id=self.group,
                generation_id=self.generation,
                member_id=self.member_id,
                group_instance_id=self.settings.instance_id,
                protocol_type=PROTOCOL_TYPE,
                protocol_name=joined.protocol_name,
                assignments=[
                    SyncGroupRequest.Assignment(member_id=member, assignment=encode_share(assignment))
                    for member, assignment in assignments.items()
                ],
            ),
            self.settings.rebalance_timeout_ms / 1000 + GRACE_S,
        )
        self.must_join = False
        return decode_share(synced.assignment)

    async def _ask_to_join(self) -> JoinGroupResponse:
        """Send JoinGroup, and return the response that begins the next generation."""
        settings = self.settings
        subscription = ConsumerProtocolSubscription(topics=self.topics, user_data=None)
        metadata = encode_versioned(subscription, SUBSCRIPTION_VERSION)
        while True:
            request = JoinGroupRequest(
                group_id=self.group,
                session_timeout_ms=settings.session_timeout_ms,
                rebalance_timeout_ms=settings.rebalance_timeout_ms,
                member_id=self.member_id,
                group_instance_id=settings.instance_id,
                protocol_type=PROTOCOL_TYPE,
                protocols=[JoinGroupRequest.Protocol(name=name, metadata=metadata) for name in settings.assignors],
            )
            timeout_s = settings.rebalance_timeout_ms / 1000 + GRACE_S
            joined: JoinGroupResponse = await self.cluster.ask_coordinator(self.group, request, timeout_s)
            if joined.error_code != ErrorCode.MEMBER_ID_REQUIRED:
                self._check(joined.error_code)
                return joined
            self.member_id = joined.member_id  # with an id, the coordinator does not count our retries as new members

    async def _assign(self, joined: JoinGroupResponse) -> dict[str, list[TopicPartition]]:
        """Compute the assignments of all members.  Only the group's leader does this."""
        subscriptions = {
            member.member_id: decode_of_consumer(ConsumerProtocolSubscription, member.metadata).topics
            for member in sorted(joined.members, key=turn_of)
        }
        await self.cluster.refresh(sorted({topic for topics in subscriptions.values() for topic in topics}))
        partitions = {
            topic: len(self.cluster.topics[topic].partitions)
            for topics in subscriptions.values()
            for topic in topics
            if topic in self.cluster.topics
        }
        self._assigned_counts = {
            topic: partitions.get(topic, 0) for topics in subscriptions.values() for topic in topics
        }
        return ASSIGNORS[joined.protocol_name or ""](subscriptions, partitions)

    async def beat_for_ever(self) -> None:
        """Send heartbeats while the member is part of a generation.  Errors set `must_join` or `failure`."""
        while self.failure is None:
            await asyncio.sleep(self.settings.heartbeat_ms / 1000)
            if self.must_join:
                continue
            try:
                await self._beat()
            except KafkaError as error:
                if error.code in AGAIN:
                    self.must_join = True
                    if error.code != ErrorCode.REBALANCE_IN_PROGRESS:
                        self._forget()
                elif not error.code.retriable:
                    self.failure = error

    async def _beat(self) -> None:
        """Send one heartbeat.  Raises KafkaError if the coordinator refuses it."""
        generation = self.generation
        try:
            response: HeartbeatResponse = await self.cluster.ask_coordinator(
                self.group,
                HeartbeatRequest(
                    group_id=self.group,
                    generation_id=generation,
                    member_id=self.member_id,
                    group_instance_id=self.settings.instance_id,
                ),
            )
            self._check(response.error_code)
        except KafkaError:
            if generation == self.generation and not self.must_join:
                raise  # else the response is about a generation that is over

    async def leave(self) -> None:
        """Leave the group, so that the others need not wait for our session to expire.  A static member stays in."""
        if not self.member_id or self.settings.instance_id is not None:
            return
        member = LeaveGroupRequest.Member(
            member_id=self.member_id, group_instance_id=None, reason="the consumer closes"
        )
        request = LeaveGroupRequest(group_id=self.group, member_id=self.member_id, members=[member])
        self._forget()
        await self._ask(request)

    async def _ask(self, request: Any, timeout_s: float | None = None) -> Any:
        response = await self.cluster.ask_coordinator(self.group, request, timeout_s)
        self._check(response.error_code)
        return response

    def _check(self, code: int) -> None:
        """Raise a response's error.  If the coordinator has moved, the next request looks it up."""
        if code in ELSEWHERE:
            self.cluster.forget_coordinator(self.group)
        raise_for(code)

    def _forget(self) -> None:
        """Give up our member id, so that we join as a new member."""
        self.member_id = ""
        self.generation = -1
        self.must_join = True


def encode_share(share: Sequence[TopicPartition]) -> bytes:
    """Encode partitions as a ConsumerProtocolAssignment."""
    topics: dict[str, list[int]] = {}
    for topic, partition in share:
        topics.setdefault(topic, []).append(partition)
    Topic = ConsumerProtocolAssignment.Topic
    assignment = ConsumerProtocolAssignment(
        assigned_partitions=[Topic(topic=topic, partitions=partitions) for topic, partitions in topics.items()],
        user_data=None,
    )
    return encode_versioned(assignment, SUBSCRIPTION_VERSION)


def decode_share(data: bytes) -> list[TopicPartition]:
    """Decode an assignment.  It has no bytes if the leader left us out.  Raises KafkaError(UNKNOWN_SERVER_ERROR)."""
    if not data:
        return []
    try:
        assignment = decode_of_consumer(ConsumerProtocolAssignment, data)
    except WireError as error:
        raise KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, f"the assignment cannot be read: {error}") from None
    return [(each.topic, partition) for each in assignment.assigned_partitions for partition in each.partitions]


def turn_of(member: JoinGroupResponse.Member) -> tuple[bool, str]:
    """Return a member's sort key.  Static members come first, so that they get the same assignment each time."""
    return member.group_instance_id is None, member.group_instance_id or member.member_id
