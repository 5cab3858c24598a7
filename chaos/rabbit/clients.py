"""Clients of RabbitMQ, as its tutorials describe them: publishers with confirms, consumers with acknowledgements.

    Publisher   publishes a few messages at a time.  It waits for their confirms, or commits them in a transaction,
                or asks for no guarantee at all.
    Consumer    takes some deliveries, and then acknowledges, requeues or rejects them, one by one or several at once.
                Now and then it sends a request, since only a reply proves that its acknowledgements have arrived.

Each connection is one session.  A client that loses its connection never learns the outcome of what it sent last.  It
begins a new session, and the checker keeps the two apart.  Now and then a client disconnects by itself, with or without
`connection.close`.

Source: RabbitMQ tutorials, "Work Queues" and "Publisher Confirms".  Next: checker.py judges what they saw.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from random import Random
from typing import Protocol

from chaos import recording
from chaos.frame import Violated
from chaos.rabbit import stories
from chaos.rabbit.checker import History
from chaos.rabbit.queues import MARKET, MAX_PRIORITY, NEWS, ROUTES, TOPICS, Queue, count_ready
from chaos.rabbit.records import NO_ACK, Delivery, Message, Reader
from chaos.rabbit.wire import Client, Received, Refused
from chaos.timeline import Moment

LOST = (OSError, EOFError, TimeoutError, asyncio.TimeoutError, Refused)
RECONNECT_S = 0.1
TAG = "desk"
IDLE_S = 0.5  # how long a consumer that holds nothing waits before it checks whether to stop
QUESTION_CHANCE = 0.2
LEAVING_CHANCE = 0.02
ROLLBACK_CHANCE = 0.2
SIZES = (0, 0, 0, 20, 20, 20, 20, 200, 200, 300_000)


@dataclass(frozen=True)
class Workload:
    """The settings of the clients' workload.  Times are in seconds."""

    think_s: float = 0.0  # the longest pause between two actions
    answer_s: float = 5.0  # the timeout for a reply
    at_once: int = 10  # the most messages that a publisher sends without waiting
    persistent: float = 0.8  # the probability that a message is persistent
    transactions: float = 0.2  # the probability that a publisher's session uses transactions
    returns: float = 0.2  # the probability that a consumer requeues a message
    rejects: float = 0.2  # the probability that it rejects a message, if the queue has a dead-letter exchange
    largest: int = 3000  # the most bytes of a body
    unconfirmed: float = 0.0  # the probability that a publisher's session without transactions has no confirms either
    prefetches: tuple[int, ...] = (1, 2, 5, 20)  # a consumer's session draws one; 0 is no limit
    queue_type: str = "classic"  # of the queues that have an owner


class RunContext(Protocol):
    """The run as its clients see it.  It tells them how to reach the server and when to stop, and it holds the history."""

    workload: Workload
    publishing: bool
    consuming: bool

    @property
    def history(self) -> History: ...
    def now(self) -> float: ...
    async def join(self) -> tuple[Client, int]:
        """Return a new connection, and how often the server has been restarted so far.  Raises one of LOST."""


Session = Callable[[Client, int], Awaitable[bool]]


async def sessions(context: RunContext, wanted: Callable[[], bool], session: Session) -> None:
    """Run one session after another while `wanted()` is true.  `session` returns whether to close cleanly."""
    while wanted():
        with suppress(*LOST):
            async with asyncio.timeout(context.workload.answer_s):
                client, incarnation = await context.join()
            try:
                if await session(client, incarnation):
                    async with asyncio.timeout(context.workload.answer_s):
                        await client.close()
            except LOST:
                recording.answered(acknowledged=False)
            finally:
                await client.hang_up()
        await asyncio.sleep(RECONNECT_S)


