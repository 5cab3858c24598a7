"""`mini bench rabbit`: ours beside RabbitMQ and the baseline.

    client       pika publishes persistent messages, waits for each confirm, and then consumes and acknowledges them;
                 with a classic queue, and with a quorum queue, for which RabbitMQ also waits for an fsync
    through      a message goes from a publisher to a waiting consumer: transient, persistent, to ten queues, by topic
    kept         persistent messages with 100 confirms outstanding, and no consumer
    drained      a consumer finds a long queue
    latency      2,000 messages a second: alone, and while the broker removes the files of a deleted queue
    others       connections a second, idle memory, restart after a kill

The other loads come from driver.c, which builds a message once and sends it often.  It counts every delivery and every
confirm, and a missing one is a fault in the report.
"""

import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Protocol

from bench.machine import facts, resident_mb, with_cpu
from bench.printer import MINI, RATIOS, Aim, Line, by_figure, compared, heading, judged, listed, medians, of_row, table
from bench.rabbit.load import Measured, Preparing, binary, drive, through_pika, version_at
from bench.runner import Note, Samples, may_be_absent, turns
from tooling.processes.child import Child, ChildError, our_program
from tooling.processes.peer import Peer, PeerMissing, running
from tooling.processes.rabbit import Rabbit, mini_rabbit, newest_script, rabbit_answers, rabbitmq_server

REST_S = 1.0  # after a start, before memory is read
POLL_S = 0.002
RESTART_DEADLINE_S = 120.0
FILL_DEADLINE_S = 30.0
TOPICS = 200
BACKLOG_BYTES, BACKLOG_BODY_BYTES = 200_000_000, 10_000  # the queue that is deleted during a measurement of latency
QUORUM = {"x-queue-type": "quorum"}
START_MS_MAX, MEMORY_MB_MAX = 500.0, 50.0  # the aims for an empty broker


class Broker(Protocol):
    """A broker that runs."""

    @property
    def port(self) -> int: ...
    @property
    def child(self) -> Child: ...


@dataclass(frozen=True)
class Contestant:
    """A kind of broker, and its name in the table."""

    name: str
    start: Callable[[], AbstractContextManager[Rabbit | Peer]]


def baseline() -> AbstractContextManager[Peer]:
    """Return a context that runs the baseline."""

    def command(port: int, folder: Path) -> list[str]:
        return our_program("bench.rabbit.baseline", str(port), str(folder))

    return running("floor", command, rabbit_answers)


REAL = Contestant("RabbitMQ", lambda: rabbitmq_server(script=newest_script()))
OURS = Contestant(MINI, mini_rabbit)
BASELINE = Contestant("floor", baseline)
CONTESTANTS = (REAL, OURS, BASELINE)
NAMES = tuple(contestant.name for contestant in CONTESTANTS)


@dataclass(frozen=True)
class Row:
    """One line of the table and the load behind it."""

    key: str  # for --rows
    text: str
    kind: str = "through"  # client, through, kept, drained, latency, connect, start, restart
    load: tuple[str, ...] = ()  # arguments of the driver
    queues: int = 1
    exchange: str = ""  # its type; without one, the default exchange
    durable: bool = False
    aim: float = 0.0  # of RabbitMQ's figure: at least for a rate, at most for anything else
    deletes_backlog: bool = False  # another client deletes a long durable queue meanwhile
    quorum: bool = False  # the type of its queues, which are otherwise classic


