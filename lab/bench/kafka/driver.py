"""Runs the load generator driver.c, and reads the line of JSON that it prints."""

import json
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from lab.bench.compiler import compiled
from lab.processes.child import ChildError

HERE = Path(__file__).parent
SOURCE, HEADER = HERE / "driver.c", HERE / "wire.h"
DEADLINE_S = 120


@dataclass(frozen=True)
class Measured:
    """What one run of the driver saw.  Latencies in microseconds, from writing a request to reading its answer."""

    requests: int
    messages: int  # acknowledged, or fetched in whole batches
    bytes: int  # of values produced, of batches fetched
    stored: int  # by how many offsets the partitions grew, according to the answers
    seconds: float  # first request to last answer
    latency_us: dict[str, float]  # p50 p90 p99 p999 max; of produce requests only
    driver_cpu_s: float
    errors: dict[str, int]  # Kafka's error code -> how often

    @property
    def rate(self) -> float:
        """Messages a second."""
        return self.messages / self.seconds if self.seconds else 0.0


def binary() -> Path:
    """Return the path of the compiled driver.  Raises PeerMissing, ChildError."""
    return compiled(SOURCE, HEADER)


def drive(what: str, bootstrap: str, topic: str, *arguments: str) -> Measured | None:
    """Run the driver to its end: `what` is create, delete (both give None), produce, fetch or crowd.

    Raises ChildError when the broker closed a connection, left requests unanswered or answered nonsense.
    """
    command = [str(binary()), what, "--bootstrap", bootstrap, "--topic", topic, *arguments]
    try:
        ended = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S)
    except subprocess.TimeoutExpired:
        raise ChildError(f"the driver did not come back: {' '.join(command[1:])}") from None
    if ended.returncode:
        raise ChildError(f"{' '.join(command[1:])}: {ended.stderr.strip()}")
    report = json.loads(ended.stdout)
    return Measured(**report) if report else None


def create(bootstrap: str, topic: str, partitions: int, replicas: int = 1, configs: Sequence[str] = ()) -> None:
    """Create a topic, and wait until every partition has a leader that serves it."""
    settings = [f"--config={config}" for config in configs]
    drive("create", bootstrap, topic, f"--partitions={partitions}", f"--replicas={replicas}", *settings)


def delete(bootstrap: str, topic: str) -> None:
    drive("delete", bootstrap, topic)


def measure(what: str, bootstrap: str, topic: str, *arguments: str) -> Measured:
    """Run the load `what`, which is produce, fetch or crowd, and return its figures."""
    measured = drive(what, bootstrap, topic, *arguments)
    assert measured is not None
    return measured
