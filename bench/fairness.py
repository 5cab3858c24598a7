"""`mini bench fairness`: what one greedy client costs the others.

    flood       One connection pipelines requests as fast as the server takes them.  A second one sends a small request
                every PROBE_SECONDS.  A probe's wait counts from the time when it was due, so a stall makes many probes late.
    publisher   One AMQP publisher sends without any limit, and one consumer takes from its queue.

A real server that is not installed is left out.
"""

import itertools
import socket
import struct
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlsplit

from bench.printer import by_server, heading, table
from bench.rabbit.load import Preparing, drive
from bench.runner import Note, collect, may_be_absent
from chaos.rabbit.wire import content, frame, method
from mini_infra.testing import KeyValueStore, LoadBalancer, RateLimiter
from tooling.processes import kafka, lb, rabbit, redis
from tooling.processes.child import our_program
from tooling.processes.peer import running

PROBE_SECONDS = 0.01
FLOOD_BYTES = 1024 * 1024
TIMEOUT_SECONDS = 60
PERCENTILES = {"p50": 0.5, "p90": 0.9, "longest": 1}

Start = Callable[[], AbstractContextManager[Any]]
"""Runs a server for the length of a block, and yields something that has its `port`."""


@contextmanager
def plain_connection(port: int) -> Iterator[socket.socket]:
    with socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS) as connection:
        yield connection


@contextmanager
def amqp_connection(port: int) -> Iterator[socket.socket]:
    with Preparing(port) as client:
        client.queue("q0")
        yield client.socket


@contextmanager
def kv_for_redis_clients() -> Iterator[SimpleNamespace]:
    with KeyValueStore() as store:
        yield SimpleNamespace(port=urlsplit(store.redis_url).port)


@contextmanager
def balancer() -> Iterator[LoadBalancer]:
    demo = running("demo", lambda port, _: our_program("cli.main", "lb", "demo", str(port)), lb.accepts)
    with demo as backend, LoadBalancer({"backend": [f"127.0.0.1:{backend.port}"], "access-log": "off"}) as server:
        yield server


@dataclass(frozen=True)
class Protocol:
    """What the flood repeats, and what a probe asks.  The response to a probe is small enough to arrive in one piece."""

    flood: bytes
    probe: bytes
    connect: Callable[[int], AbstractContextManager[socket.socket]] = plain_connection


def http(path: str) -> Protocol:
    request = f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
    return Protocol(request, request)


API_VERSIONS = struct.pack(">ihhih", 10, 18, 0, 7, -1)
RESP = Protocol(b"*3\r\n$3\r\nSET\r\n$11\r\nROUNDNUMBER\r\n$5\r\nvalue\r\n", b"*2\r\n$3\r\nGET\r\n$5\r\nprobe\r\n")
KAFKA = Protocol(API_VERSIONS, API_VERSIONS)
AMQP = Protocol(
    frame(1, 1, method("basic.publish", 0, "", "q0", False, False)) + content(bytes(100), {}),
    frame(1, 1, method("basic.qos", 0, 1, False)),
    amqp_connection,
)

BROKERS: dict[str, Start] = {"minirabbit": rabbit.mini_rabbit, "RabbitMQ": rabbit.newest_rabbitmq}
FLOODED: dict[str, tuple[Start, Protocol]] = {
    "miniredis": (redis.mini_redis, RESP),
    "redis-server": (redis.redis_server, RESP),
    "minikafka": (kafka.mini_kafka_cluster, KAFKA),
    "Kafka": (kafka.kafka_broker, KAFKA),
    **{name: (start, AMQP) for name, start in BROKERS.items()},
    "kvstore-resp": (kv_for_redis_clients, RESP),
    "kvstore-http": (KeyValueStore, http("/buckets/bucket/keys/key")),
    "lb": (balancer, http("/")),
    "ratelimit": (RateLimiter, http("/auth")),
}
CONSUMERS = {"prefetch 100": ("--ack", "--prefetch=100"), "no acks": ()}


