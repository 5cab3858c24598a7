"""InitProducerId: gives a producer an id that the cluster has never used before.

The id comes from the broker's block (cluster/producer_ids.py).  A producer with a transactional id gets its producer id
from its coordinator (transactions.py).

Source: KIP-98.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from minikafka.handlers.transactions import init_transactions
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.transactions import InitProducerIdRequest, InitProducerIdResponse

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

NONE = -1  # the id and the epoch of a producer that has none yet


def init_producer_id(
    broker: Broker,
    request: InitProducerIdRequest,
    context: RequestContext,
    reply: Callable[[InitProducerIdResponse], None],
) -> None:
    """Answer with a new producer id and epoch 0.

    While the broker waits for a block, the response is COORDINATOR_LOAD_IN_PROGRESS, and the client retries.  A request
    that has only one of id and epoch gets INVALID_REQUEST.
    """
    if (request.producer_id == NONE) != (request.producer_epoch == NONE):
        reply(InitProducerIdResponse(error_code=ErrorCode.INVALID_REQUEST, producer_epoch=NONE))
        return
    if request.transactional_id is not None:
        init_transactions(broker, request, context, reply)
        return
    producer_id = broker.producer_ids.take()
    if producer_id is None:
        reply(InitProducerIdResponse(error_code=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, producer_epoch=-1))
    else:
        reply(InitProducerIdResponse(producer_id=producer_id, producer_epoch=0))
