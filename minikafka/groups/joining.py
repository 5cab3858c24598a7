"""JoinGroup: the kinds of members that join, and what each means for the group.

    no member id, no instance id      A new member gets an id and must join again with it (since version 4, KIP-394).
                                      Otherwise each retry of a client would add a dead member that all others wait for.
    no member id, an instance id      A static member is new, or back after a restart.  If it is back, it replaces its old
                                      id, and a stable group does not rebalance.
    a member id                       A member rejoins.  The effect depends on the group's state:

        PreparingRebalance            it waits with the others
        CompletingRebalance           new metadata starts a rebalance; otherwise the last response is repeated
        Stable                        the leader or new metadata starts a rebalance; otherwise the last response is repeated

Source: Kafka `GroupMetadataManager.classicGroupJoin`; KIP-345, KIP-394, KIP-814 (skip_assignment).
"""

from typing import NamedTuple

from minikafka.groups.consumer_protocol.changes import make_classic
from minikafka.groups.consumer_protocol.group import ConsumerGroup
from minikafka.groups.group import COMPLETING, EMPTY, PREPARING, STABLE, Group, JoinReply, Member, Protocols, Step
from minikafka.groups.group_records import new_group_record
from minikafka.groups.membership import Membership, logger
from minikafka.groups.responses import client_error_for, join_response, sync_failed
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.groups import JoinGroupRequest, JoinGroupResponse
from minikafka.wire.types import StringTooLong, fits_every_version

# Versions of JoinGroup.
MEMBER_ID_FIRST_SINCE = 4
SKIP_ASSIGNMENT_SINCE = 9


class Caller(NamedTuple):
    """The sender of a request, and the version of the request."""

    client_id: str
    client_host: str
    version: int


class Joining(NamedTuple):
    """A JoinGroup, its sender, and where the response goes."""

    request: JoinGroupRequest
    caller: Caller
    reply: JoinReply

    @property
    def protocols(self) -> Protocols:
        """(name, metadata) pairs.  If a name occurs twice, the first one counts."""
        by_name: dict[str, bytes] = {}
        for each in self.request.protocols:
            by_name.setdefault(each.name, bytes(each.metadata))
        return tuple(by_name.items())

    @property
    def rebalance_timeout_ms(self) -> int:
        """The rebalance timeout.  Version 0 has none, and uses the session timeout instead."""
        return self.request.rebalance_timeout_ms if self.caller.version >= 1 else self.request.session_timeout_ms


def join(membership: Membership, joining: Joining) -> None:
    """Answer a JoinGroup now, or when the rebalance is complete.  Raises KafkaError, StringTooLong."""
    request = joining.request
    settings = membership.settings
    if not request.group_id:
        raise KafkaError(ErrorCode.INVALID_GROUP_ID)
    if not settings.session_timeout_ms_min <= request.session_timeout_ms <= settings.session_timeout_ms_max:
        raise KafkaError(ErrorCode.INVALID_SESSION_TIMEOUT)

    # Find the group.  The first JoinGroup creates it.
    member_id = request.member_id
    group = membership.groups.get(request.group_id)
    if isinstance(group, ConsumerGroup):
        change_protocol(membership, group, joining)
        return
    is_new = group is None
    if group is None:
        if member_id:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
        if not fits_every_version(request.group_id):
            raise StringTooLong
        group = Group(request.group_id, membership.now.wall_ms)
        membership.groups[request.group_id] = group

    try:
        if not has_room(group, member_id, settings.group_size_max):
            group.remove(member_id)
            joining.reply(JoinGroupResponse(error_code=ErrorCode.GROUP_MAX_SIZE_REACHED))
        elif not group.supports(request.protocol_type, [each.name for each in request.protocols]):
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        elif not member_id:
            join_as_new(membership, group, joining)
        else:
            join_again(membership, group, joining)
    except StringTooLong:
        if is_new:
            del membership.groups[group.group_id]
            is_new = False
        raise
    finally:
        if is_new:
            remember(membership, group)


