"""The baseline: the smallest AMQP broker in Python that still passes messages on, as a yardstick for ours.

    Basic.Publish | content header | body    ->    Basic.Deliver | the same bytes of header and body

It is one process on uvloop, with one channel per connection.  It has no errors, no limits, and no record of deliveries.
The bytes of a publish method are the key under which its queues are cached, and the content is sent on unchanged.

A persistent message that no consumer takes is appended to a file, and confirmed after a group commit.

    python -m bench.rabbit.baseline PORT FOLDER
"""

import asyncio
import os
import re
import sys
from collections import deque
from pathlib import Path
from struct import Struct
from typing import cast

import uvloop

from chaos.rabbit.wire import NAMES, Octets, frame, method
from serving.open_files import allow_many_files

HEAD = Struct(">BHI")
DELIVER = Struct(">BHIHH")
TAG = Struct(">QB")
PUBLISH = b"\x00\x3c\x00\x28"
ACK = b"\x00\x3c\x00\x50"
DURABLE = b"\x10\x00\x02"


class Queue:
    """Messages that wait, as (address, content), and consumers that take turns."""

    def __init__(self) -> None:
        self.messages: deque[tuple[bytes, bytes]] = deque()
        self.consumers: deque[Consumer] = deque()

    def publish(self, address: bytes, content: bytes) -> bool:
        """Deliver or enqueue a message.  Return whether a consumer took it at once."""
        for _ in self.consumers:
            consumer = self.consumers[0]
            self.consumers.rotate(-1)
            if consumer.room:
                consumer.deliver(address, content)
                return True
        self.messages.append((address, content))
        return False

    def feed(self, consumer: Consumer) -> None:
        messages = self.messages
        while messages and consumer.room:
            consumer.deliver(*messages.popleft())


class Consumer:
    """A consumer of a queue, and how many more deliveries it may get without an ack."""

    def __init__(self, client: Client, tag: str, queue: Queue, room: int) -> None:
        self.client = client
        self.queue = queue
        self.room = room
        self.tag = bytes([len(tag)]) + tag.encode()
        self.counts = room < sys.maxsize

    def deliver(self, address: bytes, content: bytes) -> None:
        client = self.client
        client.delivered += 1
        if self.counts:
            self.room -= 1
        head = DELIVER.pack(1, 1, 13 + len(self.tag) + len(address), 60, 60)
        client.out += (head, self.tag, TAG.pack(client.delivered, 0), address, b"\xce", content)
        if not client.waits:
            client.waits = True
            client.baseline.to_flush.append(client)


