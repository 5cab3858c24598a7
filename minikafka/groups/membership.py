"""A rebalance, step by step: how the members of a consumer group get their partitions.

The consumers of a *group* share the partitions of their topics.  One broker, the *coordinator*, knows the members.  One
member, the group's *leader*, decides who reads which partitions.  A *rebalance* makes that decision again:

    step       the group waits for                              and then
    JOINING    a JoinGroup from each member, or the timeout     answers them all.  The leader learns who the members are
    SYNCING    the leader's SyncGroup, with the assignments     writes these to the coordinator's log
    STORING    the commit of that write                         answers each member's SyncGroup with its assignment
    STABLE     a member to join, leave or fall silent           returns to JOINING, as it does from the two steps above

A group without members is EMPTY.  Its first rebalance begins with GATHERING instead, which waits a while for more members.

Each round is a *generation*.  Every heartbeat and commit carries its number, so a member that missed a round cannot commit
for partitions it has lost.  This is the *classic* protocol; in the newer one (consumer_protocol/), the coordinator assigns.

Source: Kafka `GroupMetadataManager.java` (its "classic" half); KIP-62, KIP-134 (initial delay), KIP-345.
Next: joining.py admits a member and then calls `join`.  leaving.py removes one, and then calls `rebalance`.
"""

import logging
from collections.abc import Callable

from minikafka.groups.group import DEAD, EMPTY, PREPARING, Group, JoinReply, Member, Step, SyncReply
from minikafka.groups.initial_delay import wait_for_more_members
from minikafka.groups.registry import GroupRegistry
from minikafka.groups.responses import client_error_for, join_response, sync_failed, sync_response
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.groups import HeartbeatRequest, JoinGroupResponse, SyncGroupRequest

logger = logging.getLogger("minikafka.groups")

NEW_MEMBER_JOIN_TIMEOUT_MS = 5 * 60_000
"""The session timeout of a new member until its first response: see `_expire_member`."""


