"""Groups: find the coordinator, and talk to it.

    FindCoordinator    any broker answers, from the metadata: the leader of the group's partition of __consumer_offsets,
                       which is created at the first such request
    the others         only the coordinator answers; NOT_COORDINATOR sends the client back to FindCoordinator

Each function here turns a request of any version into the newest form, hands it to the coordinator
(groups/coordinator.py), and passes the response back.

Source: Kafka `KafkaApis` (`handleFindCoordinatorRequest`, `handleJoinGroupRequest` ...), `GroupCoordinatorService`.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from minikafka.controller.features import has_transactions
from minikafka.groups.coordinator import Phase, join_refused
from minikafka.groups.joining import Caller
from minikafka.groups.placement import partition_for
from minikafka.groups.responses import sync_failed
from minikafka.handlers.internal_topics import GROUP_OFFSETS, TRANSACTIONS
from minikafka.wire.errors import ErrorCode, KafkaError, error_named
from minikafka.wire.messages.groups import (
    DeleteGroupsRequest,
    DeleteGroupsResponse,
    DescribeGroupsRequest,
    DescribeGroupsResponse,
    FindCoordinatorRequest,
    FindCoordinatorResponse,
    HeartbeatRequest,
    HeartbeatResponse,
    JoinGroupRequest,
    JoinGroupResponse,
    LeaveGroupRequest,
    LeaveGroupResponse,
    ListGroupsRequest,
    ListGroupsResponse,
    SyncGroupRequest,
    SyncGroupResponse,
)

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.groups.service import Coordinating
    from minikafka.network.client_connection import RequestContext

# The key types of FindCoordinator.
GROUP = 0
TRANSACTION = 1
TOPIC_OF = {GROUP: GROUP_OFFSETS, TRANSACTION: TRANSACTIONS}

SEVERAL_KEYS_SINCE = 4  # of FindCoordinator
NULL_PROTOCOL_SINCE = 7  # of JoinGroup
PROTOCOL_TOLD_SINCE = 5  # of SyncGroup
SEVERAL_MEMBERS_SINCE = 3  # of LeaveGroup
GROUP_OPERATIONS = 0b1101_0100_1000
"""READ DELETE DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS: all are allowed, because there are no ACLs."""


def coordinator_of(broker: Broker, group_id: str, *, may_be_empty: bool = False) -> Coordinating:
    """Return the coordinator of a group.  Raises INVALID_GROUP_ID for an empty name, NOT_COORDINATOR if it is elsewhere."""
    if not group_id and not may_be_empty:
        raise KafkaError(ErrorCode.INVALID_GROUP_ID)
    if broker.coordination is None:
        raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
    return broker.coordination.find(group_id)


# -- FindCoordinator ------------------------------------------------------------------------------------------------------


def find_coordinator(
    broker: Broker,
    request: FindCoordinatorRequest,
    context: RequestContext,
    reply: Callable[[FindCoordinatorResponse], None],
) -> None:
    """Answer with the coordinator of each key.  Versions before 4 have one key and, as in Kafka, an error text."""
    if context.api_version >= SEVERAL_KEYS_SINCE:
        keys = request.coordinator_keys
        reply(FindCoordinatorResponse(coordinators=[locate(broker, key, request.key_type, context) for key in keys]))
        return
    found = locate(broker, request.key, request.key_type, context)
    reply(
        FindCoordinatorResponse(
            error_code=found.error_code,
            error_message=error_named(found.error_code).message or "NONE",
            node_id=found.node_id,
            host=found.host,
            port=found.port,
        )
    )


def locate(broker: Broker, key: str, key_type: int, context: RequestContext) -> FindCoordinatorResponse.Coordinator:
    """Return the broker that coordinates a group or a transactional id.

    Until transaction.version is finalized, a transactional id gets a fatal error, so that its client stops asking.
    """
    if key_type == TRANSACTION and not has_transactions(broker.image):
        return nowhere(key, ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
    if key_type not in TOPIC_OF:
        return nowhere(key, ErrorCode.INVALID_REQUEST)

    # The key's hash selects a partition of the internal topic, and that partition's leader is the coordinator.
    image = broker.image
    topic = image.topic(TOPIC_OF[key_type])
    if topic is None:
        broker.auto_creation.create_soon([TOPIC_OF[key_type]])
        return nowhere(key, ErrorCode.COORDINATOR_NOT_AVAILABLE)
    index = partition_for(key, len(topic.partitions))
    leader = image.brokers.get(topic.partitions[index].leader)
    endpoint = leader.endpoint(context.listener) if leader is not None and not leader.fenced else None
    if leader is None or endpoint is None:
        return nowhere(key, ErrorCode.COORDINATOR_NOT_AVAILABLE)
    return FindCoordinatorResponse.Coordinator(
        key=key,
        node_id=leader.id,
        host=endpoint.host,
        port=endpoint.port,
        error_code=ErrorCode.NONE,
        error_message="",
    )


def nowhere(key: str, error: ErrorCode) -> FindCoordinatorResponse.Coordinator:
    """Return the result for a key whose coordinator cannot be named."""
    return FindCoordinatorResponse.Coordinator(
        key=key, node_id=-1, host="", port=-1, error_code=error, error_message=""
    )


# -- members --------------------------------------------------------------------------------------------------------------


def join_group(
    broker: Broker, request: JoinGroupRequest, context: RequestContext, reply: Callable[[JoinGroupResponse], None]
) -> None:
    """Let a member join its group.  Answer when the next generation begins."""

    def respond(response: JoinGroupResponse) -> None:
        """Reply.  Old versions cannot encode a null protocol name."""
        if context.api_version < NULL_PROTOCOL_SINCE and response.protocol_name is None:
            response.protocol_name = ""
        reply(response)

    try:
        log = coordinator_of(broker, request.group_id)
    except KafkaError as error:
        respond(join_refused(error.code, request.member_id))
        return
    caller = Caller(context.client_id or "", context.client_host, context.api_version)
    log.coordinator.join(request, caller, log.moment(), respond)
    log.append_records()


def sync_group(
    broker: Broker, request: SyncGroupRequest, context: RequestContext, reply: Callable[[SyncGroupResponse], None]
) -> None:
    """Answer with the member's assignment, once the group's leader has sent the assignments and they are committed."""
    try:
        lacks_protocol = request.protocol_type is None or request.protocol_name is None
        if context.api_version >= PROTOCOL_TOLD_SINCE and lacks_protocol:
            raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        log = coordinator_of(broker, request.group_id)
    except KafkaError as error:
        reply(sync_failed(error.code))
        return
    log.coordinator.sync(request, log.moment(), reply)
    log.append_records()


def heartbeat(
    broker: Broker, request: HeartbeatRequest, context: RequestContext, reply: Callable[[HeartbeatResponse], None]
) -> None:
    """Keep a member's session alive.  The response says whether the member must join again."""
    try:
        log = coordinator_of(broker, request.group_id)
    except KafkaError as error:
        reply(HeartbeatResponse(error_code=error.code))
        return
    reply(log.coordinator.heartbeat(request, log.moment()))
    log.append_records()


