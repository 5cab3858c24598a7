"""`mini bench kafka`: ours beside Apache Kafka and the baseline.  servers.py starts them.

    a real client     librdkafka with its defaults produces records of 1 KB, and then consumes them
    a stream          the same client only produces, as in the first synced row, but no response waits for an fsync
    compacted         the same client with lz4, and short records with keys and headers for a compacted topic
    one broker        batches of 250, 100, 10 and 1 records of 1 KB, 100-byte records; consumers; one request in flight
    synced            librdkafka produces and commits offsets, and the broker answers only after an fsync (synced.py)
    two brokers       a topic moves from one to the other, as fast as it can and under a throttle
    three brokers     producers with replication factor 3, acks=all
    a crowd           one producer that writes to 1,000 partitions in turn, beside 1,000 connections
    start, memory     from exec to the first Metadata that lists every broker; resident, idle

Two things keep the first or last server from having an advantage.  A topic's files are gone before the next server is
measured.  And memory for the page cache is touched beforehand: on a virtual machine the host allocates a page at its first
touch, which can cost more than the broker's work.

The other loads come from driver.c, which builds a request once and sends it often.  Every response is checked.  An error,
or a wrong number of offsets, is reported as a fault instead of a figure.
"""

import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import Any

from bench.kafka import driver, keyed, synced
from bench.kafka.driver import Measured
from bench.kafka.reassignment import reassign_topic
from bench.kafka.servers import (
    BASELINE,
    CONTESTANTS,
    EACH_FSYNC,
    NO_FSYNC,
    REAL,
    Contestant,
    resident_mb,
    restart_seconds,
    wait_gone,
)
from bench.kafka.warm_up import COLD, DROPPED, WARM, becomes_steady
from bench.machine import facts, with_cpu
from bench.printer import RATIOS, Aim, Line, by_figure, compared, heading, judged, listed, medians, of_row, table
from bench.runner import Note, Samples, may_be_absent, turns
from chaos.kafka.real_clients import confluent
from tooling.processes.child import ChildError
from tooling.processes.kafka import Kafka
from tooling.processes.peer import PeerMissing

MB = 1_000_000
VOLUME = 1000 * MB  # written by all brokers together while a row is measured, at most
REQUESTS_MAX = 100_000  # a second: more than any server handles
SYNCED_BYTES_MAX = 250 * MB  # what a synced row writes at most, for each second that it may take
FILL_BYTES = 300 * MB  # the size of the topic that consumers read, or that moves
THROTTLE = 10 * MB  # a second
THROTTLED_S = 10  # Kafka averages a rate over about this time
BROKERS = {1: "one broker", 2: "two brokers", 3: "three brokers"}
GONE_DEADLINE_S = 10.0
CLIENT_BYTES, CLIENT_DEADLINE_S = 50 * MB, 60.0  # within librdkafka's buffers, at whose limits it pauses
REST_S = 1.0  # after a start, before memory is read
SYNCED = f"Each response waits for an fsync: Apache Kafka has {EACH_FSYNC}, and minikafka has its defaults."
NOT_SYNCED = f"Unless a table says so, no response waits for an fsync: the brokers have {', '.join(NO_FSYNC)}."


@dataclass(frozen=True)
class Row:
    """One line of the table and the load behind it."""

    key: str  # for --rows
    text: str
    kind: str  # client, produce, latency, consume, crowd, start, move, throttle, stream, synced, commits
    brokers: int = 1
    records: int = 1  # in each batch; a request has one batch
    size: int = 1024  # of a value, in bytes
    connections: int = 4  # to each broker
    in_flight: int = 5  # requests of each connection, as a producer's default; in a synced row, records
    partitions: int = 6
    idempotent: bool = False
    compacted: bool = False  # see keyed.py

    @property
    def is_synced(self) -> bool:
        """Whether the brokers answer only after an fsync."""
        return self.kind in ("synced", "commits")

    @property
    def load(self) -> list[str]:
        """The driver's arguments, except the duration."""
        return [
            f"--records={self.records}",
            f"--size={self.size}",
            f"--connections={self.connections}",
            f"--in-flight={self.in_flight}",
            f"--messages={VOLUME // self.brokers // self.size}",
            *(["--idempotent"] if self.idempotent else []),
        ]


