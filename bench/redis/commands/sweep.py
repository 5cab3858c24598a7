"""Times the cells of `mini bench redis-commands`, and compares the servers' replies.

Each cell begins with empty servers, which get its keys.  Then the servers take short turns.  In a turn, one client sends
the request several times, and waits for each reply.  The figure is the server's CPU time for a request.

Other processes can only add to that time, so the cheapest rounds count.  The client and the servers are pinned to one
core.  Otherwise the same request costs up to three times as much, depending on where the kernel runs them.
"""

import math
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from functools import partial
from statistics import mean
from typing import NamedTuple

from bench.machine import with_cpu
from bench.redis.commands.cells import Cell, Row
from bench.redis.commands.data import LARGE, SMALL, STORED, Data, Size, Words
from bench.redis.commands.replies import difference
from bench.redis.connection import Connection, Replies
from bench.redis.replication import REAL, SERVERS, Start
from bench.runner import Note, Samples, turns
from chaos.redis.wire import Command, as_bytes
from tooling.processes.child import ChildError
from tooling.processes.peer import Peer
from tooling.processes.redis import mini_redis

OTHER = "other mini"
CHEAPEST = 2  # rounds that count
WARM_UPS = 3  # requests
TURN_S = 0.01  # of the slowest server's CPU time
REPETITIONS_MAX = 100  # in a turn
PIPELINE = 500  # requests that fill keys
DIRECTIVES = ("--enable-debug-command", "yes")


@dataclass
class Results:
    """All figures of a run."""

    rounds: int
    seed: int
    sizes: dict[str, Size]
    version: str = ""  # of redis-server
    cpu_us: dict[Cell, dict[str, float]] = field(default_factory=dict)  # for one request, by the name of the server
    lacking: list[Cell] = field(default_factory=list)  # this redis-server does not have their commands or options
    faults: list[str] = field(default_factory=list)


class Repetition(NamedTuple):
    """The requests of a row, with one draw of their arguments."""

    before: list[Command]
    timed: list[Command]
    after: list[Command]


def draw(row: Row, data: Data) -> Repetition:
    """Return the requests of `row` with new arguments."""
    drawn: dict[str, Words] = {}
    repetition = Repetition(*(data.requests(template, drawn) for template in (row.before, row.request, row.after)))
    if "key" in drawn:
        repetition.after.extend(data.requests("DEL key", drawn))
    return repetition


class Client:
    """The connections of one cell to one server."""

    def __init__(self, peer: Peer, row: Row, stack: ExitStack) -> None:
        self.child = peer.child
        self.connection = stack.enter_context(closing(Connection(peer.port)))
        self.subscribers = []
        for request in row.subscribers:
            subscriber = stack.enter_context(closing(Connection(peer.port)))
            subscriber.ask(as_bytes(request.split()))
            self.subscribers.append(subscriber)

    def fill(self, requests: Sequence[Command]) -> None:
        """Empty the server, and send `requests`."""
        self.connection.ask((b"FLUSHALL",))
        for first in range(0, len(requests), PIPELINE):
            self.connection.ask(*requests[first : first + PIPELINE])

    def take_turn(self, repetitions: Sequence[Repetition]) -> tuple[list[Replies], float]:
        """Send the repetitions.  Return all replies, and the server's CPU seconds for the timed requests."""
        replies = [self.connection.ask(*each.before) for each in repetitions]
        self.connection.ask((b"PING",))  # a server may still clean up after a reply, and that must not be timed
        timed_replies, cpu_s = with_cpu([self.child], partial(self._send_timed, repetitions))
        replies += timed_replies
        replies += [self.connection.ask(*each.after) for each in repetitions]
        return replies, cpu_s

    def _send_timed(self, repetitions: Sequence[Repetition]) -> list[Replies]:
        replies = []
        for each in repetitions:
            replies.append(self.connection.ask(*each.timed))
            replies += [subscriber.receive(1) for subscriber in self.subscribers]
        return replies


def fill(clients: Mapping[str, Client], row: Row, data: Data) -> None:
    """Give each server the keys that `row` needs, and no others."""
    requests = [request for word in STORED if word in row.words for request in data.filling(word)]
    for client in clients.values():
        client.fill(requests)
    if "payload" in row.words:
        (data.payload,) = clients[REAL].connection.ask(as_bytes(["DUMP", row.stored])).values


