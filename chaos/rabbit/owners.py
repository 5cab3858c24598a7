"""Clients that own a queue: each declares it, fills it, takes from it, purges it, deletes it and declares it again.

Nobody else touches the queue, so its owner knows what must be in it.  Only the request in flight when the connection is
lost has an unknown outcome.  The owner then begins another queue, and the old one is checked at the end:

    declared   The queue exists if its declaration was answered, even if the power failed right after that.
    deleted    A deleted queue does not exist.  Its messages do not return if a queue of that name is declared again.
    contents   Every confirmed message is in the queue, in order, until it is taken out.  After that it is not.

Source: RabbitMQ documentation, "Queues".  Next: scenario.py runs owners beside publishers and consumers.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from random import Random

from chaos.frame import Violated
from chaos.rabbit import stories
from chaos.rabbit.checker import History
from chaos.rabbit.clients import RunContext, sessions
from chaos.rabbit.queues import count_ready
from chaos.rabbit.wire import Client, Refused
from chaos.timeline import Moment
from chaos.violations import with_story
from tooling.plurals import count_of

NOT_FOUND = 404
PERSISTENT = {"delivery-mode": 2}
OPERATIONS = ("purge a queue", "delete a queue")
ARGUMENTS: dict[str, dict[str, object]] = {
    "classic": {},
    "quorum": {"x-queue-type": "quorum"},
    "priority": {"x-max-priority": 3},
}
"""The arguments that declare a queue of each type."""


@dataclass(eq=False)
class Operation:
    """One operation on the server: a declaration, a deletion, a publication or a removal of messages.

    incarnation  that of the server, in which it was sent
    at           the time of the server's reply, or None if there was none
    synced       whether the server owes an fsync before that reply.  It owes none for an ack
    """

    incarnation: int
    at: float | None = None
    synced: bool = True

    def is_durable(self, history: History) -> bool:
        """Return whether the operation was acknowledged early enough to survive every stop since."""
        if self.at is None:
            return False
        if self.synced and history.windows.synced:
            return True
        return history.outlasts(self.at, self.incarnation, history.incarnation)


@dataclass(eq=False)
class Content:
    """One persistent message."""

    name: bytes
    published: Operation
    removed: Operation | None = None


@dataclass(eq=False)
class Owned:
    """One queue, and all that was ever put into it.

    last_change  the last declaration or deletion of the queue
    declares     whether that was a declaration
    """

    name: str
    last_change: Operation
    declares: bool = True
    contents: list[Content] = field(default_factory=list)

    def remove_all(self, operation: Operation) -> None:
        for content in self.contents:
            content.removed = content.removed or operation

    def verify(self, history: History, found: list[bytes] | None) -> None:
        """Compare with what was read from the queue, which is None if it does not exist.  Raises Violated."""

        def violated(text: str, kind: stories.Kind, operation: Operation | None, done: str, seen: str) -> Violated:
            answered = [Moment(operation.at, done)] if operation and operation.at else []
            return Violated(with_story(text, *kind, *answered, Moment(history.read_at, seen)))

        queue = f"the queue {self.name!r}"
        contents = {each.name: each for each in self.contents}
        required = [each.name for each in self.contents if each.published.at is not None and not each.removed]
        allowed = [each.name for each in self.contents if not (each.removed and each.removed.is_durable(history))]
        if found is None:
            if required or (self.declares and self.last_change.is_durable(history)):
                text = f"{self.name!r} was declared, and is not there; it held {required}"
                raise violated(
                    text, stories.LOST_QUEUE, self.last_change, f"a client declares {queue}", "it does not exist"
                )
            return
        if not self.declares and self.last_change.is_durable(history):
            text = f"{self.name!r} was deleted, and is there again with {found}"
            raise violated(
                text, stories.QUEUE_IS_BACK, self.last_change, f"a client deletes {queue}", "it exists again"
            )
        if missing := [name for name in required if name not in found]:
            text = f"{self.name!r} has lost {missing}, which had been confirmed; it holds {found}"
            done = f"rabbit confirms a persistent message for {queue}"
            raise violated(text, stories.LOST_MESSAGE, contents[missing[0]].published, done, "the queue lacks it")
        if revived := [name for name in found if name not in allowed]:
            text = f"{self.name!r} delivers {revived}, which had been taken out of it"
            removal = next((each.removed for each in self.contents if each.name in revived), None)
            done = f"an ack, a purge or a deletion removes a message from {queue}"
            raise violated(text, stories.MESSAGE_IS_BACK, removal, done, "the queue delivers it")
        if found != [name for name in allowed if name in found]:
            raise Violated(f"{self.name!r} delivers {found}, and the order was {allowed}")


Work = Callable[[Client, Owned, int], Awaitable[None]]
"""One thing that an owner does to its queue.  The number is the server's incarnation."""


