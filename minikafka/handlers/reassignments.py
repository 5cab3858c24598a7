"""Requests to start and list partition reassignments.  The controller decides them: see controller/reassignments.py.

A cluster that 0.2.0 or older has created lacks minikafka.version until it is finalized.  The broker then answers by itself.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from minikafka.controller.features import MINIKAFKA_VERSION
from minikafka.controller.reassignments import answer_each
from minikafka.handlers.admin import forward
from minikafka.wire.messages.topics import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext


def alter_partition_reassignments(
    broker: Broker,
    request: AlterPartitionReassignmentsRequest,
    context: RequestContext,
    reply: Callable[[AlterPartitionReassignmentsResponse], None],
) -> None:
    """Forward the request, or refuse each partition with UNSUPPORTED_VERSION while the feature is not finalized."""
    if MINIKAFKA_VERSION in broker.image.features:
        forward(broker, request, context, reply)
    else:
        reply(answer_each(broker.image, request, lambda name, index, target: None))


def list_partition_reassignments(
    broker: Broker,
    request: ListPartitionReassignmentsRequest,
    context: RequestContext,
    reply: Callable[[ListPartitionReassignmentsResponse], None],
) -> None:
    """Forward the request, or answer that nothing moves while the feature is not finalized."""
    if MINIKAFKA_VERSION in broker.image.features:
        forward(broker, request, context, reply)
    else:
        reply(ListPartitionReassignmentsResponse(error_message=None, topics=[]))
