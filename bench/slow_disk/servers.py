"""The servers that sync each write before they acknowledge it, and the two loads in the protocol of each."""

import socket
import struct
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench.kafka import driver, warm_up
from bench.kafka.servers import EACH_FSYNC, KAFKAS_DEFAULTS
from bench.rabbit.load import Preparing, drive, publish_frames, version_at
from bench.rabbit.rows import QUORUM
from bench.redis.fsync import ALWAYS
from bench.redis.rows import redis_benchmark
from bench.slow_disk.arrivals import waits_s
from chaos.kafka import wire as kafka_wire
from chaos.rabbit.wire import frame, method
from chaos.redis.wire import encode
from tooling.compiler import output_of
from tooling.processes.child import ChildError
from tooling.processes.kafka import MEASURING, kafka_cluster, mini_kafka_cluster
from tooling.processes.kv import Cluster
from tooling.processes.peer import Peer
from tooling.processes.rabbit import Rabbit, mini_rabbit, newest_rabbitmq
from tooling.processes.redis import mini_redis, redis_server, tool

CONNECTIONS = 50  # of the clients that arrive at random
KEYS = 1000
TOPIC = "t"
TIMEOUT_MS = 60_000
QUEUE = "q0"  # the driver publishes to this one
CONFIRM = frame(1, 1, method("basic.ack", 0, False))[:11]  # without the tag and what follows it


@dataclass(frozen=True)
class Sets:
    """SETs to a server that speaks RESP."""

    port: int

    def rate(self, clients: int, value_bytes: int, seconds: float) -> float:
        """Return the writes a second of clients that each wait for their reply.

        redis-benchmark takes a number of requests, and not a time.  So it is repeated until a run is nearly long enough.
        """
        options = f"-t set -c {clients} -d {value_bytes} -r {KEYS}".split()
        requests = 5 * clients
        while True:
            rate = redis_benchmark(self.port, *options, "-n", str(requests))
            if requests / rate >= 0.7 * seconds:
                return rate
            requests = 1 + int(min(rate * seconds, 100 * requests))  # a run of under a millisecond has an infinite rate

    def waits_s(self, times: Sequence[float], value_bytes: int) -> list[float]:
        """Write at each of `times`, and return the waits for the replies."""
        with ExitStack() as stack:
            connections = [stack.enter_context(self._connect()) for _ in range(CONNECTIONS)]
            return waits_s(connections, encode((b"SET", b"key", b"x" * value_bytes)), b"+OK\r\n", times)

    def _connect(self) -> socket.socket:
        """Return a connection that the server has accepted, so that no wait includes that."""
        connection = _connect(self.port)
        connection.sendall(encode((b"PING",)))
        connection.recv(64)
        return connection

    def version(self) -> str:
        """Return a sentence for the report that names the version of Redis."""
        info = output_of([tool("redis-cli"), "-p", str(self.port), "info", "server"], 60)
        return f" redis-server has version {info.partition('redis_version:')[2].split()[0]}."


@dataclass(frozen=True)
class Publishes:
    """Persistent messages with confirms to a quorum queue, which is new in each measurement and has no consumer."""

    port: int

    def rate(self, clients: int, value_bytes: int, seconds: float) -> float:
        """Return the messages a second of publishers that each wait for their confirm."""
        options = f"--publishers={clients} --window=1 --persistent --size={value_bytes} --seconds={seconds}".split()
        with self._new_queue():
            measured = drive(self.port, *options)
        if measured.refused:
            raise ChildError(f"{measured.refused} messages were refused")
        return measured.confirmed / measured.seconds

    def waits_s(self, times: Sequence[float], value_bytes: int) -> list[float]:
        """Publish at each of `times`, and return the waits for the confirms."""
        with self._new_queue(), ExitStack() as stack:
            clients = [stack.enter_context(Preparing(self.port)) for _ in range(CONNECTIONS)]
            for client in clients:
                client.select_confirms()
            message = publish_frames(QUEUE, value_bytes, persistent=True)
            return waits_s([client.socket for client in clients], message, CONFIRM, times)

    @contextmanager
    def _new_queue(self) -> Iterator[None]:
        with Preparing(self.port) as client:
            client.queue(QUEUE, durable=True, arguments=QUORUM)
            yield
            client.delete_queue(QUEUE)

    def version(self) -> str:
        """Return a sentence for the report that names the version of RabbitMQ."""
        return version_at(self.port)