class Publisher:
    """Publishes messages by the given routes, and records their confirms."""

    ttls_s: tuple[float, ...] = (0.0, 0.05, 0.5, 2.0, 30.0)  # a message for the queue `fresh` draws one

    def __init__(self, name: str, context: RunContext, random: Random, routes: tuple[str, ...]) -> None:
        self.name = name
        self.context = context
        self.random = random
        self.routes = routes
        self._sessions = 0

    async def run(self) -> None:
        await sessions(self.context, lambda: self.context.publishing, self._session)

    async def _session(self, client: Client, incarnation: int) -> bool:
        run = self.context
        random = self.random
        self._sessions += 1
        stream = f"{self.name}.{self._sessions}"
        serial = 0
        transactions = random.random() < run.workload.transactions
        confirms = not transactions and random.random() >= run.workload.unconfirmed
        async with asyncio.timeout(run.workload.answer_s):
            if transactions or confirms:
                await (client.call("tx.select") if transactions else client.call("confirm.select", False))
        unconfirmed: dict[int, Message] = {}
        while run.publishing:
            for _ in range(random.randint(1, run.workload.at_once)):
                serial += 1
                message = self._publish(client, stream, serial, incarnation)
                unconfirmed[serial] = message
            async with asyncio.timeout(run.workload.answer_s):
                if transactions and random.random() < ROLLBACK_CHANCE:
                    await client.call("tx.rollback")
                    self._record_confirms(unconfirmed, [*unconfirmed], "rollback")
                elif transactions:
                    await client.call("tx.commit")
                    await self._take_returns(client, unconfirmed)
                    self._record_confirms(unconfirmed, [*unconfirmed], "ack")
                elif confirms:
                    await self._confirms(client, unconfirmed, random.choice((0, 0, run.workload.at_once)))
                else:  # any reply shows that the unroutable messages are back
                    await client.call("basic.qos", 0, 0, False)
                    await self._take_returns(client, unconfirmed)
                    unconfirmed.clear()
            if random.random() < LEAVING_CHANCE:
                return random.random() < 0.5
            await asyncio.sleep(random.uniform(0, run.workload.think_s))
        async with asyncio.timeout(run.workload.answer_s):
            await self._confirms(client, unconfirmed, 0)
        return True

    def _publish(self, client: Client, stream: str, serial: int, incarnation: int) -> Message:
        return self._publish_by(self.random.choice(self.routes), client, stream, serial, incarnation)

    def _publish_by(self, route_name: str, client: Client, stream: str, serial: int, incarnation: int) -> Message:
        random = self.random
        workload = self.context.workload
        route = self.context.history.routes[route_name]
        name = f"{stream}.{serial}".encode()
        ttl_s = random.choice(self.ttls_s) if route.key == "fresh" else None
        message = Message(
            name=name,
            stream=stream,
            serial=serial,
            route=route,
            body=name + b" " + b"." * min(random.choice(SIZES), workload.largest),
            persistent=random.random() < workload.persistent,
            priority=random.randint(0, MAX_PRIORITY) if route.key == "ranks" else 0,
            ttl_s=ttl_s,
            incarnation=incarnation,
            sent_at=self.context.now(),
        )
        properties: dict[str, object] = {"delivery-mode": 2 if message.persistent else 1}
        if message.priority:
            properties["priority"] = message.priority
        if ttl_s is not None:
            properties["expiration"] = str(int(ttl_s * 1000))
        self.context.history.messages[name] = message
        mandatory = not route.queues or random.random() < 0.3
        client.publish(route.exchange, route.key, message.body, mandatory, properties)
        return message

    async def _confirms(self, client: Client, unconfirmed: dict[int, Message], until: int) -> None:
        """Wait until no more than `until` messages are unconfirmed."""
        while len(unconfirmed) > until:
            received = await client.receive()
            assert received is not None
            if received.method == "basic.return":
                self._returned(received, unconfirmed)
                continue
            tag, multiple = received.arguments[:2]
            tags = [each for each in unconfirmed if each <= tag] if multiple else [tag]
            if tag not in unconfirmed:
                raise Violated(f"{received.method} answers message {tag}, which waits for no answer")
            self._record_confirms(unconfirmed, tags, received.method.removeprefix("basic."))

    async def _take_returns(self, client: Client, unconfirmed: dict[int, Message]) -> None:
        """Take the messages that were returned as unroutable before the last reply."""
        while (received := await client.receive(0)) is not None:
            self._returned(received, unconfirmed)

    def _returned(self, received: Received, unconfirmed: dict[int, Message]) -> None:
        name = received.body.split(b" ")[0]
        message = next((each for each in unconfirmed.values() if each.name == name), None)
        text = f"{name!r} came back as unroutable"
        if message is None or received.body != message.body:
            raise Violated(text)
        if message.route.queues:
            history = self.context.history
            queues = ", ".join(stories.name_of(history.queues[name]) for name in message.route.queues)
            found = Moment(self.context.now(), f"it comes back as unroutable, although it belongs in {queues}")
            raise Violated(history.tell_wrong_route(text, message, found))
        message.returned = True

    def _record_confirms(self, unconfirmed: dict[int, Message], tags: list[int], confirm: str) -> None:
        for tag in tags:
            message = unconfirmed.pop(tag)
            message.answer, message.answered_at = confirm, self.context.now()
            recording.answered(confirm != "nack", message)
            if not message.route.queues and not message.returned and confirm != "rollback":
                text = f"{message.name!r} has no route, was mandatory, and is answered before it came back"
                found = Moment(self.context.now(), "no binding matches it, but it has not come back as unroutable")
                raise Violated(self.context.history.tell_wrong_route(text, message, found))


