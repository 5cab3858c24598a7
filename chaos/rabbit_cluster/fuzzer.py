"""A client that sends bursts of random methods about a few names, which it shares with the other fuzzers.

A fuzzer leads the replicas through states that the other clients never reach, so that invariants.py can compare them.  It
expects no particular answer.  But it waits for each answer without a timeout, so the run fails if a node forgets one.
"""

import asyncio
from collections.abc import Callable
from random import Random
from typing import Any

from chaos.rabbit.clients import RunContext, sessions
from chaos.rabbit.wire import Client

EXCHANGES = {"topics": "topic", "all": "fanout", "hash": "x-consistent-hash"}
KEYS = ("1", "2", "3")  # a consistent-hash exchange reads a binding's key as a weight
NO_ACK = "!"  # ends the tag of a consumer that must not acknowledge
RULES: tuple[dict[str, object], ...] = (
    {},
    {"message-ttl": 300, "dead-letter-exchange": "topics"},
    {"max-length": 2, "dead-letter-exchange": "hash"},
    {"max-length": 3, "overflow": "reject-publish"},
    {"expires": 1500},
    {"delivery-limit": 1, "dead-letter-exchange": "", "dead-letter-routing-key": "1"},
    {
        "message-ttl": 100,
        "dead-letter-exchange": "all",
        "overflow": "reject-publish",
        "dead-letter-strategy": "at-least-once",
    },
)
"""What a policy may say."""
QUEUES: dict[str, tuple[bool, bool, dict[str, object]]] = {
    "1": (True, False, {"x-queue-type": "quorum"}),
    "2": (True, False, {"x-queue-type": "quorum", "x-single-active-consumer": True}),
    "3": (True, False, {"x-max-priority": 2}),
    "4": (False, True, {}),
}
"""For each queue: whether it is durable, whether it is deleted with its last consumer, and its arguments."""

Method = tuple[Any, ...]
"""The name of a method, and its arguments."""
SetPolicy = Callable[[int, str, dict[str, object]], None]
"""Asks a node to give the queue of this name a policy, and does not wait."""


class Fuzzer:
    """One such client, with a new connection after each error."""

    def __init__(self, context: RunContext, random: Random, set_policy: SetPolicy) -> None:
        self.context = context
        self.random = random
        self.set_policy = set_policy

    async def run(self) -> None:
        await sessions(self.context, lambda: self.context.publishing, self._session)

    async def _session(self, client: Client, node: int) -> bool:
        random = self.random
        published = 0
        held = list[int]()
        client.send("confirm.select", True)
        while self.context.publishing:
            # Send a burst about one queue and one exchange.  They are declared first, as a fuzzer may have deleted them.
            queue = random.choice([*QUEUES])
            exchange = random.choice([*EXCHANGES])
            durable, auto_delete, arguments = QUEUES[queue]
            client.send("exchange.declare", 0, exchange, EXCHANGES[exchange], False, True, False, False, True, {})
            client.send("queue.declare", 0, queue, False, durable, False, auto_delete, True, arguments)
            for _ in range(random.randint(1, 3)):
                client.send(*self._method(queue, exchange, held))
            unconfirmed = {*range(published + 1, published + random.randint(1, 5))}
            for _ in unconfirmed:
                properties = random.choice(({}, {"delivery-mode": 2, "priority": 9}, {"expiration": "200"}))
                client.publish(
                    *random.choice((("", queue), (exchange, random.choice(KEYS)))), b"fuzz", False, properties
                )
            published += len(unconfirmed)
            if random.random() < 0.3:
                self.set_policy(node, queue, random.choice(RULES))
            client.send("basic.qos", 0, random.randint(0, 3), False)
            await self._wait_for_answers(client, unconfirmed, held)
            await asyncio.sleep(random.uniform(0, self.context.workload.think_s))
        return True

    def _method(self, queue: str, exchange: str, held: list[int]) -> Method:
        """Return a random method with its arguments."""
        random = self.random
        if held and random.random() < 0.5:
            tag = held.pop(random.randrange(len(held)))
            return random.choice((("basic.ack", tag, False), ("basic.reject", tag, True), ("basic.reject", tag, False)))
        key = random.choice(KEYS)
        no_ack = random.random() < 0.2
        name = f"{queue}.{random.randrange(4)}{NO_ACK * no_ack}"
        bind: Method = "queue.bind", 0, queue, exchange, key, False, {}
        consume = "basic.consume", 0, queue, name, False, no_ack, False, False, {"x-priority": random.randrange(2)}
        rare: tuple[Method, ...] = (
            ("queue.unbind", 0, queue, exchange, key, {}),
            ("exchange.bind", 0, "topics", "all", key, False, {}),
            ("exchange.delete", 0, exchange, False, False),
            ("queue.purge", 0, queue, False),
            ("queue.delete", 0, queue, False, False, False),
        )
        return random.choice(
            (bind, consume, ("basic.cancel", name, False), ("basic.get", 0, queue, no_ack), random.choice(rare))
        )

    async def _wait_for_answers(self, client: Client, unconfirmed: set[int], held: list[int]) -> None:
        """Wait for the confirms and for the reply to Basic.Qos, and add the tags of new deliveries to `held`."""
        has_reply = False
        while unconfirmed or not has_reply:
            received = await client.receive(self.context.workload.answer_s)
            if received is None:
                client.beat()  # only a write shows that a node has lost power
            elif received.method in ("basic.ack", "basic.nack"):
                tag, multiple = received.arguments[:2]
                unconfirmed -= {each for each in unconfirmed if each == tag or (multiple and each < tag)}
            elif received.method == "basic.qos-ok":
                has_reply = True
            elif received.method == "basic.deliver" and not received.arguments[0].endswith(NO_ACK):
                held.append(received.arguments[1])
