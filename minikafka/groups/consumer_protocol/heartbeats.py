"""ConsumerGroupHeartbeat: a member joins, stays and leaves with this one request.

    1  check        Is this the member that the group knows, in the epoch that it was given?
    2  subscribe    A new member or a new subscription raises the group epoch.
    3  plan         A higher group epoch, or a change of the topics, brings a new target (planning.py).
    4  reconcile    The member takes one step towards its target (reconciliation.py).
    5  answer       The response waits until all of that is committed (changes.py).

A member's *target* is the set of partitions that it shall own.  A heartbeat carries the member's epoch, or a signal in its
place: JOIN is 0, and LEAVE and LEAVE_FOR_A_WHILE are negative.  Fields that have not changed are None or -1.

A member is removed, or *fenced*, if it is silent for the session timeout, or keeps a revoked partition for its rebalance
timeout.  A static member may leave for a while.  Its partitions then wait for a successor with the same instance id, until
the session ends.

Source: Kafka `GroupMetadataManager`: `consumerGroupHeartbeat`, `consumerGroupLeave`, `consumerGroupFenceMember`.
"""

import logging
from collections.abc import Callable

from minikafka.controller.image import MetadataImage, ResourceType
from minikafka.groups.consumer_protocol.changes import Change
from minikafka.groups.consumer_protocol.group import CURRENT, MEMBER, TARGET, ConsumerGroup, Member
from minikafka.groups.consumer_protocol.planning import update_target
from minikafka.groups.consumer_protocol.reconciliation import STABLE, Current, Partition, Partitions, reconciled
from minikafka.groups.consumer_protocol.records import as_list, as_set
from minikafka.groups.consumer_protocol.validation import JOIN, LEAVE, LEAVE_FOR_A_WHILE, TEXT_MAX, check_heartbeat
from minikafka.groups.joining import Caller
from minikafka.groups.membership import Membership
from minikafka.groups.responses import client_error_for, leave_response
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.groups import ConsumerGroupHeartbeatRequest as Request
from minikafka.wire.messages.groups import ConsumerGroupHeartbeatResponse as Response
from minikafka.wire.messages.groups import LeaveGroupRequest, LeaveGroupResponse

logger = logging.getLogger("minikafka.groups")

RETRY_MS = 1000
"""When a member's removal is tried again, if the log has refused it."""
HAS_CLASSIC_MEMBERS = (
    "The group has members of the classic protocol, and minikafka does not mix the two.  "
    "Stop them first, or set group.protocol=classic."
)


def refusal(error: KafkaError) -> Response:
    return Response(error_code=error.code, error_message=str(error))