class Baseline:
    """All queues, and the cached route for the bytes of each publish method."""

    def __init__(self, folder: Path) -> None:
        self.queues: dict[str, Queue] = {}
        self.bindings: list[tuple[str, re.Pattern[str], Queue]] = []
        self.routes: dict[bytes, tuple[bytes, list[Queue]]] = {}
        self.to_flush: list[Client] = []
        self.log = os.open(folder / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        self.pieces: list[bytes] = []
        self.unsure: dict[Client, int] = {}  # the clients that wait for an fsync, each with its last tag
        self.syncing = False

    def route(self, payload: bytes) -> tuple[bytes, list[Queue]]:
        reader = Octets(payload[6:])
        exchange = reader.value("s")
        key = reader.value("s")
        found = [queue for name, pattern, queue in self.bindings if name == exchange and pattern.fullmatch(key)]
        queues = list(dict.fromkeys(found)) if exchange else [self.queues[key]]
        self.routes[payload] = payload[6:-1], queues
        return self.routes[payload]

    def flush(self) -> None:
        """Make one write to the log and one to each client.  Start an fsync if a publisher waits for one."""
        if self.pieces:
            os.write(self.log, b"".join(self.pieces))
            self.pieces.clear()
        if self.unsure and not self.syncing:
            self.syncing = True
            waiting = self.unsure
            self.unsure = {}
            done = asyncio.get_running_loop().run_in_executor(None, os.fsync, self.log)
            done.add_done_callback(lambda _: self.synced(waiting))
        for client in self.to_flush:
            client.waits = False
            client.transport.write(b"".join(client.out))
            client.out.clear()
        self.to_flush.clear()

    def synced(self, waiting: dict[Client, int]) -> None:
        for client, tag in waiting.items():
            client.confirm(tag)
        self.syncing = False
        self.flush()


class Client(asyncio.Protocol):
    """One connection."""

    def __init__(self, baseline: Baseline) -> None:
        self.baseline = baseline
        self.rest = b""
        self.out: list[bytes] = []
        self.waits = self.confirms = False
        self.published = self.delivered = self.prefetch = 0
        self.consumers: list[Consumer] = []

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def connection_lost(self, error: Exception | None) -> None:
        for consumer in self.consumers:
            consumer.queue.consumers.remove(consumer)

    def data_received(self, data: bytes) -> None:
        if data.startswith(b"AMQP"):
            self.transport.write(frame(1, 0, method("connection.start", 0, 9, {}, "PLAIN", "en_US")))
            return

        # Handle every whole frame.  A publish waits until its content is there too.
        data = self.rest + data
        at = 0
        size = len(data)
        routes = self.baseline.routes
        baseline = self.baseline
        on_disk = False
        before = self.published
        while size - at >= 8:
            end = at + HEAD.unpack_from(data, at)[2] + 8
            if end > size:
                break
            kind = data[at + 7 : at + 11]
            if kind == PUBLISH:
                stop = content_end(data, end, size)
                if not stop:
                    break
                payload = data[at + 7 : end - 1]
                address, queues = routes.get(payload) or baseline.route(payload)
                content = data[end:stop]
                self.published += 1
                for queue in queues:
                    if not queue.publish(address, content) and content[19:22] == DURABLE:
                        baseline.pieces += (address, content)
                        on_disk = True
                at = stop
                continue
            if kind == ACK:
                self.acknowledged()
            else:
                self.other(data[at + 7 : end - 1], data[at + 2])
            at = end
        self.rest = data[at:]

        # Confirm all publishes together: after the next fsync if one went to the log, and otherwise now.
        if self.confirms and self.published > before:
            if on_disk or self in baseline.unsure:
                baseline.unsure[self] = self.published
            else:
                self.confirm(self.published)
        baseline.flush()

    def confirm(self, tag: int) -> None:
        """Confirm all messages up to `tag`."""
        self.out.append(frame(1, 1, method("basic.ack", tag, True)))
        if not self.waits:
            self.waits = True
            self.baseline.to_flush.append(self)

    def acknowledged(self) -> None:
        for consumer in self.consumers:
            consumer.room += 1
            consumer.queue.feed(consumer)

    def other(self, payload: bytes, channel: int) -> None:
        """Handle every method except publish and ack."""
        reader = Octets(payload)
        name = NAMES[reader.number("H"), reader.number("H")]

        # The usual reply is the method's "-ok" without arguments.  The handshake needs more.
        baseline = self.baseline
        reply: tuple[str, *tuple[str | int, ...]] = (f"{name}-ok",)
        if name == "connection.start-ok":
            reply = ("connection.tune", 2047, 131072, 0)
        elif name in ("connection.open", "channel.open"):
            reply = (f"{name}-ok", "")
        # Queues and bindings.
        elif name == "queue.declare":
            reader.number("H")
            queue = reader.value("s")
            reply = (f"{name}-ok", queue, len(baseline.queues.setdefault(queue, Queue()).messages), 0)
        elif name == "queue.delete":
            reader.number("H")
            baseline.queues.pop(reader.value("s"), None)
            baseline.bindings.clear()
            baseline.routes.clear()
            reply = (f"{name}-ok", 0)
        elif name == "queue.bind":
            reader.number("H")
            queue, exchange, key = (reader.value("s") for _ in range(3))
            pattern = re.escape(key).replace(r"\*", r"[^.]*").replace(r"\.\#", r"(\..*)?") if key else ".*"
            baseline.bindings.append((exchange, re.compile(pattern), baseline.queues[queue]))
        # Consumers and confirms.
        elif name == "basic.qos":
            reader.number("I")
            self.prefetch = reader.number("H")
        elif name == "basic.consume":
            reader.number("H")
            queue = reader.value("s")
            tag = reader.value("s")
            room = sys.maxsize if reader.number("B") & 2 or not self.prefetch else self.prefetch
            consumer = Consumer(self, tag, baseline.queues[queue], room)
            self.consumers.append(consumer)
            consumer.queue.consumers.append(consumer)
            consumer.queue.feed(consumer)
            return
        elif name == "confirm.select":
            self.confirms = True
        elif name == "connection.tune-ok":
            return
        self.transport.write(frame(1, channel, method(*reply)))


def content_end(data: bytes, at: int, size: int) -> int:
    """Return the end of the content that begins at `at`, or 0 if it is not complete yet."""
    if size - at < 22:
        return 0
    left = int.from_bytes(data[at + 11 : at + 19], "big")
    at += HEAD.unpack_from(data, at)[2] + 8
    while left > 0:
        if size - at < 8:
            return 0
        frame_size = HEAD.unpack_from(data, at)[2]
        left -= frame_size
        at += frame_size + 8
    return at if at <= size else 0


async def serve(port: int, folder: Path) -> None:
    """Listen on the loopback until the process is told to end."""
    allow_many_files()
    baseline = Baseline(folder)
    loop = asyncio.get_running_loop()
    server = await loop.create_server(lambda: Client(baseline), "127.0.0.1", port, backlog=2048)
    await server.serve_forever()


if __name__ == "__main__":
    uvloop.run(serve(int(sys.argv[1]), Path(sys.argv[2])))