def send_forever(connection: socket.socket, request: bytes) -> None:
    """Repeat `request`.  If it has a placeholder for a key, each request gets a new one, so that the server's data grows."""
    count = FLOOD_BYTES // len(request)
    many = b"".join(request.replace(b"NUMBER", b"%06d" % number) for number in range(count))
    with suppress(BrokenPipeError):  # the end of the measurement
        for turn in itertools.count():
            connection.sendall(many.replace(b"ROUND", b"%05d" % turn))


def read_forever(connection: socket.socket) -> None:
    buffer = bytearray(FLOOD_BYTES)
    with suppress(TimeoutError):  # a publisher gets no responses
        while connection.recv_into(buffer):
            pass


def waits_ms(port: int, protocol: Protocol, seconds: float) -> list[float]:
    """Flood the server, and return how long each probe waited, the shortest first.  Raises OSError."""
    waits: list[float] = []
    with protocol.connect(port) as flooding, protocol.connect(port) as probing, ThreadPoolExecutor(2) as threads:
        sending = threads.submit(send_forever, flooding, protocol.flood)
        threads.submit(read_forever, flooding)
        try:
            began = time.perf_counter()
            while len(waits) < seconds / PROBE_SECONDS:
                time.sleep(max(0, began + len(waits) * PROBE_SECONDS - time.perf_counter()))
                due = range(len(waits), int((time.perf_counter() - began) / PROBE_SECONDS) + 1)
                probing.sendall(protocol.probe)  # after a stall, one request stands for all probes that are due
                if not probing.recv(65536) or sending.done():
                    raise ConnectionError("the server has closed a connection")
                arrived = time.perf_counter() - began
                waits += [1000 * (arrived - number * PROBE_SECONDS) for number in due]
        finally:
            with suppress(OSError):
                flooding.shutdown(socket.SHUT_RDWR)
    return sorted(waits)


def beside_a_publisher(port: int, consumer: Sequence[str], seconds: float) -> tuple[float, float, int]:
    """Return publishes and deliveries a second, and the most messages that were seen waiting in the queue."""
    load = ("--publishers=1", "--consumers=1", f"--flight={2**40}", f"--seconds={seconds}", *consumer)
    with Preparing(port) as client, ThreadPoolExecutor(1) as threads:
        longest = client.queue("q0")
        driving = threads.submit(drive, port, *load)
        while not driving.done():
            longest = max(longest, client.queue("q0", passive=True))
            time.sleep(0.1)
        measured = driving.result()
    return measured.published / measured.seconds, measured.delivered / measured.seconds, longest


def run(names: Sequence[str], rounds: int, seconds: float, note: Note) -> list[str]:
    """Measure the named servers, each time a new one, and return the report.  Raises ServerError, OSError."""
    absent: dict[str, str] = {}

    def flood(name: str, _: None) -> dict[str, float]:
        start, protocol = FLOODED[name]
        with may_be_absent(name, absent), start() as server:
            waits = waits_ms(server.port, protocol, seconds)
            return {figure: waits[int(share * (len(waits) - 1))] for figure, share in PERCENTILES.items()}
        return {}

    def consume(broker: Any, consumer: Sequence[str]) -> dict[str, float]:
        figures = beside_a_publisher(broker.port, consumer, seconds)
        return dict(zip(("published/s", "consumed/s", "backlog"), figures, strict=True))

    [flooded] = collect(rounds, {"floods": None}, {name: name for name in names}, flood, note).values()
    waits = by_server(flooded)
    for name, samples in flooded.items():
        waits[name]["longest"] = max(samples.of("longest"), default=None)
    with ExitStack() as stack:
        brokers = {name: stack.enter_context(BROKERS[name]()) for name in names if name in BROKERS.keys() - absent}
        consumed = collect(rounds, CONSUMERS if brokers else {}, brokers, consume, note)
    consumers = {f"{name}, {text}": line for text in consumed for name, line in by_server(consumed[text]).items()}
    return [
        *heading(f"Medians of {rounds} interleaved rounds of {seconds:g} s.", absent),
        *table("How many ms a probe waits beside a flood. The longest wait is that of all rounds.", waits),
        *table("A consumer beside a publisher.", consumers),
    ]