def warm_up(clients: Mapping[str, Client], row: Row, data: Data) -> int:
    """Send the request a few times to each server.  Return how many repetitions fit into a turn."""
    trials = [draw(row, data) for _ in range(WARM_UPS)]
    longest_s = 0.0
    for client in clients.values():
        # A trial may load a library, build an index or collect garbage.  So the cheapest one counts.
        costs_s = [with_cpu([client.child], partial(client.take_turn, [trial]))[1] for trial in trials]
        longest_s = max(longest_s, min(costs_s))
    count = min(math.ceil(TURN_S / longest_s), REPETITIONS_MAX)
    if row.changes_size:  # a value must neither run empty nor grow to many times its size
        count = min(count, data.size.elements)
    return count


def measure(peers: Mapping[str, Peer], row: Row, data: Data, rounds: int) -> dict[str, float]:
    """Return each server's CPU µs for one request.  Raises ChildError if a request fails or the replies differ."""
    samples = {name: Samples() for name in peers}
    replies: dict[str, list[Replies]] = {name: [] for name in peers}
    with ExitStack() as stack:
        clients = {name: Client(peer, row, stack) for name, peer in peers.items()}
        fill(clients, row, data)
        count = warm_up(clients, row, data)
        repetitions = {number: [draw(row, data) for _ in range(count)] for number in range(1, rounds + 1)}
        for number, _, name in turns(rounds, {row.request: row}, clients, note=lambda _: None):
            received, cpu_s = clients[name].take_turn(repetitions[number])
            replies[name] += received
            samples[name].add(cpu_us=1e6 * cpu_s / count)

    for name in peers:
        for expected, actual in zip(replies[REAL], replies[name], strict=True):
            if text := difference(expected, actual, row.replies):
                raise ChildError(f"{name} has replied {text}")
    return {name: mean(sorted(each.of("cpu_us"))[:CHEAPEST]) for name, each in samples.items()}


@contextmanager
def on_one_core() -> Iterator[None]:
    """Pin this thread, and the processes that it starts, to one core.  Raises OSError if the system cannot."""
    if sys.platform != "linux":
        raise OSError("this benchmark needs Linux, because it pins the servers to one core")
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {max(cores)})
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)


@contextmanager
def started(servers: Mapping[str, Start], *directives: str) -> Iterator[dict[str, Peer]]:
    with ExitStack() as stack:
        yield {name: stack.enter_context(start(*DIRECTIVES, *directives)) for name, start in servers.items()}


def version_and_commands(peer: Peer) -> tuple[str, set[str]]:
    """Return the version of a server, and the names of its commands in upper case."""
    with closing(Connection(peer.port)) as connection:
        hello, names = connection.ask((b"HELLO",), (b"COMMAND", b"LIST")).values
    return hello[hello.index(b"version") + 1].decode(), {name.decode().upper() for name in names}


def run(
    cells: Sequence[Cell], rounds: int, seed: int, scale: float, note: Note, other_mini: str | None = None
) -> Results:
    """Measure the cells.  `other_mini` is the command `mini` of another version, which then takes turns too."""
    results = Results(rounds, seed, {size.name: size.scaled(scale) for size in (SMALL, LARGE)})
    servers = dict(SERVERS)
    if other_mini:
        servers[OTHER] = partial(mini_redis, mini=other_mini)
    with on_one_core(), started(servers) as shared_peers:
        results.version, commands = version_and_commands(shared_peers[REAL])
        version = tuple(map(int, results.version.split(".")))
        for number, cell in enumerate(cells, start=1):
            if not cell.commands <= commands or version < cell.row.since:
                results.lacking.append(cell)
                continue
            note(f"{number} of {len(cells)}: {cell.name}")
            data = Data(results.sizes[cell.size], f"{seed} {cell.name}")
            with ExitStack() as stack:
                directives = cell.row.directives
                peers = stack.enter_context(started(servers, *directives)) if directives else shared_peers
                try:
                    results.cpu_us[cell] = measure(peers, cell.row, data, rounds)
                except ChildError as error:
                    results.faults.append(f"{cell.name}: {error}")
    return results
