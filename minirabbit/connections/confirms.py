"""Publisher confirms: which publishes of a channel are safe, and how to say so with few acks.

After Confirm.Select the publishes of a channel are numbered from 1.  Each is confirmed by an ack, or by a nack if a
queue refused it.  A transient message is safe at once; a persistent one that a durable queue keeps is safe when its
batch of the message log is durable.  So publishes become safe out of order:

    published     1   2   3   4   5   6         2 and 4 are persistent and wait for the disk
    safe now      x       x       x   x

    sent now      ack 1 multiple, ack 3, ack 5, ack 6
    after fsync   ack 4 multiple                confirms 2 and 4

`multiple` means "all up to this number", so it may reach only to the number before the smallest one that is still open.
An ack that reached further would confirm what a power failure can take back.

This file has the rule, and keeps the numbers.  `confirm` (handlers/publish.py) calls it for each publish.

Source: https://www.rabbitmq.com/docs/confirms.
"""

from bisect import bisect_left
from collections import deque
from typing import NamedTuple

from minirabbit.message import Message

UNCONFIRMED_MAX = 50_000
"""With this many open publishes on a channel, its connection is not read.  Each takes memory until a stalled disk goes on."""


def waits_for_fsync(message: Message) -> bool:
    """Return whether a message is safe only after an fsync: it is persistent, and a queue has put it into the log."""
    return message.persistent and message.number != 0


class Answer(NamedTuple):
    """A confirm: one Basic.Ack or Basic.Nack to a publisher."""

    accepted: bool
    tag: int
    multiple: bool


class Run:
    """Publishes that follow one another and wait for the same batch of the log."""

    __slots__ = ("batch", "first", "last")

    def __init__(self, batch: int, first: int) -> None:
        self.batch = batch
        self.first = self.last = first


class Confirms:
    """The open and the confirmed publishes of one channel.

    For each publish exactly one of `accept`, `refuse` and `wait_for` is called; `take` returns the confirms.

    last_tag  the number of the latest publish
    answered  how many publishes have got their ack or nack
    """

    __slots__ = ("_refused", "_safe", "_waiting", "answered", "last_tag")

    def __init__(self) -> None:
        self.last_tag = 0
        self.answered = 0
        self._safe: list[int] = []  # to be acked by the next `take`
        self._refused: list[int] = []  # to be nacked by the next `take`
        self._waiting: deque[Run] = deque()  # for the disk: ordered by number and by batch at once

    def accept(self) -> None:
        """Record that the next publish can be acked at once."""
        tag = self.last_tag + 1
        self.last_tag = tag
        self._safe.append(tag)

    def refuse(self) -> None:
        """Record that a queue refused the next publish."""
        self.last_tag += 1
        self._refused.append(self.last_tag)

    def wait_for(self, batch: int) -> bool:
        """Record that the next publish waits until this batch is durable.  Return whether it is the first to wait for it."""
        tag = self.last_tag + 1
        self.last_tag = tag
        waiting = self._waiting
        if waiting:
            run = waiting[-1]
            if run.batch == batch:
                if run.last == tag - 1:
                    run.last = tag
                else:
                    waiting.append(Run(batch, tag))
                return False
        waiting.append(Run(batch, tag))
        return True

    def on_durable(self, batch: int) -> None:
        """Mark the publishes up to this batch of the log as safe."""
        waiting = self._waiting
        while waiting and waiting[0].batch <= batch:
            run = waiting.popleft()
            self._safe.extend(range(run.first, run.last + 1))

    def give_up(self) -> None:
        """Refuse all publishes that wait for the disk, which cannot be written.  A nack guarantees nothing."""
        for run in self._waiting:
            self._refused.extend(range(run.first, run.last + 1))
        self._waiting.clear()

    @property
    def waits(self) -> bool:
        """Whether a publish waits for the disk."""
        return bool(self._waiting)

    @property
    def unconfirmed(self) -> int:
        """How many publishes wait for their ack or nack."""
        return self.last_tag - self.answered

    def _smallest_open(self) -> int:
        """Return the first publish that still waits, or the next one if none does."""
        return self._waiting[0].first if self._waiting else self.last_tag + 1

    def take(self) -> list[Answer]:
        """Return the acks and nacks for all that was decided since the last call."""
        safe = self._safe
        refused = self._refused
        self._safe = []
        self._refused = []
        self.answered += len(safe) + len(refused)

        refused.sort()
        confirms = [Answer(accepted=False, tag=tag, multiple=False) for tag in refused]
        if not safe:
            return confirms
        safe.sort()  # nearly sorted already, so this takes linear time

        # One ack with `multiple` covers the safe publishes before the first one that waits or was refused.
        smallest_open = self._smallest_open()
        limit = min(smallest_open, refused[0]) if refused else smallest_open
        covered = bisect_left(safe, limit)  # how many of them are below the limit
        if covered:
            highest_covered = safe[covered - 1]
            multiple = covered > 1
            confirms.append(Answer(True, highest_covered, multiple))

        # Each of the others needs an ack of its own.
        for tag in safe[covered:]:
            confirms.append(Answer(True, tag, multiple=False))
        return confirms
