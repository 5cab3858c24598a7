"""`mini bench rabbit --tls`: what TLS costs ours and RabbitMQ.  bench/tls_cost.py has the method.

pika      the work queue of rows.py, in which each publish is encrypted by itself
batches   transient messages that a client sends to itself, so that the broker has little else to do for each
"""

import ssl
import tempfile
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass
from pathlib import Path

from bench.machine import with_cpu
from bench.printer import MINI
from bench.rabbit.load import Preparing, through_pika, version_at
from bench.rabbit.rows import FULL, QUICK, REAL, Broker, Row, Size, prepared
from bench.runner import Note, may_be_absent
from bench.tls_cost import Results, as_json, lines, measure_in_turns
from tooling.processes.child import free_port
from tooling.processes.lb import self_signed
from tooling.processes.rabbit import mini_rabbit, newest_script, rabbitmq_server

__all__ = ["CONTESTANTS", "FULL", "QUICK", "ROWS", "as_json", "lines", "run"]

BATCH = 100
BODY_BYTES = 1000
ROWS = (
    Row("pika", "a work queue with pika, 1 KB", "client", durable=True),
    Row("batches", f"transient, {BATCH} at a time, 1 KB"),
)


@dataclass(frozen=True)
class Contestant:
    """A kind of broker: its name in the table, and a function that starts it with some lines of rabbitmq.conf."""

    name: str
    start: Callable[[dict[str, str]], AbstractContextManager[Broker]]


def real(settings: dict[str, str]) -> AbstractContextManager[Broker]:
    return rabbitmq_server(*(f"{key}={value}" for key, value in settings.items()), script=newest_script())


def ours(settings: dict[str, str]) -> AbstractContextManager[Broker]:
    return mini_rabbit(*(word for key, value in settings.items() for word in (f"--{key}", value)))


CONTESTANTS = (Contestant(REAL.name, real), Contestant(MINI, ours))


@dataclass(frozen=True)
class Listening:
    """A broker that runs, and the port of its listener with TLS."""

    broker: Broker
    tls_port: int


def run(
    size: Size, rows: Iterable[Row] = ROWS, contestants: Iterable[Contestant] = CONTESTANTS, note: Note = lambda _: None
) -> Results:
    """Measure everything.  Raises PeerMissing, ChildError, OSError."""
    results = Results(f"Medians of {size.rounds} interleaved rounds after a warm-up, of {size.seconds:g} s a row.")
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        certificate = str(self_signed(Path(folder), "localhost"))
        trusting = ssl.create_default_context(cafile=certificate)
        trusting.check_hostname = False  # the clients dial 127.0.0.1

        brokers = {}
        for contestant in contestants:
            port = free_port()
            settings = {
                "listeners.ssl.1": f"127.0.0.1:{port}",
                "ssl_options.certfile": certificate,
                "ssl_options.keyfile": certificate,
            }
            with may_be_absent(contestant.name, results.absent):
                brokers[contestant.name] = Listening(stack.enter_context(contestant.start(settings)), port)
        if REAL.name in brokers:
            results.method += version_at(brokers[REAL.name].broker.port)

        def measure(listening: Listening, row: Row, has_tls: bool) -> float:
            return cpu_us(listening, row, size.seconds, trusting if has_tls else None)

        results.figures = measure_in_turns(size.rounds, {row.text: row for row in rows}, brokers, measure, note)
    return results


def cpu_us(listening: Listening, row: Row, seconds: float, tls: ssl.SSLContext | None) -> float:
    """Run the load of a row on a new queue, and return the broker's CPU time for a message."""
    broker = listening.broker
    port = listening.tls_port if tls else broker.port

    def load() -> int:
        if row.kind == "client":
            return through_pika(port, "q0", seconds, tls).delivered
        with Preparing(port, tls) as client:
            return client.send_to_itself("q0", BATCH, BODY_BYTES, seconds)

    with prepared(broker.port, row):
        messages, spent_s = with_cpu([broker.child], load)
    return 1e6 * spent_s / messages