class Owner:
    """A client that begins a new queue in each session.  `done` names the OPERATIONS that the server has answered."""

    def __init__(self, name: str, context: RunContext, random: Random) -> None:
        self.name = name
        self.context = context
        self.random = random
        self.queues: list[Owned] = []
        self.arguments = ARGUMENTS[context.workload.queue_type]
        self.done: set[str] = set()
        self._published = 0  # in this session: the server numbers its confirms in the same way

    async def run(self) -> None:
        await sessions(self.context, lambda: self.context.publishing, self._session)

    def works(self) -> Sequence[Work]:
        """Return what this client chooses from.  A repeated entry is chosen more often."""
        return self._fill, self._fill, self._take, self._purge, self._recreate

    async def _session(self, client: Client, incarnation: int) -> bool:
        random = self.random
        run = self.context
        queue = Owned(f"{self.name}.{len(self.queues) + 1}", Operation(incarnation))
        self.queues.append(queue)
        self._published = 0
        async with asyncio.timeout(run.workload.answer_s):
            await client.call("confirm.select", False)
            await self._declare(client, queue)
        while run.publishing and queue.declares:
            work = random.choice(self.works())
            async with asyncio.timeout(run.workload.answer_s):
                await work(client, queue, incarnation)
            await asyncio.sleep(random.uniform(0, 2 * run.workload.think_s))
        return True

    async def _declare(self, client: Client, queue: Owned) -> None:
        """Declare the queue, which must be new.  Raises Violated if it is not empty."""
        reply = await client.call("queue.declare", 0, queue.name, False, True, False, False, False, self.arguments)
        queue.last_change.at = self.context.now()
        if reply.arguments[1]:
            raise Violated(
                f"{queue.name!r} was newly declared, and {count_of(reply.arguments[1], 'messages wait')} in it"
            )

    async def _fill(self, client: Client, queue: Owned, incarnation: int) -> None:
        operation = Operation(incarnation)
        waiting = set[int]()
        for _ in range(self.random.randint(1, 4)):
            self._published += 1
            waiting.add(self._published)
            self._publish(client, queue, Content(f"{queue.name}:{self._published}".encode(), operation))
        while waiting:
            received = await client.receive()
            assert received is not None
            if received.method != "basic.ack":
                raise ConnectionError("the server cannot keep a message, and so its owner begins a new queue")
            tag, multiple = received.arguments
            waiting -= {each for each in waiting if each == tag or (multiple and each < tag)}
        operation.at = self.context.now()

    def _publish(self, client: Client, queue: Owned, content: Content) -> None:
        queue.contents.append(content)
        client.publish("", queue.name, content.name, False, PERSISTENT)

    async def _take(self, client: Client, queue: Owned, incarnation: int) -> None:
        """Get the oldest message, and acknowledge it."""
        oldest = next((content for content in queue.contents if not content.removed), None)
        received = await client.call("basic.get", 0, queue.name, False)
        if received.body != (oldest.name if oldest else b""):
            raise Violated(f"{queue.name!r} gave {received.body!r}, and its oldest is {oldest and oldest.name!r}")
        if oldest is not None:
            oldest.removed = Operation(incarnation, synced=False)
            client.send("basic.ack", received.arguments[0], False)
            await count_ready(client, queue.name)
            oldest.removed.at = self.context.now()

    async def _purge(self, client: Client, queue: Owned, incarnation: int) -> None:
        operation = Operation(incarnation)
        queue.remove_all(operation)
        await client.call("queue.purge", 0, queue.name, False)
        operation.at = self.context.now()
        self.done.add("purge a queue")

    async def _recreate(self, client: Client, queue: Owned, incarnation: int) -> None:
        """Delete the queue, and usually declare one of the same name."""
        queue.last_change = Operation(incarnation)
        queue.declares = False
        queue.remove_all(queue.last_change)
        await client.call("queue.delete", 0, queue.name, False, False, False)
        queue.last_change.at = self.context.now()
        self.done.add("delete a queue")
        if self.random.random() < 0.7:
            queue.last_change = Operation(incarnation)
            queue.declares = True
            await self._declare(client, queue)

    async def verify_binding(self, client: Client, queue: Owned) -> None:
        """Do nothing: the default exchange needs no binding."""


async def read_all(client: Client, name: str) -> list[bytes] | None:
    """Take out and return all messages.  Return None if there is no such queue; the channel is then closed."""
    found = []
    try:
        await count_ready(client, name)
    except Refused as refused:
        if refused.code == NOT_FOUND:
            return None
        raise
    while (received := await client.call("basic.get", 0, name, False)).method == "basic.get-ok":
        found.append(received.body)
        client.send("basic.ack", received.arguments[0], False)
    return found
