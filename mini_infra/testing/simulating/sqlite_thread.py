"""Takes the place of the thread that aiosqlite has for each connection.

That thread makes the calls of a queue in order, and SQLite sleeps in it while another connection holds a lock.  Here,
timers of the event loop make the calls.  A call that meets a lock is tried again, until the busy timeout has passed.
"""

import asyncio
import sqlite3
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from mini_infra.testing.simulating.databases import DATABASES

CALL_S = 0.0002
RETRY_S = 0.01


@dataclass(eq=False)
class Call:
    future: asyncio.Future[object]
    function: Callable[[], object]
    name: str
    process: Any  # None for the test and its fixtures
    waited_s: float = 0.0

    def is_abandoned(self) -> bool:
        return self.future.get_loop().is_closed() or bool(self.process and not self.process.alive)


class CallQueue:
    """The queue of one aiosqlite.Connection."""

    def __init__(self, owner: Any) -> None:
        self._owner = weakref.ref(owner)
        self._calls: list[Call] = []

    def put_nowait(self, item: Any) -> None:
        if not isinstance(item, tuple) or item[0] is None:  # this only tells the thread to end
            return
        future, function = item
        name = getattr(getattr(function, "func", None), "__name__", "")
        if name == "executemany":  # a second attempt needs the rows again
            function = partial(function.func, function.args[0], list(function.args[1]))
        self._calls.append(call := Call(future, function, name, DATABASES.running_process()))
        future.get_loop().call_later(CALL_S, self._advance, call)

    def _advance(self, call: Call) -> None:
        self._calls = [each for each in self._calls if not each.is_abandoned()]
        if self._calls[0] is call and self._attempt(call):
            self._calls.remove(call)
        else:
            call.future.get_loop().call_later(RETRY_S, self._advance, call)

    def _attempt(self, call: Call) -> bool:
        """Make a call, even if its caller has been cancelled.  Return False if it must wait for a lock."""
        connection: Any = getattr(self._owner(), "_connection", None)
        is_whole_script = False
        try:
            is_whole_script = call.name == "executescript" and not connection.in_transaction
            finish = partial(call.future.set_result, call.function())
        except Exception as error:
            is_locked = getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_BUSY
            can_repeat = connection and not call.name.startswith("fetch")
            if is_locked and can_repeat and call.waited_s < connection.mini.longest_wait_s():
                if is_whole_script:  # the next attempt begins at the script's first statement
                    connection.rollback()
                call.waited_s += RETRY_S
                return False
            finish = partial(call.future.set_exception, error)
        if not call.future.done():
            finish()
        return True


def without_thread(original: Any) -> Any:
    """Return the replacement for `aiosqlite.Connection.__init__`."""

    def initialize(self: Any, *args: object, **options: object) -> None:
        original(self, *args, **options)
        self._tx = CallQueue(self)
        thread = getattr(self, "_thread", self)  # before aiosqlite 0.22, the connection is the thread
        thread.start = thread.join = lambda: None

    return initialize