@dataclass(frozen=True)
class Produces:
    """Produce requests with acks=all and one record each, to a topic with one partition."""

    port: int

    @property
    def bootstrap(self) -> str:
        return f"127.0.0.1:{self.port}"

    def rate(self, clients: int, value_bytes: int, seconds: float) -> float:
        """Return the records a second of producers that each wait for their response."""
        options = f"--connections={clients} --in-flight=1 --records=1 --size={value_bytes} --seconds={seconds}".split()
        measured = driver.measure("produce", self.bootstrap, TOPIC, *options)
        if measured.errors:
            raise ChildError(f"records were refused; errors by code: {measured.errors}")
        return measured.rate

    def waits_s(self, times: Sequence[float], value_bytes: int) -> list[float]:
        """Produce at each of `times`, and return the waits for the responses."""
        batch = kafka_wire.batch_of([b"x" * value_bytes], timestamp_ms=int(1000 * time.time()))
        header = struct.pack(
            ">hhi", kafka_wire.PRODUCE, kafka_wire.VERSIONS[kafka_wire.PRODUCE], 0
        ) + kafka_wire.string("")
        body = header + kafka_wire.produce_request(TOPIC, 0, batch, TIMEOUT_MS)
        request = struct.pack(">i", len(body)) + body
        # The correlation id, one topic, one partition, its number, and its error code.
        without_error = struct.pack(">ii", 0, 1) + kafka_wire.string(TOPIC) + struct.pack(">iih", 1, 0, 0)
        with ExitStack() as stack:
            connections = [stack.enter_context(_connect(self.port)) for _ in range(CONNECTIONS)]
            for connection in connections:  # so that no wait includes the accepting of a connection
                connection.sendall(request)
                response = connection.recv(4096)
            length = response[:4]
            return waits_s(connections, request, length + without_error, times)

    def version(self) -> str:
        """Return nothing, because no response names the version of Kafka."""
        return ""


Writes = Sets | Publishes | Produces


def _connect(port: int) -> socket.socket:
    connection = socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT_MS / 1000)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


@contextmanager
def _serving(load: type[Writes], start: Callable[[], AbstractContextManager[Peer | Rabbit]]) -> Iterator[Writes]:
    with start() as server:
        yield load(server.port)


@contextmanager
def _kvstore() -> Iterator[Writes]:
    options = ["--n-val", "1", "--sync", "always"]
    with tempfile.TemporaryDirectory(prefix="mini-kv-") as folder, Cluster(Path(folder), 1, options) as cluster:
        yield Sets(cluster.ports["n1"].resp)


@contextmanager
def _minikafka() -> Iterator[Writes]:
    with mini_kafka_cluster(1, *KAFKAS_DEFAULTS) as kafka:
        driver.create(kafka.bootstrap, TOPIC, partitions=1)
        yield Produces(kafka.nodes[0].port)


@contextmanager
def _apache_kafka() -> Iterator[Writes]:
    """Start Apache Kafka, and warm its JVM up.  Raises ChildError if its rate never becomes steady."""
    with kafka_cluster(1, EACH_FSYNC, jvm=MEASURING) as kafka:
        driver.create(kafka.bootstrap, TOPIC, partitions=1)
        produces = Produces(kafka.nodes[0].port)
        if not warm_up.becomes_steady(partial(produces.rate, CONNECTIONS, 100)):
            raise ChildError(warm_up.DROPPED)
        yield produces


SERVERS: dict[str, Callable[[], AbstractContextManager[Writes]]] = {
    "miniredis": partial(_serving, Sets, partial(mini_redis, *ALWAYS)),
    "redis-server": partial(_serving, Sets, partial(redis_server, *ALWAYS)),
    "kvstore": _kvstore,
    "minikafka": _minikafka,
    "Apache Kafka": _apache_kafka,
    "minirabbit": partial(_serving, Publishes, mini_rabbit),
    "RabbitMQ": partial(_serving, Publishes, newest_rabbitmq),
}
"""How each server is started.  They are measured in this order, so each of ours is next to its original."""
