"""`mini bench raft`: what a proposal costs when it has a `Ready` of its own, and when it shares one.

Three nodes run in this process, without a network and without disks.
"""

import time
from collections.abc import Mapping
from random import Random

from bench.printer import heading, medians, table
from bench.runner import Note, collect
from raft.membership import Membership
from raft.messages import SavedState
from raft.node import Node, Role, Settings

READIES = 1000


def deliver_all(nodes: Mapping[int, Node]) -> None:
    """Deliver messages until no node has anything left to do."""
    while any(node.has_ready() for node in nodes.values()):
        for node in nodes.values():
            ready = node.ready()
            for message in ready.messages_at_once + ready.messages:
                nodes[message.to].step(message)
            node.advance(ready)


def measure(size: int, at_once: int) -> dict[str, float]:
    """Elect a leader among `size` nodes, and return the CPU time of all of them for one committed proposal."""
    members = range(1, size + 1)
    nodes = {id: Node(id, SavedState.bootstrap(Membership.of(*members)), Settings(), Random(id)) for id in members}
    while nodes[1].role is not Role.LEADER:
        nodes[1].tick()
        deliver_all(nodes)
    since = time.process_time()
    for _ in range(READIES):
        for _ in range(at_once):
            nodes[1].propose(b"x = 1")
        deliver_all(nodes)
    return {"cpu_us": 1e6 * (time.process_time() - since) / (READIES * at_once)}


def run(rounds: int, note: Note) -> list[str]:
    """Measure, and return the report."""
    found = collect(rounds, {f"{count} at once": count for count in (1, 10, 100)}, {"three nodes": 3}, measure, note)
    lines = {title: medians(measured, "cpu_us") for title, measured in found.items()}
    return heading(f"Medians of {rounds} interleaved rounds.") + table("CPU time for one proposal, in µs.", lines)
