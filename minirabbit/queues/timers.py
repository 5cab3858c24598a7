"""The broker's timers, for example to expire the next message or to delete an unused queue.

Nothing here knows the clock.  The server asks `next_at`, sleeps that long and calls `run_due` with the time.

One turn may drop only a part of a large backlog, and a timer continues (limits.py).  So other clients are served meanwhile,
and memory stays bounded.
"""

import sys
from collections.abc import Callable
from heapq import heapify, heappop, heappush
from typing import Any

from serving.background import report

Key = tuple[Any, Callable[[Any], None]]
"""A timer is known by its owner and its callback."""

TURN_WORK = 8 * 1024 * 1024
"""The work of dropping messages that one turn may do, in bytes.  Each message counts with its body and a fixed cost."""
WORK_FOR_CLIENTS = TURN_WORK // 2
"""The part of a turn's work that timers leave over, so that a client's publish or get can drop what is in its way."""


class Timers:
    """A heap of timers.  An owner has at most one timer for each callback.

    A callback is a plain function that is called with its owner, such as `Queue.delete_when_unused`, so that no closure is
    needed.  A cancelled or moved timer stays in the heap until it reaches the top, or until most entries are stale.

    work_left          what is left of TURN_WORK in this turn.  The broker sets it, and the queues reduce it
    letters_must_wait  timers put off dead-lettering, because the rest of a cluster cannot take the letters now
    letters_are_slow   earlier letters wait for another node, so timers let each queue dead-letter only a few at a time
    """

    def __init__(self) -> None:
        self._heap: list[tuple[int, int, Key]] = []  # the time, the sequence number and the key of each timer
        self._tickets: dict[Key, tuple[int, int]] = {}  # the valid time of each timer, and its sequence number
        self._last_ticket = 0
        self.work_left = sys.maxsize
        self.letters_must_wait = False
        self.letters_are_slow = False

    def __len__(self) -> int:
        return len(self._tickets)

    @property
    def next_at(self) -> int | None:
        """The next moment at which something is due, or None."""
        heap = self._heap
        while heap:
            when_ms, serial, key = heap[0]
            if self._tickets.get(key) == (when_ms, serial):
                return when_ms
            heappop(heap)  # this timer was cancelled or moved
        return None

    def at[Owner](self, when_ms: int, owner: Owner, callback: Callable[[Owner], None]) -> None:
        """Call `callback` with `owner` at that time.  An earlier timer with this pair is replaced."""
        self._last_ticket += 1
        key = (owner, callback)
        self._tickets[key] = (when_ms, self._last_ticket)
        heappush(self._heap, (when_ms, self._last_ticket, key))

        is_mostly_stale = len(self._heap) > 2 * len(self._tickets) + 64
        if is_mostly_stale:
            self._heap = [(at_ms, serial, key) for key, (at_ms, serial) in self._tickets.items()]
            heapify(self._heap)

    def cancel[Owner](self, owner: Owner, callback: Callable[[Owner], None]) -> None:
        """Cancel the timer with this owner and callback, if there is one."""
        self._tickets.pop((owner, callback), None)

    def pending(self) -> list[tuple[int, Any, Callable[[Any], None]]]:
        """Return the time, the owner and the callback of each timer, in the order in which they will run."""
        in_order = sorted((when_ms, serial, key) for key, (when_ms, serial) in self._tickets.items())
        return [(when_ms, owner, callback) for when_ms, _, (owner, callback) in in_order]

    def times(self) -> list[tuple[int, Callable[[Any], None]]]:
        """Return the time and the callback of each timer, in any order."""
        return [(when_ms, callback) for (_, callback), (when_ms, _) in self._tickets.items()]

    def run_due(self, now_ms: int, *, isolate: bool = False) -> None:
        """Run all timers that are due, in order of time.  A timer that they set runs in a later call, even if it is due.

        isolate   a timer that raises is reported, and the others still run.  The timers of quorum queues must not use
                  this: they are a part of the replicated log, and the nodes of all releases must skip the same ones
        """
        due: list[tuple[int, int, Key]] = []
        while True:
            when_ms = self.next_at
            if when_ms is None or when_ms > now_ms:
                break
            due.append(heappop(self._heap))

        for at_ms, serial, key in due:
            if self._tickets.get(key) == (at_ms, serial):  # an earlier callback may have cancelled or moved it
                del self._tickets[key]
                owner, callback = key
                try:
                    callback(owner)
                except Exception as error:
                    if not isolate:
                        raise
                    report("a timer failed", error)
