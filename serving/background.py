"""Background tasks: each one is started, supervised and stopped here.

A task from a bare `create_task` can be garbage-collected while it runs, hides its exception until it is collected, and
outlives its server.  Here each task is kept, and `stop` ends them all.  A failure is reported to the loop's exception
handler, which logs it in production and fails the run in the simulator.

A loop that works for many clients must outlive a bug in the work for one of them:

    for deadline in due:
        with isolated("a deadline"):      an exception is reported in the same way, and the loop goes on
            deadline.run()

Code that applies a replicated log is not isolated like this, because a replica that skips a step would diverge.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from traceback import walk_tb
from typing import Any

QUIET_S = 3600.0
"""A failure that has not occurred for this long is logged again."""

Failure = tuple[type[BaseException], frozenset[tuple[str, int]]]
"""The type of an exception, and the files and lines of its traceback."""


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

    def start[T](self, work: Coroutine[Any, Any, T], name: str, *, vital: bool = False) -> asyncio.Task[T]:
        """Run `work` as a task; `name` says what it is in reports."""
        task = asyncio.get_running_loop().create_task(work, name=name)
        self._tasks[task] = vital
        task.add_done_callback(self._ended)
        return task

    def every(self, seconds: Callable[[], float], work: Callable[[], None], name: str) -> Tick:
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


@contextmanager
def isolated(name: str) -> Iterator[None]:
    """Report an exception of the block, and go on after the block.  `name` says in the report what has failed.

    Each use creates a generator.  So a hot path calls `report` in an `except` clause instead, which costs nothing.
    """
    try:
        yield
    except Exception as error:
        report(f"{name} failed", error)


def report(message: str, error: BaseException) -> None:
    """Report `error` to the loop's exception handler.  Raise it if no loop runs, because nobody would learn of it."""
    try:
        loop = asyncio.get_running_loop()
    except RuntimeError:
        loop = None
    if loop is None:
        raise error
    loop.call_exception_handler({"message": message, "exception": error})


class FailureLog:
    """The exception handler of a server's loop.  It logs a failure once, however often a timer runs into it again.

    Two failures are the same if they have the same type, and the same lines in their tracebacks.  Their texts do
    not count, because clients can choose parts of them, and the table would then grow without a limit.
    """

    def __init__(self, log: logging.Logger) -> None:
        self._log = log
        self._last_seen_s: dict[Failure, float] = {}

    def __call__(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        is_repeated = error is not None and self._is_repeated(error, loop.time())
        level = logging.DEBUG if is_repeated else logging.ERROR
        self._log.log(level, "%s", context["message"], exc_info=error)

    def _is_repeated(self, error: BaseException, now_s: float) -> bool:
        """Note that `error` occurs now, and return whether the same failure has occurred within QUIET_S."""
        lines = [(frame.f_code.co_filename, number) for frame, number in walk_tb(error.__traceback__)]
        if not lines:
            return False
        failure = (type(error), frozenset(lines))  # a set, so that the depth of a recursion does not count
        last_seen_s = self._last_seen_s.get(failure)
        self._last_seen_s[failure] = now_s
        return last_seen_s is not None and now_s - last_seen_s < QUIET_S
