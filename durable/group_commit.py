"""Group commit: when the next fsync of a file begins, so that most clients share it.

A client sends its next request when it has got its reply.  If each fsync begins as soon as it can, such clients fall into
two groups that take turns, and each request waits for two fsyncs:

    fsync    |--- A ---|--- B ---|--- A ---|      the next requests of group A have just missed the second fsync

So after a slow fsync, the next one waits until most clients are back.  That takes much less time than an fsync:

    fsync    |--- A ---|.|- A, B --|.|- A, B --|

A lone client never waits, because nobody else is expected.  If the expected clients do not come, the wait ends after the
time of one fsync.  After a wait that has not paid, the next few fsyncs begin at once.

The rule only chooses a moment, and never decides what is durable.  It has no timer, and gets the time as an argument.

Source: PostgreSQL's `commit_delay` and `commit_siblings`.  Next: appender.py asks this rule before each fsync.
"""

from collections.abc import Hashable, Iterable
from typing import NamedTuple

SLOW_FSYNC_S = 0.002
"""After a quicker fsync, nobody is waited for.  The timers of the event loop count whole milliseconds."""
WAIT_MAX_S = 0.02
"""The longest wait, also after a very slow fsync.  A client that needs more time is busy with something else."""
ENOUGH = 0.75
"""The share of the expected clients that ends the wait.  To wait for the slowest client would cost more than it gains."""
BACKOFF_MAX = 64
"""The most fsyncs that begin at once after a wait that has not paid."""


class _Wait(NamedTuple):
    began_at: float
    clients: int  # how many were there already, and are delayed by all of it


class GroupCommit:
    """Knows the clients of the running fsync and of the next one, and says how long the next one should wait for more."""

    def __init__(self) -> None:
        self._running: set[Hashable] = set()
        self._next: set[Hashable] = set()
        self._expected = 0  # how many clients could share the next fsync
        self._began_at = 0.0  # of the last fsync
        self._fsync_s = 0.0  # how long that has taken
        self._wait: _Wait | None = None
        self._backoff = 0  # shrinks with each wait that has paid, and grows with each other one
        self._waits_to_skip = 0

    def join_running(self, clients: Iterable[Hashable]) -> None:
        """Note clients for which the running fsync is enough."""
        self._running.update(clients)

    def join_next(self, clients: Iterable[Hashable]) -> None:
        """Note clients that need the next fsync."""
        self._next.update(clients)

    def wait_s(self, now: float) -> float:
        """Return for how many seconds the next fsync should still wait for more clients.  0 means that it should begin."""
        ended_at = self._began_at + self._fsync_s
        deadline = ended_at + min(self._fsync_s, WAIT_MAX_S)
        if len(self._next) >= ENOUGH * self._expected or now >= deadline:
            return 0.0
        if self._wait is None:
            self._wait = _Wait(now, len(self._next))
        return deadline - now

    def began(self, now: float) -> None:
        """Note that the next fsync has begun, at once or after a wait."""
        if self._wait is not None:
            self._judge(self._wait, now)
            self._wait = None
        self._running = self._next
        self._next = set()
        self._began_at = now

    def ended(self, now: float) -> None:
        """Note that the running fsync has ended.  Its clients get their replies now, and are expected to come back."""
        self._fsync_s = now - self._began_at
        self._expected = len(self._running | self._next)
        self._running.clear()

        if self._waits_to_skip:
            self._waits_to_skip -= 1
            self._expected = 0
        elif self._fsync_s < SLOW_FSYNC_S:
            self._expected = 0

    def forget_clients(self) -> None:
        """Expect nobody any more, because all clients were served in another way, or never will be."""
        self._running.clear()
        self._next.clear()
        self._expected = 0
        self._wait = None

    def _judge(self, wait: _Wait, now: float) -> None:
        """Wait less often if this wait has cost more than it has saved, as it does when clients arrive at random."""
        waited_s = now - wait.began_at
        cost_s = wait.clients * waited_s

        # Without the wait, those who came during it would have waited for a whole fsync before their own.
        latecomers = len(self._next) - wait.clients
        saved_s = latecomers * (self._fsync_s - waited_s)

        if saved_s > cost_s:
            self._backoff = max(0, self._backoff - 1)
        else:
            self._backoff = min(2 * self._backoff + 1, BACKOFF_MAX)
            self._waits_to_skip = self._backoff
