"""The standard output of `consume`, which Ctrl-C can end while a reader such as `less` takes nothing.

Under asyncio, Ctrl-C only cancels the task at its next `await`, and a write that blocks never gets there.
"""

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType

from cli._reporting import write_output

GRACE_S = 1.0
"""After Ctrl-C, a write has this long to finish, so that a reader that is only slow gets whole lines."""


@contextmanager
def interruptible_output() -> Iterator[Callable[[bytes], None]]:
    """Yield a function like `write_output`.  It also raises OutputFailed if it still blocks after Ctrl-C."""
    cancel_task = signal.getsignal(signal.SIGINT)
    if not callable(cancel_task) or threading.current_thread() is not threading.main_thread():
        yield write_output
        return
    is_writing = False
    is_interrupted = False

    def write(data: bytes) -> None:
        nonlocal is_writing
        is_writing = True
        try:
            write_output(data)
        finally:
            is_writing = False

    def on_alarm(number: int, frame: FrameType | None) -> None:
        if is_writing:
            raise BrokenPipeError

    def on_interrupt(number: int, frame: FrameType | None) -> None:
        nonlocal is_interrupted
        is_interrupted = True
        signal.signal(signal.SIGALRM, on_alarm)
        signal.setitimer(signal.ITIMER_REAL, GRACE_S, GRACE_S)
        cancel_task(number, frame)

    signal.signal(signal.SIGINT, on_interrupt)
    try:
        yield write
    finally:
        signal.signal(signal.SIGINT, cancel_task)
        if is_interrupted:
            signal.setitimer(signal.ITIMER_REAL, 0)