ROWS = (
    Row("full", "1 KB, batches of 250 KB", "produce", records=250),
    Row("100", "1 KB, 100 a batch", "produce", records=100),
    Row("10", "1 KB, 10 a batch", "produce", records=10, in_flight=32),
    Row("1", "1 KB, 1 a batch", "produce", records=1, in_flight=32),
    Row("small", "100 bytes, batches of 250 KB", "produce", records=2350, size=100),
    Row("idempotent", "1 KB, 10 a batch, idempotent", "produce", records=10, idempotent=True),
    Row("consume", "1 KB, one consumer", "consume", connections=1),
    Row("consume4", "1 KB, four consumers", "consume", connections=4),
    Row("latency", "200 bytes, one in flight", "latency", size=200, connections=1, in_flight=1, partitions=1),
    Row(
        "crowd",
        "the same to 1,000 partitions, in a crowd of 1,000",
        "crowd",
        size=200,
        connections=1000,
        in_flight=1,
        partitions=1000,
    ),
    Row("start", "start to metadata, idle memory", "start"),
    Row("move", "1 KB, a move to the other broker", "move", 2),
    Row("throttle", "a move at 10 MB a second", "throttle", 2),
    Row("3-full", "1 KB, batches of 250 KB", "produce", 3, records=250, connections=2),
    Row("3-10", "1 KB, 10 a batch", "produce", 3, records=10, connections=2, in_flight=32),
    Row("3-small", "100 bytes, batches of 250 KB", "produce", 3, records=2350, size=100, connections=2),
    Row("3-latency", "200 bytes, one in flight", "latency", 3, size=200, connections=1, in_flight=1, partitions=1),
    Row("3-start", "start to metadata, idle memory", "start", 3),
    Row("librdkafka", "1 KB, produced and consumed by librdkafka", "client"),
    Row("stream", "1 KB, a stream of librdkafka to 1 partition", "stream", partitions=1, in_flight=synced.STREAM),
    Row("compacted", "130 bytes, by lz4 into a compacted topic and back", "client", size=130, compacted=True),
    Row("synced-1", "1 KB, a stream to 1 partition", "synced", partitions=1, in_flight=synced.STREAM),
    Row("synced-100", "1 KB, a stream to 100 partitions", "synced", partitions=100, in_flight=synced.STREAM),
    Row("window-1", "1 KB, 100 in flight to 1 partition", "synced", partitions=1, in_flight=100),
    Row("window-100", "1 KB, 100 in flight to 100 partitions", "synced", partitions=100, in_flight=100),
    Row("commits", "offset commits, one in flight", "commits", partitions=1),
)


@dataclass
class Figures(Samples):
    """What one server did in one row, a number per round.  Which lists are filled depends on the kind of row."""

    rates: list[float] = field(default_factory=list)  # messages a second
    cpu_ms: list[float] = field(default_factory=list)  # of all brokers, per MB of values (of batches when consumed)
    p50_ms: list[float] = field(default_factory=list)
    p99_ms: list[float] = field(default_factory=list)
    start_ms: list[float] = field(default_factory=list)
    memory_mb: list[float] = field(default_factory=list)  # of each broker
    rate_percent: list[float] = field(default_factory=list)  # of the throttle
    cpu_us: list[float] = field(default_factory=list)  # of the broker, for each record or commit of a real client


@dataclass
class Results:
    """The figures of a run and of its warm-up, the servers that could not start, and the faults."""

    rounds: int
    seconds: float
    figures: dict[tuple[str, str], Figures] = field(default_factory=dict)  # row, contestant
    warm_up: dict[tuple[str, str], Figures] = field(default_factory=dict)
    absent: dict[str, str] = field(default_factory=dict)
    faults: list[str] = field(default_factory=list)
    warms_jvm: bool = True


@dataclass(frozen=True)
class Size:
    """How long to measure: each row on each server for `seconds`, in one warm-up round and `rounds` more."""

    rounds: int = 3
    seconds: float = 4.0
    warms_jvm: bool = True  # see warm_up.py


FULL = Size()
QUICK = Size(rounds=1, seconds=1.0, warms_jvm=False)


