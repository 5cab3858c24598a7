"""`mini bench kafka-transactions`: transactions and compaction, ours beside Apache Kafka, one broker each.

transactions   100 records of 100 bytes to one partition, then a commit.  librdkafka speaks the first version of the
               protocol.  The bare client speaks the second, and repeats a refused request without a pause.
compaction     a topic of 1 KB records, half of them superseded, is switched to cleanup.policy=compact.  The time runs
               until the cleaner's checkpoint names the topic.  A small produce is timed before and meanwhile.
"""

import asyncio
import os
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from itertools import count
from random import Random
from typing import Any

from bench.kafka.servers import OVERRIDES, mini_cluster, wait_gone
from bench.kafka.warm_up import DROPPED, WARM, becomes_steady
from bench.printer import MINI, compared, heading, table
from bench.runner import Note, collect
from chaos.kafka import wire
from chaos.kafka.real_clients import confluent, create_topic
from chaos.kafka.transactions.clients import RETRIABLE, TRANSACTION
from chaos.kafka.transactions.wire import Request, Session
from tooling.processes.kafka import MEASURING, Kafka, kafka_cluster

SETTINGS = (*OVERRIDES, "log.cleaner.backoff.ms=100", "log.segment.bytes=67108864")
TOPIC = "transactions"
PARTITIONS = 8
RECORDS = 100
VALUE = bytes(100)
COMPACTED_RECORDS = 400_000
TIMEOUT_S = 60.0


def with_librdkafka(kafka: Kafka, producers: int, seconds: float) -> float:
    """Return the transactions a second of some producers, each in a thread."""

    def commit(producer: Any, partition: int) -> None:
        producer.begin_transaction()
        for _ in range(RECORDS):
            producer.produce(TOPIC, VALUE, partition=partition)
        producer.commit_transaction(TIMEOUT_S)

    def start(partition: int) -> Any:
        settings = {"bootstrap.servers": kafka.bootstrap, "transactional.id": f"librdkafka-{partition}", "log_level": 0}
        producer = confluent().Producer(settings)
        producer.list_topics(TOPIC, TIMEOUT_S)
        producer.init_transactions(TIMEOUT_S)
        commit(producer, partition)
        return producer

    def rate(producer: Any, partition: int) -> float:
        since = time.perf_counter()
        done = 0
        while (elapsed := time.perf_counter() - since) < seconds:
            commit(producer, partition)
            done += 1
        return done / elapsed

    with ThreadPoolExecutor(producers) as threads:
        return sum(threads.map(rate, list(threads.map(start, range(producers))), range(producers)))


async def connect(kafka: Kafka) -> wire.Connection:
    return wire.Connection(await asyncio.open_connection("127.0.0.1", kafka.port), "bench")


async def ask(connection: wire.Connection, request: Request) -> Any:
    """Repeat a request until it succeeds, and return its result.  Raises RuntimeError, TimeoutError."""
    async with asyncio.timeout(TIMEOUT_S):
        while True:
            connection.send(request.key, request.body, request.version)
            error, result = request.read(await connection.receive())
            if not error:
                return result
            if error not in RETRIABLE:
                raise RuntimeError(f"API {request.key} has returned the error {error}")


def with_bare_client(kafka: Kafka, producers: int, seconds: float) -> float:
    """Return the transactions a second of some connections that send Produce and EndTxn in turn."""

    async def rate(partition: int) -> float:
        name = f"bare-{partition}"
        pairs = [(b"", VALUE)] * RECORDS
        with closing(await connect(kafka)) as connection:
            await connection.ask(wire.FIND_COORDINATOR, wire.string(name) + TRANSACTION, TIMEOUT_S)
            session = Session(name, 2, *await ask(connection, Session(name, 2).init(60_000)))
            since = time.perf_counter()
            done = 0
            while (elapsed := time.perf_counter() - since) < seconds:
                await ask(connection, session.produce((TOPIC, partition), pairs, 0, int(time.time() * 1000)))
                session = Session(name, 2, *await ask(connection, session.end(commit=True)))
                done += 1
        return done / elapsed

    async def together() -> float:
        return sum(await asyncio.gather(*map(rate, range(producers))))

    return asyncio.run(together())


