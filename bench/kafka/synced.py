"""The loads of the synced rows, in which a broker answers only after an fsync.  librdkafka is the client of all of them.

    a stream    the producer has its default settings, and gets records as fast as it takes them
    a window    the producer sends each record at once, and only so many may lack their acknowledgement.  A web service
                behaves so if each of its requests waits for its own record
    commits     a consumer commits an offset, and waits for the response before it commits the next

Each load begins with one write that is not timed.  That write connects the client, and makes the broker sync its new folders.
"""

import time
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass

from bench.machine import with_cpu
from chaos.kafka.real_clients import confluent
from tooling.processes.child import ChildError
from tooling.processes.kafka import Kafka

DEADLINE_S = 60.0
RETRY_S = 0.1
STREAM = 100_000
"""The window of a stream.  It is the default of `queue.buffering.max.messages`, at which librdkafka takes no more records."""


@dataclass(frozen=True)
class Timed:
    """How many writes a broker has acknowledged, how long that took, and how much CPU time it has spent."""

    writes: int
    seconds: float
    cpu_s: float


def timed(kafka: Kafka, load: Callable[[], int]) -> Timed:
    """Run a load that returns the number of its writes."""
    began = time.perf_counter()
    writes, cpu_s = with_cpu([node.child for node in kafka.nodes], load)
    return Timed(writes, time.perf_counter() - began, cpu_s)


def produce(kafka: Kafka, topic: str, *, partitions: int, size: int, window: int, seconds: float, most: int) -> Timed:
    """Produce to the partitions in turn for `seconds`, but at most `most` records of `size` bytes.  Raises ChildError."""
    value = bytes(size)
    refusals = []
    unacknowledged = 0

    def delivered(error: object, _: object) -> None:
        nonlocal unacknowledged
        unacknowledged -= 1
        if error:
            refusals.append(error)

    def wait_until_at_most(allowed: int) -> None:
        while unacknowledged > allowed:
            if not producer.poll(DEADLINE_S):
                raise ChildError("librdkafka has got no response for a record")

    def send(count: int, until: float) -> int:
        nonlocal unacknowledged
        sent = 0
        while sent < count and time.perf_counter() < until:
            producer.produce(topic, value, partition=sent % partitions, on_delivery=delivered)
            sent += 1
            unacknowledged += 1
            wait_until_at_most(window - 1)
        wait_until_at_most(0)
        return sent

    settings = {"bootstrap.servers": kafka.bootstrap, "log_level": 0, "acks": "all"}
    if window != STREAM:
        settings["linger.ms"] = 0
    producer = confluent().Producer(settings)
    producer.list_topics(topic, DEADLINE_S)
    send(partitions, time.perf_counter() + DEADLINE_S)

    result = timed(kafka, lambda: send(most, time.perf_counter() + seconds))
    if refusals:
        raise ChildError(f"a record was refused: {refusals[0]}")
    return result


def commit(kafka: Kafka, topic: str, seconds: float) -> Timed:
    """Commit rising offsets of one partition for `seconds`.  The group is named as the topic.  Raises ChildError."""
    library = confluent()

    def commit_offset(offset: int) -> None:
        consumer.commit(offsets=[library.TopicPartition(topic, 0, offset)], asynchronous=False)

    def commit_first() -> None:
        """Try until the coordinator is ready.  A broker creates its topic when the first group asks for it."""
        until = time.perf_counter() + DEADLINE_S
        while time.perf_counter() < until:
            with suppress(library.KafkaException):
                commit_offset(0)
                return
            time.sleep(RETRY_S)

    def commit_many() -> int:
        until = time.perf_counter() + seconds
        offset = 0
        while not offset or time.perf_counter() < until:
            offset += 1
            commit_offset(offset)
        return offset

    settings = {"bootstrap.servers": kafka.bootstrap, "log_level": 0, "group.id": topic, "enable.auto.commit": False}
    with closing(library.Consumer(settings)) as consumer:
        try:
            commit_first()
            result = timed(kafka, commit_many)
            [stored] = consumer.committed([library.TopicPartition(topic, 0)], DEADLINE_S)
        except library.KafkaException as error:
            raise ChildError(f"a commit has failed: {error}") from None
    if stored.offset != result.writes:
        raise ChildError(f"offset {result.writes} was acknowledged, but the group has {stored.offset}")
    return result
