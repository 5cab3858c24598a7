"""Background tasks: each one is started, supervised and stopped here.

A task from a bare `create_task` can be garbage-collected while it runs, hides its exception until it is collected, and
outlives its server.  Here each task is kept, and `stop` ends them all.  A failure is reported to the loop's exception
handler, which logs it in production and fails the run in the simulator.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

T = TypeVar("T")


class Background:
    """The tasks and ticks of one server.

    on_vital_failure   called with the exception when a vital task fails: one that the server cannot work without
    """

    def __init__(self, on_vital_failure: Callable[[BaseException], None] | None = None) -> None:
        self._on_vital_failure = on_vital_failure
        self._tasks: dict[asyncio.Task[Any], bool] = {}  # the value says whether the task is vital
        self._ticks: list[Tick] = []

    def __len__(self) -> int:
        return len(self._tasks) + sum(not tick.stopped for tick in self._ticks)

    def start(self, work: Coroutine[Any, Any, T], name: str, *, vital: bool = False) -> asyncio.Task[T]:
        """Run `work` as a task; `name` says what it is in reports."""
        task = asyncio.get_running_loop().create_task(work, name=name)
        self._tasks[task] = vital
        task.add_done_callback(self._ended)
        return task

    def every(self, seconds: Callable[[], float], work: Callable[[], None], name: str) -> "Tick":
        """Call `work` repeatedly, `seconds()` after the last call.  The interval is read each time, so it may change."""
        tick = Tick(seconds, work, name)
        self._ticks.append(tick)
        return tick

    async def stop(self) -> None:
        """Cancel all tasks and ticks, and wait until they have ended."""
        for tick in self._ticks:
            tick.stop()
        self._ticks.clear()
        while tasks := [task for task in self._tasks if task is not asyncio.current_task()]:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            for task in tasks:
                self._tasks.pop(task, None)

    def _ended(self, task: asyncio.Task[Any]) -> None:
        vital = self._tasks.pop(task, False)
        if task.cancelled():
            return
        error = task.exception()
        if error is None:
            return
        report(f"{task.get_name()} failed", error)
        if vital and self._on_vital_failure is not None:
            self._on_vital_failure(error)


class Tick:
    """A synchronous function that is called at intervals.  If it raises, the error is reported and the calls go on."""

    def __init__(self, seconds: Callable[[], float], work: Callable[[], None], name: str) -> None:
        self.seconds = seconds
        self.work = work
        self.name = name
        self.stopped = False
        self._loop = asyncio.get_running_loop()
        self._timer = self._loop.call_later(seconds(), self._run)

    def stop(self) -> None:
        self.stopped = True
        self._timer.cancel()

    def reschedule(self) -> None:
        """Read the interval again, and make the next call that long from now.  `work` itself must not call this."""
        if not self.stopped:
            self._timer.cancel()
            self._timer = self._loop.call_later(self.seconds(), self._run)

    def _run(self) -> None:
        try:
            self.work()
        except Exception as error:
            report(f"{self.name} failed", error)
        if not self.stopped:
            self._timer = self._loop.call_later(self.seconds(), self._run)


def aligned(interval_s: float, now_s: float) -> float:
    """Return the seconds from the loop time `now_s` to the next multiple of `interval_s`, which is never more than that.

    Waking a process costs more than most periodic work.  Timers with such delays share their wake-ups (timer coalescing).
    """
    interval_ms = round(interval_s * 1000)  # uvloop counts whole milliseconds
    if interval_ms <= 1:
        return interval_s
    return (interval_ms - round(now_s * 1000) % interval_ms) / 1000


def report(message: str, error: BaseException) -> None:
    """Report `error` to the loop's exception handler."""
    asyncio.get_running_loop().call_exception_handler({"message": message, "exception": error})
