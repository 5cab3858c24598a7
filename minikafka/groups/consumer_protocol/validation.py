"""What a ConsumerGroupHeartbeat must contain, whatever the state of its group.

Source: Kafka `GroupCoordinatorService.throwIfConsumerGroupHeartbeatRequestIsInvalid`.
"""

from minikafka.groups.consumer_protocol.topic_patterns import topic_pattern
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.groups import ConsumerGroupHeartbeatRequest

# The member epochs that have a meaning of their own.  Only a static member leaves for a while.
JOIN = 0
LEAVE = -1
LEAVE_FOR_A_WHILE = -2

TEXT_MAX = 8000
"""The characters of an id or a name.  A record can hold this many in any alphabet."""


def check_heartbeat(request: ConsumerGroupHeartbeatRequest, assignors: tuple[str, ...]) -> None:
    """Raise INVALID_REQUEST, UNSUPPORTED_ASSIGNOR or INVALID_REGULAR_EXPRESSION."""
    epoch = request.member_epoch
    joins = request.member_epoch == JOIN
    ids = request.group_id, request.member_id, request.instance_id, request.rack_id
    texts = (*ids, *(request.subscribed_topic_names or ()))
    unsubscribed = request.subscribed_topic_names is None and request.subscribed_topic_regex is None
    for wrong, reason in (
        (any(each is not None and not each.strip() for each in ids), "An id is empty."),
        (any(len(each or "") > TEXT_MAX for each in texts), f"An id or a name has more than {TEXT_MAX} characters."),
        (epoch < LEAVE_FOR_A_WHILE, "The member epoch is invalid."),
        (epoch == LEAVE_FOR_A_WHILE and request.instance_id is None, "Only a static member can leave with epoch -2."),
        (joins and request.rebalance_timeout_ms == -1, "A member that joins must give its rebalance timeout."),
        (joins and request.topic_partitions != [], "A member that joins must report that it owns no partitions."),
        (joins and unsubscribed, "A member that joins must subscribe to topics or to a pattern."),
    ):
        if wrong:
            raise KafkaError(ErrorCode.INVALID_REQUEST, reason)
    if request.server_assignor not in (None, *assignors):
        reason = (
            f"The assignor {request.server_assignor!r:.100} is not supported.  Choose from: {', '.join(assignors)}."
        )
        raise KafkaError(ErrorCode.UNSUPPORTED_ASSIGNOR, reason)
    if request.subscribed_topic_regex:
        topic_pattern(request.subscribed_topic_regex)
