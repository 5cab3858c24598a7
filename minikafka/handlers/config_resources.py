"""ListConfigResources: what has settings, by type.  `kafka-configs` and user interfaces list it before they describe it.

Loggers and clients' metrics have no settings here, so none are listed.

Source: KIP-1142; Kafka `KafkaApis.handleListConfigResources`.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from minikafka.controller.image import ResourceType
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.configs import ListConfigResourcesRequest, ListConfigResourcesResponse

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

TYPES_SINCE = 1
"""Earlier versions could only list clients' metrics."""
BROKER_LOGGER = 8
CLIENT_METRICS = 16
LISTED = (ResourceType.TOPIC, ResourceType.BROKER, ResourceType.GROUP)


def list_config_resources(
    broker: Broker,
    request: ListConfigResourcesRequest,
    context: RequestContext,
    reply: Callable[[ListConfigResourcesResponse], None],
) -> None:
    """Answer with the resources of these types, or of all types; UNSUPPORTED_VERSION if a type has no settings."""
    types = {CLIENT_METRICS} if context.api_version < TYPES_SINCE else set(request.resource_types or LISTED)
    if types - {*LISTED, BROKER_LOGGER, CLIENT_METRICS}:
        reply(ListConfigResourcesResponse(error_code=ErrorCode.UNSUPPORTED_VERSION, config_resources=[]))
        return

    image = broker.image
    names = {
        ResourceType.TOPIC: sorted(image.topic_ids),
        ResourceType.BROKER: [str(each.id) for each in image.brokers.values() if not each.fenced],
        ResourceType.GROUP: sorted(name for kind, name in image.configs if kind == ResourceType.GROUP),
    }
    reply(
        ListConfigResourcesResponse(
            config_resources=[
                ListConfigResourcesResponse.ConfigResource(resource_name=name, resource_type=kind)
                for kind in LISTED
                if kind in types
                for name in names[kind]
            ]
        )
    )
