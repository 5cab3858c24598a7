"""Gives each process of the application its own host name, process id and `asyncio.all_tasks()`.

The worker replaces these functions before it imports the tests, so `from os import getpid` gets ours too.
"""

import asyncio
import os
import platform
import signal
import socket
from collections.abc import Callable
from functools import wraps
from typing import Any, NamedTuple

FIRST_PID = 5_000_000
"""This is above the limits of Linux and macOS, so a simulated id never names a real process."""
real_pid = os.getpid
real_tasks = asyncio.all_tasks
_real_kill = os.kill


class Identity(NamedTuple):
    host: str
    pid: int
    owns: Callable[[asyncio.Task[Any]], bool]


running: Callable[[], Identity | None] = lambda: None  # noqa: E731
"""Returns None for the test and for the servers.  Each run puts its own function here."""

ANSWERS: dict[tuple[Any, str], Callable[[Identity, Any], object]] = {
    (os, "getpid"): lambda own, real: own.pid,
    (os, "uname"): lambda own, real: os.uname_result((real[0], own.host, *real[2:])),
    (socket, "gethostname"): lambda own, real: own.host,
    (platform, "node"): lambda own, real: own.host,
    (asyncio, "all_tasks"): lambda own, real: set(filter(own.owns, sorted(real, key=hash))),
}
"""For a function, what a host gets in the place of its real result."""


def install() -> None:
    platform.uname()  # it keeps its first result, which must not be a host's
    for (module, name), answer in ANSWERS.items():
        setattr(module, name, _answering(getattr(module, name), answer))
    vars(asyncio.tasks)["all_tasks"] = asyncio.all_tasks
    vars(os)["kill"] = _kill


def _kill(pid: int, number: int) -> None:
    """Let a process signal itself by its simulated id."""
    if (own := running()) and pid == own.pid:
        signal.raise_signal(number)
    else:
        _real_kill(pid, number)


def _answering(real: Callable[..., object], answer: Callable[[Identity, Any], object]) -> Callable[..., object]:
    @wraps(real)
    def function(*args: object, **options: object) -> object:
        result = real(*args, **options)
        own = running()
        return answer(own, result) if own else result

    return staticmethod(function)  # like a function in C, it must not become a method inside a class
