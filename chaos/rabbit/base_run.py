"""The base class of both RabbitMQ scenarios: that of one server, and that of a cluster.

It creates the publishers and consumers.  After the last fault it stops them and drains every queue, because the checker
can call a message lost only when no queue holds it any more.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from math import inf
from random import Random

from chaos import timeline
from chaos.frame import Violated, fork
from chaos.rabbit.checker import History
from chaos.rabbit.clients import LOST, RECONNECT_S, Consumer, Publisher, Subscription, Workload
from chaos.rabbit.queues import Queue, count_consumers, count_ready, reachable
from chaos.rabbit.wire import Client
from chaos.violations import Severity, with_story

RETRY_S = 1.5  # a queue that holds dead letters tries again within this time
POLL_S = 2 * RECONNECT_S
DELIVERY_TIMEOUT_S = RECONNECT_S / 2
DRAIN_PREFETCH = 50
SEARCH_S = 15.0  # after a wrong delivery, a run looks for a lost message for at most so long


class BaseRun:
    """The clients of one run.  A subclass adds `join`, and then implements the protocol `clients.RunContext`.

    calm_s   the timeout of each step after the last fault
    """

    def __init__(
        self, history: History, workload: Workload, routes: tuple[str, ...], random: Random, calm_s: float
    ) -> None:
        self.history = history
        self.workload = workload
        self.routes = routes
        self.calm_s = calm_s
        self.publishing = True
        self.consuming = True
        self.now = asyncio.get_running_loop().time
        self.queues = reachable(routes, history.routes, history.queues)
        self._random = random

    async def join(self) -> tuple[Client, int]:
        """Return a new connection, as `RunContext.join` describes it."""
        raise NotImplementedError

    @asynccontextmanager
    async def _client(self) -> AsyncIterator[Client]:
        client, _ = await self.join()
        try:
            yield client
            await client.close()
        finally:
            await client.hang_up()

    def _clients(self, publisher_count: int, per_shared_queue: int) -> tuple[list[Publisher], list[Consumer]]:
        """Create the publishers and the consumers of a run."""
        publishers = []
        for number in range(publisher_count):
            publishers.append(Publisher(f"p{number}", self, fork(self._random), self.routes))

        consumer_counts = {
            "crowd": per_shared_queue,
            "single": 2,  # the single active consumer, and one that can take over
            "nobody": 0,
        }
        consumers = []
        for queue in self.queues:
            for _ in range(consumer_counts.get(queue.readers, 1)):
                consumers.append(Consumer(self, fork(self._random), queue))
        return publishers, consumers

    async def _supervise(self, tasks: list[asyncio.Task[None]]) -> None:
        """Wait until all tasks of the run are done, and raise the error of the first one that fails.

        After a wrong delivery the run has failed for certain, so it does not wait out the timeouts of its later steps.
        """
        poll_s = None if self.history.wrong_deliveries is None else POLL_S
        deadline = inf
        while self.now() < deadline and not all(task.done() for task in tasks):
            await asyncio.wait(tasks, timeout=poll_s, return_when=asyncio.FIRST_EXCEPTION)
            for task in tasks:
                if task.done():
                    task.result()
            if self.history.wrong_deliveries:
                deadline = min(deadline, self.now() + SEARCH_S)

    async def _read_everything(self, publishers: list[asyncio.Task[None]], consumers: list[asyncio.Task[None]]) -> None:
        """Stop the clients, and drain every queue.  Raises Violated."""
        timeline.paragraph()
        timeline.step("the publishers stop, and every queue is read to its end")
        self.publishing = False
        await self._wait_for_tasks(publishers, "publishers to have their answers")
        await self._wait_for_expiry()

        self.consuming = False
        await self._wait_for_tasks(consumers, "consumers to leave")
        await self._drain_all()

    async def _drain_all(self) -> None:
        """Read every queue to its end.  Raises Violated."""
        for queue in self.queues:
            await self._until(partial(self._drain, queue), f"{queue.name!r} to be read to its end")
        self.history.read_at = self.now()

    async def _wait_for_tasks(self, tasks: list[asyncio.Task[None]], what: str) -> None:
        """Wait until all tasks are done.  Raises Violated after `calm_s`."""
        if not tasks:
            return
        _, pending = await asyncio.wait(tasks, timeout=self.calm_s)
        if pending:
            raise Violated(f"timed out after {self.calm_s:g} s of waiting for {what}")

    async def _until(self, reached: Callable[[], Awaitable[bool]], what: str) -> None:
        """Poll until `reached()` is true, also across lost connections.  Raises Violated after `calm_s`."""
        deadline = self.now() + self.calm_s
        while True:
            last_error: object = None
            try:
                if await reached():
                    return
            except LOST as error:
                last_error = error
            if self.now() > deadline:
                timed_out = f"timed out after {self.calm_s:g} s of waiting for {what}"
                text = f"{timed_out}; last error: {last_error!r}"
                title = timed_out if last_error is None else f"{timed_out}; the last connection was lost"
                raise Violated(with_story(text, Severity.ERROR, title))
            await asyncio.sleep(POLL_S)

    async def _wait_for_expiry(self) -> None:
        await self._until(self._all_have_expired, "messages to expire in a queue that nobody reads")

    async def _all_have_expired(self) -> bool:
        """Return whether all queues that have a time to live are empty."""
        async with self._client() as client:
            messages = 0
            for queue in self.queues:
                if queue.ttl_s is not None:
                    ready, _ = await count_ready(client, queue.name)
                    messages += ready
            return messages == 0

    async def _drain(self, queue: Queue) -> bool:
        """Consume and acknowledge all messages of a queue as its exclusive consumer, and return True.

        While another consumer is there, a classic queue raises Refused.  A quorum queue does not, so False is returned.
        """
        async with self._client() as client:
            if queue.quorum and await count_consumers(client, queue.name):
                return False
            consumer = Subscription(self, client, self.history.incarnation, queue, prefetch=DRAIN_PREFETCH, last=True)
            await consumer.open()

            while True:
                await _fill_prefetch_window(consumer)
                if consumer.held:
                    consumer.settle_up_to(max(consumer.held), "ack")
                elif await _stays_empty(consumer):
                    return True


async def _fill_prefetch_window(consumer: Subscription) -> None:
    """Receive deliveries until none comes, or until the broker must wait for an acknowledgement."""
    while await consumer.take(DELIVERY_TIMEOUT_S):
        if len(consumer.held) == consumer.reader.prefetch:
            return


async def _stays_empty(consumer: Subscription) -> bool:
    """Return whether the consumer's queue has no ready message, and none is on its way."""
    ready = await consumer.ask()
    if ready:
        return False

    # With at-least-once dead-lettering, another queue may still hold messages for this one.
    timeout_s = RETRY_S if consumer.queue.at_least_once else 0
    has_received = await consumer.take(timeout_s)
    return not has_received