class Heartbeats:
    """The members of one coordinator's groups that use the consumer protocol.  `image` returns the cluster's metadata."""

    def __init__(self, membership: Membership, image: Callable[[], MetadataImage]) -> None:
        self.membership = membership
        self.image = image

    def heartbeat(self, request: Request, caller: Caller, reply: Callable[[Response], None]) -> None:
        """Answer a heartbeat when its changes are committed.  Raises KafkaError before it changes anything."""
        if caller.version == 0 and request.member_epoch == JOIN and not request.member_id:
            # From version 1 on, a member chooses its own id.
            request.member_id = self.membership.fresh_member_id(caller.client_id[:100])
        check_heartbeat(request, self.membership.settings.assignors)
        change = Change(self.membership, self._group_of(request))
        if request.member_epoch < 0:
            response = self._leave(change, request)
        else:
            response = self._update_member(change, request, caller)

        def on_outcome(error: ErrorCode) -> None:
            if error:
                reply(refusal(KafkaError(client_error_for(error))))
            else:
                reply(response)

        change.write(on_outcome)

    def _group_of(self, request: Request) -> ConsumerGroup:
        """Return the request's group, which is new if the first member joins.

        Raises GROUP_ID_NOT_FOUND or INCONSISTENT_GROUP_PROTOCOL.
        """
        group = self.membership.groups.get(request.group_id)
        if isinstance(group, ConsumerGroup):
            return group
        if request.member_epoch != JOIN:
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, "There is no such group of the consumer protocol.")
        if group is not None and not group.is_unused:
            logger.warning("A consumer cannot join %.100r.  %s", request.group_id, HAS_CLASSIC_MEMBERS)
            # librdkafka shows only the name of the error, so that name must tell the cause.
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, HAS_CLASSIC_MEMBERS)
        return ConsumerGroup(request.group_id)

    # -- joining and staying ------------------------------------------------------------------------------------------

    def _update_member(self, change: Change, request: Request, caller: Caller) -> Response:
        """Take the five steps for a member that joins or stays, and return its response."""
        group = change.group
        member_id = request.member_id
        reported = None if request.topic_partitions is None else as_set(request.topic_partitions)

        # 1 check, 2 subscribe, 3 plan
        if request.member_epoch == JOIN:
            self._admit(change, request)
        else:
            check_epoch(group.check_member(member_id, request.instance_id), request.member_epoch, reported)
        subscribe(change, request, caller)
        update_target(change, self.image())

        # 4 reconcile
        def is_free(partition: Partition) -> bool:
            return group.owners.get(partition, member_id) == member_id

        before = group.current.get(member_id, Current())
        target = group.targets.get(member_id, frozenset())
        after = reconciled(before, target, group.assignment_epoch, reported, is_free)
        change.put(CURRENT, member_id, after)
        self.keep_alive(group, member_id, revokes=after is not before and bool(after.revoking))

        # 5 answer.  The assignment is sent if it has changed, or if the heartbeat has all its fields.  A member sends
        # such a full heartbeat after an error, when it may have missed a response.
        response = Response(
            member_id=member_id, member_epoch=after.epoch, heartbeat_interval_ms=self._interval_ms(group)
        )
        subscribes = request.subscribed_topic_names is not None or request.subscribed_topic_regex is not None
        is_full = subscribes and request.rebalance_timeout_ms != -1 and reported is not None
        if is_full or (after is not before and after.assigned != before.assigned):
            response.assignment = Response.Assignment(
                topic_partitions=as_list(after.assigned, Response.TopicPartitions)
            )
        return response

    def _admit(self, change: Change, request: Request) -> None:
        """Let a member join, or join again.  A static member takes the place of the one that has left for a while.

        Raises GROUP_MAX_SIZE_REACHED or UNRELEASED_INSTANCE_ID.
        """
        group = change.group
        member_id = request.member_id
        size_max = self.membership.settings.consumer_group_size_max
        holder = group.static_members.get(request.instance_id or "")
        is_new = holder is None and member_id not in group.members
        if is_new and len(group.members) >= size_max:
            raise KafkaError(
                ErrorCode.GROUP_MAX_SIZE_REACHED, f"The group has {size_max} members: group.consumer.max.size."
            )
        if holder is None or holder == member_id:
            return

        # Another member id holds this instance id.  If that member has left, its entries pass to the new id.
        if group.current[holder].epoch != LEAVE_FOR_A_WHILE or member_id in group.members:
            raise KafkaError(ErrorCode.UNRELEASED_INSTANCE_ID, "A member with this instance id is still in the group.")
        entries = {kind: group.entries[kind].get(holder) for kind in (MEMBER, TARGET, CURRENT)}
        change.remove(holder)
        for kind, value in entries.items():
            change.put(kind, member_id, value)
        # A plan that is under way knows only the old member id.
        group.planning = None
        group.planned_offset = None

    def _setting(self, group: ConsumerGroup, name: str, default: int) -> int:
        """Return a setting that a group may have for itself."""
        own_settings = self.image().configs.get((ResourceType.GROUP, group.group_id), {})
        return int(own_settings.get(name, default))

    # -- leaving ------------------------------------------------------------------------------------------------------

    def _leave(self, change: Change, request: Request) -> Response:
        """Remove a member.  A static one that leaves only for a while keeps its partitions."""
        current = change.group.check_member(request.member_id, request.instance_id)
        if request.member_epoch == LEAVE:
            self._remove(change, request.member_id, "has left")
        else:
            away = Current(epoch=LEAVE_FOR_A_WHILE, previous_epoch=JOIN, state=STABLE, assigned=current.assigned)
            change.put(CURRENT, request.member_id, away)
        return Response(member_id=request.member_id, member_epoch=request.member_epoch)

    def evict(
        self, group: ConsumerGroup, request: LeaveGroupRequest, reply: Callable[[LeaveGroupResponse], None]
    ) -> None:
        """Answer a LeaveGroup, with which a tool removes members.  It may name a static one by its instance id alone."""
        change = Change(self.membership, group)
        results = []
        for each in request.members:
            result = LeaveGroupResponse.Member(member_id=each.member_id, group_instance_id=each.group_instance_id)
            member_id = each.member_id or group.static_members.get(each.group_instance_id or "", "")
            try:
                group.check_member(member_id, each.group_instance_id)
                self._remove(change, member_id, "was removed by a tool")
            except KafkaError as error:
                result.error_code = error.code
            results.append(result)
        change.write(lambda error: reply(leave_response(results, client_error_for(error))))

    def _remove(self, change: Change, member_id: str, why: str, event: str = "") -> None:
        logger.info("Member %.100r of group %.100r %s", member_id, change.group.group_id, why, extra={"event": event})
        change.remove(member_id)
        change.raise_epoch()

    # -- timeouts -----------------------------------------------------------------------------------------------------

    def _session_ms(self, group: ConsumerGroup) -> int:
        return self._setting(group, "consumer.session.timeout.ms", self.membership.settings.consumer_session_ms)

    def _interval_ms(self, group: ConsumerGroup) -> int:
        """Return how often members must send a heartbeat.

        A change of a group's settings is checked, but a broker may start later with other defaults.  So the interval that
        is set can still be too long for the session.
        """
        interval_ms = self._setting(
            group, "consumer.heartbeat.interval.ms", self.membership.settings.consumer_heartbeat_ms
        )
        session_ms = self._session_ms(group)
        return interval_ms if interval_ms < session_ms else max(1, session_ms // 3)

    def keep_alive(self, group: ConsumerGroup, member_id: str, revokes: bool) -> None:
        """Restart a member's session.  If it `revokes` partitions from now on, also start its rebalance timeout."""
        self._fence_after(self._session_ms(group), "session", group.group_id, member_id)
        if revokes:
            self._fence_after(group.members[member_id].rebalance_timeout_ms, "rebalance", group.group_id, member_id)

    def _fence_after(self, timeout_ms: int, timeout: str, group_id: str, member_id: str) -> None:
        """Set the timer for a member's "session" or "rebalance" timeout.

        These timers are never cancelled.  When one fires, it checks whether there is still a reason to fence the member.
        """

        def due() -> None:
            group = self.membership.groups.get(group_id)
            if not isinstance(group, ConsumerGroup) or member_id not in group.members:
                return
            if timeout == "session" or group.current[member_id].revoking:
                change = Change(self.membership, group)
                event = "session expired" if timeout == "session" else ""
                self._remove(change, member_id, f"is fenced after its {timeout} timeout", event)
                change.write()
                self._fence_after(RETRY_MS, timeout, group_id, member_id)  # in case the log refuses the removal

        self.membership.timers.set((timeout, group_id, member_id), self.membership.now.now_ms + timeout_ms, due)


def check_epoch(current: Current, epoch: int, reported: Partitions | None) -> None:
    """Raise FENCED_MEMBER_EPOCH unless a heartbeat has the member's epoch.

    The response with the new epoch may have been lost.  So the previous epoch is accepted too, if all partitions that the
    member has `reported` as its own are still assigned to it.
    """
    if epoch == current.epoch:
        return
    if epoch != current.previous_epoch or reported is None or not reported <= current.assigned:
        reason = f"The member's epoch is {current.epoch}, not {epoch}.  It must give up its partitions and join again."
        raise KafkaError(ErrorCode.FENCED_MEMBER_EPOCH, reason)


def subscribe(change: Change, request: Request, caller: Caller) -> None:
    """Store what a heartbeat says about its member.  Raise the group epoch if the member or its subscription is new."""
    known = change.group.members.get(request.member_id)
    old = known or Member()
    names = request.subscribed_topic_names
    pattern = request.subscribed_topic_regex
    timeout_ms = request.rebalance_timeout_ms

    # A field that the heartbeat leaves out keeps its value.
    new = Member(
        instance_id=request.instance_id or old.instance_id,
        rack_id=request.rack_id or old.rack_id,
        client_id=caller.client_id[:TEXT_MAX],
        client_host=caller.client_host,
        subscribed_topic_names=old.subscribed_topic_names if names is None else sorted(set(names)),
        subscribed_topic_regex=(old.subscribed_topic_regex or "") if pattern is None else pattern,
        rebalance_timeout_ms=old.rebalance_timeout_ms if timeout_ms == -1 else timeout_ms,
        server_assignor=request.server_assignor or old.server_assignor,
    )
    change.put(MEMBER, request.member_id, new)
    same_names = new.subscribed_topic_names == old.subscribed_topic_names
    if known is None or not same_names or new.subscribed_topic_regex != old.subscribed_topic_regex:
        change.raise_epoch()