ONE_TO_ONE = ("--publishers=1", "--consumers=1")
PACED = (*ONE_TO_ONE, "--rate=2000")
KEPT = ("--publishers=1", "--persistent", "--window=100")
ROWS = (
    Row("transient", "transient, to a waiting auto-ack consumer", load=ONE_TO_ONE, aim=1.0),
    Row(
        "kept-100", "persistent, 100 confirms outstanding, 100 B", "kept", (*KEPT, "--size=100"), durable=True, aim=2.5
    ),
    Row("kept-1k", "the same, 1 KB", "kept", (*KEPT, "--size=1000"), durable=True, aim=2.5),
    Row("kept-10k", "the same, 10 KB", "kept", (*KEPT, "--size=10000"), durable=True, aim=1.5),
    Row("passed", "the same, 100 B, an auto-ack consumer waits", load=(*KEPT, "--consumers=1"), durable=True, aim=2.0),
    Row("drain", "consume a long queue, auto-ack", "drained", aim=1.5),
    Row("drain-ack", "consume a long queue, acks, prefetch 100", "drained", ("--ack", "--prefetch=100"), aim=1.5),
    Row(
        "fanout",
        "fanout to 10 queues, deliveries",
        load=("--publishers=1", "--consumers=2", "--queues=10", "--fan=10", "--exchange=load", "--flight=50000"),
        queues=10,
        exchange="fanout",
        aim=1.5,
    ),
    Row(
        "topic",
        f"topic with {TOPICS} bindings",
        load=(
            *("--publishers=1", "--consumers=2", "--queues=10", "--exchange=load"),
            *("--key=eu.k%d.created", f"--keys={TOPICS}"),
        ),
        queues=10,
        exchange="topic",
        aim=1.5,
    ),
    Row("latency", "latency at 2,000 messages a second", "latency", PACED, aim=1.0),
    Row("latency-delete", "the same, while 200 MB are deleted", "latency", PACED, aim=1.0, deletes_backlog=True),
    Row("connect", "connections a second", "connect", ("--publishers=8",), aim=2.0),
    Row("start", "idle memory", "start"),
    Row("restart", "restart after a kill", "restart", (*KEPT[:2], "--window=5000"), durable=True),
    Row("pika", "a work queue with pika, 1 KB", "client", durable=True, aim=1.0),
    Row("pika-quorum", "the same with a quorum queue", "client", durable=True, aim=1.0, quorum=True),
)


@dataclass
class Figures(Samples):
    """What one broker did in one row, a number for each round.  Which lists are filled depends on the kind of row."""

    rates: list[float] = field(default_factory=list)  # messages or connections a second
    cpu_us: list[float] = field(default_factory=list)  # of the broker, for each of them
    p50_ms: list[float] = field(default_factory=list)
    p99_ms: list[float] = field(default_factory=list)
    start_ms: list[float] = field(default_factory=list)
    memory_mb: list[float] = field(default_factory=list)


@dataclass(frozen=True)
class Size:
    """How long to measure: each row on each broker for `seconds`, in one warm-up round and `rounds` more."""

    rounds: int = 3
    seconds: float = 4.0
    drained: int = 300_000  # messages in a long queue
    restarted: int = 1_000_000  # messages that are there after a restart


FULL = Size()
QUICK = Size(rounds=1, seconds=1.0, drained=50_000, restarted=50_000)


@dataclass
class Results:
    """The figures of a run and of its warm-up, the brokers that could not start, and the faults."""

    size: Size
    figures: dict[tuple[str, str], Figures] = field(default_factory=dict)  # row, contestant
    warm_up: dict[tuple[str, str], Figures] = field(default_factory=dict)
    absent: dict[str, str] = field(default_factory=dict)
    faults: list[str] = field(default_factory=list)
    version: str = ""  # see `version_at`


def run(
    size: Size, rows: Iterable[Row] = ROWS, contestants: Iterable[Contestant] = CONTESTANTS, note: Note = lambda _: None
) -> Results:
    """Measure everything.  Raises PeerMissing without a C compiler."""
    binary()
    rows = tuple(rows)
    contestants = tuple(contestants)
    results = Results(size)
    loads = [row for row in rows if row.kind not in ("start", "restart")]
    if loads:
        measure_loads(results, loads, contestants, note)
    for row in rows:
        if row.kind in ("start", "restart"):
            measure_starts(results, row, contestants, note)
    return results