def run(
    size: Size, rows: Iterable[Row] = ROWS, contestants: Iterable[Contestant] = CONTESTANTS, note: Note = lambda _: None
) -> Results:
    """Measure everything.  Raises PeerMissing without a C compiler."""
    driver.binary()
    rows = tuple(rows)
    contestants = tuple(contestants)
    results = Results(size.rounds, size.seconds, warms_jvm=size.warms_jvm)
    for brokers in BROKERS:
        able = [contestant for contestant in contestants if brokers in contestant.sizes]
        here = [row for row in rows if row.brokers == brokers]
        loads = [row for row in here if row.kind not in ("crowd", "start") and not row.is_synced]
        crowds = [row for row in here if row.kind == "crowd"]
        if loads or crowds:
            measure_loads(results, brokers, [loads, crowds], able, size, note)
        if synced_rows := [row for row in here if row.is_synced]:
            syncing = [replace(each, start=each.start_synced) for each in able if each.start_synced]
            measure_loads(results, brokers, [synced_rows], syncing, size, note)
        for row in here:
            if row.kind == "start":
                measure_starts(results, row, able, size, note)
    return results


def measure_loads(
    results: Results, brokers: int, stages: list[list[Row]], contestants: list[Contestant], size: Size, note: Note
) -> None:
    """Measure each row on each server in turn, in all rounds, for one list of `stages` after the other."""
    with ExitStack() as running:
        fleet = []
        for contestant in contestants:
            with may_be_absent(f"{contestant.name}, {brokers_text(brokers)}", results.absent):
                fleet.append((contestant.name, running.enter_context(contestant.start(brokers))))
        for rows in stages:
            titles = {f"{brokers_text(brokers)}, {row.text}": row for row in rows}
            if size.warms_jvm and (jvm := dict(fleet).get(REAL.name)):
                titles = {title: row for title, row in titles.items() if warm_up_jvm(results, jvm, title, row, note)}
            for number, row, (name, kafka) in turns(size.rounds, titles, fleet, note, warm_up=True):
                if row.kind in ("client", "stream") and name == BASELINE.name:
                    continue  # it understands only the driver
                figures = (results.figures if number else results.warm_up).setdefault((row.key, name), Figures())
                try:
                    MEASURE[row.kind](kafka, row, f"{row.key}-{number}", size.seconds, figures)
                except PeerMissing as error:
                    results.absent[row.key] = str(error)
                except (ChildError, Fault) as error:
                    results.faults.append(f"{name}, {brokers_text(brokers)}, {row.text}: {error}")


def warm_up_jvm(results: Results, kafka: Kafka, title: str, row: Row, note: Note) -> bool:
    """Return whether Apache Kafka has reached a steady rate in a row.  If not, `results` gets the reason."""
    figures = results.warm_up.setdefault((row.key, REAL.name), Figures())

    def rate(seconds: float) -> float:
        MEASURE[row.kind](kafka, row, f"{row.key}-warm{len(figures.rates)}", seconds, figures)
        note(f"{title}, warming the JVM: {figures.rates[-1]:,.0f} a second")
        return figures.rates[-1]

    try:
        if row.kind == "throttle" or becomes_steady(rate):  # a throttle sets its own rate
            return True
        results.absent[f"The row {row.key}"] = DROPPED
    except PeerMissing as error:
        results.absent[row.key] = str(error)
    except (ChildError, Fault) as error:
        results.faults.append(f"{REAL.name}, {title}: {error}")
    return False


class Fault(Exception):
    """The responses of a server do not add up."""


def produce(kafka: Kafka, row: Row, topic: str, seconds: float, figures: Figures) -> None:
    """Produce to a new topic for `seconds`."""
    with a_topic(kafka, topic, row):
        if row.kind == "produce":
            touch_memory(int(min(VOLUME, seconds * REQUESTS_MAX * row.records * row.size)))
        measured, cpu_s = load(kafka, "produce", topic, *row.load, f"--seconds={seconds}")
        no_faults(measured)
    figures.add(rates=measured.rate, cpu_ms=1000 * cpu_s / (measured.bytes / MB))
    add_latency(figures, measured)


