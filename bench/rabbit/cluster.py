"""`mini bench rabbit-cluster`: three of our nodes beside three of RabbitMQ, with one quorum queue.

    rates     confirmed publishes, and consuming with acks; each through the leader and through a follower
    idle      what empty quorum queues cost our nodes
    backlog   our cluster is filled until it blocks the publisher; then a follower is killed and started again

The baseline is that of `mini bench rabbit`.  It is one process, so it shows what the load costs without any replication.
"""

import re
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from bench.machine import cpu_seconds, peak_mb, with_cpu
from bench.printer import MINI, RATIOS, Aim, by_server, compared, heading, judged, medians, table
from bench.rabbit.load import Preparing, binary, drive, version_at
from bench.rabbit.rows import KEPT, QUORUM, REAL, Broker, baseline, fill, start_seconds
from bench.runner import Note, collect, may_be_absent
from tooling.processes.child import Child, ChildError
from tooling.processes.rabbit import newest_script, rabbitmq_cluster
from tooling.processes.rabbit_cluster import Cluster

AIMS = Aim("rates", 2, at_least=True, against=REAL.name), Aim("cpu_us", 1, against=REAL.name)
ROWS = {
    # title: whether it consumes, and the position of the node, where the leader is first
    "publish, through the leader": (False, 0),
    "publish, through a follower": (False, -1),
    "consume, through the leader": (True, 0),
    "consume, through a follower": (True, -1),
}


@dataclass(frozen=True)
class Size:
    """How much is measured."""

    rounds: int = 5
    seconds: float = 1.5
    drained: int = 20_000  # messages that a consumer finds
    idle_queues: int = 1000
    limits: Sequence[int] = (25_600_000, 256_000_000)  # of the backlog
    bodies: Sequence[int] = (100, 100_000)


@dataclass(frozen=True)
class Node:
    """One of our nodes."""

    port: int
    child: Child


@contextmanager
def ours(*options: str) -> Iterator[list[Node]]:
    """Run three nodes for the length of a block.  The leader is the first."""
    with tempfile.TemporaryDirectory(prefix="mini-rabbit-") as folder, Cluster(Path(folder), 3, options) as cluster:
        nodes = [Node(cluster.ports[name], cluster.children[name]) for name in cluster.names]
        yield sorted(nodes, key=last_term_led, reverse=True)


def last_term_led(node: Node) -> int:
    """Return the last term in which a node was the leader, as its log says, or 0."""
    return max(map(int, re.findall(r"is the leader of term (\d+)", node.child.log.read_text())), default=0)


@contextmanager
def one_baseline() -> Iterator[list[Broker]]:
    with baseline() as broker:
        yield [broker]


CONTESTANTS: dict[str, Callable[[], AbstractContextManager[Sequence[Broker]]]] = {
    REAL.name: lambda: rabbitmq_cluster(script=newest_script()),
    MINI: ours,
    "floor": one_baseline,
}


def measure_rate(nodes: Sequence[Broker], consumes: bool, position: int, size: Size) -> dict[str, float]:
    """Return the rate through one node, and the CPU time of all nodes for a message.  Raises ChildError, OSError."""
    with Preparing(nodes[0].port) as client:
        client.queue("q0", durable=True, arguments=QUORUM)  # in RabbitMQ, the declaring node becomes the leader
        load = [*KEPT, f"--seconds={size.seconds}"]
        if consumes:
            fill(nodes[0].port, size.drained, "--publishers=1", "--persistent", "--window=2000")
            load = ["--consumers=1", "--ack", "--prefetch=100", f"--count={size.drained}", "--seconds=60"]
        measured, spent_s = with_cpu([node.child for node in nodes], lambda: drive(nodes[position].port, *load))
        client.delete_queue("q0")
    if measured.refused:
        raise ChildError(f"{measured.refused} messages were refused")
    done = measured.delivered if consumes else measured.confirmed
    return {"rates": done / measured.seconds, "cpu_us": 1e6 * spent_s / max(done, 1)}


