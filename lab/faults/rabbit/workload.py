"""What runs against one server and against a cluster share: the clients, and the reading of what is left at the end."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from random import Random

from lab.faults import timeline
from lab.faults.frame import Violated, fork
from lab.faults.rabbit.checker import History
from lab.faults.rabbit.clients import LOST, RECONNECT_S, Consumer, Pace, Publisher, Subscription
from lab.faults.rabbit.queues import Queue, count_consumers, count_ready, reachable
from lab.faults.rabbit.wire import Client

RETRY_S = 1.5  # a queue that holds dead letters tries again within this time


class Workload:
    """Implements `clients.Place`, except for `join`.  `calm_s` is how long each step after the last fault may take."""

    def __init__(self, history: History, pace: Pace, routes: tuple[str, ...], random: Random, calm_s: float) -> None:
        self.history = history
        self.pace = pace
        self.routes = routes
        self.calm_s = calm_s
        self.publishing = self.consuming = True
        self.now = asyncio.get_running_loop().time
        self.queues = reachable(routes, history.routes, history.queues)
        self._random = random

    async def join(self) -> tuple[Client, int]:
        raise NotImplementedError

    @asynccontextmanager
    async def _client(self) -> AsyncIterator[Client]:
        client, _ = await self.join()
        try:
            yield client
            await client.close()
        finally:
            await client.hang_up()

    def _clients(self, publishers: int, consumers: int) -> tuple[list[Publisher], list[Consumer]]:
        """Return the publishers and the consumers of a run.  `consumers` counts for each queue that several may share."""
        many = {"crowd": consumers, "single": 2, "nobody": 0}
        return (
            [Publisher(f"p{number}", self, fork(self._random), self.routes) for number in range(publishers)],
            [
                Consumer(self, fork(self._random), queue)
                for queue in self.queues
                for _ in range(many.get(queue.readers, 1))
            ],
        )

    async def _read_everything(self, publishers: list[asyncio.Task[None]], consumers: list[asyncio.Task[None]]) -> None:
        """End the clients, and read every queue to its end.  Raises Violated."""
        timeline.paragraph()
        timeline.step("the publishers stop, and every queue is read to its end")
        self.publishing = False
        await self._ended(publishers, "publishers to have their answers")
        await self._until(self._aged, "messages to expire in a queue that nobody reads")
        self.consuming = False
        await self._ended(consumers, "consumers to leave")
        for queue in self.queues:
            await self._until(partial(self._drained, queue), f"{queue.name!r} to be read to its end")
        self.history.read_at = self.now()

    async def _ended(self, clients: list[asyncio.Task[None]], what: str) -> None:
        if clients and (await asyncio.wait(clients, timeout=self.calm_s))[1]:
            raise Violated(f"timed out after {self.calm_s:g} s of waiting for {what}")

    async def _until(self, reached: Callable[[], Awaitable[bool]], what: str) -> None:
        """Poll until `reached()` is true.  Raises Violated after `calm_s`."""
        deadline = self.now() + self.calm_s
        while True:
            last: object = None
            try:
                if await reached():
                    return
            except LOST as error:
                last = error
            if self.now() > deadline:
                raise Violated(f"timed out after {self.calm_s:g} s of waiting for {what}; last error: {last!r}")
            await asyncio.sleep(2 * RECONNECT_S)

    async def _aged(self) -> bool:
        """Return whether all queues that have a time to live are empty."""
        async with self._client() as client:
            queues = [queue for queue in self.queues if queue.ttl_s is not None]
            return not any([(await count_ready(client, queue.name))[0] for queue in queues])

    async def _drained(self, queue: Queue) -> bool:
        """Read a queue as its exclusive consumer until it is empty.  Raises Refused while it has another consumer."""
        async with self._client() as client:
            if queue.quorum and (await count_consumers(client, queue.name)):  # it would not refuse us
                return False
            consumer = Subscription(self, client, self.history.life, queue, prefetch=50, last=True)
            await consumer.open()
            while True:
                while await consumer.take(RECONNECT_S / 2):
                    if len(consumer.held) == consumer.reader.prefetch:
                        break
                if consumer.held:
                    consumer.settle_up_to(max(consumer.held), "ack")
                elif not await consumer.ask() and not await consumer.take(RETRY_S if queue.late else 0):
                    return True
