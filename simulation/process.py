"""Simulated processes, and which of them is running right now.

All hosts of a simulated world share one thread and one event loop.  A context variable says which process is running.
asyncio copies the current context into each new task, timer and callback.  So all that a process starts belongs to it,
without any help from the server's code.

    spawn(host) ── context with RUNNING = Process ── create_task ── call_later ── done callbacks: the same Process

The loop checks the process of each callback.  A dead process's callbacks never run, and a paused one's run later.

Next: loop.py does that check; network.py uses the process to know where a connection comes from.
"""

import asyncio
import math
from collections.abc import Callable
from contextvars import Context, ContextVar
from dataclasses import dataclass, field
from typing import Any

OUTSIDE = "world"
"""The host name for code that runs on no host: the scenario itself, which injects faults and checks."""

SignalHandler = tuple[Callable[..., object], tuple[Any, ...], Context]


@dataclass(eq=False, slots=True)
class Oscillator:
    """A machine's clock source: `rate` of its seconds pass in one second of the world.

    Ordinary quartz is off by a factor of 1.0001 at most.  A migrated virtual machine or a slewed clock is off by far
    more.
    """

    rate: float = 1.0
    _here: float = 0.0  # the last change of rate, in this machine's time
    _there: float = 0.0  # the same moment, in the world's time
    asleep_since: float | None = None  # in the world's time; a sleeping machine's time stands still
    slept: float = 0.0  # the seconds of all its sleeps

    def read(self, now: float) -> float:
        """Return this machine's time at the world's `now`."""
        if self.asleep_since is not None:
            return self._here
        return self._here + (now - self._there) * self.rate

    def when(self, local: float) -> float:
        """Return the world's time at which this machine's time first reaches `local`."""
        if self.asleep_since is not None:
            return math.inf
        moment = self._there + (local - self._here) / self.rate
        while self.read(moment) < local:  # rounding must not make a timer fire early
            moment = math.nextafter(moment, math.inf)
        return moment

    def change(self, rate: float, now: float) -> None:
        """Run at `rate` from now on.  Existing timers keep their moment in the world's time."""
        self._here = self.read(now)
        self._there = now
        self.rate = rate

    def suspend(self, now: float) -> None:
        self._here = self.read(now)
        self.asleep_since = now

    def wake(self, now: float, skipped: float) -> float:
        """Go on from where the time has stood still.  Return the length of the sleep, with `skipped` seconds more."""
        assert self.asleep_since is not None
        seconds = now - self.asleep_since + skipped
        self._there = now
        self.asleep_since = None
        self.slept += seconds
        return seconds


@dataclass(eq=False, slots=True)
class Process:
    """One run of a host's software.  A restart creates a new process; a dead one never runs again."""

    host: str
    oscillator: Oscillator | None = None  # of its machine; None: the world's own time
    alive: bool = True
    paused: bool = False
    held: list[Any] = field(default_factory=list)  # handles that became due while it was paused
    waits: list[Any] = field(default_factory=list)  # those of its blocking calls; it is paused until all are over
    signal_handlers: dict[int, SignalHandler] = field(default_factory=dict)
    exception_handler: Callable[[asyncio.AbstractEventLoop, dict[str, Any]], object] | None = None

    def context(self) -> Context:
        """Return an empty context in which this process is the running one."""
        context = Context()
        context.run(RUNNING.set, self)
        return context


RUNNING: ContextVar[Process | None] = ContextVar("RUNNING", default=None)


def running_host() -> str:
    """Return the name of the host whose code is running."""
    process = RUNNING.get()
    return OUTSIDE if process is None else process.host