def check_strings(joining: Joining) -> None:
    """Raise StringTooLong if the group's record could not hold a string of this request."""
    request = joining.request
    protocol_names = [each.name for each in request.protocols]
    if not fits_every_version(request.group_instance_id, request.protocol_type, *protocol_names):
        raise StringTooLong


def check_ids(member_id: str, caller: Caller) -> None:
    """Raise UNKNOWN_SERVER_ERROR, as Kafka does, if the group's record could not hold the ids of a new member.

    Both may be longer than what the client has sent.  A member id adds a UUID, and an invalid byte of UTF-8 becomes three.
    """
    if not fits_every_version(member_id, caller.client_id):
        raise KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR)


def change_protocol(membership: Membership, group: ConsumerGroup, joining: Joining) -> None:
    """Turn an empty group of the consumer protocol into a classic one, and then handle the JoinGroup.

    Raises INCONSISTENT_GROUP_PROTOCOL if the group has members, UNKNOWN_MEMBER_ID, or StringTooLong.
    """
    if group.members:
        logger.warning(
            "A classic consumer cannot join %.100r.  The group has members of the consumer protocol, and minikafka does "
            "not mix the two.  Stop them first, or set group.protocol=consumer.",
            group.group_id,
        )
        raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    if joining.request.member_id:
        raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
    check_strings(joining)  # the `join` below runs later, where nobody could close the connection

    def on_outcome(error: ErrorCode) -> None:
        try:
            if error is not ErrorCode.NONE:
                raise KafkaError(client_error_for(error))
            join(membership, joining)
        except KafkaError as refused:
            joining.reply(JoinGroupResponse(error_code=refused.code))

    make_classic(membership, group, on_outcome)


def remember(membership: Membership, group: Group) -> None:
    """Write the record of a new group.  If that fails, forget the group, unless it has members by then."""

    def on_outcome(error: ErrorCode) -> None:
        unused = not group.members and not group.pending_members
        if error is not ErrorCode.NONE and unused and membership.groups.get(group.group_id) is group:
            del membership.groups[group.group_id]

    membership.writes.add([new_group_record(group)], membership.now.now_ms, on_outcome)


def has_room(group: Group, member_id: str, size_max: int) -> bool:
    """Return whether the member fits into the group.

    During a rebalance only the members that have rejoined count, so the last ones to arrive are left out.
    """
    if group.state is EMPTY:
        return True
    member = group.members.get(member_id)
    if group.state is PREPARING:
        has_rejoined = member in group.joins
        return has_rejoined or len(group.joins) < size_max
    return member is not None or len(group.members) < size_max


def join_as_new(membership: Membership, group: Group, joining: Joining) -> None:
    """Handle a JoinGroup without a member id."""
    request = joining.request
    caller = joining.caller
    instance_id = request.group_instance_id
    member_id = membership.fresh_member_id(caller.client_id if instance_id is None else instance_id)
    check_strings(joining)
    check_ids(member_id, caller)
    if instance_id is not None:
        old_id = group.static_members.get(instance_id)
        if old_id is None:
            add_member(membership, group, joining, member_id)
        else:
            take_over(membership, group, joining, old_id, member_id)
    elif caller.version >= MEMBER_ID_FIRST_SINCE:
        membership.expect_join(group, member_id, request.session_timeout_ms)
        joining.reply(JoinGroupResponse(error_code=ErrorCode.MEMBER_ID_REQUIRED, member_id=member_id))
    else:
        add_member(membership, group, joining, member_id)


def add_member(membership: Membership, group: Group, joining: Joining, member_id: str) -> None:
    """Add a new member to the group, and let its JoinGroup wait for the rebalance that this causes."""
    request = joining.request
    caller = joining.caller
    member = Member(
        member_id,
        request.group_instance_id,
        caller.client_id,
        caller.client_host,
        joining.rebalance_timeout_ms,
        request.session_timeout_ms,
        joining.protocols,
    )
    if group.step is Step.GATHERING:
        group.new_member_added = True  # this extends the initial delay
    group.add(member, request.protocol_type)
    membership.watch_new_member(group, member)
    membership.join(group, member, joining.reply)


