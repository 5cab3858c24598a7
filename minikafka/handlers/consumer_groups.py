"""Groups of the consumer protocol (KIP-848): their heartbeats and their description.

Source: Kafka `KafkaApis` (`handleConsumerGroupHeartbeat`, `handleConsumerGroupDescribe`).
"""

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING

from minikafka.controller.features import GROUP_VERSION, require_feature
from minikafka.groups.consumer_protocol.heartbeats import refusal
from minikafka.groups.joining import Caller
from minikafka.handlers.groups import GROUP_OPERATIONS, coordinator_of
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.groups import (
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
)

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

logger = logging.getLogger("minikafka.groups")


def consumer_group_heartbeat(
    broker: Broker,
    request: ConsumerGroupHeartbeatRequest,
    context: RequestContext,
    reply: Callable[[ConsumerGroupHeartbeatResponse], None],
) -> None:
    """Let a member join, stay or leave.  Answer with its epoch, and with its partitions if they have changed."""
    caller = Caller(context.client_id or "", context.client_host, context.api_version)
    try:
        require_feature(broker.image, GROUP_VERSION, "A consumer with group.protocol=consumer")
        if "consumer" not in broker.settings.group_coordinator_rebalance_protocols:
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, "group.coordinator.rebalance.protocols lacks `consumer`.")
        if not request.group_id:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "The id of the group is empty.")
        log = coordinator_of(broker, request.group_id)
        log.coordinator.consumer_heartbeat(request, caller, log.moment(), reply)
    except KafkaError as error:
        if error.code is ErrorCode.UNSUPPORTED_VERSION:  # librdkafka does not show the message of the response
            logger.warning("The group %.100r is refused.  %s", request.group_id, error)
        reply(refusal(error))
        return
    log.append_records()


def consumer_group_describe(
    broker: Broker,
    request: ConsumerGroupDescribeRequest,
    context: RequestContext,
    reply: Callable[[ConsumerGroupDescribeResponse], None],
) -> None:
    """Describe each group.  A classic group gets GROUP_ID_NOT_FOUND, and tools then send DescribeGroups."""
    groups = []
    for group_id in request.group_ids:
        try:
            group = coordinator_of(broker, group_id).coordinator.describe_consumer_group(group_id)
            if request.include_authorized_operations:
                group.authorized_operations = GROUP_OPERATIONS
        except KafkaError as error:
            reason = str(error) if error.code is ErrorCode.GROUP_ID_NOT_FOUND else None
            group = ConsumerGroupDescribeResponse.Group(error_code=error.code, error_message=reason, group_id=group_id)
        groups.append(group)
    reply(ConsumerGroupDescribeResponse(groups=groups))
