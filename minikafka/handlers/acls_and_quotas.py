"""Requests about ACLs and quotas.  minikafka has none of these.

    DescribeAcls                     SECURITY_DISABLED: no authorizer
    DescribeClientQuotas             no client has any

Tools and user interfaces send these along with others, and give up if an API is not offered.  An Apache Kafka
without an authorizer and without quotas gives the same responses.

Source: Kafka `AclApis`, `KafkaApis`.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.quotas import DescribeClientQuotasRequest, DescribeClientQuotasResponse
from minikafka.wire.messages.security import (
    CreateAclsRequest,
    CreateAclsResponse,
    DeleteAclsRequest,
    DeleteAclsResponse,
    DescribeAclsRequest,
    DescribeAclsResponse,
)

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

NO_AUTHORIZER = "No Authorizer is configured"


def describe_acls(
    broker: Broker,
    request: DescribeAclsRequest,
    context: RequestContext,
    reply: Callable[[DescribeAclsResponse], None],
) -> None:
    """Answer SECURITY_DISABLED."""
    message = f"{NO_AUTHORIZER} on the broker"
    reply(DescribeAclsResponse(error_code=ErrorCode.SECURITY_DISABLED, error_message=message, resources=[]))


def create_acls(
    broker: Broker, request: CreateAclsRequest, context: RequestContext, reply: Callable[[CreateAclsResponse], None]
) -> None:
    """Refuse each ACL with SECURITY_DISABLED, since nothing would enforce it."""
    refused = CreateAclsResponse.Result(error_code=ErrorCode.SECURITY_DISABLED, error_message=f"{NO_AUTHORIZER}.")
    reply(CreateAclsResponse(results=[refused] * len(request.creations)))


def delete_acls(
    broker: Broker, request: DeleteAclsRequest, context: RequestContext, reply: Callable[[DeleteAclsResponse], None]
) -> None:
    """Answer SECURITY_DISABLED for each filter."""
    refused = DeleteAclsResponse.FilterResult(
        error_code=ErrorCode.SECURITY_DISABLED, error_message=f"{NO_AUTHORIZER}.", matching_acls=[]
    )
    reply(DeleteAclsResponse(filter_results=[refused] * len(request.filters)))


def describe_client_quotas(
    broker: Broker,
    request: DescribeClientQuotasRequest,
    context: RequestContext,
    reply: Callable[[DescribeClientQuotasResponse], None],
) -> None:
    """Answer that no client has a quota."""
    reply(DescribeClientQuotasResponse(error_message=None, entries=[]))
