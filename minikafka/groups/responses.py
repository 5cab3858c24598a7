"""The responses to JoinGroup, SyncGroup and LeaveGroup, and the error that a client gets for a failed write."""

from minikafka.groups.group import Group, Member
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.groups import (
    JoinGroupResponse,
    LeaveGroupResponse,
    SyncGroupResponse,
)

CLIENT_ERRORS = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_ENOUGH_REPLICAS: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.REQUEST_TIMED_OUT: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_LEADER_OR_FOLLOWER: ErrorCode.NOT_COORDINATOR,
    ErrorCode.KAFKA_STORAGE_ERROR: ErrorCode.NOT_COORDINATOR,
    ErrorCode.MESSAGE_TOO_LARGE: ErrorCode.UNKNOWN_SERVER_ERROR,
    ErrorCode.RECORD_LIST_TOO_LARGE: ErrorCode.UNKNOWN_SERVER_ERROR,
}
"""Errors of the log, translated for the clients of a group, which know nothing about that log."""


def client_error_for(error: ErrorCode) -> ErrorCode:
    """Return the error that a client gets if the write of its change has failed with `error`."""
    return CLIENT_ERRORS.get(error, error)


def join_response(group: Group, member: Member, *, with_members: bool = True) -> JoinGroupResponse:
    """Return the JoinGroup response for the current generation.  The leader's response lists all members."""
    members = []
    if with_members and group.leader == member.member_id:
        members = [
            JoinGroupResponse.Member(
                member_id=each.member_id,
                group_instance_id=each.group_instance_id,
                metadata=each.metadata(group.protocol_name),
            )
            for each in group.members.values()
        ]
    return JoinGroupResponse(
        error_code=ErrorCode.NONE,
        generation_id=group.generation,
        protocol_type=group.protocol_type,
        protocol_name=group.protocol_name,
        leader=group.leader or "",
        member_id=member.member_id,
        members=members,
    )


def sync_response(group: Group, member: Member) -> SyncGroupResponse:
    """Return the SyncGroup response with the assignment of `member`."""
    return SyncGroupResponse(
        error_code=ErrorCode.NONE,
        protocol_type=group.protocol_type,
        protocol_name=group.protocol_name,
        assignment=member.assignment,
    )


def sync_failed(error: ErrorCode) -> SyncGroupResponse:
    return SyncGroupResponse(error_code=error, assignment=b"")


def leave_response(members: list[LeaveGroupResponse.Member], error: ErrorCode) -> LeaveGroupResponse:
    """Return the LeaveGroup response: the result for each of `members`, or only `error` if there is one."""
    if error is not ErrorCode.NONE:
        return LeaveGroupResponse(error_code=error)
    return LeaveGroupResponse(error_code=ErrorCode.NONE, members=members)