class Consumer:
    """Consumes from one queue, with a new connection for each session.  It settles deliveries at random."""

    def __init__(self, context: RunContext, random: Random, queue: Queue) -> None:
        self.context = context
        self.random = random
        self.queue = queue

    async def run(self) -> None:
        await sessions(self.context, lambda: self.context.consuming, self._session)

    async def _session(self, client: Client, incarnation: int) -> bool:
        random = self.random
        prefetch = 1 if self.queue.has_priorities else random.choice(self.context.workload.prefetches)
        subscription = Subscription(self.context, client, incarnation, self.queue, prefetch)
        clean = False
        try:
            await subscription.open()
            while self.context.consuming and random.random() > LEAVING_CHANCE:
                got = await subscription.take(random.choice((0.01, 0.05, 0.3)) if subscription.held else IDLE_S)
                if not got and not subscription.held:
                    continue
                if subscription.held and (len(subscription.held) >= prefetch > 0 or random.random() < 0.5):
                    self._settle(subscription)
                if random.random() < QUESTION_CHANCE:
                    await subscription.ask()
                await asyncio.sleep(random.uniform(0, self.context.workload.think_s))
            clean = not self.context.consuming or random.random() < 0.5
            if clean:
                await subscription.leave()
        finally:
            subscription.reader.ended_at = self.context.now()
        return clean

    def _settle(self, subscription: Subscription) -> None:
        random = self.random
        workload = self.context.workload
        chance = random.random()
        if chance < workload.returns:
            how = "requeue"
        elif chance < workload.returns + workload.rejects and self.queue.dead_letter_queues:
            how = "reject"
        else:
            how = "ack"
        tags = [*subscription.held]
        if random.random() < 0.3:
            subscription.settle_up_to(random.choice(tags), how)
        else:
            subscription.settle(random.choice((tags[0], random.choice(tags))), how)


