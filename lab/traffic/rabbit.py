"""The traffic of RabbitMQ: persistent orders with publisher confirms, in a virtual host of their own.

orders (topic) ── # ────────► archive     only a check reads it, and puts back what is not retired
               ├─ order.* ──► packing     a worker takes these, and rejects a few ─┐
               └─ *.express ► express     nobody takes these, so they expire ──────┴─► failed (fanout) ─► dead-letters
"""

import asyncio
import base64
import json
from collections import deque
from typing import ClassVar

from chaos.frame import Streams
from chaos.rabbit import wire
from lab.traffic.client import Client, Failed, Response, Row
from lab.traffic.ledger import Reading, order, orders_in
from lab.traffic.settings import Setting

EXCHANGES = {"orders": "topic", "failed": "fanout"}
QUEUES: dict[str, tuple[str, str, dict[str, object]]] = {
    # name: the exchange, the binding key, the arguments
    "archive": ("orders", "#", {}),
    "packing": ("orders", "order.*", {"x-dead-letter-exchange": "failed", "x-max-length": 1000}),
    "express": ("orders", "*.express", {"x-dead-letter-exchange": "failed", "x-message-ttl": 10_000}),
    "dead-letters": ("failed", "", {"x-max-length": 200}),
}
EXPRESS_EVERY = 10
REJECTED_EVERY = 23
PREFETCH = 5
PREFETCH_MAX = 65535
PACKING_S = 0.4  # at ten orders a second, the worker always holds some
GUEST = {"authorization": f"Basic {base64.b64encode(b'guest:guest').decode()}"}
UNAUTHORIZED = 401
NOT_FOUND = 404
UNAVAILABLE = 503
PERSISTENT = {"delivery-mode": 2}
PACKED_REMEMBERED = 1000

CONFIRMS = Setting(
    name="confirms",
    server="rabbit",
    values=("off", "on"),
    default="on",
    description="an order counts as acknowledged once it is sent (off), or once the broker confirms it (confirm.select)",
)
AUTO_ACK = Setting(
    name="auto-ack",
    server="rabbit",
    values=("on", "off"),
    default="off",
    description="the broker deletes a message when it sends it (on: no-ack), or when the consumer acknowledges it",
)


