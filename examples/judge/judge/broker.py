"""The exchanges and queues, and a connection that moves to another node when its own one dies."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from itertools import cycle
from typing import Any

import aio_pika
from aio_pika.abc import AbstractChannel
from aio_pika.exceptions import CONNECTION_EXCEPTIONS
from pydantic import BaseModel

logger = logging.getLogger("uvicorn.error")

RETRY_DELAY_MS = 2000
DELIVERIES_MAX = 10
TIMEOUT_SECONDS = 5
BROKER_ERRORS = (*CONNECTION_EXCEPTIONS, TimeoutError)

# A quorum queue is on three nodes.  When it is full, it refuses new messages and does not drop old ones.
QUORUM: dict[str, Any] = {"x-queue-type": "quorum", "x-max-length": 10_000, "x-overflow": "reject-publish"}
# By default, a dead letter can be lost on its way.  With this strategy it stays until the next queue has confirmed it.
FORWARDS = QUORUM | {"x-dead-letter-exchange": "work", "x-dead-letter-strategy": "at-least-once"}

EXCHANGES = {
    "work": "direct",  # a submission goes to exactly the queue that its key names
    "verdicts": "topic",  # the key is PUZZLE.OUTCOME, and each queue chooses what it wants
    "notices": "fanout",  # every web server gets a copy
}
QUEUES = {
    # name: its exchange, its binding key, its arguments
    "submissions": ("work", "new", FORWARDS | {"x-dead-letter-routing-key": "dead", "x-delivery-limit": DELIVERIES_MAX}),
    "retries": ("work", "retry", FORWARDS | {"x-dead-letter-routing-key": "new", "x-message-ttl": RETRY_DELAY_MS}),
    "dead": ("work", "dead", QUORUM),
    "all-verdicts": ("verdicts", "#", QUORUM),
    "solutions": ("verdicts", "*.accepted", QUORUM),
}  # fmt: skip


class Submission(BaseModel):
    """The message in all queues.  A verdict is a submission that has an `outcome`."""

    id: str
    user: str
    puzzle: str
    answer: str
    attempt: int = 1
    outcome: str = ""
    worker: str = ""


async def publish(channel: AbstractChannel, exchange: str, key: str, submission: Submission) -> None:
    """Return when the broker has confirmed the message.  Raises one of BROKER_ERRORS, even if it may have arrived."""
    message = aio_pika.Message(submission.model_dump_json().encode(), delivery_mode=aio_pika.DeliveryMode.PERSISTENT)
    await (await channel.get_exchange(exchange, ensure=False)).publish(message, key, timeout=TIMEOUT_SECONDS)


class Broker:
    """One connection to any of `urls`.  `begin` is called with each new channel, and starts the consumers."""

    def __init__(self, urls: Sequence[str], begin: Callable[[AbstractChannel], Awaitable[None]]) -> None:
        self._urls = urls
        self._begin = begin
        self._channel: AbstractChannel | None = None

    def channel(self) -> AbstractChannel:
        """Return the open channel.  Raises ConnectionError while there is none."""
        if self._channel is None or self._channel.is_closed:
            raise ConnectionError("no node of the broker answers")
        return self._channel

    async def stay_connected(self) -> None:
        """Connect to one node after another, until cancelled."""
        for url in cycle(self._urls):
            # aio-pika may report a lost connection as CancelledError.  `gather` keeps that from ending this loop.
            [reason] = await asyncio.gather(self._use(url), return_exceptions=True)
            logger.warning("Trying the next node of the broker: %r", reason)
            await asyncio.sleep(0.3)

    async def _use(self, url: str) -> None:
        """Work through one node until the channel closes.  The heartbeats notice a node that is frozen."""
        async with await aio_pika.connect(url, timeout=TIMEOUT_SECONDS, heartbeat=2) as connection:
            async with asyncio.timeout(3 * TIMEOUT_SECONDS):
                channel = await connection.channel(publisher_confirms=True, on_return_raises=True)
                await declare(channel)
                await self._begin(channel)
            self._channel = channel
            await (await channel.get_underlay_channel()).closing


async def declare(channel: AbstractChannel) -> None:
    """Create what is missing.  Every process does this, so they can start in any order."""
    for name, kind in EXCHANGES.items():
        await channel.declare_exchange(name, kind, durable=True)
    for name, (exchange, key, arguments) in QUEUES.items():
        queue = await channel.declare_queue(name, durable=True, arguments=arguments)
        await queue.bind(exchange, key)
