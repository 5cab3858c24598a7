"""One run of the learner's nodes.  Nothing happens in it except by a call of `step`, so the list of steps replays it."""

import json
from collections.abc import Collection, Sequence
from copy import copy
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import NamedTuple

from .history import History
from .judge import Judge, NodeState
from .program import Program
from .protocol import Answer, Event, Message, Read, Request, Write, fields_of, parse_answer
from .rules import Rule, Violation

MESSAGES_MAX = 5000  # that may follow from one timeout or request


class Level(IntEnum):
    """What a stage asks of a node, besides all that the earlier stages ask."""

    VOTES = 1
    ELECTION = 2
    REPLICATION = 3
    COMMIT = 4
    RESTARTS = 5
    CLIENTS = 6
    SNAPSHOTS = 7
    CHAOS = 8


@dataclass(eq=False)
class Step:
    node: int
    event: Event
    line: str
    state: NodeState  # of that node, after the step
    answer_line: str = ""
    answer: Answer = field(default_factory=Answer)
    printed: bytes = b""


class Calm(NamedTuple):
    """A time without faults, in which some nodes must make progress."""

    first_step: int
    nodes: Sequence[int]


class Cluster:
    """Each method that takes a step raises Violation."""

    def __init__(self, programs: Sequence[Program], level: Level) -> None:
        self.programs = programs
        self.level = level
        self.all = list(range(len(programs)))
        self.judge = Judge(len(programs), needs_saved_votes=level >= Level.RESTARTS)
        self.nodes = self.judge.nodes
        self.history = History()
        self.steps: list[Step] = []
        self.sent: list[Message] = []
        self.in_flight: list[Message] = []
        self.calm: Calm | None = None

    def step(self, node: int, event: Event) -> Step:
        """Give a node one line, judge its answer, and put its messages in flight."""
        fields = fields_of(event)
        if event == "start":
            fields |= {"id": node, "members": self.all, "saved": self.nodes[node].disk}
        if isinstance(event, Request):
            self.history.begin(node, event)
        before = copy(self.nodes[node])
        step = Step(node, event, json.dumps(fields), before)
        self.steps.append(step)
        try:
            step.answer_line = self.programs[node].ask(step.line)
            step.answer = parse_answer(step.answer_line)
            self.judge.check(before, event, step.answer)
            self.history.check(node, step.answer, self.judge.committed)
        finally:
            step.printed = self.programs[node].printed
            step.state = copy(self.nodes[node])
        for message in step.answer.send:
            message.sent_at = len(self.steps) - 1
            if self.level > Level.VOTES or message.kind == "request_vote":
                self.sent.append(message)
                self.in_flight.append(message)
        return step

    def start(self) -> None:
        for node in self.all:
            self.step(node, "start")

    def kill_and_restart(self, node: int) -> None:
        """Give a node a new process.  Random runs only send `start`, which is much faster."""
        self.programs[node].stop()
        self.step(node, "start")

    def steps_since_start(self, node: int) -> list[Step]:
        own = [step for step in self.steps if step.node == node]
        starts = [position for position, step in enumerate(own) if step.event == "start"]
        return own[max(starts, default=0) :]

    # -- Clients

    def write(self, node: int, client: str = "ann", key: str = "x") -> Write:
        write = self.history.new_write(client, key)
        self.step(node, write)
        return write

    def retry(self, node: int, write: Write) -> Write:
        again = replace(write, id=self.history.next_id())
        self.step(node, again)
        return again

    def read(self, node: int, key: str = "x") -> Read:
        read = Read(self.history.next_id(), key)
        self.step(node, read)
        return read

    # -- The network

    def deliver(self, *messages: Message) -> None:
        for message in messages:
            self.step(message.target, message)

    def take(self, nodes: Collection[int]) -> list[Message]:
        """Empty the network.  Return the messages between some nodes; the others are lost."""
        taken = [message for message in self.in_flight if message.source in nodes and message.target in nodes]
        self.in_flight = []
        return taken

    def exchange(self, nodes: Collection[int]) -> None:
        """Deliver the messages between some nodes in order, until none is left."""
        limit = len(self.steps) + MESSAGES_MAX
        while self.in_flight:
            self.deliver(*self.take(nodes))
            if len(self.steps) > limit:
                raise Violation(Rule.QUIET, f"The nodes still answer each other after {MESSAGES_MAX:,} messages.")
