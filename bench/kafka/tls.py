"""`mini bench kafka --tls`: what TLS costs ours and Apache Kafka.  bench/tls_cost.py has the method.

librdkafka   the row of rows.py, whose large batches show the cost of a byte
single       librdkafka waits for the response to each record, which shows the cost of a request
"""

import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from itertools import count
from pathlib import Path
from statistics import mean

from bench.kafka import driver
from bench.kafka.rows import CLIENT_DEADLINE_S, FULL, QUICK, Fault, Figures, Row, Size, a_topic, through_a_client
from bench.kafka.servers import OURS, REAL, Contestant, restart_seconds
from bench.kafka.warm_up import COLD, DROPPED, WARM, becomes_steady
from bench.machine import with_cpu
from bench.runner import Note, may_be_absent
from bench.tls_cost import Results, as_json, lines, measure_in_turns
from chaos.kafka.real_clients import confluent
from tooling.processes.child import ChildError, free_port
from tooling.processes.kafka import Kafka
from tooling.processes.lb import self_signed

__all__ = ["CONTESTANTS", "FULL", "QUICK", "ROWS", "as_json", "lines", "run"]

CONTESTANTS = (REAL, OURS)
ROWS = (
    Row("librdkafka", "1 KB, produced and consumed by librdkafka", "client"),
    Row("single", "200 bytes, produced one at a time by librdkafka", "latency", size=200, partitions=1),
)


@dataclass(frozen=True)
class Listening:
    """A broker that runs, and the settings with which librdkafka reaches its listener with TLS."""

    kafka: Kafka
    tls: Mapping[str, str]
    topics: Iterator[str]  # names that it has not had yet


def run(
    size: Size, rows: Iterable[Row] = ROWS, contestants: Iterable[Contestant] = CONTESTANTS, note: Note = lambda _: None
) -> Results:
    """Measure everything.  Raises PeerMissing, ChildError."""
    driver.binary()
    results = Results(
        f"Medians of {size.rounds} interleaved rounds after a warm-up, of at most {size.seconds:g} s a row."
    )
    titles = {row.text: row for row in rows}
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        certificate = self_signed(Path(folder), "localhost")
        brokers = {}
        for contestant in contestants:
            with may_be_absent(contestant.name, results.absent):
                brokers[contestant.name] = add_listener(stack.enter_context(contestant.start(1)), certificate)

        if jvm := brokers.get(REAL.name):
            results.method += f" {WARM if size.warms_jvm else COLD}"
            for title, row in list(titles.items()):
                if size.warms_jvm and not warm_up_jvm(jvm, row, note):
                    results.absent[f"The row {row.key}"] = DROPPED
                    del titles[title]

        measure = partial(cpu_us, seconds=size.seconds)
        results.figures = measure_in_turns(size.rounds, titles, brokers, measure, note)
    return results


def add_listener(kafka: Kafka, certificate: Path) -> Listening:
    """Restart a single broker with one more listener, which has TLS.  `certificate` also holds the key."""
    path = kafka.nodes[0].directory / "server.properties"
    properties = dict(line.split("=", 1) for line in path.read_text().splitlines())
    address = f"127.0.0.1:{free_port()}"
    properties["listeners"] += f",SSL://{address}"
    properties["advertised.listeners"] += f",SSL://{address}"
    properties["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL"
    properties["ssl.keystore.type"] = "PEM"
    properties["ssl.keystore.location"] = str(certificate)
    path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    restart_seconds(kafka)
    tls = {
        "bootstrap.servers": address,
        "security.protocol": "ssl",
        "ssl.ca.location": str(certificate),
        "ssl.endpoint.identification.algorithm": "none",  # the certificate does not name 127.0.0.1
    }
    return Listening(kafka, tls, (f"topic{number}" for number in count()))


def warm_up_jvm(jvm: Listening, row: Row, note: Note) -> bool:
    """Repeat a row on both listeners, and return whether the records for a CPU second have become steady."""

    def rate(seconds: float) -> float:
        note(f"{row.text}, warming the JVM")
        return 1e6 / mean(cpu_us(jvm, row, has_tls, seconds / 2) for has_tls in (False, True))

    return becomes_steady(rate)


def cpu_us(listening: Listening, row: Row, has_tls: bool, seconds: float) -> float:
    """Run the load of a row on a new topic, and return the broker's CPU time for a record.  Raises ChildError."""
    settings = listening.tls if has_tls else {}
    topic = next(listening.topics)
    if row.kind != "client":
        return one_at_a_time(listening.kafka, row, topic, seconds, settings)
    figures = Figures()
    try:
        through_a_client(listening.kafka, row, topic, seconds, figures, settings)
    except Fault as error:
        raise ChildError(str(error)) from None
    return figures.cpu_us[0]


def one_at_a_time(kafka: Kafka, row: Row, topic: str, seconds: float, settings: Mapping[str, str]) -> float:
    """Produce each record when the last one is acknowledged, and return the broker's CPU time for a record."""
    errors: list[object] = []  # one for each record; None if it is stored

    def produce() -> None:
        over = time.perf_counter() + seconds
        while not errors or time.perf_counter() < over:
            producer.produce(topic, bytes(row.size), on_delivery=lambda error, _: errors.append(error))
            if not producer.poll(CLIENT_DEADLINE_S):
                raise ChildError("librdkafka has got no response for a record")

    with a_topic(kafka, topic, row):
        producer = confluent().Producer(
            {"bootstrap.servers": kafka.bootstrap, "log_level": 0, "linger.ms": 0, **settings}
        )
        producer.list_topics(topic, CLIENT_DEADLINE_S)
        _, spent_s = with_cpu([kafka.nodes[0].child], produce)
    if refusal := next(filter(None, errors), None):
        raise ChildError(f"a record was refused: {refusal}")
    return 1e6 * spent_s / len(errors)
