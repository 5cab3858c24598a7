"""One of our brokers in its own process, for tests that talk to it as any client would."""

import socket
from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from minikafka.client.cluster import Cluster, Timeouts, parse_bootstrap
from minikafka.wire.frame import request_frame
from tooling.processes.kafka import Kafka, mini_kafka_cluster

QUICK = ("group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=3000", "num.partitions=3")


@pytest.fixture(scope="module")
def kafka() -> Iterator[Kafka]:
    with mini_kafka_cluster(1, *QUICK) as running:
        yield running


def client(kafka: Kafka, **options) -> Cluster:
    """Return a client of `kafka` with a seeded random generator.  Use it as a context manager."""
    return Cluster(parse_bootstrap(kafka.bootstrap), Random(7), timeouts=Timeouts(5.0, 10.0, 15.0), **options)


def ask(kafka: Kafka, request: Any, version: int) -> bytes:
    """Send `request` over a new connection.  Return the bytes of the answer, without their length."""
    with (
        socket.create_connection(("127.0.0.1", kafka.port), timeout=10) as connection,
        connection.makefile("rb") as file,
    ):
        connection.sendall(request_frame(request, version, 1))
        return file.read(int.from_bytes(file.read(4), "big"))
