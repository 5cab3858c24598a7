"""Ctrl-C for a command that runs under asyncio, and that may block in a standard stream.

A signal cancels the command's task, so that the task can still acknowledge or commit what it has printed.  But a
cancellation arrives only at an `await`, and a write to a reader such as `less` may never get there.  So the signal also
starts a timer, whose SIGALRM ends the blocked call.  A write that waits in the event loop gets the same time to finish.
"""

import asyncio
import signal
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager

from cli.reporting import OutputFailed

_RETRY_S = 0.01
"""How often a cancellation that waits for a write is tried again."""


class Interrupts:
    """The signals of one command.  After a signal, a write has `grace_s` to finish, so that its lines stay whole."""

    def __init__(self, grace_s: float) -> None:
        self.signal_number: int | None = None  # of the latest signal
        self._grace_s = grace_s
        self._cancellation: asyncio.Handle | None = None
        self._is_blocked = False
        self._is_writing = False
        self._is_grace_over = False
        self._is_ending = False

    @contextmanager
    def cancelling_at(self, *numbers: int) -> Iterator[None]:
        """Let these signals cancel the current task, while the block runs."""
        task = asyncio.current_task()
        if task is None or threading.current_thread() is not threading.main_thread():  # no other thread gets signals
            yield
            return

        def cancel() -> None:
            if self._is_writing and not self._is_grace_over:
                self._cancellation = task.get_loop().call_later(_RETRY_S, cancel)
            elif not self._is_ending:
                task.cancel()

        def on_signal(number: int, _: object) -> None:
            if self.signal_number is None:
                handle(signal.SIGALRM, on_alarm)
                at_the_end.callback(signal.setitimer, signal.ITIMER_REAL, 0)
                signal.setitimer(signal.ITIMER_REAL, self._grace_s, self._grace_s)
            self.signal_number = number
            self._cancellation = task.get_loop().call_soon_threadsafe(cancel)

        def on_alarm(*_: object) -> None:
            self._is_grace_over = True
            if self._is_blocked:
                raise TimeoutError

        def handle(number: int, handler: Callable[[int, object], None]) -> None:
            former = signal.signal(number, handler)
            at_the_end.callback(signal.signal, number, former)

        with ExitStack() as at_the_end:
            for number in numbers:
                # A background job ignores Ctrl-C, and a command under `nohup` ignores SIGHUP.  That must stay so.
                if signal.getsignal(number) is not signal.SIG_IGN:
                    handle(number, on_signal)
            yield

    def blocking[Argument, Result](self, function: Callable[[Argument], Result], argument: Argument) -> Result:
        """Return the result of a read or a write of a standard stream.  Raises CancelledError if a signal prevents it."""
        self._raise_if_interrupted()
        self._is_blocked = True
        try:
            return function(argument)
        except TimeoutError, OutputFailed:
            self._raise_if_interrupted()
            raise
        finally:
            self._is_blocked = False

    async def finishing(self, write: Callable[[bytes], Awaitable[None]], data: bytes) -> None:
        """Await a write that waits in the event loop.  Raises CancelledError if a signal prevents it."""
        self._raise_if_interrupted()
        self._is_writing = True
        try:
            await write(data)
        except OutputFailed:
            self._raise_if_interrupted()
            raise
        finally:
            self._is_writing = False

    def _raise_if_interrupted(self) -> None:
        if self._cancellation is not None:
            self._cancellation.cancel()  # or it would arrive too, and cut the task's last steps short
            raise asyncio.CancelledError

    def protect_last_steps(self) -> None:
        """Let no signal cancel the task any more.  Its last steps must have deadlines of their own."""
        self._is_ending = True
