"""The queue of a pool: requests that wait until a backend has room, in the order of their arrival.

A request waits for the pool and not for one backend, so it takes whichever backend is free first.
"""

from collections.abc import Callable
from typing import Protocol


class Waiter(Protocol):
    """A request in a queue."""

    def wake(self) -> bool:
        """Look for a backend again, and leave the queue if there is one.  Returns False if all backends are full."""


class Queue:
    """The waiting requests of one pool.  `soon` calls a function in the next turn of the event loop."""

    __slots__ = ("_soon", "waiters", "waking")

    def __init__(self, soon: Callable[[Callable[[], None]], object]) -> None:
        self._soon = soon
        self.waiters: dict[Waiter, None] = {}  # a set that keeps its order
        self.waking = False  # room may have become free, and the waiters have not looked yet

    def wake_soon(self) -> None:
        """Let the waiters look for a backend in the next turn, when the request that has made room is finished."""
        if self.waiters and not self.waking:
            self.waking = True
            self._soon(self.wake)

    def wake(self) -> None:
        """Let the waiters look for a backend now, the oldest first."""
        self.waking = False
        for waiter in list(self.waiters):
            if waiter not in self.waiters:  # it has left while an earlier one was woken
                continue
            all_are_full = not waiter.wake()
            if all_are_full:
                break
