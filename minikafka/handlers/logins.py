"""Authentication requests that reach a broker: SCRAM credentials, and a SASL exchange that comes too late.

Authentication itself is over before any handler sees the connection: see security/login.py.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from minikafka.controller.features import MINIKAFKA_VERSION
from minikafka.handlers.admin import forward
from minikafka.security.users import altered, describe_credentials
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.security import (
    AlterUserScramCredentialsRequest,
    DescribeUserScramCredentialsRequest,
    SaslAuthenticateRequest,
    SaslAuthenticateResponse,
    SaslHandshakeRequest,
    SaslHandshakeResponse,
)

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

Reply = Callable[[Any], None]


def sasl_handshake(broker: Broker, request: SaslHandshakeRequest, context: RequestContext, reply: Reply) -> None:
    """Answer ILLEGAL_SASL_STATE: the client has logged in already, or its listener has no SASL."""
    reply(SaslHandshakeResponse(error_code=ErrorCode.ILLEGAL_SASL_STATE, mechanisms=[]))


def sasl_authenticate(broker: Broker, request: SaslAuthenticateRequest, context: RequestContext, reply: Reply) -> None:
    """Answer ILLEGAL_SASL_STATE: the client has logged in already, or its listener has no SASL."""
    message = "SaslAuthenticate request received after successful authentication"
    reply(SaslAuthenticateResponse(error_code=ErrorCode.ILLEGAL_SASL_STATE, error_message=message, auth_bytes=b""))


def describe_user_scram_credentials(
    broker: Broker, request: DescribeUserScramCredentialsRequest, context: RequestContext, reply: Reply
) -> None:
    """Answer with the mechanisms of users, as this broker's image has them."""
    reply(describe_credentials(broker.image, [user.name for user in request.users or ()]))


def alter_user_scram_credentials(
    broker: Broker, request: AlterUserScramCredentialsRequest, context: RequestContext, reply: Reply
) -> None:
    """Forward the request.  Until minikafka.version is finalized, refuse it here: the controller may not know it."""
    if MINIKAFKA_VERSION in broker.image.features:
        forward(broker, request, context, reply)
    else:
        _, refusal = altered(broker.image, request)
        reply(refusal)
