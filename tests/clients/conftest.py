"""Kafka's own programs against our brokers: fixtures of `make test-clients`.

Each test is about one program of Apache Kafka's jars, run as its shell script would run it, and reads what a person would
read.  To compare, `--against apache` runs the tests against Apache Kafka instead:

    .venv/bin/pytest -m clients tests/clients --against apache

Their tier is `clients`, which `make test-all` leaves out: a JVM takes a second or three to start, and there are dozens.
"""

import shutil
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from itertools import count

import pytest

from tooling.processes.kafka import Kafka, kafka_cluster, mini_kafka_cluster

SETTINGS = ("group.initial.rebalance.delay.ms=0", "num.partitions=3", "log.segment.bytes=1048576")

Start = Callable[..., AbstractContextManager[Kafka]]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--against", choices=["mini", "apache"], default="mini", help="whose brokers to test")


@pytest.fixture(scope="session")
def start(request: pytest.FixtureRequest) -> Start:
    """Return `start(size, *settings)`, which starts a cluster of the Kafka under test."""
    return kafka_cluster if request.config.getoption("--against", "mini") == "apache" else mini_kafka_cluster


@pytest.fixture(scope="session")
def kafka(start: Start) -> Iterator[Kafka]:
    """One broker, for all tests; each keeps to topics and groups of its own."""
    with start(1, *SETTINGS) as running:
        yield running


@pytest.fixture(scope="module")
def three(start: Start) -> Iterator[Kafka]:
    """Three brokers which acknowledge when two have the record."""
    with start(3, *SETTINGS, "default.replication.factor=3", "min.insync.replicas=2") as running:
        yield running


_numbers = count(1)


@pytest.fixture
def topic() -> str:
    """A name that no other test uses."""
    return f"topic-{next(_numbers)}"


@pytest.fixture
def group() -> str:
    """A name that no other test uses."""
    return f"group-{next(_numbers)}"


@pytest.fixture(scope="session")
def node() -> str:
    """The path of Node.js, for kafkajs."""
    found = shutil.which("node")
    assert found, "kafkajs needs Node.js 26 on the PATH"
    return found