def join_again(membership: Membership, group: Group, joining: Joining) -> None:
    """Handle a JoinGroup with a member id."""
    request = joining.request
    member_id = request.member_id
    if member_id in group.pending_members:
        if request.group_instance_id is not None:  # such an id is never given to a static member
            raise KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR)
        check_strings(joining)
        check_ids(member_id, joining.caller)
        add_member(membership, group, joining, member_id)
        return
    member = group.validate_member(member_id, request.group_instance_id)
    if group.state is EMPTY:
        raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
    check_strings(joining)

    # A member whose protocols are unchanged gets the current generation again.  Only the leader of a stable group
    # starts a rebalance in this way.
    is_unchanged = member.protocols == joining.protocols
    is_stable_follower = group.state is STABLE and group.leader != member_id
    if is_unchanged and (group.state is COMPLETING or is_stable_follower):
        joining.reply(join_response(group, member))
        return
    update_member(group, member, joining)
    membership.join(group, member, joining.reply)


def update_member(group: Group, member: Member, joining: Joining) -> None:
    """Take the member's protocols and timeouts from its new JoinGroup."""
    group.change_protocols(member, joining.protocols)
    member.rebalance_timeout_ms = joining.rebalance_timeout_ms
    member.session_timeout_ms = joining.request.session_timeout_ms


def take_over(membership: Membership, group: Group, joining: Joining, old_id: str, new_id: str) -> None:
    """Let a restarted static member replace its old id, which is fenced.  The member keeps its assignment.

    A stable group does not rebalance if the vote still selects the same protocol.  The new id is stored, and the member
    gets the current generation.  From version 9 on, a leader learns that it leads and must skip the assignment.  Older
    clients see the old id as the leader; otherwise they would compute assignments that a stable group ignores.
    """
    # Fence the old id, and move the member to the new one.
    leader_before = group.leader
    member = group.members[old_id]
    group.joins.answer(member, JoinGroupResponse(error_code=ErrorCode.FENCED_INSTANCE_ID, member_id=old_id))
    group.syncs.answer(member, sync_failed(ErrorCode.FENCED_INSTANCE_ID))
    before = member.protocols, member.rebalance_timeout_ms, member.session_timeout_ms
    group.rename(old_id, new_id)
    membership.timers.cancel(("member", group.group_id, old_id))
    membership.keep_alive(group, member)
    update_member(group, member, joining)

    # Rebalance, unless the group is stable and keeps its protocol.  During a rebalance, the leader may already have
    # assigned partitions to the old id.
    if group.state is not STABLE or group.select_protocol() != group.protocol_name:
        membership.join(group, member, joining.reply)
        return

    # Store the new id, and answer when it is committed.
    group.joins.hold(member, joining.reply)

    def on_outcome(error: ErrorCode) -> None:
        if group.joins.get(member) is not joining.reply:
            return  # a rebalance has answered the request, or the client has given it up
        if error is not ErrorCode.NONE:
            group.joins.answer(member, JoinGroupResponse(error_code=client_error_for(error)))
            if group.state is STABLE and group.members.get(new_id) is member:
                restore_old_id()
            return
        skips = joining.caller.version >= SKIP_ASSIGNMENT_SINCE
        response = join_response(group, member, with_members=skips)
        if skips:
            response.skip_assignment = group.leader == new_id
        else:
            response.leader = leader_before or ""
        group.joins.answer(member, response)

    def restore_old_id() -> None:
        """Restore the old id, because the new one was not committed."""
        protocols, member.rebalance_timeout_ms, member.session_timeout_ms = before
        group.change_protocols(member, protocols)
        group.rename(new_id, old_id)
        membership.timers.cancel(("member", group.group_id, new_id))
        membership.keep_alive(group, member)

    assignments = {each.member_id: each.assignment for each in group.members.values()}
    membership.write_group(group, assignments, on_outcome)
