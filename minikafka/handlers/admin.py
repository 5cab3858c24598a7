"""Requests that the controller decides: topics, partitions, settings, elections.  Any broker forwards them.

The controller answers when its decision is committed.  The broker then waits up to a second until its own image has the
change.  So a client that has created a topic finds it with its next request to this broker.

Source: KIP-590; Kafka `ForwardingManager`.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from minikafka.controller.features import SAFE_DOWNGRADE
from minikafka.network.controller_channel import ControllerUnavailable
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.cluster import UpdateFeaturesRequest, UpdateFeaturesResponse
from minikafka.wire.messages.topics import DeleteTopicsRequest, DeleteTopicsResponse

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

WAIT_FOR_IMAGE_S = 1.0
DELETION_DISABLED_SINCE = 3
"""The version of DeleteTopics that knows the error TOPIC_DELETION_DISABLED."""
RESULTS_UNTIL = 2
"""The version of UpdateFeatures that no longer has a result for each feature."""


def forward(broker: Broker, request: Any, context: RequestContext, reply: Callable[[Any], None]) -> None:
    """Send `request` to the active controller, and pass its response to the client."""
    newest_form(request)

    async def ask() -> None:
        timeout_s = broker.settings.request_timeout_ms / 1000
        try:
            response = await broker.admin.call(request, timeout_s)
        except ControllerUnavailable:
            context.disconnect("no controller answers")
            return
        await broker.caught_up(WAIT_FOR_IMAGE_S)
        oldest_form(request, response, context.api_version)
        reply(response)

    broker.background.start(ask(), "forwarded request")


def newest_form(request: Any) -> None:
    """Convert the fields of an older request to the newest version, which brokers use with controllers."""
    if isinstance(request, DeleteTopicsRequest):
        request.topics += [DeleteTopicsRequest.Topic(name=name) for name in request.topic_names]
        request.topic_names = []
    elif isinstance(request, UpdateFeaturesRequest):
        for update in request.feature_updates:
            if update.allow_downgrade:
                update.upgrade_type = SAFE_DOWNGRADE


def oldest_form(request: Any, response: Any, version: int) -> None:
    """Adapt the controller's response, which has the newest version, for a client that asked in `version`."""
    if isinstance(response, DeleteTopicsResponse) and version < DELETION_DISABLED_SINCE:
        for topic in response.responses:
            if topic.error_code == ErrorCode.TOPIC_DELETION_DISABLED:
                topic.error_code = ErrorCode.INVALID_REQUEST
    elif isinstance(response, UpdateFeaturesResponse) and version < RESULTS_UNTIL and not response.error_code:
        response.results = [
            UpdateFeaturesResponse.Result(feature=update.feature, error_message="NONE")
            for update in request.feature_updates
        ]