def leave_group(
    broker: Broker, request: LeaveGroupRequest, context: RequestContext, reply: Callable[[LeaveGroupResponse], None]
) -> None:
    """Remove members from their group.  Before version 3 there is one member, and its error is the response's error."""
    is_single = context.api_version < SEVERAL_MEMBERS_SINCE
    if is_single:
        request.members = [LeaveGroupRequest.Member(member_id=request.member_id, group_instance_id=None)]

    def respond(response: LeaveGroupResponse) -> None:
        if is_single and response.error_code == ErrorCode.NONE:
            response = LeaveGroupResponse(error_code=response.members[0].error_code)
        reply(response)

    try:
        log = coordinator_of(broker, request.group_id)
    except KafkaError as error:
        respond(LeaveGroupResponse(error_code=error.code))
        return
    log.coordinator.leave(request, log.moment(), respond)
    log.append_records()


# -- tools ----------------------------------------------------------------------------------------------------------------


def describe_groups(
    broker: Broker,
    request: DescribeGroupsRequest,
    context: RequestContext,
    reply: Callable[[DescribeGroupsResponse], None],
) -> None:
    """Answer with the state and the members of each group.  Each group may have its own error."""
    groups = []
    for group_id in request.groups:
        try:
            log = coordinator_of(broker, group_id, may_be_empty=True)
        except KafkaError as error:
            groups.append(DescribeGroupsResponse.Group(error_code=error.code, group_id=group_id))
            continue
        group = log.coordinator.describe(group_id, context.api_version)
        if request.include_authorized_operations and group.error_code == ErrorCode.NONE:
            group.authorized_operations = GROUP_OPERATIONS
        groups.append(group)
    reply(DescribeGroupsResponse(groups=groups))


def list_groups(
    broker: Broker, request: ListGroupsRequest, context: RequestContext, reply: Callable[[ListGroupsResponse], None]
) -> None:
    """Answer with all groups that this broker coordinates.

    While one of its partitions is still being read, the response is COORDINATOR_LOAD_IN_PROGRESS.  Partitions that have
    moved to another broker are left out: that broker lists their groups.
    """
    groups: list[ListGroupsResponse.Group] = []
    led = broker.coordination.led if broker.coordination is not None else {}
    try:
        for log in filter(is_active, led.values()):
            groups += log.coordinator.list_groups(request.states_filter, request.types_filter)
    except KafkaError as error:
        reply(ListGroupsResponse(error_code=error.code))
        return
    reply(ListGroupsResponse(error_code=ErrorCode.NONE, groups=groups))


def is_active(held: Coordinating) -> bool:
    """Return whether this broker is still the coordinator for the partition `held`."""
    return held.current and held.coordinator.phase is not Phase.RESIGNED


def delete_groups(
    broker: Broker, request: DeleteGroupsRequest, context: RequestContext, reply: Callable[[DeleteGroupsResponse], None]
) -> None:
    """Delete groups.  Answer when every deletion is committed or refused."""
    names = list(dict.fromkeys(request.groups_names))
    results: dict[str, DeleteGroupsResponse.Group] = {}

    def deleted(result: DeleteGroupsResponse.Group) -> None:
        results[result.group_id] = result
        if len(results) == len(names):
            reply(DeleteGroupsResponse(results=[results[name] for name in names]))

    if not names:
        reply(DeleteGroupsResponse(results=[]))
    for name in names:
        try:
            log = coordinator_of(broker, name, may_be_empty=True)
        except KafkaError as error:
            deleted(DeleteGroupsResponse.Group(group_id=name, error_code=error.code))
            continue
        log.coordinator.delete_group(name, log.moment(), deleted)
        log.append_records()
