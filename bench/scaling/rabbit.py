"""The dimensions of minirabbit.  Methods are sent without a client library, which would cost more than the broker."""

from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

from bench.rabbit.load import Preparing
from bench.scaling.meter import CONSTANT, Dimension, Meter
from chaos.rabbit.wire import METHOD, NAMES, Octets, content, frame, method
from mini_infra.testing.clusters import RabbitCluster
from mini_infra.testing.servers import Rabbit


class Client(Preparing):
    """A blocking connection that can send many methods at once."""

    def pipeline(self, frames: Iterable[bytes], reply: str = "", count: int = 0) -> None:
        """Send the frames, and read until the method `reply` has come `count` times."""
        self.socket.sendall(b"".join(frames))
        while count:
            kind, _, size = Octets(self.stream.read(7)).values("ohl")
            payload = self.stream.read(size + 1)
            if kind == METHOD:
                name = NAMES[int.from_bytes(payload[:2]), int.from_bytes(payload[2:4])]
                assert not name.endswith(".close"), payload
                if name == reply:
                    count -= 1

    def call(self, name: str, calls: Iterable[tuple[Any, ...]]) -> None:
        """Send a method once for each tuple of arguments, and wait for all replies."""
        frames = [encoded(name, *arguments) for arguments in calls]
        self.pipeline(frames, f"{name}-ok", len(frames))

    def finish(self) -> None:
        """Close the connection, and wait until the broker has released all that it held."""
        self.pipeline([encoded("connection.close", 200, "", 0, 0, channel=0)], "connection.close-ok", 1)


def encoded(name: str, *arguments: Any, channel: int = 1) -> bytes:
    return frame(METHOD, channel, method(name, *arguments))


def publish(key: str = "q", exchange: str = "", size: int = 100, **properties: Any) -> bytes:
    message = content(bytes(size), {"delivery-mode": 2, **properties})
    return encoded("basic.publish", 0, exchange, key, False, False) + message


def consume(queue: str = "q", tag: str = "", no_ack: bool = False, channel: int = 1) -> bytes:
    return encoded("basic.consume", 0, queue, tag, False, no_ack, False, False, {}, channel=channel)


@contextmanager
def measured(meter: Meter, in_cluster: bool = False) -> Iterator[Client]:
    """Start a broker with the durable queue "q", and measure the block.  Of a cluster, the leader is measured."""
    with ExitStack() as stack:
        server = stack.enter_context(RabbitCluster()).leader_of() if in_cluster else stack.enter_context(Rabbit())
        client, other = (stack.enter_context(Client(server.port)) for _ in range(2))
        client.queue("q", durable=True, arguments={"x-queue-type": "quorum" if in_cluster else "classic"})
        with meter(server, probe=lambda: other.call("basic.qos", [(0, 0, False)])):
            yield client
            client.finish()


def body(n: int, meter: Meter) -> None:
    with measured(meter) as client:
        client.pipeline([publish(size=n)] * 5 + [consume()], "basic.deliver", 5)


def headers(n: int, meter: Meter) -> None:
    message = publish(exchange="amq.headers", headers={f"h{number}": number for number in range(n)})
    with measured(meter) as client:
        client.call("queue.bind", [(0, "q", "amq.headers", "", False, {"h0": 0})])
        client.pipeline([message] * 50 + [consume()], "basic.deliver", 50)


def unacked(n: int, meter: Meter) -> None:
    with measured(meter) as client:
        client.pipeline([publish() * n, consume()], "basic.deliver", n)
        client.pipeline([encoded("basic.nack", n, True, True)], "basic.deliver", n)
        client.pipeline(encoded("basic.ack", tag, False) for tag in range(2 * n, n, -1))


def backlog(n: int, meter: Meter, in_cluster: bool = False) -> None:
    with measured(meter, in_cluster) as client:
        client.pipeline([publish() * n, consume(no_ack=True)], "basic.deliver", n)


def transaction(n: int, meter: Meter) -> None:
    with measured(meter) as client:
        client.pipeline([encoded("tx.select"), publish() * n, encoded("tx.commit")], "tx.commit-ok", 1)


