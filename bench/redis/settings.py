"""`mini bench redis --settings`: what the settings that people turn on cost each server.

A server with the setting and one without it take many short turns, because the speed of a shared machine drifts within
seconds.  One client sends pipelines, so that system calls hide little of the cost.  The figure is the server's CPU time.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Any, NamedTuple

from bench.machine import facts, with_cpu
from bench.printer import Line, compared, heading, medians, quotient, table
from bench.redis.connection import Connection
from bench.redis.replication import REAL, SERVERS, TURNS, Start
from bench.redis.rows import ALLKEYS_LRU, EVERYSEC, Size
from bench.runner import Note, Samples, collect
from chaos.redis.wire import Command, as_bytes
from tooling.processes.peer import Peer

PIPELINE = 100  # requests
_QUEUED_SETS = PIPELINE - 2  # with MULTI and EXEC, they fill a pipeline
KEYS = 25_000  # that each server is given first; they do not fit into SMALL_LIMIT
SMALL_LIMIT = "3mb"
VALUE = b"x" * 100
PASSWORD = "secret"
USER_RULES = ("on", f">{PASSWORD}", "~app:*", "+@all", "-@dangerous")
SHARE = 0.1  # each load sends this part of the requests of a row of rows.py


class Setting(NamedTuple):
    """One row of each table."""

    directives: tuple[str, ...] = ()
    login: tuple[str, ...] = ()  # the arguments of AUTH
    subscription: str = ""  # the pattern to which a second client listens
    evicts: bool = False


SETTINGS = {
    "no setting": Setting(),
    "maxmemory, below the limit": Setting(("--maxmemory", "1gb", *ALLKEYS_LRU)),
    "maxmemory, evicting": Setting(("--maxmemory", SMALL_LIMIT, *ALLKEYS_LRU), evicts=True),
    "a password": Setting(("--requirepass", PASSWORD), login=(PASSWORD,)),
    "an ACL user with a key pattern": Setting(("--user", "app", *USER_RULES), login=("app", PASSWORD)),
    "the append-only file, everysec": Setting(EVERYSEC),
    "notifications of expired keys": Setting(("--notify-keyspace-events", "Ex"), subscription="__keyevent@0__:expired"),
    "notifications of all changes": Setting(("--notify-keyspace-events", "KEA"), subscription="__key*__:*"),
}


def get(number: int) -> list[Command]:
    return [(b"GET", b"app:%d" % (number % KEYS))]


def set_new(number: int) -> list[Command]:
    return [(b"SET", b"app:%d" % number, VALUE)]


def transaction(number: int) -> list[Command]:
    """Return the first hit of a rate limiter's window."""
    key = b"app:hits:%d" % number
    return [(b"MULTI",), (b"INCR", key), (b"EXPIRE", key, b"3600"), (b"EXEC",)]


def sets_in_transaction(number: int) -> list[Command]:
    """Return a pipeline of SETs within MULTI and EXEC, as redis-py's `pipeline()` sends it by default."""
    sets: list[Command] = [(b"SET", b"app:%d:%d" % (number, index), VALUE) for index in range(_QUEUED_SETS)]
    return [(b"MULTI",), *sets, (b"EXEC",)]


Load = Callable[[int], list[Command]]
"""Returns the requests of one operation.  Each call gets a new number."""

LOADS: dict[Load, str] = {
    get: f"GETs of {len(VALUE)} bytes",
    set_new: f"SETs of a new key with {len(VALUE)} bytes",
    transaction: "Transactions (MULTI, INCR of a new key, EXPIRE, EXEC)",
    sets_in_transaction: f"Transactions of {_QUEUED_SETS} SETs of a new key",
}


class Client:
    """Sends the loads to one server, and reads the notifications that they cause."""

    def __init__(self, peer: Peer, connection: Connection) -> None:
        self.peer = peer
        self.connection = connection
        self.subscriber: Connection | None = None
        self.numbers = count()

    def send(self, load: Load, pipelines: int) -> int:
        """Send one pipeline after the other, and return the number of operations."""
        operations = 0
        for _ in range(pipelines):
            requests: list[Command] = []
            while len(requests) < PIPELINE:
                requests += load(next(self.numbers))
                operations += 1
            self.connection.ask(*requests)
            if self.subscriber is not None:
                self.subscriber.discard_messages()
        return operations

    def cpu_us(self, load: Load, pipelines: int) -> float:
        """Send a load, and return the server's CPU time for each operation."""
        operations, cpu_s = with_cpu([self.peer.child], partial(self.send, load, pipelines))
        return 1e6 * cpu_s / operations


@contextmanager
def filled(start: Start, setting: Setting) -> Iterator[Client]:
    """Start a server with `setting`, give it KEYS keys, and yield its client."""
    with start(*setting.directives) as peer, ExitStack() as stack:
        connection = stack.enter_context(closing(Connection(peer.port)))
        if setting.login:
            connection.ask(as_bytes(["AUTH", *setting.login]))
        client = Client(peer, connection)
        client.send(set_new, KEYS // PIPELINE)
        if setting.subscription:
            client.subscriber = stack.enter_context(closing(Connection(peer.port)))
            client.subscriber.ask(as_bytes(["PSUBSCRIBE", setting.subscription]))
        yield client


def measure(start: Start, setting: Setting, pipelines: int) -> dict[str, float]:
    """Return each load's operations for a CPU-second with `setting` and without it."""
    figures = {}
    with filled(start, Setting()) as without, filled(start, setting) as with_setting:
        for load in LOADS:
            if load is get and setting.evicts:  # most keys are gone, so hits would be compared with misses
                continue
            without_us = 0.0
            with_us = 0.0
            for _ in range(TURNS):
                without_us += without.cpu_us(load, pipelines)
                with_us += with_setting.cpu_us(load, pipelines)
            figures[f"{load.__name__}_rates"] = 1e6 * TURNS / with_us
            figures[f"{load.__name__}_rates_without"] = 1e6 * TURNS / without_us
    return figures


@dataclass
class Results:
    """All figures of a run."""

    rounds: int
    figures: dict[str, dict[str, Samples]]  # by the title of the setting, and the server


def run(size: Size, note: Note) -> Results:
    """Measure each setting on both servers."""
    pipelines = max(round(size.requests * SHARE / TURNS / PIPELINE), 1)
    return Results(size.rounds, collect(size.rounds, SETTINGS, SERVERS, partial(measure, pipelines=pipelines), note))


def lines(results: Results) -> list[str]:
    """Return the report, which has a table for each load."""
    out = heading(f"Medians of {results.rounds} interleaved rounds. One client sends pipelines of {PIPELINE} requests.")
    for load, caption in LOADS.items():
        found: dict[str, Line] = {}
        for title, measured in results.figures.items():
            with_it = f"{load.__name__}_rates"
            without = f"{with_it}_without"
            found[title] = compared(measured, with_it, REAL) | medians(measured, without, "without")
            for name, samples in measured.items():
                found[title][f"{name} cost"] = quotient(samples.median(without), samples.median(with_it))
        out += table(
            f"{caption} for each CPU-second. The cost is the rate without the setting, divided by that with it.", found
        )
    return out


def as_json(results: Results) -> dict[str, Any]:
    """Return every figure of every round, to be saved as JSON."""
    settings = {title: {name: vars(each) for name, each in row.items()} for title, row in results.figures.items()}
    return facts() | {"rounds": results.rounds, "settings": settings}