def measure_idle(size: Size) -> dict[str, float]:
    """Return the cores that our three nodes use together, without queues and with many idle ones."""

    def cores() -> float:
        return with_cpu([node.child for node in nodes], lambda: time.sleep(3 * size.seconds))[1] / (3 * size.seconds)

    with ours() as nodes, Preparing(nodes[0].port) as client:
        line = {"no queue": cores()}
        for number in range(size.idle_queues):
            client.queue(f"q{number}", durable=True, arguments=QUORUM)
        return line | {f"{size.idle_queues:,} queues": cores()}


def measure_backlog(limit: int, body_bytes: int) -> dict[str, float]:
    """Fill a new cluster up to `limit`, and restart a follower.  Raises ChildError if it lacks a confirmed message."""
    with ours("--cluster-backlog-limit", str(limit)) as nodes:
        leader = nodes[0]
        follower = nodes[-1]
        first_term = last_term_led(leader)
        with Preparing(leader.port) as client:
            client.queue("q0", durable=True, arguments=QUORUM)
            confirmed, pause_s = client.publish_until_blocked("q0", body_bytes)
        line: dict[str, float] = {
            "messages": confirmed,
            "elections": max(map(last_term_led, nodes)) - first_term,
            "longest pause, ms": 1000 * pause_s,
            "peak MB": max(peak_mb(node.child) for node in nodes),
        }
        follower.child.kill()
        line |= {"start, s": start_seconds(follower, 0), "start, CPU s": cpu_seconds(follower.child)}
        with Preparing(follower.port) as client:
            if (found := client.queue("q0", passive=True)) < confirmed:
                raise ChildError(f"{found} of {confirmed} messages are back")
        return line


def run(size: Size, names: Sequence[str], note: Note = lambda _: None) -> list[str]:
    """Measure the named contestants, and return the report.  Raises ChildError, PeerMissing, OSError."""
    binary()
    absent: dict[str, str] = {}
    with ExitStack() as stack:
        clusters = {}
        for name in names:
            note(f"starting {name}")
            with may_be_absent(name, absent):
                clusters[name] = stack.enter_context(CONTESTANTS[name]())
        version = version_at(clusters[REAL.name][0].port) if REAL.name in clusters else ""
        found = collect(size.rounds, ROWS, clusters, lambda nodes, row: measure_rate(nodes, *row, size), note, True)
    rates = {
        title: compared(measured, "rates", REAL.name) | medians(measured, "cpu_us", "µs") | judged(measured, *AIMS)
        for title, measured in found.items()
    }
    idle = {}
    backlogs = {}
    if MINI in clusters:
        # Each of these measurements starts a cluster of its own, so `collect` gets no running server.
        idling = collect(size.rounds, {"idle queues": size}, {MINI: None}, lambda _, row: measure_idle(row), note)
        idle = by_server(idling["idle queues"])
        fillings = {
            f"{limit / 1e6:g} MB of messages of {body_bytes:,} B": (limit, body_bytes)
            for body_bytes in size.bodies
            for limit in size.limits
        }
        filled = collect(size.rounds, fillings, {MINI: None}, lambda _, row: measure_backlog(*row), note)
        backlogs = {title: by_server(measured)[MINI] for title, measured in filled.items()}
    method = (
        f"Medians of {size.rounds} interleaved rounds after a warm-up. In the first table, messages are persistent "
        f"and have 100 bytes. A publisher has 100 confirms outstanding, for {size.seconds:g} s. A consumer has a "
        f"prefetch of 100, and acknowledges each of {size.drained:,} messages."
    )
    return [
        *heading(f"{method}{version} {RATIOS}", absent),
        *table("Messages a second with one quorum queue, and the CPU time of all nodes together for each.", rates),
        *table("The cores that three idle nodes use together.", idle),
        *table("Transient messages fill the backlog to its limit. Then a follower is killed and started.", backlogs),
    ]
