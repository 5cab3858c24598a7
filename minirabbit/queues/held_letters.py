"""At-least-once dead-lettering: a quorum queue holds its dead letters until every target queue has them.

  letter ──▶ held ── each target has room ──▶ in the targets, and settled here: one batch of the log
               ▲ │
               └─┘   no exchange, no route, or a target is full: another attempt follows within a second

A held letter is a row of the message log.  It has the number of its queue and the priority HELD, which no other message of
a quorum queue has.  So after a crash it is held again, and no consumer of the queue gets it.  Usually the first attempt
succeeds in the turn in which the message was dead-lettered, and then that row is never written.

Only memory knows which targets have a letter that others have refused.  After a restart those targets get it again, which
is why the guarantee is "at least once".

Source: https://www.rabbitmq.com/docs/quorum-queues#dead-lettering; RabbitMQ 3.13's `rabbit_fifo_dlx_worker`, which tries
again only after three minutes.
"""

import logging
from contextlib import nullcontext
from typing import TYPE_CHECKING

from minirabbit.queues.dead_letters import dead_letter_of
from minirabbit.queues.entry import Entry
from minirabbit.queues.limits import DEAD_LETTER_WORK
from minirabbit.queues.queue import Queue
from serving.background import isolated

if TYPE_CHECKING:
    from minirabbit.message import Message
    from minirabbit.store.contract import Recovered

logger = logging.getLogger("minirabbit")

HELD = 1
"""The priority that marks a held dead letter in the log."""
RETRY_MIN_MS = 10
RETRY_MAX_MS = 1000
"""The pause between two attempts.  It is short after a success, and doubles while no letter gets through."""
FAILURES_MAX = 32
"""An attempt ends when this many letters have failed.  Up to that number, a letter that fails does not delay later ones."""
UNDER_WAY = "its target has not answered yet"
"""The one obstacle that needs no warning.  In a cluster, a letter takes a moment to reach a classic queue."""


def full_target(target: Queue) -> str:
    """Return the obstacle of a letter for which `target` has no room."""
    return f"queue '{target.name}' is full"


class HeldLetters(Queue):
    """The held dead letters of one queue.  They wait as the messages of any queue do, so the log can take them out of memory.

    source        the queue that dead-lettered them
    offered       the position of the letter that was offered last
    forwarded_ms  when a letter last got through
    """

    __slots__ = ("_pause_ms", "_reached", "_warned", "forwarded_ms", "offered", "source")

    def __init__(self, source: Queue) -> None:
        super().__init__(source.host, source.name, durable=True, number=source.number)
        self.source = source
        self.offered = 0
        self.forwarded_ms = 0
        self._pause_ms = RETRY_MIN_MS
        self._warned = False  # whether the log has told of the present obstacle
        self._reached: dict[int, set[int]] = {}  # the position of a letter -> the numbers of the queues that have it

    def hold(self, message: Message, reason: str) -> None:
        """Keep a dead-lettered message.  Its exchange and routing key are chosen later, since a policy may change them."""
        letter = dead_letter_of(
            message, self.name, reason, self.host.wall_ms, message.exchange, version=self.host.version
        )
        entry = Entry(letter, self, priority=HELD)
        self.log(entry)
        self.large_headers.add(entry)
        self.enqueue(entry)
        self.forward_soon()

    def recover(self, recovered: Recovered) -> None:
        """Take over the letters that were held when the server stopped."""
        super().recover(recovered)
        self.forward_soon()

    def forward_soon(self) -> None:
        """Ask the host for an attempt, at the latest when this turn ends."""
        self.host.forward_soon(self)

    def forward(self, *, isolate: bool = False) -> None:
        """Try to hand the letters to their targets, the oldest first.  Set a timer if some are left.

        isolate   an exception is reported, and counts as a failed attempt.  Replicas must not use this: the nodes of all
                  releases must skip the same letters
        """
        timers = self.timers
        failed: list[Entry] = []

        # While the disk refuses writes, forwarded letters would pile up in memory.
        may_go_on = self.store.refusing is None
        while may_go_on and self.ready_count > len(failed) and timers.work_left > 0:
            entry = None
            is_done = False
            with isolated("forwarding a held dead letter") if isolate else nullcontext():
                entry = self.take()
                is_done = self._try_forward(entry)

            if entry is None:  # the log could not be read
                may_go_on = False
            elif is_done:
                timers.work_left -= len(entry.message.body) + DEAD_LETTER_WORK
                self.forget(entry)
                self.forwarded_ms = self.host.now_ms
                self._pause_ms = RETRY_MIN_MS
            else:
                # The letter counts against the queue's limits again at once, but returns to the line after the loop.
                self.ready_count += 1
                self.ready_bytes += len(entry.message.body)
                failed.append(entry)
                may_go_on = len(failed) < FAILURES_MAX

        if not self.ready_count:
            self._warned = False
            timers.cancel(self, HeldLetters.forward_soon)
            return
        for entry in failed:
            self.ready.put_back(entry)
        has_untried = may_go_on and self.ready_count > len(failed)
        delay_ms = 0 if has_untried else self._pause_ms
        timers.at(self.host.now_ms + delay_ms, self, HeldLetters.forward_soon)
        self._pause_ms = min(2 * self._pause_ms, RETRY_MAX_MS)

    def _try_forward(self, entry: Entry) -> bool:
        """Offer a letter to the targets that do not have it yet.  Return whether it need not be held any longer."""
        if not entry.position:
            self._last_position += 1
            entry.position = self._last_position
        self.offered = entry.position
        reached = self._reached.setdefault(entry.position, set())  # it stays there if the next line raises
        obstacle = self.host.forward_letter(self.source, entry.message, reached)
        del self._reached[entry.position]
        if not obstacle:
            return True

        keeps = self.source.rules.at_least_once  # a policy may have ended the guarantee
        if keeps:
            self._reached[entry.position] = reached
        drops_last_letter = not keeps and not self.ready_count
        if obstacle != UNDER_WAY and (not self._warned or drops_last_letter):
            self._warned = True
            fate = "wait" if keeps else "are dropped, because its strategy is no longer at-least-once"
            logger.warning("Dead letters of queue '%s' in vhost '%s' %s: %s", self.name, self.host.name, fate, obstacle)
        return not keeps

    def note_reached(self, position: int, target: int) -> None:
        """Record that the queue with the number `target` has the letter at this position, which was under way."""
        if position in self._reached:
            self._reached[position].add(target)
            self.forward_soon()

    def delete(self) -> int:
        """Forget the letters, because their queue is deleted.  Return how many there were."""
        self.timers.cancel(self, HeldLetters.forward_soon)
        return super().delete()
