"""Lets a chaos test end gracefully when its terminal is closed (SIGHUP), or when it is asked to stop (SIGTERM).

Python ends at once on these signals, and runs no `finally` block.  Here the first signal cancels the test, as Ctrl-C does.
Further ones are ignored, because a closed terminal may send two: one from the shell, and one from the kernel.
"""

import asyncio
import signal
import threading
from dataclasses import replace
from typing import Any, Self

from chaos.frame import ChaosTest, Report

REASONS = {signal.SIGHUP: "its terminal was closed", signal.SIGTERM: "it was asked to stop"}


class HungUp(Exception):
    """A signal has ended a chaos test.  `exit_code` is the one that a shell shows for that signal."""

    def __init__(self, number: signal.Signals) -> None:
        super().__init__(f"The chaos test has ended early, because {REASONS[number]} ({number.name}).")
        self.exit_code = 128 + number


class Hangup:
    """Handles the two signals inside its `with` block.  `signal` is the first one that has come."""

    def __init__(self) -> None:
        self.signal: signal.Signals | None = None
        self._task: asyncio.Task[Any] | None = None

    def __enter__(self) -> Self:
        is_main = threading.current_thread() is threading.main_thread()  # only that thread can handle signals
        self._handled = [each for each in REASONS if is_main and signal.getsignal(each) == signal.SIG_DFL]
        for number in self._handled:  # under `nohup`, SIGHUP is not among them
            signal.signal(number, self._on_signal)
        return self

    def __exit__(self, *_: object) -> None:
        for number in self._handled:
            # After the first signal the process exits.  A late second one must not replace its exit code.
            signal.signal(number, signal.SIG_IGN if self.signal else signal.SIG_DFL)

    def _on_signal(self, number: int, _: object) -> None:
        if self.signal is None:
            self.signal = signal.Signals(number)
            if self._task is not None:
                self._task.get_loop().call_soon_threadsafe(self._task.cancel)

    def ends(self, chaos_test: ChaosTest) -> ChaosTest:
        """Return a chaos test that plays `chaos_test`, and raises HungUp if a signal has come."""

        async def play(*arguments: Any, **options: Any) -> Report:
            self._task = asyncio.current_task()
            try:
                if self.signal is None:
                    report = await chaos_test.play(*arguments, **options)
            finally:
                self._task = None
                if self.signal is not None:
                    raise HungUp(self.signal)
            return report

        return replace(chaos_test, play=play)
