"""What the broker does when a test has moved its clock forward (serving/advancing.py).

Suppose that a message expires after an hour, and its dead letter after another hour in the next queue:

    one jump of 2 h       ──────────────────────────────────▶ expires, and its second hour begins too late
    a step to each timer  ───────────────▶ expires ─────────▶ expires again

A dead letter gets its next time to live when it arrives.  So the broker says when its next timer is due, and the test's
clock goes there first.  In a cluster, all nodes read the same clock, and each step waits for all of them.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from minirabbit.queues import limits
from minirabbit.queues.held_letters import RETRY_MAX_MS, HeldLetters
from serving.advancing import CaughtUp

if TYPE_CHECKING:
    from minirabbit.cluster.member import Member
    from minirabbit.server import Server

POLL_S = 0.001
ASK_AGAIN_S = 0.1
RETRIES: tuple[Callable[[Any], None], ...] = (HeldLetters.forward_soon, limits.catch_up)
"""The timers that set themselves again for as long as something is in their way, which may never end."""


class Follower:
    """Runs the timers of a server's queues, and waits until their dead letters have arrived."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._broker = server.broker
        self._counts: object = None  # the queues' counts at the last step, to see whether anything has moved
        self._retry_until_ms = 0  # a later retry needs no step, because nothing has changed since the one before

    async def catch_up(self) -> CaughtUp:
        """Do all that is due, and report the next timer.  Without a majority, a member leaves its work for later."""
        server = self._server
        broker = self._broker
        await _wait_until(lambda: server.started)

        # Clients may go on adding timers, so only those count that are due by now.
        moment_ms = broker.clock.now_ms()
        while not server.over:
            server.run_timers_now()
            await asyncio.sleep(0)
            if (member := broker.cluster) is not None:
                if not member.serving:
                    return CaughtUp()
                await self._sync_with_peers(member)
            if not self._has_work(moment_ms):
                break
        # If one of these counts changes, this node may have given new work to another one.
        progress = sum(queue.dead_lettered for queue in broker.real_queues()), broker.queue_count
        return CaughtUp(self._next_step_ms(), hash(progress))

    def _timers(self) -> Iterator[tuple[int, Callable[[Any], None]]]:
        """Yield the callback of each timer, with its time by this node's clock.  Quorum queues have the log's time."""
        yield from self._broker.timers.times()
        if (member := self._broker.cluster) is not None:
            ahead_ms = member.log_time.ahead_ms
            for at_ms, callback in member.replica.services.timers.times():
                yield at_ms - ahead_ms, callback

    def _has_work(self, moment_ms: int) -> bool:
        """Return whether a timer is due, a queue has dropped only a part of its backlog, or a letter is on its way."""
        broker = self._broker
        member = self._broker.cluster
        is_blocked = broker.store.refusing is not None or (broker.timers.letters_must_wait and bool(broker.alarms))
        for at_ms, callback in self._timers():
            if at_ms <= moment_ms or (callback is limits.catch_up and not is_blocked):
                return True
        has_letters_in_cluster = member is not None and (member.transit.can_forward or member.intake.can_take)
        return bool(broker.dead_letters) or has_letters_in_cluster

    def _next_step_ms(self) -> int | None:
        """Return how long it is until the next timer, without the retries that cannot succeed."""
        now_ms = self._broker.clock.now_ms()
        counts = [(queue.ready_count, queue.dead_lettered) for queue in self._broker.real_queues()]
        if counts != self._counts:
            self._counts = counts
            self._retry_until_ms = now_ms + RETRY_MAX_MS

        delays_ms = []
        for at_ms, callback in self._timers():
            if callback not in RETRIES or at_ms <= self._retry_until_ms:
                delays_ms.append(max(0, at_ms - now_ms))
        return min(delays_ms, default=None)

    async def _sync_with_peers(self, member: Member) -> None:
        """Wait until the others have carried out this node's commands, and this node has applied the whole log."""
        if not member.home.is_idle:
            await self._server.make_durable()
        self._server.begin_turn()
        # Closing no channel does nothing, but its answer comes after those of all earlier commands.
        answers = [outbox.ask("close", ()) for outbox in member.forwarder.outboxes.values() if not outbox.is_idle]
        await _wait_until(lambda: not member.serving or all(answer.done for answer in answers))

        # A Raft read ends when all committed entries are applied.  Without a leader it is lost, so it is repeated.
        is_read = asyncio.Event()
        while member.serving and not is_read.is_set():
            next_ms = member.replica.services.timers.next_at
            if next_ms and next_ms <= member.log_time.now_ms():
                member.let_time_pass()
            member.log.read(is_read.set)
            with suppress(TimeoutError):
                await asyncio.wait_for(is_read.wait(), ASK_AGAIN_S)


async def _wait_until(condition: Callable[[], bool]) -> None:
    while not condition():  # noqa: ASYNC110  events for these conditions would burden servers without a test's clock
        await asyncio.sleep(POLL_S)
