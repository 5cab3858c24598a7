"""minirabbit as the subject of the contracts.  An item is a persistent message, or the declaration of a durable queue."""

import asyncio
from contextlib import asynccontextmanager

from chaos.rabbit.queues import count_ready
from chaos.rabbit.wire import Client, Refused
from minirabbit.resources.alarms import Alarms
from minirabbit.resources.machine import SteadyClock
from minirabbit.server import Server
from minirabbit.settings.options import OPTIONS, disk_limit, memory_limit
from serving.listener import Tcp
from serving.readers import read_arguments
from tests.contracts import subject

PORT = 5672
MACHINE_BYTES = 8 * 1024**3
PERSISTENT = {"delivery-mode": 2}
TO_DEAD = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}


async def declare(client, name, arguments=None):
    await client.call("queue.declare", 0, name, False, True, False, False, False, arguments or {})


class Rabbit(subject.Subject):
    """A server with small segments.  Items are published to the queue `items`, and may be dead-lettered to `dead`.

    options         further arguments, in which {host} stands for the name of the host
    queues          the arguments of each queue that holds items
    journal_bytes   the size of a segment of the definitions
    settle_every_s  the pause after each acknowledgement
    """

    server_class, options = Server, ""
    queues = {"items": {}}  # noqa: RUF012
    segment_bytes, journal_bytes = 2000, 1024 * 1024
    look_every_s, settle_every_s = 0.5, 0.0

    def clock_of(self, host):
        return SteadyClock()

    def build(self, host, request_stop):
        words = f"--dir data --loopback_users none --management.tcp.port none --prometheus.tcp.port none {self.options}"
        settings = OPTIONS.load(read_arguments(words.format(host=host.name).split()).given)
        paging_ratio = settings.vm_memory_high_watermark_paging_ratio
        server = self.server_class(
            settings,
            clock=self.clock_of(host),
            random=host.random,
            disk=host.disk,
            endpoints=[Tcp("*", PORT)],
            alarms=Alarms(memory_limit(settings, MACHINE_BYTES), paging_ratio, disk_limit(settings, MACHINE_BYTES)),
            disk_free=host.disk.room,
        )
        server.request_stop = request_stop
        # No setting chooses these sizes.
        log = server.broker.store
        log.segment_bytes, log.look_every_s = self.segment_bytes, self.look_every_s
        log.reserve.size = self.segment_bytes // 16
        definitions = server._folder.definitions
        definitions._segment_bytes_min = definitions._journal.segment_bytes = self.journal_bytes
        return server

    @property
    def dialled(self):
        """The host to which clients connect."""
        return self.hosts[0]

    @property
    def broker(self):
        return self.servers[self.dialled].broker

    async def connect(self, kind=Client):
        return await kind.connected(lambda: asyncio.open_connection(self.dialled, PORT))

    @asynccontextmanager
    async def client(self):
        try:
            client = await self.connect()
            try:
                yield client
                await client.close()
            finally:
                await client.hang_up()
        except Refused as error:
            raise subject.Refused(str(error)) from error

    async def confirmed(self, client, queue, bodies):
        """Publish persistent messages, and wait for their confirms."""
        await client.call("confirm.select", False)
        for body in bodies:
            client.publish("", queue, body, False, PERSISTENT)
        waiting = set(range(1, len(bodies) + 1))
        while waiting:
            answer = await client.receive()
            if answer.method != "basic.ack":
                raise subject.Refused(answer.method)
            tag, multiple = answer.arguments
            waiting -= set(range(tag + 1)) if multiple else {tag}

    async def make_durable(self):
        """Wait until all changes so far are durable.  Only a confirm says that, so publish to a queue that drops all."""
        async with self.client() as client:
            await declare(client, "void", {"x-max-length": 0})
            await self.confirmed(client, "void", [b""])

    async def take_all(self, client, queue):
        """Return the deliveries of all messages of a queue.  They go back when the client leaves."""
        ready, _ = await count_ready(client, queue)
        await client.call("basic.consume", 0, queue, queue, False, False, False, False, {})
        return [await client.receive() for _ in range(ready)]

    async def write(self, items):
        async with self.client() as client:
            for name, arguments in self.queues.items():
                await declare(client, name, arguments)
            await self.confirmed(client, "items", items.values())

    async def settle(self, numbers, how="basic.ack"):
        """Acknowledge these items wherever they are, or reject them in the queue `items`."""
        bodies = set(map(self.item, numbers))
        async with self.client() as client:
            for queue in self.queues if how == "basic.ack" else ["items"]:
                for delivery in await self.take_all(client, queue):
                    if delivery.body in bodies:
                        client.send(how, delivery.arguments[1], False)
                        await asyncio.sleep(self.settle_every_s)

    async def delete(self, numbers):
        await self.settle(numbers)
        await self.make_durable()

    async def read(self):
        async with self.client() as client:
            names = [name for name in self.queues if name in self.broker.virtual_hosts["/"].queues]
            return [delivery.body for name in names for delivery in await self.take_all(client, name)]


class Drained(Rabbit):
    """While an alarm holds publishers back, no confirm can say that a deletion is durable.  The contract's stop does."""

    segment_bytes = 8000

    async def remove(self, numbers):
        """A publish that the alarm has held back arrives when the alarm ends, so it is still allowed."""
        gone = self.owed & set(map(self.item, numbers))
        self.owed, self.allowed = self.owed - gone, self.allowed - gone
        await self.settle(numbers)


class WithDefinitions(Rabbit):
    """Every third item is a queue, whose name is the item."""

    def is_queue(self, number):
        return number % 3 == 0

    async def write(self, items):
        async with self.client() as client:
            for number in filter(self.is_queue, items):
                await declare(client, items[number].decode())
        await super().write({number: item for number, item in items.items() if not self.is_queue(number)})
        await self.make_durable()

    async def delete(self, numbers):
        async with self.client() as client:
            for number in filter(self.is_queue, numbers):
                await client.call("queue.delete", 0, self.item(number).decode(), False, False, False)
        await super().delete(numbers)

    async def read(self):
        """AMQP cannot list queues, and the management API cannot be simulated.  So this looks into the broker."""
        names = [name.encode() for name in self.broker.virtual_hosts["/"].queues if name.startswith("item ")]
        return [*names, *await super().read()]
