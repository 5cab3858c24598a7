"""A timeout that does not count this process's own pause as the silence of its peer.

A process may stand still: a handler blocks the event loop, or a debugger or a hypervisor stops it.  Afterwards an ordinary
timeout fires at once, although the reply is waiting in the socket, or the request has not even left.

So this timeout passes in steps, and each step sets the timer for the next.  A pause of any length uses up only one step.
"""

import asyncio

TIMEOUT_MS = 250
"""How long a hit waits for Redis by default.

A Redis that syncs each write answers after up to two fsyncs: the one that is under way, and the hit's own.  On a busy disk
each takes tens of milliseconds.  A shorter timeout would take such a Redis for dead.
"""
STEPS = 4
STEP_S_MIN = 0.001
"""uvloop rounds a timer to whole milliseconds, so a shorter step might take no time at all."""


class PauseAwareTimeout:
    """Raises TimeoutError if its `with` block waits for `seconds` while this process runs.  None means no timeout."""

    __slots__ = ("_cancelling", "_seconds", "_steps_left", "_task", "_timer")

    def __init__(self, seconds: float | None) -> None:
        self._seconds = seconds
        self._steps_left = STEPS

    def __enter__(self) -> None:
        if self._seconds is not None:
            task = asyncio.current_task()
            assert task is not None
            self._task = task
            self._cancelling = task.cancelling()
            self._begin_step(max(self._seconds / STEPS, STEP_S_MIN))

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if self._seconds is not None:
            self._timer.cancel()
        if self._steps_left:
            return

        # The last step has cancelled the task.  If somebody else has done that too, it stays cancelled.
        is_cancelled_by_others = self._task.uncancel() > self._cancelling
        if kind is asyncio.CancelledError and not is_cancelled_by_others:
            raise TimeoutError from error

    def _begin_step(self, seconds: float) -> None:
        self._timer = self._task.get_loop().call_later(seconds, self._end_step, seconds)

    def _end_step(self, seconds: float) -> None:
        """Begin the next part of the timeout, or cancel the task after the last one."""
        self._steps_left -= 1
        if self._steps_left:
            self._begin_step(seconds)
        else:
            self._task.cancel()
