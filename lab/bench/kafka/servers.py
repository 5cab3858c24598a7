"""The servers of `mini bench kafka`: Apache Kafka and ours, with one broker or three, and the floor, with one.

Kafka and ours get the same properties.  They have one log folder, and remove deleted topics at once, because a run
writes gigabytes.  Everything else is at its default.  All contestants of a round are up together, and idle while
another is measured.  An idle JVM uses one or two percent of a core.
"""

import os
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path

from lab.processes.child import PORT_TAKEN, Child, ChildError, free_port, our_program
from lab.processes.kafka import (
    MEASURING,
    Kafka,
    KafkaNode,
    brokers_alive,
    kafka_answers,
    kafka_cluster,
    server_properties,
    wait_formed,
)
from lab.processes.redis import ATTEMPTS

OVERRIDES = (
    "log.segment.delete.delay.ms=500",
    "log.retention.check.interval.ms=1000",  # ours removes deleted folders at this interval
    "log.initial.task.delay.ms=500",  # Kafka removes its first ones after this delay
)
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
START_DEADLINE_S = 60.0
POLL_S = 0.002


@dataclass(frozen=True)
class Contestant:
    """A kind of server: its name in the table, and a function that starts a given number of brokers."""

    name: str
    start: Callable[[int], AbstractContextManager[Kafka]]
    sizes: tuple[int, ...] = (1, 3)  # of clusters it can form


@contextmanager
def mini_cluster(size: int, *overrides: str) -> Iterator[Kafka]:
    """Start our cluster, with each node as broker and controller.  Stop it and remove its folders on leaving."""
    with started(lambda folder: planned(size, overrides, folder)) as kafka:
        yield kafka


def planned(size: int, overrides: tuple[str, ...], folder: Path) -> Kafka:
    """Choose the ports and write the settings of a cluster, without starting it."""
    ports = {node_id: (free_port(), free_port()) for node_id in range(1, size + 1)}
    voters = ",".join(f"{node_id}@127.0.0.1:{controller}" for node_id, (_, controller) in ports.items())
    nodes = []
    for node_id, (port, controller_port) in ports.items():
        directory = folder / str(node_id)
        (directory / "data").mkdir(parents=True)
        properties = server_properties(node_id, port, controller_port, voters, directory, size)
        properties |= dict(override.split("=", 1) for override in overrides)
        path = directory / "server.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
        command = our_program("cli.main", "kafka", "start", str(path))
        child = Child(f"mini-kafka-{node_id}", command, directory / "server.log")
        nodes.append(KafkaNode(node_id, port, controller_port, child, directory))
    return Kafka(nodes)


@contextmanager
def floor(size: int = 1) -> Iterator[Kafka]:
    """Start the floor, which is always a single broker."""
    assert size == 1

    def plan(folder: Path) -> Kafka:
        (folder / "data").mkdir(parents=True)
        port = free_port()
        command = our_program("lab.bench.kafka.floor", str(port), str(folder / "data"))
        return Kafka([KafkaNode(1, port, port, Child("floor", command, folder / "server.log"), folder)])

    with started(plan) as kafka:
        yield kafka


@contextmanager
def started(plan: Callable[[Path], Kafka]) -> Iterator[Kafka]:
    """Start the nodes that `plan` prepares in a folder.  If a port was taken, try other ports.  Raises ChildError."""
    with tempfile.TemporaryDirectory(prefix="mini-kafka-", ignore_cleanup_errors=True) as folder:
        for attempt in range(1, ATTEMPTS + 1):
            kafka = plan(Path(folder) / str(attempt))
            try:
                for node in kafka.nodes:
                    node.child.start()
                wait_alive(kafka)
                break
            except ChildError:
                lost_a_port = any(node.child.exit_code == PORT_TAKEN for node in kafka.nodes)
                stop(kafka)
                if not lost_a_port or attempt == ATTEMPTS:
                    raise
            except BaseException:
                stop(kafka)
                raise
        try:
            yield kafka
        finally:
            stop(kafka)


def wait_alive(kafka: Kafka) -> None:
    """Wait until each node's Metadata lists every node, and each answers clients."""
    wait_formed(kafka, START_DEADLINE_S)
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


def cpu_seconds(kafka: Kafka) -> float:
    """Return the user and system time of all nodes together.  /proc/PID/stat has it in fields 14 and 15, in ticks."""
    total = 0
    for node in kafka.nodes:
        fields = Path(f"/proc/{node.child.pid}/stat").read_text().rpartition(")")[2].split()
        total += int(fields[11]) + int(fields[12])
    return total / TICKS_PER_SECOND


def resident_mb(kafka: Kafka) -> float:
    """Return the mean resident memory of the nodes, in MB."""
    total = 0
    for node in kafka.nodes:
        lines = Path(f"/proc/{node.child.pid}/status").read_text().splitlines()
        total += next(int(line.split()[1]) for line in lines if line.startswith("VmRSS:"))
    return total / len(kafka.nodes) / 1024


REAL = Contestant("kafka", lambda size: kafka_cluster(size, *OVERRIDES, jvm=MEASURING))
OURS = Contestant("mini", lambda size: mini_cluster(size, *OVERRIDES))
FLOOR = Contestant("floor", floor, sizes=(1,))
CONTESTANTS = (REAL, OURS, FLOOR)
