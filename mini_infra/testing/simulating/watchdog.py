"""Ends a run in which one callback never returns, and one whose worker is gone."""

import faulthandler
import os
import signal
from collections.abc import Callable
from typing import NoReturn

TIMEOUT_S = 20
"""In real seconds.  A late import of a large library is one callback too, and a machine may be busy."""


class Watchdog:
    """Looks at `progress` once in a real second, from a signal handler, and calls `stuck` if that has long stood still.

    Without `stuck` it waits forever, as somebody at a debugger needs.
    """

    def __init__(self, progress: Callable[[], int], stuck: Callable[[int], NoReturn] | None) -> None:
        self._progress = progress
        self._stuck = stuck
        self._worker = os.getppid()
        self._last = -1
        self._seconds = 0
        signal.signal(signal.SIGALRM, self._look)
        signal.setitimer(signal.ITIMER_REAL, 1, 1)
        self._look()

    def _look(self, *_: object) -> None:
        if os.getppid() != self._worker:
            os._exit(1)
        now = self._progress()
        self._last, self._seconds = now, self._seconds + 1 if now == self._last else 0
        if self._stuck:
            # Code in C may never let this handler run.  Then a thread in C prints the stack and ends the process.
            faulthandler.dump_traceback_later(3 * TIMEOUT_S, exit=True, file=2)
            if self._seconds >= TIMEOUT_S:
                self._seconds = 0
                self._stuck(TIMEOUT_S)
