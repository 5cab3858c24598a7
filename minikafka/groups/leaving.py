"""LeaveGroup in the classic protocol: members leave at once, without waiting for their sessions to expire.

Source: Kafka `GroupMetadataManager.classicGroupLeave`; KIP-345.  Next: membership.py rebalances those that are left.
"""

from collections.abc import Callable

from minikafka.groups.group import Group
from minikafka.groups.membership import Membership
from minikafka.groups.responses import client_error_for, leave_response
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.groups import LeaveGroupRequest, LeaveGroupResponse


def leave(membership: Membership, request: LeaveGroupRequest, reply: Callable[[LeaveGroupResponse], None]) -> None:
    """Answer a LeaveGroup for one member or several.  Tools name static members only by their instance id.

    If the group becomes empty, the response waits until the group's record is committed.
    """
    group = membership.classic(request.group_id)
    responses = [
        LeaveGroupResponse.Member(
            member_id=leaving.member_id,
            group_instance_id=leaving.group_instance_id,
            error_code=_remove(membership, group, leaving),
        )
        for leaving in request.members
    ]
    if group is not None and any(response.error_code == ErrorCode.NONE for response in responses):
        writes_before = len(membership.writes)
        membership.rebalance_after_removal(group)
        if len(membership.writes) > writes_before:
            # The empty group is being written.  A write without records ends when all earlier ones have.
            membership.writes.add(
                [], membership.now.now_ms, lambda error: reply(leave_response(responses, client_error_for(error)))
            )
            return
    reply(leave_response(responses, ErrorCode.NONE))


def _remove(membership: Membership, group: Group | None, leaving: LeaveGroupRequest.Member) -> ErrorCode:
    """Remove one member, and return the error for its part of the response."""
    if group is None:
        return ErrorCode.UNKNOWN_MEMBER_ID
    member_id = leaving.member_id
    if not member_id:
        static_member_id = group.static_members.get(leaving.group_instance_id or "")
        if static_member_id is None or leaving.group_instance_id is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        member_id = static_member_id
    elif member_id not in group.pending_members:
        try:
            group.validate_member(member_id, leaving.group_instance_id)
        except KafkaError as error:
            return error.code
    membership.remove_member(group, member_id)
    return ErrorCode.NONE