def consume(kafka: Kafka, row: Row, topic: str, seconds: float, figures: Figures) -> None:
    """Fill a topic, and read all its partitions from beginning to end, again and again for `seconds`."""
    with a_topic(kafka, topic, row):
        fill(kafka, topic, row, FILL_BYTES)
        measured, cpu_s = load(kafka, "fetch", topic, f"--connections={row.connections}", f"--seconds={seconds}")
        if measured.errors:
            raise Fault(f"errors by code: {measured.errors}")
    figures.add(rates=measured.rate, cpu_ms=1000 * cpu_s / (measured.bytes / MB))


def through_a_client(
    kafka: Kafka, row: Row, topic: str, seconds: float, figures: Figures, overrides: Mapping[str, str] | None = None
) -> None:
    """Let librdkafka produce some records, and then consume them.  The time counts once both clients are connected.

    `overrides` are further settings of both clients.
    """
    library = confluent()
    count = CLIENT_BYTES // row.size
    if row.compacted:
        produced = keyed.changes(count)
    else:
        produced = [keyed.Produced(b"%d" % number, bytes(row.size)) for number in range(count)]

    def both_ways() -> float:
        began = time.perf_counter()
        for key, value, headers in produced:
            producer.produce(topic, value, key, headers=headers)
        producer.flush(CLIENT_DEADLINE_S)
        consumer.assign([library.TopicPartition(topic, partition, 0) for partition in range(row.partitions)])
        for left in range(count, 0, -500):
            records = consumer.consume(min(left, 500), CLIENT_DEADLINE_S)
            if sum(not record.error() for record in records) != min(left, 500):
                raise Fault(f"librdkafka has not consumed all of {count} records")
        return time.perf_counter() - began

    with a_topic(kafka, topic, row):
        settings = {"bootstrap.servers": kafka.bootstrap, "log_level": 0, **(overrides or {})}
        producer = library.Producer(settings | (keyed.PRODUCER_SETTINGS if row.compacted else {}))
        with closing(library.Consumer(settings | {"group.id": topic, "enable.auto.commit": False})) as consumer:
            for client in (producer, consumer):
                client.list_topics(topic, CLIENT_DEADLINE_S)
            touch_memory(CLIENT_BYTES)
            took_s, cpu_s = with_cpu([node.child for node in kafka.nodes], both_ways)
    figures.add(rates=count / took_s, cpu_ms=1000 * cpu_s / (CLIENT_BYTES / MB), cpu_us=1e6 * cpu_s / count)


def client_writes(kafka: Kafka, row: Row, topic: str, seconds: float, figures: Figures) -> None:
    """Let librdkafka produce to a new topic for `seconds`, or commit its offsets."""
    with a_topic(kafka, topic, row):
        if row.kind == "commits":
            timed = synced.commit(kafka, topic, seconds)
        else:
            volume = min(VOLUME, int(seconds * SYNCED_BYTES_MAX))
            touch_memory(volume)
            timed = synced.produce(
                kafka,
                topic,
                partitions=row.partitions,
                size=row.size,
                window=row.in_flight,
                seconds=seconds,
                most=volume // row.size,
            )
    figures.add(rates=timed.writes / timed.seconds, cpu_us=1e6 * timed.cpu_s / timed.writes)
    if row.kind == "stream":
        figures.add(cpu_ms=1000 * timed.cpu_s / (timed.writes * row.size / MB))


def move(kafka: Kafka, row: Row, topic: str, seconds: float, figures: Figures) -> None:
    """Fill a topic on broker 1, and move it to broker 2."""
    throttle = THROTTLE if row.kind == "throttle" else 0
    with a_topic(kafka, topic, replace(row, brokers=1)):
        reassign_topic(kafka.bootstrap, topic, 1)
        time.sleep(REST_S)  # the driver does not try again if a broker still names the former leader
        filled = fill(kafka, topic, row, throttle * THROTTLED_S or FILL_BYTES)
        touch_memory(filled.bytes)
        brokers = [node.child for node in kafka.nodes]
        took_s, cpu_s = with_cpu(brokers, lambda: reassign_topic(kafka.bootstrap, topic, 2, throttle))
    if throttle:
        figures.add(rate_percent=100 * filled.bytes / took_s / throttle)
    else:
        figures.add(rates=filled.messages / took_s, cpu_ms=1000 * cpu_s / (filled.bytes / MB))