def measure_loads(results: Results, rows: list[Row], contestants: tuple[Contestant, ...], note: Note) -> None:
    """Measure each row on each broker in turn, in all rounds.  The other brokers stay up and wait."""
    with ExitStack() as stack:
        fleet = []
        for contestant in contestants:
            with may_be_absent(contestant.name, results.absent):
                fleet.append((contestant.name, stack.enter_context(contestant.start())))
        if real := dict(fleet).get(REAL.name):
            results.version = version_at(real.port)
        titles = {row.text: row for row in rows}
        for number, row, (name, broker) in turns(results.size.rounds, titles, fleet, note, warm_up=True):
            if row.kind == "client" and name == BASELINE.name:
                continue  # it understands only the driver
            figures = (results.figures if number else results.warm_up).setdefault((row.key, name), Figures())
            try:
                measure(broker, row, results.size, figures)
            except PeerMissing as error:
                results.absent[row.key] = str(error)
            except (ChildError, OSError) as error:
                results.faults.append(f"{name}, {row.text}: {error}")


def measure(broker: Broker, row: Row, size: Size, figures: Figures) -> None:
    """Measure one row on one broker, with new queues."""
    with prepared(broker.port, row):
        arguments = (*row.load, f"--seconds={size.seconds}")
        if row.kind == "drained":
            fill(broker.port, size.drained, "--publishers=1", "--window=5000")
            arguments = ("--consumers=1", *row.load, f"--count={size.drained}", "--seconds=60")
        what = "connect" if row.kind == "connect" else "flow"
        load = partial(drive, broker.port, *arguments, what=what)
        if row.kind == "client":
            load = partial(through_pika, broker.port, "q0", size.seconds)
        if row.deletes_backlog:
            fill_backlog(broker.port)
            load = partial(beside_a_deletion, load, broker.port, size.seconds / 4)
        measured, spent_s = with_cpu([broker.child], load)
    if measured.refused:
        raise ChildError(f"{measured.refused} messages were refused")
    done = counted(row, measured)
    figures.add(rates=done / measured.seconds, cpu_us=1e6 * spent_s / max(done, 1))
    if row.kind == "latency":
        figures.add(p50_ms=measured.p50_us / 1000, p99_ms=measured.p99_us / 1000)


def counted(row: Row, measured: Measured) -> int:
    """Return the number that the row counts: connections, confirms or deliveries."""
    if row.kind == "connect":
        return measured.published
    return measured.confirmed if row.kind == "kept" else measured.delivered


@contextmanager
def prepared(port: int, row: Row) -> Iterator[None]:
    """Declare the queues and bindings of a row, and delete them afterwards."""
    names = [f"q{number}" for number in range(row.queues)]
    with Preparing(port) as client:
        for name in names:
            client.queue(name, row.durable, arguments=QUORUM if row.quorum else None)
        if row.exchange:
            client.exchange("load", row.exchange)
            bindings = TOPICS if row.exchange == "topic" else row.queues
            for number in range(bindings):
                client.bind(names[number % len(names)], "load", f"*.k{number}.#" if row.exchange == "topic" else "")
        try:
            yield
        finally:
            with suppress(ChildError, OSError):
                for name in names:
                    client.delete_queue(name)


def fill(port: int, count: int, *arguments: str) -> None:
    """Publish `count` messages to q0, and wait until they are there."""
    drive(port, *arguments, f"--count={count}", "--seconds=600")
    over = time.monotonic() + FILL_DEADLINE_S
    with Preparing(port) as client:
        while (found := client.queue("q0", passive=True)) < count:
            if time.monotonic() > over:
                raise ChildError(f"{found} of {count} messages are in the queue")
            time.sleep(0.01)


def fill_backlog(port: int) -> None:
    """Declare the durable queue `backlog`, and fill it with confirmed persistent messages."""
    with Preparing(port) as client:
        client.queue("backlog", durable=True)
    count = BACKLOG_BYTES // BACKLOG_BODY_BYTES
    drive(port, *KEPT, "--key=backlog", f"--size={BACKLOG_BODY_BYTES}", f"--count={count}", "--seconds=600")


