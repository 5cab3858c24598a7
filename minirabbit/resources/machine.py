"""The machine under the server: how much memory it has, how much of its disk is free, how many files may be open.

The one file of minirabbit that asks the operating system about itself; simulation and tests leave it out.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from serving.clock import SystemClock, steady_clock, uptime_s
from serving.system import CONTAINER_LIMITS, file_limits, machine_bytes, resident_bytes


class SteadyClock(SystemClock):
    """A clock that starts at the wall clock's time and then never jumps.

    Messages and queues expire by this clock.  If the machine's clock is set back by an hour, they do not live an hour
    longer.  `now_ms` and `monotonic_us` go on while the machine sleeps, so a lease ends during a sleep.

    Only `now_us` follows the wall clock.  The server compares it with `now_ms` to see whether that clock has been set.
    """

    def __init__(self) -> None:
        self._steady_ms = steady_clock()

    def now_ms(self) -> int:
        return self._steady_ms()

    def monotonic_us(self) -> int:
        return int(uptime_s() * 1_000_000)


def total_memory() -> int:
    """The bytes of memory that this process can count on: the machine's, or less if a container limits them."""
    total = machine_bytes()
    for path in CONTAINER_LIMITS:
        with suppress(OSError, ValueError):  # it may not be there, or say `max`
            total = min(total, int(Path(path).read_text()))
    return total


def free_bytes_at(folder: str) -> Callable[[], int | None]:
    """A function that says how much of the disk that holds `folder` is free, or None if nobody knows."""

    def free() -> int | None:
        """Ask the operating system for the free bytes of the disk."""
        with suppress(OSError):
            disk = os.statvfs(folder)
            return disk.f_bavail * disk.f_frsize
        return None

    return free


def process_memory_bytes() -> int:
    """The memory that the process holds, as the kernel counts it."""
    return resident_bytes()


def open_files_max() -> int:
    """How many files and sockets the process may have open."""
    return file_limits()[0]