def dead_letters(n: int, meter: Meter) -> None:
    with measured(meter) as client:
        client.queue("delay", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
        client.pipeline([publish("delay", expiration="100") * n, consume(no_ack=True)], "basic.deliver", n)


def queues(n: int, meter: Meter, in_cluster: bool = False) -> None:
    names = [f"q{number}" for number in range(n)]
    with measured(meter, in_cluster) as client:
        client.call("queue.declare", ((0, name, False, False, True, False, False, {}) for name in names))
        client.call("queue.bind", ((0, name, "amq.fanout", "", False, {}) for name in names))
        client.pipeline([*map(consume, names), publish(exchange="amq.fanout")], "basic.deliver", n)


def bindings(n: int, meter: Meter) -> None:
    with measured(meter) as client:
        client.exchange("x", "topic")
        client.call("queue.bind", ((0, "q", "x", f"*.{number}.#", False, {}) for number in range(n)))
        client.pipeline(publish(f"eu.{number}.new", "x") for number in range(n))
        assert client.queue("q", passive=True) == n
        client.delete_queue("q")


def consumers(n: int, meter: Meter, in_cluster: bool = False) -> None:
    tags = [f"c{number}" for number in range(n)]
    with measured(meter, in_cluster) as client:
        client.pipeline([*(consume(tag=tag) for tag in tags), publish() * n], "basic.deliver", n)
        client.call("basic.cancel", ((tag, False) for tag in reversed(tags)))


def channels(n: int, meter: Meter) -> None:
    with measured(meter) as client:
        client.pipeline(encoded("channel.open", "", channel=2 + each) + consume(channel=2 + each) for each in range(n))
        client.pipeline([publish() * 10 * n], "basic.deliver", 10 * n)


def connections(n: int, meter: Meter) -> None:
    with measured(meter) as client, ExitStack() as stack:
        others = [stack.enter_context(Client(client.socket.getpeername()[1])) for _ in range(n)]
        for other in others:
            other.pipeline([consume(no_ack=True)], "basic.consume-ok", 1)
        client.pipeline([publish() * n])
        for other in others:
            other.pipeline([], "basic.deliver", 1)
            other.finish()


def restarts(n: int, meter: Meter) -> None:
    with Rabbit() as server:
        with Client(server.port) as client:
            for number in range(200):
                client.queue(f"q{number}", durable=True)
                client.pipeline([publish(f"q{number}") * 100])
            client.finish()
        for _ in range(n):
            server.stop()
            with meter(server):  # the last one counts
                server.restart()


DIMENSIONS = (
    Dimension("body", "publish and consume messages of n bytes", 1_500_000, body),
    Dimension("headers", "route messages by one of their n headers", 500, headers),
    Dimension("backlog", "publish n messages, and then consume them", 10_000, backlog),
    Dimension("unacked", "hold n deliveries, requeue them, and acknowledge each", 4000, unacked),
    Dimension("transaction", "commit n messages at once", 5000, transaction),
    Dimension("dead-letters", "n messages expire into another queue", 1000, dead_letters),
    Dimension("queues", "a fanout to n exclusive queues, which end together", 1000, queues),
    Dimension("bindings", "bind n patterns, use each, and delete their queue", 1500, bindings),
    Dimension("consumers", "n consumers of a queue get a message, and cancel", 1000, consumers),
    Dimension("channels", "n channels get ten messages each", 200, channels),
    Dimension("connections", "n connections get a message, and close", 100, connections),
    Dimension("restarts", "the nth restart with 200 queues of 100 messages", 2, restarts, CONSTANT),
    Dimension("cluster-backlog", "as backlog, with a quorum queue", 3000, partial(backlog, in_cluster=True)),
    Dimension("cluster-queues", "as queues, on three nodes", 25, partial(queues, in_cluster=True)),
    Dimension("cluster-consumers", "as consumers, with a quorum queue", 40, partial(consumers, in_cluster=True)),
)
