"""Named deadlines in a heap.  Postponing a deadline does not touch the heap.

Every heartbeat extends a member's session, so a session is extended thousands of times before it expires once.
Postponing therefore only stores the new time.  The heap entry comes up at its old time and is then pushed back with the
new one.

Source: Varghese and Lauck 1987 compare the structures; Kafka uses their hierarchical wheels (`SystemTimer`).
"""

import heapq
from collections.abc import Callable, Hashable
from typing import NamedTuple

from serving.background import isolated

COMPACT_FROM = 1000  # a smaller heap may keep its cancelled entries


class Moment(NamedTuple):
    """The current time on two clocks.

    now_ms   never goes back: for waiting
    wall_ms  since 1970: for records, and for the deadlines that follow from them
    """

    now_ms: int
    wall_ms: int


class Timer:
    """A deadline.

    at_ms      when the timer fires; None if it was cancelled
    due        the function that it calls then
    queued_ms  its time in the heap, which is never after `at_ms`
    """

    __slots__ = ("at_ms", "due", "queued_ms")

    def __init__(self, at_ms: int, due: Callable[[], None]) -> None:
        self.at_ms: int | None = at_ms
        self.due = due
        self.queued_ms = at_ms


class Timers:
    """A set of timers, with at most one for each name."""

    def __init__(self) -> None:
        self._timers: dict[Hashable, Timer] = {}
        self._heap: list[tuple[int, int, Hashable, Timer]] = []  # (queued_ms, number, name, timer)
        self._number = 0  # equal times keep their order

    def __len__(self) -> int:
        return len(self._timers)

    def __contains__(self, name: Hashable) -> bool:
        return name in self._timers

    def set(self, name: Hashable, at_ms: int, due: Callable[[], None]) -> None:
        """Call `due()` at `at_ms`.  This replaces any timer with the same name."""
        timer = self._timers.get(name)
        if timer is not None and timer.queued_ms <= at_ms:  # it is postponed, so its heap entry can stay
            timer.at_ms = at_ms
            timer.due = due
            return
        if timer is not None:
            timer.at_ms = None
        timer = Timer(at_ms, due)
        self._timers[name] = timer
        self._push(name, timer)

    def cancel(self, name: Hashable) -> None:
        """Cancel the timer with this name, if there is one."""
        timer = self._timers.pop(name, None)
        if timer is not None:
            timer.at_ms = None
            if len(self._heap) > max(COMPACT_FROM, 2 * len(self._timers)):  # most entries are cancelled
                self._heap = [
                    (queued_ms, number, key, each)
                    for queued_ms, number, key, each in self._heap
                    if each.at_ms is not None
                ]
                heapq.heapify(self._heap)

    def clear(self) -> None:
        self._timers.clear()
        self._heap.clear()

    @property
    def next_ms(self) -> int | None:
        """The time when `tick` must be called, which may be before any timer is due."""
        while self._heap:
            queued_ms, _, _, timer = self._heap[0]
            if timer.at_ms is not None:
                return queued_ms
            heapq.heappop(self._heap)
        return None

    def tick(self, now_ms: int) -> None:
        """Fire all due timers in order of time.  A timer that they set for now or earlier fires in the next tick."""
        popped: list[tuple[Hashable, Timer]] = []
        while self._heap:
            queued_ms, _, name, timer = self._heap[0]
            if queued_ms > now_ms:
                break
            heapq.heappop(self._heap)
            popped.append((name, timer))

        for name, timer in popped:  # each may cancel or extend one of the others
            if timer.at_ms is None:
                continue
            if timer.at_ms > now_ms:  # it was postponed
                timer.queued_ms = timer.at_ms
                self._push(name, timer)
                continue
            self.cancel(name)
            with isolated("a coordinator's timer"):
                timer.due()

    def _push(self, name: Hashable, timer: Timer) -> None:
        """Put `timer` on the heap.  The number keeps timers with equal times in order."""
        self._number += 1
        heapq.heappush(self._heap, (timer.queued_ms, self._number, name, timer))