def beside_a_deletion(load: Callable[[], Measured], port: int, after_s: float) -> Measured:
    """Run `load`, and delete the queue `backlog` when it has run for `after_s`."""
    with Preparing(port) as client, ThreadPoolExecutor(1) as thread:
        measured = thread.submit(load)
        time.sleep(after_s)
        client.delete_queue("backlog")
        return measured.result()


def measure_starts(results: Results, row: Row, contestants: tuple[Contestant, ...], note: Note) -> None:
    """Stop and start each broker alone on the machine, either empty or with a long queue."""
    messages = results.size.restarted if row.kind == "restart" else 0
    for contestant in contestants:
        if row.kind == "restart" and contestant.name == BASELINE.name:
            continue  # it recovers nothing
        note(f"{row.text}: {contestant.name}")
        figures = results.figures.setdefault((row.key, contestant.name), Figures())
        with may_be_absent(contestant.name, results.absent), contestant.start() as broker:
            if contestant.name == REAL.name:
                results.version = version_at(broker.port)
            if row.kind == "restart":
                with Preparing(broker.port) as client:
                    client.queue("q0", durable=True)
                fill(broker.port, messages, *row.load)
            for _ in range(results.size.rounds):
                broker.child.kill() if row.kind == "restart" else broker.child.stop(30.0)
                figures.start_ms.append(1000 * start_seconds(broker, messages))
                time.sleep(REST_S)
                figures.memory_mb.append(resident_mb(broker.child))


def start_seconds(broker: Broker, messages: int) -> float:
    """Start the broker again.  Returns the time until it responds, and all messages are there."""
    since = time.perf_counter()
    broker.child.start()
    over = since + RESTART_DEADLINE_S
    while not rabbit_answers(broker.port):
        if time.perf_counter() > over or not broker.child.running:
            raise ChildError(f"the broker did not restart\n{broker.child.last_lines()}")
        time.sleep(POLL_S)
    if messages:
        with Preparing(broker.port) as client:
            found = client.queue("q0", passive=True)
            if found != messages:
                raise ChildError(f"{found} of {messages} messages are back")
    return time.perf_counter() - since


def lines(results: Results) -> list[str]:
    """Return the whole report."""
    size = results.size
    rates = {}
    others = dict[str, Line]()
    for row in ROWS:
        measured = of_row(results.figures, NAMES, row.key)
        if row.kind == "latency":
            others |= by_figure(row.text, measured, ("p50_ms", "p99_ms"), [Aim("p50_ms", row.aim, against=REAL.name)])
        elif row.kind == "start":
            aim = Aim("memory_mb", MEMORY_MB_MAX)  # `mini bench start` reports the time of this start
            others |= by_figure("an empty broker", measured, ["memory_mb"], [aim])
        elif row.kind == "restart":
            aim = Aim("start_ms", START_MS_MAX + 3000 * size.restarted / 1_000_000)
            others |= by_figure(f"{row.text}, {size.restarted:,} messages", measured, ["start_ms"], [aim])
        else:
            rates[row.text] = compared(measured, "rates", REAL.name) | medians(measured, "cpu_us", "µs")
            rates[row.text] |= judged(measured, Aim("rates", row.aim, True, REAL.name))
    method = (
        f"Medians of {size.rounds} interleaved rounds after a warm-up, of {size.seconds:g} s a row.{results.version}"
    )
    measured_keys = {key for key, _ in results.figures}
    if any(row.kind == "drained" and row.key in measured_keys for row in ROWS):
        method += f" A long queue has {size.drained:,} messages."
    return [
        *heading(f"{method} {RATIOS}", results.absent, results.faults),
        *table("Messages a second, and the broker's CPU time for each.", rates),
        *table("Times and memory.", others),
    ]


def as_json(results: Results) -> dict[str, Any]:
    """Return every figure of every round, to be saved as JSON."""
    run = {"size": asdict(results.size), "absent": results.absent, "faults": results.faults}
    return facts() | run | {"figures": listed(results.figures), "warm-up": listed(results.warm_up)}
