"""Interrupts a computation that has used too much CPU time.  It is meant for `re`, which has no limit of its own.

A timer of the kernel sends a signal.  `re` looks for signals while it matches, so the handler's exception ends the match.
The timer counts CPU time, so a process that waits for a core loses none of its allowance.
"""

import gc
import signal
import threading
from collections.abc import Callable


class OutOfTime(Exception):
    """A computation has used up its CPU time."""


def can_interrupt() -> bool:
    """Return whether `within` may be called.  Python handles signals only in its main thread."""
    return threading.current_thread() is threading.main_thread()


def within[Result](seconds: float, compute: Callable[[], Result]) -> Result:
    """Return the result of `compute`, which must be safe to abandon at any moment.  Raises OutOfTime."""
    previous = signal.signal(signal.SIGVTALRM, _interrupt)

    # The garbage collector must wait.  It runs finalizers, and Python would ignore an OutOfTime that is raised in one.
    was_collecting = gc.isenabled()
    gc.disable()
    try:
        try:
            signal.setitimer(signal.ITIMER_VIRTUAL, seconds)
            return compute()
        finally:
            signal.setitimer(signal.ITIMER_VIRTUAL, 0)
            signal.signal(signal.SIGVTALRM, signal.SIG_IGN)  # this discards a late signal, which would end the process
    finally:  # the signal may have interrupted the two lines above
        signal.signal(signal.SIGVTALRM, previous)
        if was_collecting:
            gc.enable()


def _interrupt(*_: object) -> None:
    raise OutOfTime
