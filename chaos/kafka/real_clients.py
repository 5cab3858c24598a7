"""The clients of the longer chaos tests.  They use librdkafka, as real programs do, and record every response.

    producers   two, with acks=all, each to every partition.  The idempotent one has five batches in flight.  The plain one
                has one for each broker, and may duplicate and reorder: a batch in flight to a frozen leader is sent
                again after later batches have reached the new leader
    consumers   two in a group, which commit what they have read
    outages     the longest pause between two acknowledgements of a partition

The library has threads of its own, so one task of ours is enough.  It hands over records and polls, and never blocks.

Some settings differ from librdkafka's defaults, as they would in any client that must fail over quickly:

                                   here     default
    wait for a response            1 s      30 s     a frozen broker closes no connection
    reconnect after at most        0.5 s    10 s
    retry after at most            0.3 s    1 s
    ask for the leaders every      0.3 s    5 min    and after an error, but a frozen broker sends none
    a member's session ends after  10 s     45 s     a rebalance may wait so long for a member that is gone

A partition is unavailable for the brokers' election and session timeout, plus one of these times of the client.

Source: librdkafka's CONFIGURATION.md.  Next: checker.py checks what is recorded here.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from chaos import recording, timeline
from chaos.frame import Violated
from chaos.kafka.checker import History, Sent
from chaos.kafka.wire import Stored
from serving.installing import install_command
from tooling.processes.peer import PeerMissing, how_to_get

CLIENT: dict[str, Any] = {
    "log_level": 0,  # lost connections are expected here
    "socket.timeout.ms": 1000,
    "reconnect.backoff.max.ms": 500,
    "retry.backoff.max.ms": 300,
    "topic.metadata.refresh.interval.ms": 300,
}
PRODUCER = {
    "acks": "all",
    "linger.ms": 5,
    "request.timeout.ms": 1000,
    "message.timeout.ms": 120_000,
}
CONSUMER = {
    "group.id": "chaos",
    "auto.offset.reset": "earliest",
    "auto.commit.interval.ms": 1000,
    "session.timeout.ms": 10_000,
}
READ_AT_ONCE = 500
OUTAGE_S = 1.5
"""The timeline tells the end of a pause that is longer than this."""


def confluent() -> Any:
    """Import and return confluent_kafka, which mini itself does not need.  Raises PeerMissing."""
    try:
        import confluent_kafka
    except ImportError:
        advice = how_to_get("setup", install_command("confluent-kafka"))
        raise PeerMissing(f"this chaos test needs the Python package confluent-kafka; {advice}") from None
    return confluent_kafka


@dataclass
class Outages:
    """For each partition: the time of its last acknowledgement, and its longest pause between two."""

    last: dict[int, float] = field(default_factory=dict)
    longest: dict[int, tuple[float, float]] = field(default_factory=dict)  # seconds, when it ended

    def served(self, partition: int, now: float) -> None:
        before = self.last.get(partition, now)
        self.last[partition] = now
        if now - before > self.longest.get(partition, (0.0, 0.0))[0]:
            self.longest[partition] = now - before, now
        if now - before > OUTAGE_S and all(now - last < OUTAGE_S for last in self.last.values()):
            timeline.reaction(f"writes resume after {now - before:.1f} s")

    def count_open(self, now: float) -> None:
        """Count the pauses that have not ended when a run breaks off."""
        for partition, last in self.last.items():
            self.longest[partition] = max(self.longest.get(partition, (0.0, 0.0)), (now - last, now))

    def worst(self) -> tuple[float, float, int]:
        """Return the longest pause of all: its seconds, its end, and its partition."""
        return max(((*pause, partition) for partition, pause in self.longest.items()), default=(0.0, 0.0, -1))


class Writer:
    """One producer."""

    def __init__(self, name: str, idempotent: bool, load: Load) -> None:
        self.name = name
        self.load = load
        self.acknowledged = 0
        self.slowest_s = 0.0
        self.sent = [load.history.producer(f"{name}", each, idempotent) for each in range(load.partitions)]
        for each in self.sent:
            each.ordered = idempotent
        order = {"enable.idempotence": True} if idempotent else {"max.in.flight": 1}
        self.producer = confluent().Producer(
            CLIENT | PRODUCER | order | {"bootstrap.servers": load.bootstrap, "error_cb": self._error}
        )

    def send(self, padding: int = 0) -> None:
        """Send one record to each partition.  Its value is filled up to `padding` bytes."""
        now = self.load.now()
        for sent in self.sent:
            number = len(sent.values)
            value = f"{self.name}:{sent.partition}:{number}".encode().ljust(padding)
            try:
                self.producer.produce(
                    self.load.topic,
                    value,
                    partition=sent.partition,
                    on_delivery=partial(self._on_delivery, sent, number, now),
                )
            except BufferError:  # the queue is full; what is in it goes first
                continue
            sent.values.append(value)
            sent.sent_at[number] = now

    def _on_delivery(self, sent: Sent, number: int, since: float, error: Any, message: Any) -> None:
        now = self.load.now()
        recording.answered(error is None, sent.values[number])
        if error is not None:
            self.load.refused[error.name()] = self.load.refused.get(error.name(), 0) + 1
            return
        offset = message.offset()
        sent.offsets[number] = -1 if offset is None else offset  # None: the broker only said that it has it already
        sent.acknowledged_at[number] = now
        self.acknowledged += 1
        self.slowest_s = max(self.slowest_s, now - since)
        self.load.outages.served(sent.partition, now)

    def _error(self, error: Any) -> None:
        """Record a fatal error.  The other errors mostly report lost connections, from which the library recovers."""
        if error.fatal():
            self.load.faults.append(f"producer {self.name} ended: {error.str()}")


class Load:
    """All clients.  `run` until cancelled; with `draining` set, nothing new is sent."""

    def __init__(self, topic: str, partitions: int, bootstrap: str, every_s: float) -> None:
        self.topic = topic
        self.partitions = partitions
        self.bootstrap = bootstrap
        self.every_s = every_s
        self.now: Callable[[], float] = asyncio.get_running_loop().time
        self.history = History()
        self.outages = Outages()
        self.refused: dict[str, int] = {}
        self.faults: list[str] = []
        self.draining = False
        self.writers = [Writer("idempotent", True, self), Writer("plain", False, self)]
        self.consumers = [self._consumer() for _ in range(2)]
        self.delivered = 0  # to consumers, repetitions included

    def _consumer(self) -> Any:
        consumer = confluent().Consumer(CLIENT | CONSUMER | {"bootstrap.servers": self.bootstrap})
        consumer.subscribe([self.topic])
        return consumer

    @property
    def acknowledged(self) -> int:
        return sum(writer.acknowledged for writer in self.writers)

    @property
    def waiting(self) -> int:
        """The number of records that were sent and have no response yet."""
        return sum(len(writer.producer) for writer in self.writers)

    def add_ballast(self, records: int, size: int) -> None:
        """Begin each partition with so many records of `size` bytes."""
        idempotent, _ = self.writers
        for _ in range(records):
            idempotent.send(padding=size)

    async def run(self) -> None:
        while True:
            for writer in self.writers:
                if not self.draining:
                    writer.send()
                writer.producer.poll(0)
            for consumer in self.consumers:
                self._read(consumer)
            await asyncio.sleep(self.every_s)

    def _read(self, consumer: Any) -> None:
        for message in consumer.consume(READ_AT_ONCE, 0):
            if message.error() is not None:
                continue  # a notice about a lost broker or the end of a partition
            self.delivered += 1
            try:
                self.history.was_read(message.partition(), Stored(message.offset(), message.value()))
            except Violated as violated:
                self.faults.append(str(violated))

    def read_all(self) -> bool:
        """Return whether the consumers have read every offset up to the last acknowledged one."""
        return self.history.is_all_read()

    def close(self) -> None:
        """Close the consumers.  This blocks for a moment while they leave the group."""
        for consumer in self.consumers:
            consumer.close()


def create_topic(bootstrap: str, topic: str, partitions: int) -> None:
    """Create a topic with the brokers' default replication factor.  Raises KafkaException."""
    confluent()
    from confluent_kafka import admin

    client = admin.AdminClient(CLIENT | {"bootstrap.servers": bootstrap})  # kept while its response is awaited
    client.create_topics([admin.NewTopic(topic, partitions)])[topic].result(20.0)  # type: ignore[attr-defined]
