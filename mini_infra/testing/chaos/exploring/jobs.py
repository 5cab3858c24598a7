"""Calls the test's `send` and `done`.  Each job has a number of its own, which is sent once."""

import inspect
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Set
from queue import SimpleQueue
from typing import Any


class Jobs:
    """`send` runs on one thread, beside the faults, so that a call that hangs stops no trial.  Raises what `done` raises."""

    def __init__(self, send: Callable[[int], object], done: Callable[[], Iterable[Any]]) -> None:
        if not all(callable(each) and not inspect.iscoroutinefunction(each) for each in (send, done)):
            raise TypeError("send and done must be functions, and cannot be async")
        self._send = send
        self._done = done
        self.sent: set[int] = set()  # the jobs whose `send` has returned
        self.errors: dict[int, BaseException] = {}  # and those whose `send` has raised
        self.effects: Counter[int] = Counter()
        self.finished: set[int] = set()  # the sent jobs that `done` has ever listed
        self.hides_duplicates = False
        self.refresh()
        self.last = max(self.effects, default=0)  # an earlier test may have used the first numbers
        self.is_sending = False
        self._queue: SimpleQueue[int | None] = SimpleQueue()
        threading.Thread(target=self._send_each, daemon=True).start()

    def close(self) -> None:
        self._queue.put(None)

    def send(self) -> int:
        """Begin to send a new job, and return its number."""
        self.last += 1
        self.is_sending = True
        self._queue.put(self.last)
        return self.last

    def refresh(self) -> None:
        """Ask `done` how often each job has had its effect."""
        listed = self._done()
        self.hides_duplicates = isinstance(listed, Mapping | Set)
        ids = list(listed)
        try:
            self.effects = Counter(map(int, ids))
        except TypeError, ValueError:
            raise ValueError(f"done() must list the numbers that send() has got, but it has {ids[:3]}") from None
        self.finished.update(job for job in self.effects if job in self.sent)

    def try_to_refresh(self) -> bool:
        """Refresh, and return whether `done` has answered.  It may need a worker that is held up."""
        try:
            self.refresh()
        except Exception:
            return False
        return True

    def _send_each(self) -> None:
        for job in iter(self._queue.get, None):
            try:
                self._send(job)
                self.sent.add(job)
            except BaseException as error:  # pytest.fail raises no Exception
                self.errors[job] = error
            self.is_sending = job < self.last
