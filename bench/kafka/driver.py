"""Runs the load generator driver.c, and reads the line of JSON that it prints."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from tooling.compiler import compiled, output_of

HERE = Path(__file__).parent
SOURCE = HERE / "driver.c"
HEADER = HERE / "wire.h"
DEADLINE_S = 120


@dataclass(frozen=True)
class Measured:
    """What one run of the driver saw.  Latencies in microseconds, from writing a request to reading its response."""

    requests: int
    messages: int  # acknowledged, or fetched in whole batches
    bytes: int  # of values produced, of batches fetched
    stored: int  # by how many offsets the partitions grew, according to the responses
    seconds: float  # first request to last response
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

    Raises ChildError when the broker closed a connection, or a response was missing or malformed.
    """
    report = json.loads(output_of([binary(), what, "--bootstrap", bootstrap, "--topic", topic, *arguments], DEADLINE_S))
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