def fill(kafka: Kafka, topic: str, row: Row, size: int) -> Measured:
    """Write `size` bytes to a topic, in full batches."""
    load = ["--records=250", f"--size={row.size}", "--connections=2", "--in-flight=5", f"--messages={size // row.size}"]
    no_faults(measured := driver.measure("produce", kafka.bootstrap, topic, *load, "--seconds=30"))
    return measured


@contextmanager
def a_topic(kafka: Kafka, topic: str, row: Row) -> Iterator[None]:
    """Create a topic for one measurement.  Afterwards delete it, and wait until its files are gone."""
    driver.create(kafka.bootstrap, topic, row.partitions, row.brokers, keyed.TOPIC_SETTINGS if row.compacted else ())
    try:
        yield
    finally:
        with suppress(ChildError):
            driver.delete(kafka.bootstrap, topic)
            wait_gone(kafka, topic, GONE_DEADLINE_S)


def touch_memory(size: int) -> None:
    """Fill `size` bytes of page cache and free them, so that the next writes get pages that were already touched."""
    piece = bytes(MB)
    with tempfile.TemporaryFile() as scratch:
        for _ in range(size // MB):
            scratch.write(piece)


def crowd(kafka: Kafka, row: Row, topic: str, seconds: float, figures: Figures) -> None:
    """Measure the latency in a crowd.  All rounds reuse the topic of the warm-up, since it has a thousand partitions."""
    topic = row.key
    if not figures.p50_ms and topic_is_new(kafka, topic, row):
        time.sleep(REST_S)
    measured, _ = load(kafka, "crowd", topic, f"--connections={row.connections}", "--size=200", f"--seconds={seconds}")
    if measured.errors:
        raise Fault(f"errors by code: {measured.errors}")
    figures.rates.append(measured.rate)
    add_latency(figures, measured)


def topic_is_new(kafka: Kafka, topic: str, row: Row) -> bool:
    try:
        driver.create(kafka.bootstrap, topic, row.partitions, row.brokers)
    except ChildError as error:
        if not str(error).endswith("error 36"):  # TOPIC_ALREADY_EXISTS
            raise
        return False
    return True


MEASURE = {
    "client": through_a_client,
    "produce": produce,
    "latency": produce,
    "consume": consume,
    "crowd": crowd,
    "move": move,
    "throttle": move,
    "stream": client_writes,
    "synced": client_writes,
    "commits": client_writes,
}


def load(kafka: Kafka, what: str, topic: str, *arguments: str) -> tuple[Measured, float]:
    """Run the driver once.  Return its figures, and the CPU seconds that the brokers have spent."""
    brokers = [node.child for node in kafka.nodes]
    measured, spent_s = with_cpu(brokers, lambda: driver.measure(what, kafka.bootstrap, topic, *arguments))
    if not measured.messages:
        raise Fault(f"not one message; errors by code: {measured.errors}")
    return measured, spent_s


def no_faults(measured: Measured) -> None:
    """Raise Fault if anything was refused, or if the offsets do not match the number of acknowledged messages."""
    if measured.errors:
        raise Fault(f"errors by code: {measured.errors}")
    if measured.stored != measured.messages:
        raise Fault(f"{measured.messages} messages acknowledged, by their offsets {measured.stored}")


def add_latency(figures: Figures, measured: Measured) -> None:
    figures.add(p50_ms=measured.latency_us["p50"] / 1000, p99_ms=measured.latency_us["p99"] / 1000)


def measure_starts(results: Results, row: Row, contestants: list[Contestant], size: Size, note: Note) -> None:
    """Measure the restart of each server, without data and alone on the machine, and then its idle memory."""
    for contestant in contestants:
        name = f"{contestant.name}, {brokers_text(row.brokers)}"
        note(f"{name}, {row.text}")
        figures = results.figures.setdefault((row.key, contestant.name), Figures())
        with may_be_absent(name, results.absent), contestant.start(row.brokers) as kafka:
            for _ in range(size.rounds):
                figures.start_ms.append(1000 * restart_seconds(kafka))
                time.sleep(REST_S)
                figures.memory_mb.append(resident_mb(kafka))


def brokers_text(brokers: int) -> str:
    return BROKERS[brokers]


def aims(row: Row) -> tuple[Aim, ...]:
    """Return the aims of a row."""
    one = row.brokers == 1
    faster = Aim("rates", 1.5 if one else 1.3, True, REAL.name)
    cheaper = Aim("cpu_ms", 0.5, False, REAL.name)
    return {
        "produce": (faster, cheaper, Aim("rates", 0.5, True, BASELINE.name)) if one else (faster,),
        "client": (Aim("cpu_us", 1.3, False, REAL.name),) if row.compacted else (),
        "consume": (Aim("rates", 0.9, True, REAL.name),),
        "latency": (Aim("p50_ms", 0.2), Aim("p99_ms", 0.5)) if one else (Aim("p50_ms", 0.55),),
        "move": (Aim("rates", 1, True, REAL.name),),
        "throttle": (Aim("rate_percent", 80, True), Aim("rate_percent", 120)),
        "stream": (Aim("rates", 2, True, REAL.name),),
        "synced": (Aim("rates", 2, True, REAL.name),),
        "commits": (Aim("rates", 2, True, REAL.name),),
        "crowd": (Aim("p99_ms", 10),),
        "start": (Aim("start_ms", 500 if one else 2000), Aim("memory_mb", 60)),
    }[row.kind]


def lines(results: Results) -> list[str]:
    """Return the whole report."""
    method = f"Medians of {results.rounds} interleaved rounds after a warm-up, of at most {results.seconds:g} s a row."
    if any(name == REAL.name for _, name in results.warm_up):
        method += f" {WARM if results.warms_jvm else COLD}"
    method += " Producers use acks=all."
    measured_keys = {key for key, _ in results.figures}
    if any(row.key in measured_keys and not row.is_synced for row in ROWS):
        method += f" {NOT_SYNCED}"
    out = heading(f"{method} {RATIOS}", results.absent, results.faults)
    for brokers in BROKERS:
        rates, others, throttled = {}, dict[str, Line](), dict[str, Line]()
        compacted: dict[str, Line] = {}
        for row in (row for row in ROWS if row.brokers == brokers and not row.is_synced):
            measured = of_row(results.figures, [each.name for each in CONTESTANTS], row.key)
            if row.compacted:
                compacted[row.text] = compared(measured, "cpu_us", REAL.name) | judged(measured, *aims(row))
            elif row.kind in ("client", "stream", "produce", "consume", "move"):
                rates[row.text] = compared(measured, "rates", REAL.name, BASELINE.name)
                rates[row.text] |= medians(measured, "cpu_ms", "ms/MB") | judged(measured, *aims(row))
            elif row.kind == "throttle":
                throttled[row.text] = medians(measured, "rate_percent") | judged(measured, *aims(row))
            else:
                others |= by_figure(row.text, measured, ("p50_ms", "p99_ms", "start_ms", "memory_mb"), aims(row))
        out += table(f"With {brokers_text(brokers)}: records a second, and the brokers' CPU time for a MB.", rates)
        out += table(f"With {brokers_text(brokers)}: CPU µs for a record.", compacted)
        out += table(
            f"With {brokers_text(brokers)}: the rate of a throttled move, in percent of the throttle.", throttled
        )
        has_memory = any(any(line.values()) for title, line in others.items() if "memory" in title)
        shown = "times, and the memory of each broker" if has_memory else "times"
        out += table(f"With {brokers_text(brokers)}: {shown}.", others)
    return out + synced_table(results)


def synced_table(results: Results) -> list[str]:
    """Return the table of the rows in which the brokers answer only after an fsync."""
    rates = {}
    for row in (row for row in ROWS if row.is_synced):
        measured = of_row(results.figures, [each.name for each in CONTESTANTS], row.key)
        rates[row.text] = compared(measured, "rates", REAL.name)
        rates[row.text] |= medians(measured, "cpu_us", "CPU µs") | judged(measured, *aims(row))
    caption = "With one broker and librdkafka: records or commits a second, and the broker's CPU time for each."
    return table(f"{caption} {SYNCED}", rates)


def as_json(results: Results) -> dict[str, Any]:
    """Return every figure of every round, to be saved as JSON."""
    run = {"rounds": results.rounds, "seconds": results.seconds, "absent": results.absent, "faults": results.faults}
    return facts() | run | {"rows": listed(results.figures), "warm_up": listed(results.warm_up)}