class Rabbit(Client):
    """A client of AMQP 0-9-1.  It creates and deletes its virtual host through the management API."""

    QUORUM_QUEUES: ClassVar[tuple[str, ...]] = ()
    SETTINGS: ClassVar[tuple[Setting, ...]] = (CONFIRMS, AUTO_ACK)

    def value_of(self, setting: Setting) -> str:
        return super().value_of(setting) if setting in self.SETTINGS else setting.default

    @property
    def packed(self) -> deque[int]:
        """The last orders that a worker has packed or rejected."""
        orders: deque[int] = self.shared.setdefault("packed", deque(maxlen=PACKED_REMEMBERED))
        return orders

    @property
    def in_hand(self) -> int:
        """How many orders the worker has received and not packed yet."""
        return len(self.shared.get("in hand", ()))

    def drop_worker(self) -> None:
        """End the worker as a crash would: its connection breaks, and it forgets its orders.  Another one will start."""
        self.shared.pop("in hand")
        self.shared["dropped"].set()

    def node(self) -> Row:
        """Return the node that this client talks to."""
        return self.nodes()[0]

    async def connect_http(self, node: Row) -> Streams:
        return await self.connect(node, "management")

    async def _manage(self, request: str, *allowed: int) -> Response:
        response = await self.http(self.node(), request, b"{}", GUEST, (UNAUTHORIZED, UNAVAILABLE, *allowed))
        if response.status == UNAUTHORIZED:
            raise Failed("the traffic logs in as guest with the password guest, and rabbit refuses that")
        if response.status == UNAVAILABLE:
            raise Failed(json.loads(response.body)["reason"])
        return response

    async def open(self) -> None:
        """Declare only if something is missing.  In a cluster, a declaration would wait for a node that is frozen."""
        listed = await self._manage(f"GET /api/bindings/{self.name}", NOT_FOUND)
        bindings = [] if listed.status == NOT_FOUND else json.loads(listed.body)
        is_complete = QUEUES.keys() <= {each["destination"] for each in bindings if each["source"]}
        if not is_complete:
            await self._manage(f"PUT /api/vhosts/{self.name}")
        self.amqp = await wire.Client.connected(lambda: self.connect(self.node()), virtual_host=self.name)
        self.opened.push_async_callback(self.amqp.hang_up)
        if not is_complete:
            await self._declare(self.amqp)
        if self.value_of(CONFIRMS) == "on":
            await self.amqp.call("confirm.select", False)

    async def _declare(self, amqp: wire.Client) -> None:
        for exchange, kind in EXCHANGES.items():
            await amqp.call("exchange.declare", 0, exchange, kind, False, True, False, False, False, {})
        for queue, (exchange, key, arguments) in QUEUES.items():
            quorum = {"x-queue-type": "quorum"} if queue in self.QUORUM_QUEUES else {}
            await amqp.call("queue.declare", 0, queue, False, True, False, False, False, {**arguments, **quorum})
            await amqp.call("queue.bind", 0, queue, exchange, key, False, {})

    async def send(self, number: int) -> None:
        key = "order.standard" if number % EXPRESS_EVERY else "order.express"
        self.amqp.publish("orders", key, order(number), True, PERSISTENT)
        if self.value_of(CONFIRMS) == "off":
            await self.amqp.receive(0)  # this waits for nothing, and only notices a connection that was closed
        elif (reply := await self.amqp.receive()) is None or reply.method != "basic.ack":
            raise Failed("the broker has refused the message")

    async def consume(self) -> None:
        """Pack several orders at a time, and count those that the broker has marked as redelivered."""
        self.ledger.redelivered = self.ledger.redelivered or 0
        no_ack = self.value_of(AUTO_ACK) == "on"
        in_hand = set[int]()
        dropped = asyncio.Event()
        await self.amqp.call("basic.qos", 0, PREFETCH, False)
        await self.amqp.call("basic.consume", 0, "packing", "worker", False, no_ack, False, False, {})
        self.shared.update({"in hand": in_hand, "dropped": dropped})

        async def pack(tag: int, body: bytes) -> None:
            in_hand.add(tag)
            self.ledger.note("received", *orders_in(body))
            await asyncio.sleep(PACKING_S)
            in_hand.remove(tag)
            self.packed.extend(orders_in(body))
            self.ledger.note("processed", *orders_in(body))
            if not no_ack:
                self.amqp.send("basic.ack" if tag % REJECTED_EVERY else "basic.reject", tag, False)

        async def crash_when_dropped() -> None:
            await dropped.wait()
            raise Failed("the worker was dropped")

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(crash_when_dropped())
            while (delivery := await self.amqp.receive()) and delivery.method == "basic.deliver":
                _, tag, is_redelivered, *_ = delivery.arguments
                if is_redelivered:
                    self.ledger.redelivered += 1
                tasks.create_task(pack(tag, delivery.body))
            dropped.set()  # the broker has cancelled the consumer

    async def read_back(self, reading: Reading) -> None:
        """Take all messages of the archive, and acknowledge only the retired ones.  The others return to the queue."""
        amqp = self.amqp
        held_before = await self._unacknowledged()
        await amqp.call("basic.qos", 0, PREFETCH_MAX, False)  # without it, a quorum queue stops after 2,000
        await amqp.call("basic.consume", 0, "archive", "check", False, False, True, False, {})
        ready = None
        while ready != 0:
            _, ready, _ = (
                await amqp.call("queue.declare", 0, "archive", True, False, False, False, False, {})
            ).arguments
        await amqp.call("basic.cancel", "check", False)
        deliveries = []
        while delivery := await amqp.receive(0):
            deliveries.append(delivery)
            reading.found.update(orders_in(delivery.body))

        if reading.missing and (held_before or await self._unacknowledged() != len(deliveries)):
            raise Failed("another client holds messages of the archive")
        reading.lost = reading.missing
        for delivery in deliveries:
            if all(number < self.ledger.floor for number in orders_in(delivery.body)):
                amqp.send("basic.ack", delivery.arguments[1], False)
        await amqp.close()

    async def _unacknowledged(self) -> int:
        """Return how many messages of the archive are with clients now."""
        queue = json.loads((await self._manage(f"GET /api/queues/{self.name}/archive")).body)
        return int(queue["messages_unacknowledged"])

    async def remove(self) -> None:
        await self._manage(f"DELETE /api/vhosts/{self.name}", NOT_FOUND)
