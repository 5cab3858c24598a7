"""Shrinks a failure: leaves out steps, replays the rest, and keeps the shorter run if it breaks the same rule.

Large blocks go first, as in delta debugging.  Then come pairs, because two nodes may have to lose a term together.
"""

from collections.abc import Callable, Collection, Iterator
from itertools import combinations
from typing import NamedTuple

from .cluster import Calm, Cluster, Step
from .progress import calm
from .protocol import Message
from .rules import Rule, Violation


class FailedRun(NamedTuple):
    cluster: Cluster
    violation: Violation

    @property
    def node(self) -> int:
        return self.cluster.steps[-1].node if self.violation.node is None else self.violation.node

    @property
    def ending(self) -> Calm | None:
        """The calm in which progress has failed.  It is never shrunk, since any Raft is stuck without its messages."""
        return self.cluster.calm if self.violation.rule in (Rule.PROGRESS, Rule.QUIET) else None

    @property
    def positions(self) -> range:
        """The steps that lead to the failure, without the first start of each node."""
        return range(len(self.cluster.all), self.ending.first_step if self.ending else len(self.cluster.steps))

    def number_of(self, position: int) -> int:
        """Return the number that a learner sees for a step.  The first starts are all step 0."""
        return max(0, position - len(self.cluster.all) + 1)


def shrink(failed: FailedRun, goes_on: Callable[[FailedRun], bool]) -> FailedRun:
    """Return the shortest run that was found.  Before each replay, `goes_on` gets the best so far, and may end the search."""
    for omissions in (blocks, pairs, blocks):
        length = None
        while length != len(failed.positions):
            length = len(failed.positions)
            # Both kinds of omission begin at the end, so a success does not move the steps that are tried next.
            for omitted in omissions(failed.positions):
                if max(omitted) not in failed.positions:
                    continue
                if not goes_on(failed):
                    return failed
                shorter = replay(failed, omitted)
                if shorter and shorter.violation.rule == failed.violation.rule:
                    failed = shorter
    return failed


def blocks(positions: range) -> Iterator[Collection[int]]:
    size = len(positions)
    while size:
        for end in range(len(positions), 0, -size):
            yield positions[max(0, end - size) : end]
        size //= 2


def pairs(positions: range) -> Iterator[Collection[int]]:
    return combinations(reversed(positions), 2)


def replay(failed: FailedRun, omitted: Collection[int]) -> FailedRun | None:
    """Take the steps of a run again, except some.  Return the new run if it fails too."""
    old = failed.cluster
    new = Cluster(old.programs, old.level)
    replayed: dict[int, Step] = {}
    try:
        new.start()
        for position in failed.positions:
            step = old.steps[position]
            if position in omitted:
                continue
            event = counterpart(step.event, old, new, replayed) if isinstance(step.event, Message) else step.event
            if event is not None:
                replayed[position] = new.step(step.node, event)
        if failed.ending:
            calm(new, failed.ending.nodes)
    except Violation as violation:
        return FailedRun(new, violation)
    return None


def counterpart(message: Message, old: Cluster, new: Cluster, replayed: dict[int, Step]) -> Message | None:
    """Return the message that takes the place of an old one.  It is never made up: a node has sent it in the new run.

    It comes from the same step if possible.  Otherwise it is the latest of that kind between the same nodes.
    """

    def alike(messages: list[Message]) -> list[Message]:
        route = (message.kind, message.source, message.target)
        return [each for each in messages if (each.kind, each.source, each.target) == route]

    candidates = []
    if message.sent_at in replayed:
        rank = alike(old.steps[message.sent_at].answer.send).index(message.original or message)
        candidates = alike(replayed[message.sent_at].answer.send)[: rank + 1]
    candidates = candidates or alike(new.sent)
    if not candidates:
        return None
    return candidates[-1].shortened(len(message.entries)) if message.original else candidates[-1]