class Membership(GroupRegistry):
    """Takes the groups of one coordinator through the steps.

    A request that cannot be answered yet is held in `group.joins` or `group.syncs`, with the function that replies to it.
    The base class has the clock, the timers and the log.
    """

    # -- JOINING: a change begins a rebalance, and all members join again ---------------------------------------------

    def join(self, group: Group, member: Member, reply: JoinReply) -> None:
        """Hold a member's JoinGroup until the next generation begins."""
        if member in group.joins:  # its client has given up an earlier request
            refusal = JoinGroupResponse(error_code=ErrorCode.REBALANCE_IN_PROGRESS, member_id=member.member_id)
            group.joins.answer(member, refusal)
        group.joins.hold(member, reply)
        self.rebalance(group)

    def rebalance(self, group: Group) -> None:
        """Begin a rebalance, because a member has joined or is gone.  If one is collecting joins, see whether it has all."""
        match group.step:
            case Step.EMPTY:  # consumers start one by one, and one rebalance should serve them all
                group.enter(Step.GATHERING, self.now.wall_ms)
                wait_for_more_members(self, group, then=self._begin_generation)
            case Step.GATHERING:
                pass  # only the end of that wait ends this step
            case Step.JOINING:
                if _have_all_joined(group):
                    self._begin_generation(group)
            case Step.SYNCING | Step.STORING | Step.STABLE:
                self._abandon_generation(group)
                group.enter(Step.JOINING, self.now.wall_ms)
                if _have_all_joined(group):
                    self._begin_generation(group)
                else:
                    self._set_timeout("join", group, then=self._begin_generation)

    def _abandon_generation(self, group: Group) -> None:
        """Stop waiting for SyncGroups, and refuse the held ones, whose assignments would be outdated."""
        if group.step is not Step.STABLE:
            self._refuse_syncs(group, ErrorCode.REBALANCE_IN_PROGRESS)
        self._cancel_timeout("sync", group)

    def heartbeat(self, request: HeartbeatRequest) -> None:
        """Keep a member alive.  Raises REBALANCE_IN_PROGRESS, which is how the other members learn that they must join."""
        group, member = self._sender_of(request)
        self.keep_alive(group, member)
        if group.step in (Step.GATHERING, Step.JOINING):
            raise KafkaError(ErrorCode.REBALANCE_IN_PROGRESS)

    def _begin_generation(self, group: Group) -> None:
        """Answer the JoinGroups, because all members have joined or their time is up."""
        self._cancel_timeout("join", group)

        # Remove the members that have not joined.  A *static* member stays: it has a fixed name, and may be restarting.
        for member in list(group.members.values()):
            if member not in group.joins and not member.is_static:
                self.remove_member(group, member.member_id)

        # The leader must be a member that has joined.  If only absent static members are left, wait for them again.
        if group.members:
            leader = _joined_leader(group)
            if leader is None:
                self._set_timeout("join", group, then=self._begin_generation)
                return
            group.leader = leader.member_id

        group.generation += 1
        group.adopt_protocol()  # the strategy by which the leader will assign
        _log_generation(group)
        if not group.members:
            group.enter(Step.EMPTY, self.now.wall_ms)
            # If this write fails, the next coordinator loads the old members, which time out.
            self.write_group(group, assignments={}, on_result=lambda error: None)
            return

        group.enter(Step.SYNCING, self.now.wall_ms)
        group.missing_syncs = dict.fromkeys(group.members)  # the dict serves as an ordered set of ids
        for member in group.members.values():
            group.joins.answer(member, join_response(group, member))
            self._begin_session(group, member)
        self._set_timeout("sync", group, then=self._remove_members_without_sync)

    # -- SYNCING: each member asks for its assignment, and the leader brings them all ---------------------------------

    def sync(self, request: SyncGroupRequest, reply: SyncReply) -> None:
        """Hold a member's SyncGroup until its assignment is committed.  Raises KafkaError."""
        group, member = self._sender_of(request)
        group.check_protocol(request.protocol_type, request.protocol_name)
        if group.step in (Step.GATHERING, Step.JOINING):
            raise KafkaError(ErrorCode.REBALANCE_IN_PROGRESS)

        group.missing_syncs.pop(member.member_id, None)
        if not group.missing_syncs:
            self._cancel_timeout("sync", group)
        if group.step is Step.STABLE:  # the assignments were committed before this request came
            reply(sync_response(group, member))
            return

        if member in group.syncs:  # its client has given up an earlier request
            group.syncs.answer(member, sync_failed(ErrorCode.REBALANCE_IN_PROGRESS))
        group.syncs.hold(member, reply)
        if group.step is Step.SYNCING and member.member_id == group.leader:
            assignments = {each.member_id: bytes(each.assignment) for each in request.assignments}
            self._store_assignments(group, assignments)

    def _remove_members_without_sync(self, group: Group) -> None:
        """Rebalance without the members that have sent no SyncGroup in time."""
        for member_id in list(group.missing_syncs):
            self.remove_member(group, member_id)
        self.rebalance(group)

    # -- STORING, and then STABLE: the members get their assignments once a new coordinator would know them too -------

    def _store_assignments(self, group: Group, assignments: dict[str, bytes]) -> None:
        """Write the leader's assignments to the log, and answer the SyncGroups when that has ended."""
        group.enter(Step.STORING, self.now.wall_ms)
        generation = group.generation

        def stored(error: ErrorCode) -> None:
            if group.step is not Step.STORING or group.generation != generation:
                return  # the next rebalance has already begun
            if error is not ErrorCode.NONE:
                self._refuse_syncs(group, client_error_for(error))
                self.rebalance(group)
                return
            group.enter(Step.STABLE, self.now.wall_ms)
            for member in group.members.values():
                member.assignment = assignments.get(member.member_id, b"")
                if member in group.syncs:
                    group.syncs.answer(member, sync_response(group, member))
                    self.keep_alive(group, member)  # it could send no heartbeats while it waited

        self.write_group(group, assignments, stored)

    def _refuse_syncs(self, group: Group, error: ErrorCode) -> None:
        """Clear the members' assignments, and answer the held SyncGroups with `error`."""
        for member in group.members.values():
            member.assignment = b""
            if member in group.syncs:
                group.syncs.answer(member, sync_failed(error))
                self.keep_alive(group, member)

    # -- sessions: a member is removed if it is silent for its session timeout -----------------------------------------

    # Each member has one timer, under the key ("member", group, member).  Every sign of life restarts it.

    def keep_alive(self, group: Group, member: Member, timeout_ms: int | None = None) -> None:
        """Restart a member's session timeout, after a request from it or a response to it."""
        member_id = member.member_id
        at_ms = self.now.now_ms + (member.session_timeout_ms if timeout_ms is None else timeout_ms)
        self.timers.set(("member", group.group_id, member_id), at_ms, lambda: self._expire_member(group, member_id))

    def watch_new_member(self, group: Group, member: Member) -> None:
        """Give a new member time to wait for its first generation."""
        member.is_new = True
        self.keep_alive(group, member, NEW_MEMBER_JOIN_TIMEOUT_MS)

    def _begin_session(self, group: Group, member: Member) -> None:
        """Expect heartbeats from a member, because a generation has begun."""
        member.is_new = False
        self.keep_alive(group, member)

    def expect_join(self, group: Group, member_id: str, session_timeout_ms: int) -> None:
        """Remember a *pending* member: its client has got a member id, and must join with it in time.

        A client's first JoinGroup only gets that id, so that a repeated request creates no second member.
        """
        group.pending_members[member_id] = None
        at_ms = self.now.now_ms + session_timeout_ms
        self.timers.set(("member", group.group_id, member_id), at_ms, lambda: self._expire_member(group, member_id))

    def _expire_member(self, group: Group, member_id: str) -> None:
        """Remove a member whose session has timed out.

        A member that waits for a response cannot send heartbeats, so it stays, and the response restarts its session.
        The exception is a *new* member, whose first JoinGroup is still waiting.  Its timer is NEW_MEMBER_JOIN_TIMEOUT_MS,
        and after so long its client has probably given up.
        """
        if group.state is DEAD:
            return
        member = group.members.get(member_id)
        if member is None:  # the id was given out, but its client has not joined with it
            group.pending_members.pop(member_id, None)
            if group.state is PREPARING:  # the rebalance may have waited only for this client
                self.rebalance(group)
            return
        is_silent = member not in group.joins and member not in group.syncs
        if is_silent or member.is_new:
            text = "Member %.100r of group %.100r is removed, because its session has expired"
            logger.info(text, member_id, group.group_id, extra={"event": "session expired"})
            self.remove_member(group, member_id)
            self.rebalance_after_removal(group)

    def rebalance_after_removal(self, group: Group) -> None:
        """Rebalance the members that are left, unless the group is EMPTY or deleted."""
        if group.state not in (EMPTY, DEAD):
            self.rebalance(group)

    # -- what the steps share -----------------------------------------------------------------------------------------

    def _sender_of(self, request: HeartbeatRequest | SyncGroupRequest) -> tuple[Group, Member]:
        """Return a request's group and member.  Raises UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID or ILLEGAL_GENERATION."""
        group = self.group(request.group_id, if_missing=ErrorCode.UNKNOWN_MEMBER_ID)
        member = group.validate_member(request.member_id, request.group_instance_id)
        if request.generation_id != group.generation:
            raise KafkaError(ErrorCode.ILLEGAL_GENERATION)
        return group, member

    def _set_timeout(self, name: str, group: Group, then: Callable[[Group], None]) -> None:
        """Call `then` after the group's rebalance timeout, so that it waits for no member forever."""
        self.timers.set((name, group.group_id), self.now.now_ms + group.rebalance_timeout_ms, lambda: then(group))

    def _cancel_timeout(self, name: str, group: Group) -> None:
        self.timers.cancel((name, group.group_id))


def _have_all_joined(group: Group) -> bool:
    """Return whether each member's JoinGroup is held, and no new client is about to join with an id that it was given."""
    return len(group.joins) == len(group.members) and not group.pending_members


def _joined_leader(group: Group) -> Member | None:
    """Return the group's leader if it has joined, or else the first member that has."""
    leader = group.members.get(group.leader or "")
    if leader is None or leader in group.joins:
        return leader
    return next((member for member in group.members.values() if member in group.joins), None)


def _log_generation(group: Group) -> None:
    count = len(group.members)
    plural = "" if count == 1 else "s"
    text = "Group %.100r has rebalanced: generation %d has %d member%s"
    logger.info(text, group.group_id, group.generation, count, plural, extra={"event": "rebalanced"})
