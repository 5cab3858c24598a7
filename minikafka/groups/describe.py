"""Groups for tools: DescribeGroups, ListGroups."""

from collections.abc import Iterable

from minikafka.groups.consumer_protocol.group import ConsumerGroup
from minikafka.groups.group import DEAD, STABLE, Group
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.groups import DescribeGroupsResponse, ListGroupsResponse

NOT_FOUND_SINCE = 6
Described = DescribeGroupsResponse.Group


def described(group_id: str, group: Group | ConsumerGroup | None, version: int) -> Described:
    """Describe a classic group.  Any other group is "Dead", and from version 6 on also gets GROUP_ID_NOT_FOUND.

    The protocol and the metadata are reported only for a stable group, because a rebalance is about to change them.
    """
    if not isinstance(group, Group):
        response = Described(group_id=group_id, group_state=DEAD)
        if version >= NOT_FOUND_SINCE:
            response.error_code = ErrorCode.GROUP_ID_NOT_FOUND
            response.error_message = f"Group {group_id} {'is not a classic group' if group else 'not found'}."
        return response
    stable = group.state is STABLE
    return Described(
        error_code=ErrorCode.NONE,
        group_id=group_id,
        group_state=group.state,
        protocol_type=group.protocol_type or "",
        protocol_data=(group.protocol_name or "") if stable else "",
        members=[
            Described.Member(
                member_id=member.member_id,
                group_instance_id=member.group_instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                member_metadata=member.metadata(group.protocol_name) if stable else b"",
                member_assignment=member.assignment,
            )
            for member in group.members.values()
        ],
    )


def listed(
    groups: Iterable[Group | ConsumerGroup], states: Iterable[str], types: Iterable[str]
) -> list[ListGroupsResponse.Group]:
    """Return the groups in one of `states` and of one of `types`.  An empty filter matches all."""
    wanted_states = {state.lower() for state in states}
    wanted_types = {kind.lower() for kind in types}
    return [
        ListGroupsResponse.Group(
            group_id=group.group_id,
            protocol_type=group.protocol_type or "",
            group_state=group.state,
            group_type=group.type,
        )
        for group in groups
        if (not wanted_states or group.state.lower() in wanted_states)
        and (not wanted_types or group.type in wanted_types)
    ]
