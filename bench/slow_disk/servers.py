"""The servers that sync each write before they acknowledge it, and the two loads on each: in RESP, and in AMQP."""

import socket
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench.rabbit.load import Preparing, drive, publish_frames, version_at
from bench.rabbit.rows import QUORUM
from bench.redis.fsync import ALWAYS
from bench.redis.rows import redis_benchmark
from bench.slow_disk.arrivals import waits_s
from chaos.rabbit.wire import frame, method
from chaos.redis.wire import encode
from tooling.compiler import output_of
from tooling.processes.child import ChildError
from tooling.processes.kv import Cluster
from tooling.processes.peer import Peer
from tooling.processes.rabbit import Rabbit, mini_rabbit, newest_rabbitmq
from tooling.processes.redis import mini_redis, redis_server, tool

CONNECTIONS = 50  # of the clients that arrive at random
KEYS = 1000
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
        connection = socket.create_connection(("127.0.0.1", self.port), timeout=60)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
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


Writes = Sets | Publishes


@contextmanager
def _serving(load: type[Writes], start: Callable[[], AbstractContextManager[Peer | Rabbit]]) -> Iterator[Writes]:
    with start() as server:
        yield load(server.port)


@contextmanager
def _kvstore() -> Iterator[Writes]:
    options = ["--n-val", "1", "--sync", "always"]
    with tempfile.TemporaryDirectory(prefix="mini-kv-") as folder, Cluster(Path(folder), 1, options) as cluster:
        yield Sets(cluster.ports["n1"].resp)


SERVERS: dict[str, Callable[[], AbstractContextManager[Writes]]] = {
    "miniredis": partial(_serving, Sets, partial(mini_redis, *ALWAYS)),
    "redis-server": partial(_serving, Sets, partial(redis_server, *ALWAYS)),
    "kvstore": _kvstore,
    "minirabbit": partial(_serving, Publishes, mini_rabbit),
    "RabbitMQ": partial(_serving, Publishes, newest_rabbitmq),
}
"""How each server is started.  They are measured in this order, so each of ours is next to its original."""
