"""One of our brokers in its own process, for tests that talk to it as any client would."""

import json
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random
from typing import Any

import pytest

from minikafka.client.cluster import Cluster, Timeouts, parse_bootstrap
from minikafka.records.batch import build_batch, read_records, walk
from minikafka.records.record import Record
from minikafka.wire.compile import decode
from minikafka.wire.frame import request_frame
from minikafka.wire.messages.fetch import FetchRequest, FetchResponse
from minikafka.wire.messages.produce import ProduceRequest, ProduceResponse
from tests.waiting import until
from tooling.processes.child import our_program
from tooling.processes.kafka import Kafka, mini_kafka_cluster

QUICK = ("group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=3000", "num.partitions=3")
TIMEOUT_S = 30.0
FETCH_WAIT_MS = 20
"""A reader ends only when its last fetch has returned, and by default that fetch waits for half a second."""
ROOT = Path(__file__).parents[2]
FREE = "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"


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


def kcat(kafka, *arguments, given=b"") -> bytes:
    command = ["kcat", "-b", kafka.bootstrap, "-q", *arguments]
    if "-C" in arguments:
        command += ["-X", f"fetch.wait.max.ms={FETCH_WAIT_MS}"]
    return subprocess.run(command, input=given, capture_output=True, timeout=TIMEOUT_S, check=True).stdout


def command(*arguments: str) -> list[str]:
    return our_program("cli.main", "kafka", "start", *arguments)


class Running:
    """A broker's process, and how to speak with it."""

    def __init__(self, process: subprocess.Popen[str], folder: Path) -> None:
        self.process = process
        self.folder = folder
        until(lambda: (folder / "ready").exists() or process.poll() is not None, 30)
        _controllers, clients = json.loads((folder / "ready").read_text())["addresses"]  # in the order they were opened
        self.port = clients[1]

    def ask(self, request, version: int) -> bytes:
        with socket.create_connection(("127.0.0.1", self.port), timeout=10) as client, client.makefile("rb") as file:
            client.sendall(request_frame(request, version, 1))
            return file.read(int.from_bytes(file.read(4), "big"))

    def produce(self, value: bytes) -> int:
        """Produce `value` and return its offset."""
        records = build_batch([Record(None, value)], timestamp_ms=1)
        partition = ProduceRequest.Topic.Partition(index=0, records=records)
        topics = [ProduceRequest.Topic(name="orders", partition_data=[partition])]
        answer = self.ask(ProduceRequest(acks=-1, timeout_ms=5000, topic_data=topics), 8)
        part = decode(ProduceResponse, 8, answer, 4)[0].responses[0].partition_responses[0]
        return part.base_offset

    def values(self) -> list[bytes]:
        """Return the values of all records that a consumer gets."""
        partition = FetchRequest.Topic.Partition(partition_max_bytes=10_000)
        answer = self.ask(FetchRequest(topics=[FetchRequest.Topic(topic="orders", partitions=[partition])]), 11)
        data = decode(FetchResponse, 11, answer, 4)[0].responses[0].partitions[0].records
        return [record.value for position, _ in walk(data) for record in read_records(data, position)]

    def end(self, number: int) -> int:
        self.process.send_signal(number)
        return self.process.wait(30)


@contextmanager
def running(folder: Path, *arguments: str) -> Iterator[Running]:
    given = [*arguments, "--log.dirs", str(folder / "data"), "--listeners", FREE, "--ready-file", str(folder / "ready")]
    (folder / "ready").unlink(missing_ok=True)
    with (folder / "output").open("w") as output:
        process = subprocess.Popen(command(*given), cwd=ROOT, stdout=output, stderr=subprocess.STDOUT, text=True)
        try:
            yield Running(process, folder)
        finally:
            process.kill()
            process.wait()
