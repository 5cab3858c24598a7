"""The servers of `mini bench kafka`: Apache Kafka and ours, with up to three brokers, and the baseline, with one.

Kafka and ours get the same properties.  They have one log folder, and remove deleted topics at once, because a run
writes gigabytes.  In most rows neither waits for an fsync, which is Kafka's default and not ours.  In the synced rows
both do, which is our default and not Kafka's.  Everything else is at its default.
All contestants of a round are up together, and idle while another is measured.  An idle JVM uses one or two
percent of a core.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path

from bench import machine
from mini_infra.fast_settings import FAST_SETTINGS
from tooling.processes.child import ChildError, our_program
from tooling.processes.kafka import (
    MEASURING,
    Kafka,
    KafkaNode,
    brokers_alive,
    kafka_answers,
    kafka_cluster,
    mini_kafka_cluster,
)
from tooling.processes.peer import running

QUICK_DELETION = (
    "log.segment.delete.delay.ms=500",
    "log.retention.check.interval.ms=1000",  # ours removes deleted folders at this interval
    "log.initial.task.delay.ms=500",  # Kafka removes its first ones after this delay
)
NO_FSYNC = tuple(f"{name}={value}" for name, value in FAST_SETTINGS["kafka"].items())
OVERRIDES = (*QUICK_DELETION, *NO_FSYNC)
EACH_FSYNC = "log.flush.interval.messages=1"
KAFKAS_DEFAULTS = ("offsets.topic.num.partitions=50", "transaction.state.log.num.partitions=50")
"""A cluster for tests has fewer partitions in its internal topics."""
START_DEADLINE_S = 60.0
POLL_S = 0.002


@dataclass(frozen=True)
class Contestant:
    """A kind of server: its name in the table, and a function that starts a given number of brokers."""

    name: str
    start: Callable[[int], AbstractContextManager[Kafka]]
    sizes: tuple[int, ...] = (1, 2, 3)  # of clusters it can form
    start_synced: Callable[[int], AbstractContextManager[Kafka]] | None = None  # brokers that answer after an fsync


@contextmanager
def mini_cluster(size: int, *overrides: str) -> Iterator[Kafka]:
    """Start our cluster, with each node as broker and controller.  Stop it and remove its folders on leaving."""
    with mini_kafka_cluster(size, *KAFKAS_DEFAULTS, *overrides) as kafka:
        wait_alive(kafka)
        yield kafka


@contextmanager
def baseline(size: int = 1) -> Iterator[Kafka]:
    """Start the baseline, which is always a single broker."""
    assert size == 1

    def command(port: int, folder: Path) -> list[str]:
        (folder / "data").mkdir(exist_ok=True)
        return our_program("bench.kafka.baseline", str(port), str(folder / "data"))

    with running("floor", command, kafka_answers) as peer:
        yield Kafka([KafkaNode(1, peer.port, peer.port, peer.child, peer.directory)])


def wait_alive(kafka: Kafka) -> None:
    """Wait until each node's Metadata lists every node, and each serves clients."""
    for node in kafka.nodes:
        node.child.wait_ready(alive(node, len(kafka.nodes)), START_DEADLINE_S)


def alive(node: KafkaNode, count: int) -> Callable[[], bool]:
    return lambda: kafka_answers(node.port) and brokers_alive(node.port) == count


def stop(kafka: Kafka) -> None:
    for node in kafka.nodes:
        node.child.terminate()
    for node in kafka.nodes:
        node.child.stop(10.0)


def restart_seconds(kafka: Kafka) -> float:
    """Restart the nodes on their data.  Return the seconds until the first node's Metadata lists all of them.

    Raises ChildError when that takes more than a minute.
    """
    stop(kafka)
    since = time.perf_counter()
    for node in kafka.nodes:
        node.child.start()
    first = kafka.nodes[0]
    while brokers_alive(first.port) != len(kafka.nodes):
        if not first.child.running or time.perf_counter() - since > START_DEADLINE_S:
            raise ChildError(f"{first.child.name} did not come back\n{first.child.last_lines()}")
        time.sleep(POLL_S)
    seconds = time.perf_counter() - since
    wait_alive(kafka)
    return seconds


def wait_gone(kafka: Kafka, topic: str, deadline_s: float) -> None:
    """Wait until no folder or file of a deleted topic is left, but for at most `deadline_s`."""
    deadline = time.monotonic() + deadline_s
    while any(any(node.data.glob(f"{topic}-[0-9]*")) for node in kafka.nodes) and time.monotonic() < deadline:
        time.sleep(10 * POLL_S)


def resident_mb(kafka: Kafka) -> float:
    """Return the mean resident memory of the nodes, in MB."""
    return sum(machine.resident_mb(node.child) for node in kafka.nodes) / len(kafka.nodes)


REAL = Contestant(
    "kafka",
    start=lambda size: kafka_cluster(size, *OVERRIDES, jvm=MEASURING),
    start_synced=lambda size: kafka_cluster(size, *QUICK_DELETION, EACH_FSYNC, jvm=MEASURING),
)
OURS = Contestant(
    "mini",
    start=lambda size: mini_cluster(size, *OVERRIDES),
    start_synced=lambda size: mini_cluster(size, *QUICK_DELETION),
)
BASELINE = Contestant("floor", baseline, sizes=(1,))
CONTESTANTS = (REAL, OURS, BASELINE)