class Subscription:
    """One subscription (`basic.consume`) on one connection.

    last   whether it empties the queue at the end of the run; it is then exclusive and acknowledges everything
    held   its unacknowledged deliveries, by their delivery tags
    """

    def __init__(
        self, context: RunContext, client: Client, incarnation: int, queue: Queue, prefetch: int, last: bool = False
    ) -> None:
        self.context = context
        self.client = client
        self.queue = queue
        self.auto_ack = queue.has_auto_ack and not last
        self.held: dict[int, Delivery] = {}
        alone = queue.readers == "alone" or (last and queue.readers != "single")
        self.reader = Reader(queue, incarnation, alone, 0 if self.auto_ack else prefetch, context.now())

    async def open(self) -> None:
        """Begin to consume.  Raises Refused while another consumer has the queue exclusively."""
        reader = self.reader
        async with asyncio.timeout(self.context.workload.answer_s):
            await self.client.call("basic.qos", 0, reader.prefetch, False)
            reader.began_at = self.context.now()
            self.context.history.readers.append(reader)
            await self.client.call(
                "basic.consume", 0, self.queue.name, TAG, False, self.auto_ack, reader.alone, False, {}
            )

    async def take(self, timeout_s: float) -> bool:
        """Wait for a delivery, and return whether one came.  Raises Violated when it violates a guarantee."""
        received = await self.client.receive(timeout_s)
        if received is None:
            return False
        if received.method == "basic.cancel" and self.queue.home:
            raise ConnectionError("the node of the queue is down")
        if received.method != "basic.deliver":
            raise Violated(f"a consumer of {self.queue.name!r} got {received}")
        self._deliver(received)
        return True

    def _deliver(self, received: Received) -> None:
        _, tag, redelivered, _, _ = received.arguments
        history = self.context.history
        message = history.messages.get(received.body.split(b" ")[0])
        if message is None or message.body != received.body:
            raise Violated(f"{self.queue.name!r} delivered what nobody published: {received.body[:80]!r}")
        headers = received.properties.get("headers", {})
        deaths = headers.get("x-death", [])
        delivery = Delivery(
            message=message,
            queue=self.queue,
            reader=self.reader,
            at=self.context.now(),
            asked_at=self.reader.asked_at(),
            sequence=received.sequence,
            flagged=redelivered,
            returns=headers.get("x-delivery-count", 0),
            death=deaths[0]["reason"] if deaths else "",
            settled=NO_ACK if self.auto_ack else "",
        )
        history.deliver(delivery)
        if not self.auto_ack:
            self.held[tag] = delivery

    def settle(self, tag: int, how: str) -> None:
        """Acknowledge, reject or requeue one message."""
        if how == "ack":
            self.client.send("basic.ack", tag, False)
        else:
            self.client.send("basic.reject", tag, how == "requeue")
        self.reader.settle([self.held.pop(tag)], how, self.context.now())

    def settle_up_to(self, tag: int, how: str) -> None:
        """Acknowledge, reject or requeue all held messages up to `tag`."""
        if how == "ack":
            self.client.send("basic.ack", tag, True)
        else:
            self.client.send("basic.nack", tag, True, how == "requeue")
        self.reader.settle([self.held.pop(each) for each in [*self.held] if each <= tag], how, self.context.now())

    async def ask(self) -> int:
        """Return how many messages are ready.  The reply also proves that the server has all earlier settlements."""
        async with asyncio.timeout(self.context.workload.answer_s):
            ready, sequence = await count_ready(self.client, self.queue.name)
        self.reader.answered(sequence, self.context.now())
        self.context.history.count(self.queue, ready)
        return ready

    async def leave(self) -> None:
        """Stop consuming, and take the deliveries in flight.  Held messages are requeued when the connection ends."""
        async with asyncio.timeout(self.context.workload.answer_s):
            await self.client.call("basic.cancel", TAG, False)
            while await self.take(0):
                pass
            await self.ask()
        self.reader.clean = True


def routes_of(random: Random, most: int) -> tuple[str, ...]:
    """Return NEWS and up to `most` other routes.  With only a few routes, their messages interleave more often.

    The keys of the topic exchange are drawn together, and count as one route.
    """
    others = sorted(set(ROUTES) - {NEWS, *TOPICS} | {MARKET})
    routes = [NEWS, *random.sample(others, random.randint(0, min(most, len(others))))]
    if MARKET in routes:
        routes.remove(MARKET)
        routes.extend(TOPICS)
    return tuple(routes)
