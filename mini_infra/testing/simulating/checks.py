"""Finds failed checks: assertions, `pytest.fail`, and warnings that are errors.

    where the check has ended up                                       result
    at the top of a host, of a callback, or of a task never awaited    the test fails
    in the exception group, cause or context of such an exception      the test fails
    in a log, in an awaited task, or in a cleanup that never ends      it is reported as caught

A correct application may catch its own assertion, for example to reject a message.  So the last row fails only a strict
test, except for `pytest.fail`.
"""

import asyncio
import gc
import inspect
import traceback
from collections.abc import Callable, Collection, Iterator
from contextvars import Context
from typing import Any, NoReturn

import pytest

from mini_infra.testing.simulating.story import is_the_users, users_lines
from simulation.process import running_host

CHECKS = AssertionError, pytest.fail.Exception, Warning
CHECKING_PACKAGES = "unittest.", "mini_infra.testing."
"""The packages that raise AssertionError on the user's behalf."""


def failed_check(error: BaseException | None) -> BaseException | None:
    """Return the failed check in an exception that nobody has handled, or None."""
    if isinstance(error, BaseExceptionGroup):
        return next(filter(None, map(failed_check, error.exceptions)), None) or users_check(error)
    return error if isinstance(error, CHECKS) else users_check(error)


def users_check(error: BaseException | None) -> BaseException | None:
    """Return a failed check that has led to `error`, or None.  The assertions inside a library do not count."""
    errors = [error]
    for each in errors:
        if isinstance(each, CHECKS) and not _is_library_assertion(each):
            return each
        if each is not None:
            members = each.exceptions if isinstance(each, BaseExceptionGroup) else ()
            errors += [inner for inner in (*members, each.__cause__, each.__context__) if inner not in errors]
    return None


def _is_library_assertion(error: BaseException) -> bool:
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    if not (frames and isinstance(error, AssertionError)):
        return False
    file = frames[-1].f_code.co_filename
    module = frames[-1].f_globals.get("__name__", "")
    return not (is_the_users(file) or module.startswith(CHECKING_PACKAGES))


class CaughtChecks:
    """Gathers the checks that have failed without reaching the top.  `fail` ends the run."""

    def __init__(self, applications: Collection[str], fail: Callable[[BaseException], NoReturn]) -> None:
        self._applications = applications
        self._fail = fail
        self.places: dict[str, None] = {}

    def add(self, error: BaseException | None) -> None:
        check = users_check(error)
        if isinstance(check, pytest.fail.Exception):
            self._fail(check)
        if check:
            place = "".join(users_lines(traceback.walk_tb(check.__traceback__))[-1:]) or repr(check)
            self.places[place] = None

    def watch(self, future: asyncio.Future[Any]) -> None:
        """Look at the exception of a host's task when that ends, without retrieving it, and even after a kill."""
        if running_host() in self._applications:
            future.add_done_callback(lambda done: self.add(done._exception), context=Context())


def in_flight(task: Any) -> Iterator[BaseException]:
    """Yield the exceptions with which a task is suspended in `finally`, in `except`, or at the end of `async with`."""
    coroutine = task.get_coro()
    while inspect.iscoroutine(coroutine):
        # No attribute has this exception, but it is the last reference that the garbage collector is shown.
        if coroutine.cr_suspended and isinstance(error := gc.get_referents(coroutine)[-1], BaseException):
            yield error
        coroutine = coroutine.cr_await
