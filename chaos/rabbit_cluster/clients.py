"""The clients that only a cluster needs.  Publishers and consumers are those of one server (rabbit/clients.py).

    Witness   stays with one node during an outage.  It holds a delivery, and notes how long its confirms take.
    Prober    changes definitions through one node, and at once looks for their effect through another.

Next: checker.py judges what all clients saw.
"""

import asyncio
from random import Random

from chaos.frame import Violated
from chaos.rabbit.clients import LOST, Publisher, RunContext, Subscription, sessions
from chaos.rabbit.owners import PERSISTENT
from chaos.rabbit.queues import count_ready
from chaos.rabbit.records import Message
from chaos.rabbit.wire import Client
from chaos.rabbit_cluster.queues import PULSE, QUEUES, QUORUM
from chaos.timeline import Moment
from chaos.violations import Severity, with_story

KINDS: dict[str, tuple[bool, bool, dict[str, object]]] = {
    "quorum": (True, False, QUORUM),
    "durable": (True, False, {}),
    "transient": (False, False, {}),
    "exclusive": (False, True, {}),
}
"""The queues of a prober: whether each kind is durable, whether it is exclusive, and its arguments."""


class Witness(Publisher):
    """Publishes one message at a time to a quorum queue, and consumes from it on a second connection.

    error   what has ended the publishing, or None while it goes on
    """

    def __init__(
        self, name: str, context: RunContext, random: Random, node: int, clients: tuple[Client, Client]
    ) -> None:
        super().__init__(name, context, random, (PULSE,))
        self.node = node
        self.client = clients[0]
        self.subscription = Subscription(context, clients[1], node, QUEUES[PULSE], prefetch=1)
        self.messages: list[Message] = []
        self.error: Exception | None = None

    async def run(self) -> None:
        try:
            await self.client.call("confirm.select", False)
            while True:
                serial = len(self.messages) + 1
                self.messages.append(self._publish(self.client, self.name, serial, self.node))
                await self._confirms(self.client, {serial: self.messages[-1]}, 0)
                await asyncio.sleep(self.context.workload.think_s)
        except LOST as error:
            self.error = error

    async def acknowledge(self) -> None:
        """Acknowledge the delivery that it holds, and wait for a reply that makes the ack certain.  Raises one of LOST."""
        self.subscription.settle(max(self.subscription.held), "ack")
        await self.subscription.ask()

    def confirmed_since(self, moment: float) -> bool:
        """Return whether a message was published after `moment`, and is confirmed."""
        return any(each.answer == "ack" and each.sent_at > moment for each in self.messages)

    def longest_pause_s(self) -> float:
        """Return the longest time that a confirm has taken, or has taken so far."""
        return max((each.answered_at or self.context.now()) - each.sent_at for each in self.messages)


class Prober:
    """Declares, binds, unbinds and deletes queues.  `done` names the KINDS for which it has seen all of that work."""

    def __init__(self, context: RunContext, random: Random) -> None:
        self.context = context
        self.random = random
        self.done: set[str] = set()
        self._queues = 0

    async def run(self) -> None:
        await sessions(self.context, lambda: self.context.publishing, self._session)

    async def _session(self, owner: Client, node: int) -> bool:
        workload = self.context.workload
        async with asyncio.timeout(workload.answer_s):
            other, other_node = await self.context.join()
        try:
            other.send("confirm.select", True)
            for _ in range(self.random.randint(1, 3)):
                self._queues += 1
                kind = self.random.choice([*KINDS])
                async with asyncio.timeout(2 * workload.answer_s):
                    await self._probe(owner, node, other, other_node, kind)
                self.done.add(kind)
                await asyncio.sleep(self.random.uniform(0, 4 * workload.think_s))
        finally:
            await other.hang_up()
        return True

    async def _probe(self, owner: Client, node: int, other: Client, other_node: int, kind: str) -> None:
        """Take one queue through its life.  Raises Violated if an answered change does not hold for `other`."""
        name = f"{kind}.{self._queues} of node {node}, used through {other_node}"
        durable, exclusive, arguments = KINDS[kind]
        await owner.call("queue.declare", 0, name, False, durable, exclusive, False, False, arguments)
        await owner.call("queue.bind", 0, name, "amq.direct", name, False, {})
        bound_at = self.context.now()
        answer = await outcome_of_publish(other, name)
        answered_at = self.context.now()
        if answer == "basic.return":
            if not durable:
                await count_ready(owner, name)  # this fails if the queue has vanished with its node
            text = f"the binding of {name!r} was answered, and a message for it came back as unroutable"
            bound = Moment(bound_at, f"rabbit-{node} answers that a new {kind} queue is bound")
            found = Moment(answered_at, f"rabbit-{other_node} then returns a message for it as unroutable")
            raise Violated(with_story(text, Severity.WRONG, "A binding does not hold on every node.", bound, found))
        if answer == "basic.ack" and (await owner.call("basic.get", 0, name, True)).method != "basic.get-ok":
            text = f"a message for {name!r} was confirmed, and is not there"
            confirmed = Moment(answered_at, f"rabbit-{other_node} confirms a message for a new {kind} queue")
            found = Moment(self.context.now(), f"a client then asks rabbit-{node} for it, and the queue is empty")
            raise Violated(
                with_story(text, Severity.LOST, "A confirmed message is not in its queue.", confirmed, found)
            )
        unbinds = self.random.random() < 0.5
        if unbinds:
            await owner.call("queue.unbind", 0, name, "amq.direct", name, {})
        else:
            await owner.call("queue.delete", 0, name, False, False, False)
        if await outcome_of_publish(other, name) != "basic.return":
            raise Violated(f"the end of the binding of {name!r} was answered, and a message still took it")


async def outcome_of_publish(client: Client, key: str) -> str:
    """Publish a mandatory message to `amq.direct`, wait for its confirm, and return the name of the first answer."""
    client.publish("amq.direct", key, b"probe", True, PERSISTENT)
    answer = await client.receive()
    assert answer is not None
    if answer.method == "basic.return":
        await client.receive()
    return answer.method
