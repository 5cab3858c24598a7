"""Random exchanges, bindings and messages, and the queues that RabbitMQ itself put the messages into.

All but the answers follows from a seed, so only the answers are kept, in recorded_routes.txt: a line for each seed, a
word for each message, the numbers of its queues (`-` for none).  To record them again, which needs Debian's RabbitMQ:

    python -m tests.minirabbit.routing.recorded_routes
"""

from decimal import Decimal
from pathlib import Path
from random import Random
from typing import NamedTuple

FILE = Path(__file__).with_suffix(".txt")
SEEDS = range(40)
QUEUES = "01234567"
VALUES = (1, 2, 1.0, "1", "a", b"a", True, None, Decimal("1.0"))


class RandomBinding(NamedTuple):
    source: str
    destination: str  # a queue's number or the name of an exchange
    key: str
    arguments: dict[str, object]


class RandomMessage(NamedTuple):
    exchange: str
    key: str
    headers: dict[str, object]


class Topology:
    """What a seed makes: exchanges with their kinds and alternates, bindings of which some are removed, messages."""

    def __init__(self, seed: int) -> None:
        random = Random(seed)

        def key() -> str:
            words = [random.choice(["a", "a", "b", "", "*", "#", "a*"]) for _ in range(random.randrange(1, 6))]
            return random.choice(["", "1", ".".join(words), ".".join(words)])

        def headers() -> dict[str, object]:
            return {random.choice(["k", "l", "m", "x-k"]): random.choice(VALUES) for _ in range(random.randrange(4))}

        def binding() -> RandomBinding:
            source, arguments = random.choice([*self.kinds]), {}
            if self.kinds[source] == "headers":
                mode = random.choice([None, "all", "any", "all-with-x", "any-with-x"])
                arguments = headers() | ({"x-match": mode} if mode else {})
            return RandomBinding(source, random.choice([*QUEUES, *QUEUES, *self.kinds]), key(), arguments)

        def message() -> RandomMessage:
            copies = {"CC": [key(), key()]} if random.random() < 0.2 else {}
            return RandomMessage(random.choice(["", *self.kinds]), key(), headers() | copies)

        kinds = ("direct", "fanout", "topic", "topic", "headers", "headers")
        self.kinds = {f"x{number}": random.choice(kinds) for number in range(8)}
        self.alternates = {name: random.choice(["x0", "x1", "missing", None, None]) for name in self.kinds}
        self.bindings = [binding() for _ in range(40)]
        self.unbound = random.sample(self.bindings, 8)
        self.messages = [message() for _ in range(60)]

    def arguments(self, exchange: str) -> dict[str, object]:
        """The arguments with which an exchange is declared."""
        alternate = self.alternates[exchange]
        return {"alternate-exchange": alternate} if alternate else {}


def ask_rabbitmq(port: int, topology: Topology) -> str:
    """Play a topology to RabbitMQ; returns its line for the file."""
    import pika

    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port)) as connection:
        channel = connection.channel()
        for name, kind in topology.kinds.items():
            channel.exchange_declare(name, kind, arguments=topology.arguments(name))
        for queue in QUEUES:
            channel.queue_declare(queue)
        for source, destination, key, arguments in topology.bindings:
            bind = channel.queue_bind if destination in QUEUES else channel.exchange_bind
            bind(destination, source, key, arguments)
        for source, destination, key, arguments in topology.unbound:
            unbind = channel.queue_unbind if destination in QUEUES else channel.exchange_unbind
            unbind(destination, source, key, arguments)
        for number, (exchange, key, headers) in enumerate(topology.messages):
            channel.basic_publish(exchange, key, b"%d" % number, pika.BasicProperties(headers=headers))
        reached = [""] * len(topology.messages)
        for queue in QUEUES:
            while (body := channel.basic_get(queue, auto_ack=True)[2]) is not None:
                reached[int(body)] += queue
            channel.queue_delete(queue)
        for name in topology.kinds:
            channel.exchange_delete(name)
    return " ".join(queues or "-" for queues in reached)


def main() -> None:
    """Record all seeds."""
    from tooling.processes.rabbit import rabbitmq_server

    with rabbitmq_server() as rabbit:
        lines = [ask_rabbitmq(rabbit.port, Topology(seed)) for seed in SEEDS]
    FILE.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
