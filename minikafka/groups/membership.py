"""A rebalance, step by step: how the members of a consumer group get their partitions.

The consumers of a *group* share the partitions of their topics.  One broker, the *coordinator*, knows the members.  One
member, the group's *leader*, decides who reads which partitions.  A *rebalance* makes that decision again:

    step         state
    1  prepare   PREPARING    The members get REBALANCE_IN_PROGRESS for their heartbeats and send JoinGroup.  These requests
                              wait until all members have joined or the longest rebalance timeout has passed.
    2  end joins (a moment)   Members that have not joined are removed, and the generation grows by one.  All requests are
                              answered at once, and the leader gets the metadata of all members.
    3  sync      COMPLETING   All members send SyncGroup and wait.  The leader's has the assignments, which go into the log.
    4  stable    STABLE       When the assignments are committed, each member gets its own.

If a member's session expires, or it leaves or joins at any step, the rebalance returns to step 1.
A *generation* is one such round.  Every heartbeat and commit carries its number, so a member that missed a round cannot
commit for partitions it has lost.

A group without members is EMPTY.
This is the *classic* protocol; in the newer one (consumer_protocol/), the coordinator assigns the partitions.

joining.py handles JoinGroup.  It adds the member to its group, and calls `rebalance`, with which step 1 begins here.  The
request waits meanwhile: `member.join_reply` is the callback that will answer it, as `member.sync_reply` is for SyncGroup.
leaving.py handles LeaveGroup, and group.py has the classes Group and Member.

Source: Kafka `GroupMetadataManager.java` (its "classic" half); KIP-62, KIP-134 (initial delay), KIP-345.
"""

import logging

from minikafka.groups.group import COMPLETING, DEAD, EMPTY, PREPARING, STABLE, Group, SyncReply
from minikafka.groups.initial_delay import wait_for_more_members
from minikafka.groups.responses import client_error_for, join_response, sync_response
from minikafka.groups.sessions import Sessions
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.groups import (
    HeartbeatRequest,
    SyncGroupRequest,
    SyncGroupResponse,
)

logger = logging.getLogger("minikafka.groups")


