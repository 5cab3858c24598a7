"""An operator: the owner of a queue (owners.py) who also changes its policy and its binding, and imports definitions.

    policy    While a policy sets `max-length`, the oldest messages are dropped.  After its removal, none is.
    binding   A message reaches the queue only while the binding exists, also after a restart.
    import    Importing the definitions of a queue that exists keeps its messages, and brings back a deleted binding.

Source: RabbitMQ documentation, "Parameters and Policies" and "Schema Definition Export and Import".
"""

from collections.abc import Awaitable, Callable, Sequence
from random import Random
from typing import Any

from chaos.frame import Violated
from chaos.rabbit.clients import RunContext
from chaos.rabbit.owners import OPERATIONS as OPERATIONS_OF_OWNERS
from chaos.rabbit.owners import PERSISTENT, Content, Operation, Owned, Owner, Work
from chaos.rabbit.queues import count_ready
from chaos.rabbit.wire import Client

EXCHANGE = "amq.direct"
OPERATIONS = (*OPERATIONS_OF_OWNERS, "set a policy", "remove a policy", "delete a binding", "import definitions")

Manage = Callable[[str, Any], Awaitable[None]]
"""Asks the server for a change of its definitions, and returns when that is durable.  Raises one of LOST."""


class Operator(Owner):
    """A client that begins a new queue in each session, and publishes to it through a binding."""

    def __init__(self, name: str, context: RunContext, random: Random, manage: Manage) -> None:
        super().__init__(name, context, random)
        self._manage = manage
        self._max_lengths: dict[Owned, int] = {}  # of the queues that have a policy
        # For each queue: whether it is bound, and the operation that decided it.
        self._bindings: dict[Owned, tuple[bool, Operation]] = {}

    def works(self) -> Sequence[Work]:
        return (*super().works(), self._fill, self._set_policy, self._remove_policy, self._unbind, self._import)

    async def _declare(self, client: Client, queue: Owned) -> None:
        operation = Operation(queue.last_change.incarnation)
        self._bindings[queue] = True, operation
        await super()._declare(client, queue)
        await client.call("queue.bind", 0, queue.name, EXCHANGE, queue.name, False, {})
        operation.at = self.context.now()

    def _publish(self, client: Client, queue: Owned, content: Content) -> None:
        if self._bindings[queue][0]:
            queue.contents.append(content)
            self._drop_oldest(queue, content.published)
        client.publish(EXCHANGE, queue.name, content.name, False, PERSISTENT)

    def _drop_oldest(self, queue: Owned, operation: Operation) -> int:
        """Note that this operation drops the messages beyond the queue's `max-length`.  Return how many are left."""
        waiting = [content for content in queue.contents if not content.removed]
        excess = max(0, len(waiting) - self._max_lengths.get(queue, len(waiting)))
        for content in waiting[:excess]:
            content.removed = operation
        return len(waiting) - excess

    async def _set_policy(self, client: Client, queue: Owned, incarnation: int) -> None:
        operation = Operation(incarnation)
        self._max_lengths[queue] = max_length = self.random.randint(1, 3)
        left = self._drop_oldest(queue, operation)
        await self._manage("set_policy", [queue.name, {"max-length": max_length}])
        ready, _ = await count_ready(client, queue.name)
        if ready != left:
            raise Violated(f"a policy with max-length {max_length} has left {ready} in {queue.name!r}, and not {left}")
        operation.at = self.context.now()
        self.done.add("set a policy")

    async def _remove_policy(self, client: Client, queue: Owned, incarnation: int) -> None:
        if self._max_lengths.pop(queue, None):
            await self._manage("clear_policy", queue.name)
            self.done.add("remove a policy")

    async def _unbind(self, client: Client, queue: Owned, incarnation: int) -> None:
        operation = Operation(incarnation)
        self._bindings[queue] = False, operation
        await client.call("queue.unbind", 0, queue.name, EXCHANGE, queue.name, {})
        operation.at = self.context.now()
        self.done.add("delete a binding")

    async def _import(self, client: Client, queue: Owned, incarnation: int) -> None:
        operation = Operation(incarnation)
        self._bindings[queue] = True, operation
        declared = {"name": queue.name, "durable": True, "arguments": self.arguments}
        binding = {
            "source": EXCHANGE,
            "destination": queue.name,
            "destination_type": "queue",
            "routing_key": queue.name,
        }
        await self._manage("import_definitions", {"queues": [declared], "bindings": [binding]})
        operation.at = self.context.now()
        self.done.add("import definitions")

    async def verify_binding(self, client: Client, queue: Owned) -> None:
        """Raise Violated if a message is routed to an existing queue although its binding was deleted, or the reverse."""
        is_bound, operation = self._bindings[queue]
        if queue.declares and operation.is_durable(self.context.history):
            await client.call("confirm.select", False)
            client.publish(EXCHANGE, queue.name, b"probe", True, {})
            answer = await client.receive()
            assert answer is not None
            await client.call("queue.purge", 0, queue.name, False)
            if (answer.method == "basic.return") == is_bound:
                raise Violated(
                    f"the binding of {queue.name!r} " + ("is lost" if is_bound else "was deleted, and is back")
                )