async def produce_p90_ms(kafka: Kafka, ended: Callable[[], object]) -> float:
    """Produce small records, with pauses of 1 ms, until `ended()`.  Return the 90th percentile of the round trips."""
    body = wire.produce_request(TOPIC, 0, wire.batch_of([VALUE], int(time.time() * 1000)), 10_000)
    times: list[float] = []
    with closing(await connect(kafka)) as connection:
        async with asyncio.timeout(TIMEOUT_S):
            while len(times) < 10 or not ended():
                since = time.perf_counter()
                await ask(connection, Request(wire.PRODUCE, 7, body, wire.produce))
                times.append((time.perf_counter() - since) * 1000)
                await asyncio.sleep(0.001)
    return statistics.quantiles(times, n=10)[-1]


def compaction(kafka: Kafka, topic: str) -> dict[str, float]:
    """Fill a new topic, have it compacted, and return the figures by their titles."""
    create_topic(kafka.bootstrap, topic, 1)
    producer = confluent().Producer({"bootstrap.servers": kafka.bootstrap, "batch.size": 65536})
    random = Random(1)
    value = random.randbytes(1000)
    for number in range(1, COMPACTED_RECORDS + 1):
        producer.produce(topic, value, b"key %d" % random.randrange(COMPACTED_RECORDS * 5 // 8))
        if number % 20_000 == 0:
            producer.flush(TIMEOUT_S)
    os.sync()  # the time to write the topic to the disk is not the cleaner's

    def cleaned() -> int:
        path = kafka.nodes[0].data / "cleaner-offset-checkpoint"
        lines = path.read_text().splitlines() if path.exists() else []
        return sum(int(line.split()[2]) for line in lines if line.startswith(f"{topic} "))

    idle_until = time.perf_counter() + 1
    idle_ms = asyncio.run(produce_p90_ms(kafka, lambda: cleaned() or time.perf_counter() > idle_until))
    admin = confluent().admin
    client = admin.AdminClient({"bootstrap.servers": kafka.bootstrap})
    policy = admin.ConfigEntry("cleanup.policy", "compact", incremental_operation=admin.AlterConfigOpType.SET)
    resource = admin.ConfigResource("topic", topic, incremental_configs=[policy])
    client.incremental_alter_configs([resource])[resource].result(TIMEOUT_S)
    since = time.perf_counter()
    busy_ms = asyncio.run(produce_p90_ms(kafka, cleaned))
    rate = cleaned() / (time.perf_counter() - since)
    client.delete_topics([topic])[topic].result(TIMEOUT_S)
    wait_gone(kafka, topic, TIMEOUT_S)
    return {"compacted records/s": rate, "produce p90 ms, idle": idle_ms, "produce p90 ms, while compacting": busy_ms}


def titled(title: str, rate: Callable[..., float], producers: int, kafka: Kafka, seconds: float) -> dict[str, float]:
    """Measure a rate of transactions, and return it by its title."""
    return {title: rate(kafka, producers, seconds)}


def run(rounds: int, seconds: float, note: Note) -> list[str]:
    """Measure, and return the report.  Raises PeerMissing, ChildError."""
    topics = (f"compacted-{number}" for number in count())
    rows: dict[str, Callable[[Kafka, float], dict[str, float]]] = {}  # a title is also the name of the row's rate
    for client, rate in (("librdkafka", with_librdkafka), ("bare client", with_bare_client)):
        for producers in (1, PARTITIONS):
            title = f"transactions/s, {client}, {producers}"
            rows[title] = partial(titled, title, rate, producers)
    rows["compacted records/s"] = lambda kafka, _: compaction(kafka, next(topics))

    def warm_up_jvm(title: str) -> bool:
        note(f"{title}, warming the JVM")
        return becomes_steady(lambda seconds: rows[title](real, seconds)[title])

    with kafka_cluster(1, *SETTINGS, jvm=MEASURING) as real, mini_cluster(1, *SETTINGS) as ours:
        for kafka in (real, ours):
            create_topic(kafka.bootstrap, TOPIC, PARTITIONS)
        steady = {title: row for title, row in rows.items() if warm_up_jvm(title)}
        found = collect(rounds, steady, {"kafka": real, MINI: ours}, lambda kafka, row: row(kafka, seconds), note, True)
    method = f"Medians of {rounds} interleaved rounds after a warm-up, of {seconds:g} s a row. {WARM}"
    return heading(method, {f"The row {title!r}": DROPPED for title in rows if title not in steady}) + table(
        f"One broker. A transaction has {RECORDS} records of {len(VALUE)} bytes; its row names the number of producers.",
        {figure: compared(measured, figure, "kafka") for measured in found.values() for figure in vars(measured[MINI])},
    )