class Membership(Sessions):
    """Rebalances the groups of one coordinator.

    The base class (sessions.py) removes a member that falls silent; `keep_alive` tells it of a sign of life.
    Its `write_group` stores a group in the coordinator's log, and calls back when that is committed or has failed.
    Steps 1 and 3 each have a timer, "join" and "sync", so that the group waits for no member forever.
    """

    # -- 1 prepare ----------------------------------------------------------------------------------------------------

    def rebalance(self, group: Group) -> None:
        """Begin a rebalance after a change, or check whether the current one can go on."""
        if group.state is PREPARING:
            self.check_all_joined(group)
        else:
            self.prepare(group)

    def rebalance_after_removal(self, group: Group) -> None:
        """Rebalance the members that are left, unless the group is EMPTY or deleted."""
        if group.state in (STABLE, COMPLETING, PREPARING):
            self.rebalance(group)

    def prepare(self, group: Group) -> None:
        """Wait for the members' JoinGroups."""
        if group.state is COMPLETING:  # the assignments that the members wait for are outdated
            self._fail_syncs(group, ErrorCode.REBALANCE_IN_PROGRESS)
        self.timers.cancel(("sync", group.group_id))
        group.become(PREPARING, self.now.wall_ms)
        # A group that was empty waits a while.  Consumers start one by one, and one rebalance should serve them all.
        if group.is_in_initial_delay:
            wait_for_more_members(self, group, then=lambda: self.end_joins(group))
        elif group.all_joined:
            self.end_joins(group)
        else:
            self._wait_for_joins(group)

    def _wait_for_joins(self, group: Group) -> None:
        """Go on to step 2 at the rebalance timeout, even if some members have not joined by then."""
        self.timers.set(
            ("join", group.group_id), self.now.now_ms + group.rebalance_timeout_ms, lambda: self.end_joins(group)
        )

    def check_all_joined(self, group: Group) -> None:
        """Go on to step 2 if nobody is missing.  During the initial delay, only the end of that delay does so."""
        if group.state is PREPARING and not group.is_in_initial_delay and group.all_joined:
            self.end_joins(group)

    # -- 2 end joins --------------------------------------------------------------------------------------------------

    def end_joins(self, group: Group) -> None:
        """Begin the next generation, because all members have joined or their time is up."""
        if group.state is DEAD:  # it was deleted
            return
        self.timers.cancel(("join", group.group_id))

        # Remove the members that have not joined.  A *static* member stays: it has a fixed name, and may be restarting.
        for member in list(group.members.values()):
            has_joined = member.join_reply is not None
            is_static = member.group_instance_id is not None
            if not has_joined and not is_static:
                self.remove_member(group, member.member_id)

        # The leader must be a member that has joined.  If only absent static members are left, wait for them again.
        if group.members and not group.elect_joined_leader():
            self._wait_for_joins(group)
            return

        group.begin_generation(self.now.wall_ms)  # the group becomes COMPLETING, or EMPTY if no member is left
        count = len(group.members)
        plural = "" if count == 1 else "s"
        text = "Group %.100r has rebalanced: generation %d has %d member%s"
        logger.info(text, group.group_id, group.generation, count, plural, extra={"event": "rebalanced"})
        if group.state is EMPTY:
            # Store that the group is empty.  If that fails, the next coordinator loads the old members, which time out.
            self.write_group(group, assignments={}, on_result=lambda error: None)
        else:
            self._answer_joins(group)

    def _answer_joins(self, group: Group) -> None:
        """Answer each JoinGroup, and wait for each member's SyncGroup."""
        for member in group.members.values():
            group.answer_join(member, join_response(group, member))
            self.keep_alive(group, member)
            member.is_new = False  # its first JoinGroup is answered
            group.missing_syncs[member.member_id] = None  # the dict serves as an ordered set
        generation = group.generation
        self.timers.set(
            ("sync", group.group_id),
            self.now.now_ms + group.rebalance_timeout_ms,
            lambda: self._expire_pending_syncs(group, generation),
        )

    # -- 3 sync, 4 stable ---------------------------------------------------------------------------------------------

    def sync(self, request: SyncGroupRequest, reply: SyncReply) -> None:
        """Answer a SyncGroup with the member's assignment, once that is committed.  Raises KafkaError."""
        group = self.group(request.group_id, if_missing=ErrorCode.UNKNOWN_MEMBER_ID)
        member = group.validate_member(request.member_id, request.group_instance_id)
        if request.generation_id != group.generation:
            raise KafkaError(ErrorCode.ILLEGAL_GENERATION)
        group.check_protocol(request.protocol_type, request.protocol_name)
        if group.state is PREPARING:
            raise KafkaError(ErrorCode.REBALANCE_IN_PROGRESS)

        group.missing_syncs.pop(member.member_id, None)
        if not group.missing_syncs:
            self.timers.cancel(("sync", group.group_id))
        if group.state is STABLE:  # the assignments were committed before this request came
            reply(sync_response(group, member))
            return

        if member.sync_reply is not None:  # an earlier SyncGroup of this member still waits, and gives way to this one
            member.answer_sync(SyncGroupResponse(error_code=ErrorCode.REBALANCE_IN_PROGRESS, assignment=b""))
        member.sync_reply = reply  # the request waits for step 4

        # The leader's request brings the assignments.
        if group.leader == member.member_id and not group.is_storing_assignments:
            self._store_assignments(group, {each.member_id: bytes(each.assignment) for each in request.assignments})

    def _store_assignments(self, group: Group, assignments: dict[str, bytes]) -> None:
        """Store the leader's assignments, once per generation: a repeated SyncGroup is identical or too late."""
        generation = group.generation

        def stored(error: ErrorCode) -> None:
            """Give each waiting member its assignment, or rebalance again if the write has failed."""
            if group.state is not COMPLETING or group.generation != generation:
                return  # the next rebalance has already begun
            if error is not ErrorCode.NONE:
                self._fail_syncs(group, client_error_for(error))
                self.rebalance(group)
                return
            group.become(STABLE, self.now.wall_ms)
            for member in group.members.values():
                member.assignment = assignments.get(member.member_id, b"")
                if member.sync_reply is not None:
                    member.answer_sync(sync_response(group, member))
                    self.keep_alive(group, member)

        group.is_storing_assignments = True  # until the group's next change of state
        self.write_group(group, assignments, stored)

    def _fail_syncs(self, group: Group, error: ErrorCode) -> None:
        """Clear this generation's assignments, and answer all waiting SyncGroups with `error`."""
        for member in group.members.values():
            member.assignment = b""
            if member.sync_reply is not None:
                member.answer_sync(SyncGroupResponse(error_code=error, assignment=b""))
                self.keep_alive(group, member)

    def _expire_pending_syncs(self, group: Group, generation: int) -> None:
        """Remove the members that joined but sent no SyncGroup in time, and rebalance."""
        if group.generation != generation or group.state not in (COMPLETING, STABLE) or not group.missing_syncs:
            return
        for member_id in list(group.missing_syncs):
            self.remove_member(group, member_id)
        self.prepare(group)

    # -- heartbeats ---------------------------------------------------------------------------------------------------

    def heartbeat(self, request: HeartbeatRequest) -> None:
        """Extend a member's session, and raise REBALANCE_IN_PROGRESS if the member must rejoin.

        Also raises ILLEGAL_GENERATION, UNKNOWN_MEMBER_ID or FENCED_INSTANCE_ID.
        """
        group = self.group(request.group_id, if_missing=ErrorCode.UNKNOWN_MEMBER_ID)
        member = group.validate_member(request.member_id, request.group_instance_id)
        if request.generation_id != group.generation:
            raise KafkaError(ErrorCode.ILLEGAL_GENERATION)
        self.keep_alive(group, member)
        if group.state is PREPARING:
            raise KafkaError(ErrorCode.REBALANCE_IN_PROGRESS)
