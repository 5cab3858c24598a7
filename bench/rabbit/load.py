"""The load on a RabbitMQ broker: driver.c, compiled when it is first needed, and a client that prepares queues for it.

    with Preparing(port) as client:
        client.queue("q0", durable=True)
    drive(port, "--publishers=1", "--consumers=1", "--seconds=3").delivered

The driver is written in C because the load must not be the limit: a Python client needs about ten microseconds for a
message, as much as a broker does.
"""

import json
import socket
import ssl
import time
from dataclasses import dataclass
from importlib import import_module
from itertools import islice
from pathlib import Path
from typing import Any, Self

from chaos.rabbit.wire import METHODS, NAMES, Octets, content, frame, method
from tooling.compiler import compiled, output_of
from tooling.processes.child import ChildError
from tooling.processes.peer import PeerMissing

SOURCE = Path(__file__).parent / "driver.c"
DEADLINE_S = 700
BATCH_BYTES = 50_000
PROPERTIES = {"capabilities": {"connection.blocked": True}}


@dataclass(frozen=True)
class Measured:
    """What one run of the driver saw.  Latencies are in microseconds, from a publish to its delivery."""

    published: int
    confirmed: int
    refused: int
    delivered: int
    seconds: float
    p50_us: float
    p99_us: float
    driver_cpu_s: float


def binary() -> Path:
    """Return the path of the compiled driver.  Raises PeerMissing without a compiler, ChildError if compiling fails."""
    return compiled(SOURCE)


def drive(port: int, *arguments: str, what: str = "flow") -> Measured:
    """Run the driver to its end.  Raises ChildError if the broker refused something or messages were lost."""
    return Measured(**json.loads(output_of([binary(), what, f"--port={port}", *arguments], DEADLINE_S)))


def through_pika(port: int, queue: str, seconds: float, tls: ssl.SSLContext | None = None) -> Measured:
    """Use `queue` as a work queue: publish for `seconds`, and consume it all.  Raises PeerMissing and ChildError."""
    try:
        pika = import_module("pika")
    except ImportError:
        raise PeerMissing("this row needs the Python package pika") from None
    parameters = pika.ConnectionParameters("127.0.0.1", port, ssl_options=pika.SSLOptions(tls) if tls else None)
    with pika.BlockingConnection(parameters) as connection:
        channel = connection.channel()
        persistent = pika.BasicProperties(delivery_mode=2)
        channel.confirm_delivery()
        channel.basic_qos(prefetch_count=100)
        began = time.perf_counter()
        cpu_s = time.process_time()
        count = 0
        while not count or time.perf_counter() - began < seconds:
            channel.basic_publish("", queue, bytes(1000), persistent)
            count += 1
        for delivery, _, _ in islice(channel.consume(queue, inactivity_timeout=60), count):
            if delivery is None:
                raise ChildError(f"pika has not got all of {count} messages")
            channel.basic_ack(delivery.delivery_tag)
        return Measured(count, count, 0, count, time.perf_counter() - began, 0, 0, time.process_time() - cpu_s)


def version_at(port: int) -> str:
    """Return a sentence for the report that names the version of the RabbitMQ on this port."""
    with Preparing(port) as client:
        return f" RabbitMQ has version {client.version}."


def publish_frames(queue: str, body_bytes: int, persistent: bool = False) -> bytes:
    """Return the frames that publish one message to `queue`."""
    properties = {"delivery-mode": 2} if persistent else {}
    return frame(1, 1, method("basic.publish", 0, "", queue, False, False)) + content(bytes(body_bytes), properties)


