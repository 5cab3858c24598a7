"""The producer ids that a broker may give out.

The controller gives brokers blocks of a thousand ids.  A broker counts through its block, and asks for the next block
before it runs out.  Ids that are lost in a crash are never used.

Source: KIP-730; Kafka `RPCProducerIdManager`.
"""

from typing import TYPE_CHECKING

from minikafka.network.controller_channel import ControllerUnavailable
from minikafka.network.timeouts import GrowingTimeout
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.controller import AllocateProducerIdsRequest

if TYPE_CHECKING:
    from minikafka.broker import Broker

FETCH_AHEAD = 0.9
"""The next block is requested when this fraction of the current block is used."""
ANSWER_S = 5.0  # the timeout of a request to the controller
_TRY_S = 1.0  # how long one controller may be silent at first


class ProducerIds:
    """The block of ids that one broker is using, and the next block once it has been fetched."""

    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self._next = 0
        self._end = 0
        self._ahead: tuple[int, int] | None = None
        self._ask_at = 0
        self._asking = False
        self._try = GrowingTimeout(_TRY_S, broker.settings.request_timeout_ms / 1000)

    def take(self) -> int | None:
        """Return an unused id, or None while the broker waits for a block."""
        if self._next >= self._end and self._ahead is not None:
            self._use(self._ahead)
            self._ahead = None
        if self._next >= self._end:
            self.prefetch()
            return None
        taken = self._next
        self._next += 1
        if self._next >= self._ask_at and self._ahead is None:
            self.prefetch()
        return taken

    def _use(self, block: tuple[int, int]) -> None:
        """Hand out ids from `block`, which is a first id and a count."""
        start, length = block
        self._next = start
        self._end = start + length
        self._ask_at = start + int(length * FETCH_AHEAD)

    def prefetch(self) -> None:
        """Start to ask the controller for a block, unless a request is already pending."""
        if not self._asking:
            self._asking = True
            self.broker.background.start(self._ask(), "producer ids")

    async def _ask(self) -> None:
        """Ask the controller for the next block of ids, and keep it until it is needed."""
        broker = self.broker
        request = AllocateProducerIdsRequest(broker_id=broker.me, broker_epoch=broker.lifecycle.epoch)
        try:
            response = await broker.admin.call(request, ANSWER_S, try_s=self._try.seconds)
        except ControllerUnavailable:
            self._try.grow()  # each try needs a commit of its own, and the controllers' disks may be slow
            return
        finally:
            self._asking = False
        self._try.shrink()
        if response.error_code == ErrorCode.NONE:
            self._ahead = response.producer_id_start, response.producer_id_len
