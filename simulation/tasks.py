"""Handles, futures and tasks that know their process.  Futures and tasks also hash the same in every run.

asyncio.wait, TaskGroup and the loop itself keep sets of tasks, and a set's order follows its members' hashes.  By
default those are addresses in memory; here they are the order of creation.

Each event of a run has a handle.  So the handles set asyncio's fields themselves, and skip the work for its debug mode.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextvars import Context
from typing import Any

from simulation.process import RUNNING, Process


class Callback(asyncio.Handle):
    __slots__ = ("process",)
    _repr = _source_traceback = None

    def __init__(
        self, callback: Callable[..., object], args: tuple[Any, ...], loop: asyncio.AbstractEventLoop, context: Context
    ) -> None:
        self._callback = callback
        self._args = args
        self._loop = loop
        self._context = context
        self._cancelled = False
        self.process = context.get(RUNNING)


class Timer(asyncio.TimerHandle):
    __slots__ = ("process",)
    _repr = _source_traceback = None

    def __init__(
        self,
        when: float,
        callback: Callable[..., object],
        args: tuple[Any, ...],
        loop: asyncio.AbstractEventLoop,
        context: Context,
    ) -> None:
        self._when = when
        self._callback = callback
        self._args = args
        self._loop = loop
        self._context = context
        self._cancelled = False
        self.process = context.get(RUNNING)


class SimulatedFuture[T](asyncio.Future[T]):
    __slots__ = ("number", "process")
    number: int  # `SimulatedLoop.create_future` sets these two
    process: Process | None

    def __hash__(self) -> int:
        return self.number


class SimulatedTask[T](asyncio.Task[T]):
    __slots__ = ("_number", "process")

    def __init__(
        self,
        coroutine: Coroutine[Any, Any, T],
        *,
        loop: asyncio.AbstractEventLoop,
        name: str,
        context: Context | None,
        number: int,
        **options: Any,
    ) -> None:
        self._number = number
        self.process = RUNNING.get() if context is None else context.get(RUNNING)
        super().__init__(coroutine, loop=loop, name=name, context=context, **options)

    def __hash__(self) -> int:
        return self._number


def where(task: asyncio.Task[Any]) -> str:
    """Return the innermost line at which a task is suspended."""
    frame: Any = None
    inner: Any = task.get_coro()
    while inner is not None:
        frame = getattr(inner, "cr_frame", None) or getattr(inner, "gi_frame", None) or frame
        inner = getattr(inner, "cr_await", None) or getattr(inner, "gi_yieldfrom", None)
    return "not started" if frame is None else f"at {frame.f_code.co_filename}:{frame.f_lineno} {frame.f_code.co_name}"
