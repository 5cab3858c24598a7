"""ApiVersions and DescribeCluster: which APIs this broker serves, and which brokers exist.

For each API, a client uses the newest version that both sides list.  It uses no API that is not listed.  Produce 0-2
are listed but not served: they close the connection, as in Kafka 4.  Old librdkafka switches compression off unless
they are listed.

Source: KIP-35, KIP-511, KIP-584, KIP-700, KIP-896, KIP-919, KIP-1073.
"""

import re
from collections.abc import Callable
from typing import TYPE_CHECKING

from minikafka.controller.features import FEATURES
from minikafka.controller.image import MetadataImage
from minikafka.handlers.metadata import CLUSTER_OPERATIONS, NOT_REQUESTED
from minikafka.wire.apis import APIS
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.cluster import ApiVersionsRequest, ApiVersionsResponse
from minikafka.wire.messages.metadata import DescribeClusterRequest, DescribeClusterResponse

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.controller.quorum import Quorum
    from minikafka.network.client_connection import RequestContext

SOFTWARE = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?")
OFFERED_BY_CONTROLLERS = ("ApiVersions", "SaslHandshake", "SaslAuthenticate")
NAMED_SINCE = 3  # the version of ApiVersions from which a client names its software
MINIMUM_ZERO_SINCE = 4  # the version from which a feature may have the minimum level 0

# The values of `endpoint_type`.
BROKERS = 1
CONTROLLERS = 2


def api_versions(
    broker: Broker, request: ApiVersionsRequest, context: RequestContext, reply: Callable[[ApiVersionsResponse], None]
) -> None:
    """Answer with every API that clients may use, and its versions."""
    reply(versions_response(broker.image, request, context.api_version))


def controller_api_versions(
    quorum: Quorum, request: ApiVersionsRequest, context: RequestContext, reply: Callable[[ApiVersionsResponse], None]
) -> None:
    """Answer a client that has come to a controller's port.  It learns that the APIs of brokers are not there."""
    reply(versions_response(quorum.image, request, context.api_version, "controller"))


def versions_response(
    image: MetadataImage, request: ApiVersionsRequest, version: int, role: str = "broker"
) -> ApiVersionsResponse:
    """Return the response to ApiVersions.  A client may ask for it before it has logged in."""
    if version >= NAMED_SINCE and not (
        SOFTWARE.fullmatch(request.client_software_name) and SOFTWARE.fullmatch(request.client_software_version)
    ):
        return ApiVersionsResponse(error_code=ErrorCode.INVALID_REQUEST)

    offered = [api for api in APIS.values() if api.offered.first in api.offered]  # the range of versions is not empty
    if role != "broker":
        offered = [api for api in offered if api.name in OFFERED_BY_CONTROLLERS]
    return ApiVersionsResponse(
        api_keys=[
            ApiVersionsResponse.Api(api_key=api.key, min_version=api.offered.first, max_version=api.offered.last or 0)
            for api in offered
        ],
        supported_features=[
            ApiVersionsResponse.SupportedFeature(name=name, min_version=each.minimum, max_version=each.maximum)
            for name, each in FEATURES.items()
            if each.minimum > 0 or version >= MINIMUM_ZERO_SINCE
        ],
        finalized_features_epoch=image.offset,
        finalized_features=[
            ApiVersionsResponse.FinalizedFeature(name=name, max_version_level=level, min_version_level=level)
            for name, level in image.features.items()
        ],
    )


def describe_cluster(
    broker: Broker,
    request: DescribeClusterRequest,
    context: RequestContext,
    reply: Callable[[DescribeClusterResponse], None],
) -> None:
    """Answer with the brokers that can be reached through this listener, and with fenced ones if they are asked for."""
    if request.endpoint_type != BROKERS:
        error = ErrorCode.UNSUPPORTED_ENDPOINT_TYPE
        message = f"Unsupported endpoint type {request.endpoint_type}"
        if request.endpoint_type == CONTROLLERS:
            error = ErrorCode.MISMATCHED_ENDPOINT_TYPE
            message = "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER"
        reply(DescribeClusterResponse(error_code=error, error_message=message, brokers=[]))
        return

    brokers = []
    for each in broker.image.brokers.values():
        if each.fenced and not request.include_fenced_brokers:
            continue
        endpoint = each.endpoint(context.listener)
        if endpoint is not None:
            brokers.append(
                DescribeClusterResponse.Broker(
                    broker_id=each.id, host=endpoint.host, port=endpoint.port, rack=each.rack, is_fenced=each.fenced
                )
            )
    operations = CLUSTER_OPERATIONS if request.include_cluster_authorized_operations else NOT_REQUESTED
    reply(
        DescribeClusterResponse(
            error_message=None,
            cluster_id=broker.image.cluster_id,
            controller_id=broker.any_live_broker(),
            brokers=brokers,
            cluster_authorized_operations=operations,
        )
    )