class Preparing:
    """A connection with one channel that declares, binds and deletes.  Each method waits for its reply."""

    def __init__(self, port: int, tls: ssl.SSLContext | None = None) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket)
        self.stream = self.socket.makefile("rb")
        self.socket.sendall(b"AMQP\0\0\x09\x01")
        self.version: str = self._expect("connection.start")[2].get("version", "")
        self._ask(
            "connection.start-ok", PROPERTIES, "PLAIN", "\0guest\0guest", "en_US", channel=0, reply="connection.tune"
        )
        self.socket.sendall(frame(1, 0, method("connection.tune-ok", 2047, 131072, 0)))
        self._ask("connection.open", "/", "", False, channel=0, reply="connection.open-ok")
        self._ask("channel.open", "", reply="channel.open-ok")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.stream.close()
        self.socket.close()

    def queue(self, name: str, durable: bool = False, passive: bool = False, arguments: object = None) -> int:
        """Declare a queue.  Returns how many messages are ready in it."""
        flags = (passive, durable, False, False, False)
        return int(self._ask("queue.declare", 0, name, *flags, arguments or {}, reply="queue.declare-ok")[1])

    def delete_queue(self, name: str) -> None:
        self._ask("queue.delete", 0, name, False, False, False, reply="queue.delete-ok")

    def exchange(self, name: str, kind: str) -> None:
        """Declare an exchange that is deleted with its last binding."""
        flags = (False, False, True, False, False)
        self._ask("exchange.declare", 0, name, kind, *flags, {}, reply="exchange.declare-ok")

    def bind(self, queue: str, exchange: str, key: str = "") -> None:
        self._ask("queue.bind", 0, queue, exchange, key, False, {}, reply="queue.bind-ok")

    def select_confirms(self) -> None:
        self._ask("confirm.select", False, reply="confirm.select-ok")

    def publish_until_blocked(self, queue: str, body_bytes: int) -> tuple[int, float]:
        """Publish batches, each when the last one is confirmed, until the broker blocks this connection.

        Returns how many messages were confirmed, and the longest wait for a batch in seconds.
        """
        self.select_confirms()
        message = publish_frames(queue, body_bytes)
        count = max(1, BATCH_BYTES // len(message))
        confirmed = 0
        longest_s = 0.0
        while True:
            since = time.perf_counter()
            last = confirmed + count
            self.socket.sendall(message * count)
            while confirmed < last:
                first, *_ = self._expect("basic.ack", "connection.blocked")
                if isinstance(first, str):  # the reason for the block, and not a tag
                    return confirmed, longest_s
                confirmed = first
            longest_s = max(longest_s, time.perf_counter() - since)

    def send_to_itself(self, queue: str, batch: int, body_bytes: int, seconds: float) -> int:
        """Publish `batch` messages whenever it has consumed the last ones, for `seconds`.  Return how many there were."""
        no_ack = (False, True, False, False)
        self._ask("basic.consume", 0, queue, "", *no_ack, {}, reply="basic.consume-ok")
        messages = publish_frames(queue, body_bytes) * batch
        over = time.perf_counter() + seconds
        count = 0
        while not count or time.perf_counter() < over:
            self.socket.sendall(messages)
            for _ in range(batch):
                self._expect("basic.deliver")
                self._read_payload()  # the content header
                if len(self._read_payload()) != body_bytes:
                    raise ChildError(f"a delivery does not have its {body_bytes} bytes in one frame")
            count += batch
        return count

    def _ask(self, name: str, *arguments: Any, reply: str, channel: int = 1) -> tuple[Any, ...]:
        self.socket.sendall(frame(1, channel, method(name, *arguments)))
        return self._expect(reply)

    def _read_payload(self) -> bytes:
        head = self.stream.read(7)
        return self.stream.read(int.from_bytes(head[3:], "big") + 1)[:-1]

    def _expect(self, *names: str) -> tuple[Any, ...]:
        payload = self._read_payload()
        reader = Octets(payload)
        came = NAMES.get((reader.number("H"), reader.number("H")), "an unknown method") if payload else "the end"
        if came not in names:
            raise ChildError(f"{names[0]} was expected from the broker, and {came} came: {payload[4:]!r}")
        return reader.values(METHODS[came][2])
